//! OpenAPI operations for `/audit`.

use super::verify::{AuditVerification, VerifyQuery};
use super::{AuditList, AuditQuery};
use crate::router::legacy::Operation;

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/api/v1/audit", "list_audit", "List audit records, newest first")
            .description(
                "A request scans at most 10000 records, so a filtered page may be short or empty \
             and still have a `continue` token. Unreadable records are listed as damaged \
             regardless of the filter.",
            )
            .query::<AuditQuery>()
            .response::<AuditList>(200, "A page of results"),
        Operation::get("/api/v1/audit/verify", "verify_audit", "Verify the audit chain")
            .description("Checks at most 20000 records. Pass `continue` to check the next ones.")
            .query::<VerifyQuery>()
            .response::<AuditVerification>(200, "The result of the check"),
    ]
}
