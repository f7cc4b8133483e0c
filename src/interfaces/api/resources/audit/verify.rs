//! `GET /audit/verify`: checks that each audit record matches its hash and links to the previous record, from the
//! oldest retained record to the newest.

use ampora_api_types::audit::{AuditVerification, VERIFY_AUDIT, VerifyQuery};
use axum::Json;
use axum::extract::State;

use super::{AuditRow, RECORDS_PER_READ, read_rows};
use crate::Api;
use crate::http::extract::QueryParams;
use crate::http::paging::PageRequest;
use crate::http::problem::Problem;

/// Maximum number of records checked per request.
const CHECKED_MAX: u64 = 20_000;

/// The progress of a verification.
struct VerifyProgress {
    /// The sequence number of the next record to verify.
    next_seq: u64,
    /// The hash of the previous record, if known.
    previous_hash: Option<[u8; 32]>,
    /// The number of verified records.
    records: u64,
}

/// The first invalid record in the chain.
struct ChainBreak {
    seq: u64,
    reason: String,
}

/// `GET /audit/verify`.
pub(super) async fn verify(
    State(api): State<Api>,
    QueryParams(query): QueryParams<VerifyQuery>,
) -> Result<Json<AuditVerification>, Problem> {
    let page = PageRequest::new(VERIFY_AUDIT.signature.path, None, &[])?;
    let resume_at = page.after(query.r#continue.as_deref())?.unwrap_or(0);
    let view = api.backend.view();
    let head = view.fleet.audit();
    let first = head.first.max(1);
    let mut progress = initial_progress(&api, first, resume_at).await;
    let end = head.last.min(progress.next_seq.saturating_add(CHECKED_MAX - 1));
    let mut chain_break = None;
    while progress.next_seq <= end && chain_break.is_none() {
        let batch_end = end.min(progress.next_seq + RECORDS_PER_READ - 1);
        for audit_row in read_rows(&api, progress.next_seq, batch_end).await {
            if let Err(found) = verify_record(&api, &mut progress, audit_row) {
                chain_break = Some(found);
                break;
            }
        }
    }
    let reached_head = progress.next_seq > head.last;
    if chain_break.is_none() && reached_head && head.last > 0 && progress.previous_hash.is_some_and(|h| h != head.hash)
    {
        chain_break = Some(ChainBreak {
            seq: head.last,
            reason: "the record's hash does not match the head of the chain".to_owned(),
        });
    }
    let next_token = (!reached_head && chain_break.is_none()).then(|| page.token(&progress.next_seq.to_be_bytes()));
    Ok(Json(AuditVerification {
        applied_index: view.applied_index,
        broken_at: chain_break.as_ref().map(|found| found.seq),
        r#continue: next_token,
        first,
        hash: hex::encode(head.hash),
        last: head.last,
        ok: chain_break.is_none(),
        reason: chain_break.map(|found| found.reason),
        records: progress.records,
    }))
}

/// Starts at the oldest retained record, `first`, or at `resume_at` if an earlier request got further.
async fn initial_progress(api: &Api, first: u64, resume_at: u64) -> VerifyProgress {
    if resume_at <= first {
        return VerifyProgress {
            next_seq: first,
            // Record 1 links to a hash of zeros. If retention has removed the predecessor, its hash is unknown.
            previous_hash: (first == 1).then_some([0; 32]),
            records: 0,
        };
    }
    let before = read_rows(api, resume_at - 1, resume_at - 1).await;
    let predecessor = before.into_iter().next().and_then(|audit_row| audit_row.row.ok());
    VerifyProgress { next_seq: resume_at, previous_hash: predecessor.flatten().map(|record| record.hash), records: 0 }
}

fn verify_record(api: &Api, progress: &mut VerifyProgress, audit_row: AuditRow) -> Result<(), ChainBreak> {
    let seq = audit_row.seq;
    let chain_break = |reason: &str| ChainBreak { seq, reason: reason.to_owned() };
    let record = match audit_row.row {
        Ok(Some(record)) => record,
        Ok(None) if seq < api.backend.view().fleet.audit().first => {
            // Retention removed the record during the scan.
            progress.next_seq = seq + 1;
            progress.previous_hash = None;
            return Ok(());
        }
        Ok(None) => return Err(chain_break("the record is missing")),
        Err(error) => return Err(chain_break(&error.to_string())),
    };
    if record.seq != seq {
        return Err(chain_break("the record has the wrong sequence number"));
    }
    if progress.previous_hash.is_some_and(|hash| hash != record.previous) {
        return Err(chain_break("the record does not link to the previous one"));
    }
    if record.digest() != record.hash {
        return Err(chain_break("the record's content does not match its hash"));
    }
    progress.next_seq = seq + 1;
    progress.previous_hash = Some(record.hash);
    progress.records += 1;
    Ok(())
}
