//! OpenAPI operations for `/dispatches`.

use http::Method;
use serde_json::json;

use super::recipients::DispatchDryRun;
use super::response::{DispatchBody, DispatchList};
use super::{DispatchListQuery, NewDispatch};
use crate::http::problem::Code;
use crate::resources::groups::dry_run::ChangeQuery;
use crate::router::legacy::Operation;

const COLLECTION_PATH: &str = "/api/v1/dispatches";
const ITEM_PATH: &str = "/api/v1/dispatches/{id}";

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get(COLLECTION_PATH, "list_dispatches", "List dispatches, newest first")
            .description("Deliveries are not included.")
            .query::<DispatchListQuery>()
            .response::<DispatchList>(200, "A page of results"),
        Operation::old_write(Method::POST, COLLECTION_PATH, "create_dispatch", "Send an instruction to agents")
            .description(
                "A restart or custom message is delivered at most once, a configuration push at \
             least once. A missing capability causes 409 if the target is one agent, and a \
             `failed` delivery if it is a selector. A dispatch that matches no agent is `done` \
             immediately. `agents` and `filter` skip agents that are not connected or lack the \
                 capability. A restart of more than ten agents runs in batches, and stops when \
                 `rollout.quarantine_failures` agents are not healthy again in time.",
            )
            .json_body::<NewDispatch>(&json!({
                "action": {"restart": {}},
                "target": {"selector": "env=staging"},
                "expires_in_seconds": 600,
            }))
            .query::<ChangeQuery>()
            .response::<DispatchBody>(202, "The dispatch with the first page of its deliveries")
            .response_header("Location", "The path of the dispatch.")
            .response::<DispatchDryRun>(200, "With `dry_run`, the number of recipients")
            .errors(&[Code::AgentNotFound, Code::InvalidSelector, Code::LacksCapability, Code::TooManyAffected]),
        Operation::get(ITEM_PATH, "show_dispatch", "Get a dispatch and its deliveries")
            .query::<DispatchListQuery>()
            .response::<DispatchBody>(200, "The dispatch")
            .errors(&[Code::DispatchNotFound]),
        Operation::old_write(Method::DELETE, ITEM_PATH, "cancel_dispatch", "Cancel queued deliveries")
            .description("Deliveries that were already sent are not affected.")
            .response::<DispatchBody>(200, "The dispatch with the first page of its deliveries")
            .errors(&[Code::DispatchNotFound, Code::InvalidParameter]),
    ]
}
