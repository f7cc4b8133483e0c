//! `GET /audit/verify`: checks that each audit record matches its hash and links to the previous record, from the
//! oldest retained record to the newest.

use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::super::Api;
use super::super::extract::QueryParams;
use super::super::paging::{ListKind, PageRequest};
use super::super::problem::Problem;
use super::{AuditRow, RECORDS_PER_READ, decode_seq, read_rows};

/// Maximum number of records checked per request.
const CHECKED_MAX: u64 = 20_000;

/// The query of `GET /audit/verify`.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct VerifyQuery {
    r#continue: Option<String>,
}

/// The verification result. The chain is intact if `ok` is true and `continue` is null.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AuditVerification {
    applied_index: u64,
    /// The sequence number of the first invalid record.
    broken_at: Option<u64>,
    r#continue: Option<String>,
    /// The sequence number of the oldest retained record.
    first: u64,
    /// The hash of the newest record, as stored in the fleet.
    hash: String,
    /// The sequence number of the newest record.
    last: u64,
    ok: bool,
    /// The number of records that this request verified.
    records: u64,
    why: Option<String>,
}

/// The progress of a verification.
struct VerifyProgress {
    /// The number of the next record.
    next: u64,
    /// The hash of the previous record, if known.
    previous: Option<[u8; 32]>,
    /// The number of verified records.
    records: u64,
}

/// The first invalid record in the chain.
struct ChainBreak {
    seq: u64,
    why: String,
}

/// `GET /audit/verify`.
pub(crate) async fn verify(
    State(api): State<Api>,
    QueryParams(query): QueryParams<VerifyQuery>,
) -> Result<Json<AuditVerification>, Problem> {
    let page = PageRequest::new(ListKind::AuditVerify, None, &[])?;
    let from = match page.after(query.r#continue.as_deref())? {
        None => 0,
        Some(key) => decode_seq(&page, key)?,
    };
    let view = api.backend.view();
    let head = view.fleet.audit();
    let first = head.first.max(1);
    let mut progress = initial_progress(&api, first, from).await;
    let end = head.last.min(progress.next.saturating_add(CHECKED_MAX - 1));
    let mut broken = None;
    while progress.next <= end && broken.is_none() {
        let last = end.min(progress.next + RECORDS_PER_READ - 1);
        for audit_row in read_rows(&api, progress.next, last).await {
            if let Err(found) = verify_record(&api, &mut progress, audit_row) {
                broken = Some(found);
                break;
            }
        }
    }
    let reached_head = progress.next > head.last;
    if broken.is_none()
        && reached_head
        && head.last > 0
        && progress.previous.is_some_and(|h| h != head.hash)
    {
        broken = Some(ChainBreak {
            seq: head.last,
            why: "the record's hash does not match the head of the chain".to_owned(),
        });
    }
    let next =
        (!reached_head && broken.is_none()).then(|| page.token(&progress.next.to_be_bytes()));
    Ok(Json(AuditVerification {
        applied_index: view.applied_index,
        broken_at: broken.as_ref().map(|found| found.seq),
        r#continue: next,
        first,
        hash: hex::encode(head.hash),
        last: head.last,
        ok: broken.is_none(),
        records: progress.records,
        why: broken.map(|found| found.why),
    }))
}

/// Starts at the oldest record, or resumes where an earlier request stopped.
async fn initial_progress(api: &Api, first: u64, from: u64) -> VerifyProgress {
    if from <= first {
        return VerifyProgress {
            next: first,
            // Record 1 has no predecessor; after trimming, the predecessor is unknown.
            previous: (first == 1).then_some([0; 32]),
            records: 0,
        };
    }
    let before = read_rows(api, from - 1, from - 1).await;
    let predecessor = before
        .into_iter()
        .next()
        .and_then(|audit_row| audit_row.row.ok());
    VerifyProgress {
        next: from,
        previous: predecessor.flatten().map(|record| record.hash),
        records: 0,
    }
}

fn verify_record(
    api: &Api,
    progress: &mut VerifyProgress,
    audit_row: AuditRow,
) -> Result<(), ChainBreak> {
    let seq = audit_row.seq;
    let broken = |why: &str| ChainBreak {
        seq,
        why: why.to_owned(),
    };
    let record = match audit_row.row {
        Ok(Some(record)) => record,
        Ok(None) if seq < api.backend.view().fleet.audit().first => {
            // Retention removed the record during the scan.
            (progress.next, progress.previous) = (seq + 1, None);
            return Ok(());
        }
        Ok(None) => return Err(broken("the record is missing")),
        Err(error) => return Err(broken(&error.to_string())),
    };
    if record.seq != seq {
        return Err(broken("the record has the wrong sequence number"));
    }
    if progress
        .previous
        .is_some_and(|hash| hash != record.previous)
    {
        return Err(broken("the record does not link to the previous one"));
    }
    if record.digest() != record.hash {
        return Err(broken("the record's content does not match its hash"));
    }
    (progress.next, progress.previous) = (seq + 1, Some(record.hash));
    progress.records += 1;
    Ok(())
}
