//! OpenAPI operations for `/activity`.

use super::{ActivityList, ActivityQuery};
use crate::router::legacy::Operation;

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/api/v1/activity", "list_activity", "List activity, newest first")
            .description(
                "Lists changes by operators and fleet events: quarantined versions, finished \
             rollouts, and nodes that went down or came back. Admins also see client addresses \
             and the states before and after. A request scans at most 10000 records, so a \
             filtered page may be short or empty and still have a `continue` token.",
            )
            .query::<ActivityQuery>()
            .response::<ActivityList>(200, "A page of results"),
    ]
}
