//! `/audit`: lists audit records and verifies their hash chain.

mod record;
#[cfg(test)]
mod tests;
mod verify;

use std::sync::Arc;

use ampora_api_types::audit::{AuditList, AuditQuery, LIST_AUDIT, VERIFY_AUDIT};
use ampora_fleet::records::AuditRecord;
use ampora_time::WallTime;
use axum::Json;
use axum::extract::State;

pub(crate) use self::record::parse_state;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{QueryParams, parse_time_parameter};
use crate::http::paging::PageRequest;
use crate::http::problem::Problem;
use crate::http::resource::Resource;
use crate::http::route::{ADMIN, Route};

/// Number of records per read from the store. Each read blocks a thread for a few milliseconds.
pub(crate) const RECORDS_PER_READ: u64 = 256;

/// Maximum number of records scanned per page. The next page continues the scan.
pub(crate) const SCANNED_MAX: u64 = 10_000;

pub(super) const RESOURCE: Resource = Resource {
    tag: "audit",
    text: "The hash-chained record of changes.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[chain_routes],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_AUDIT, ADMIN, list)
            .description(
                "A request scans at most 10000 records, so a filtered page may be short or empty \
                 and still have a `continue` token. Unreadable records are listed as damaged \
                 regardless of the filter.",
            )
            .returns(200, "A page of results"),
    ]
}

fn chain_routes() -> Vec<Route> {
    vec![
        Route::new(VERIFY_AUDIT, ADMIN, verify::verify)
            .description("Checks at most 20000 records. Pass `continue` to check the next ones.")
            .returns(200, "The result of the check"),
    ]
}

/// The parsed filters of an audit list.
struct AuditFilter {
    actor: Option<String>,
    action: Option<String>,
    target: Option<String>,
    since: Option<WallTime>,
    until: Option<WallTime>,
}

impl AuditFilter {
    fn parse(query: &AuditQuery) -> Result<AuditFilter, Problem> {
        let parse_time = |text: &Option<String>, pointer| {
            let text = text.as_deref();
            text.map(|text| parse_time_parameter(text, pointer)).transpose()
        };
        Ok(AuditFilter {
            actor: query.actor.clone(),
            action: query.action.clone(),
            target: query.target.clone(),
            since: parse_time(&query.since, "/query/since")?,
            until: parse_time(&query.until, "/query/until")?,
        })
    }

    fn matches(&self, record: &AuditRecord) -> bool {
        let accepts = |wanted: &Option<String>, text: &str| wanted.as_deref().is_none_or(|wanted| wanted == text);
        accepts(&self.actor, &record.actor)
            && (accepts(&self.action, &record.action) || accepts(&self.action, record.current_action()))
            && accepts(&self.target, &record.target)
            && self.since.is_none_or(|since| record.at >= since)
            && self.until.is_none_or(|until| record.at < until)
    }
}

/// Reads the records from `first` to `last` inclusive, with a separate result for each.
pub(crate) async fn read_rows(api: &Api, first: u64, last: u64) -> Vec<AuditRow> {
    let numbers = first..=last;
    let results = api.backend.read_audit(numbers.clone()).await;
    numbers.zip(results).map(|(seq, row)| AuditRow { seq, row }).collect()
}

/// The result of an attempt to read one audit record from the store.
pub(crate) struct AuditRow {
    /// The number of the record in the audit log.
    pub(crate) seq: u64,
    /// The record, `Ok(None)` if the store does not have it, or an error if it is unreadable.
    pub(crate) row: std::io::Result<Option<Arc<AuditRecord>>>,
}

/// `GET /audit`, newest first.
///
/// An unreadable record might match the filter, so it is always included, marked as damaged.
async fn list(State(api): State<Api>, QueryParams(query): QueryParams<AuditQuery>) -> Result<Json<AuditList>, Problem> {
    let filter = AuditFilter::parse(&query)?;
    let filters = [&query.actor, &query.action, &query.target, &query.since, &query.until];
    let page =
        PageRequest::new(LIST_AUDIT.signature.path, query.limit.as_deref(), &filters.map(|filter| filter.as_deref()))?;
    let view = api.backend.view();
    let after = page.after(query.r#continue.as_deref())?;
    let mut items = Vec::new();
    let next_token = scan_page(&api, &view, &page, after, |AuditRow { seq, row }| {
        items.push(match row {
            Ok(Some(record)) if filter.matches(&record) => record::describe(&view.fleet, &record),
            Ok(Some(_)) => return ScanStep::Skip,
            // The record does not belong to the caller's team.
            Ok(None) if api.team().is_some() => return ScanStep::Skip,
            // Retention removed the record during the scan.
            Ok(None) if seq < api.backend.view().fleet.audit().first => return ScanStep::Skip,
            Ok(None) => record::damaged(seq, "the record is missing"),
            Err(error) => record::damaged(seq, &error.to_string()),
        });
        ScanStep::Take
    })
    .await;
    Ok(Json(AuditList { applied_index: view.applied_index, r#continue: next_token, items }))
}

/// A visitor's decision about a record during a scan.
enum ScanStep {
    /// Counts the record toward the page.
    Take,
    /// Skips the record.
    Skip,
}

/// Visits records from newest to oldest until the page is full. Returns the next page's token.
async fn scan_page(
    api: &Api,
    view: &View,
    page: &PageRequest,
    after: Option<u64>,
    mut visit: impl FnMut(AuditRow) -> ScanStep,
) -> Option<String> {
    // `bounds.first` and `bounds.last` are the numbers of the oldest and the newest record.
    let bounds = view.fleet.audit();
    let mut next_seq = after.map_or(bounds.last, |seq| seq.saturating_sub(1).min(bounds.last));
    let first = bounds.first.max(1);
    let mut taken = 0;
    let mut scanned = 0;
    while next_seq >= first && scanned < SCANNED_MAX && taken < page.limit {
        let batch_start = next_seq.saturating_sub(RECORDS_PER_READ - 1).max(first);
        for row in read_rows(api, batch_start, next_seq).await.into_iter().rev() {
            if taken == page.limit {
                break;
            }
            next_seq = row.seq - 1;
            scanned += 1;
            match visit(row) {
                ScanStep::Take => taken += 1,
                ScanStep::Skip => {}
            }
        }
    }
    let has_more = next_seq >= first;
    has_more.then(|| page.token(&(next_seq + 1).to_be_bytes()))
}
