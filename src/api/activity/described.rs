//! What `/activity` takes and answers, for the document.

use super::{ActivityList, ListQuery};
use crate::api::openapi::Operation;

/// The operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/api/v1/activity", "list_activity", "What happened, the newest first")
            .says(
                "Changes by operators, and events of the fleet: versions that were quarantined, rollouts that ended, nodes \
                 that went or came back. Administrators also get the states before and after, and addresses. A page looks \
                 at 10000 records at most: with a filter it may have fewer items than `limit`, even none, and still a \
                 `continue`.",
            )
            .query::<ListQuery>()
            .answers::<ActivityList>(200, "A page of results"),
    ]
}
