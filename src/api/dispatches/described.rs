//! OpenAPI operations for `/dispatches`.

use http::Method;
use serde_json::json;

use super::reach::Reach;
use super::shape::{List, Whole};
use super::{Form, ListQuery};
use crate::api::groups::trial::ChangeQuery;
use crate::api::openapi::Operation;
use crate::api::problem::Code;

const ALL: &str = "/api/v1/dispatches";
const ONE: &str = "/api/v1/dispatches/{id}";

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get(ALL, "list_dispatches", "List dispatches, newest first")
            .says("Deliveries are not included.")
            .query::<ListQuery>()
            .answers::<List>(200, "A page of results"),
        Operation::write(
            Method::POST,
            ALL,
            "create_dispatch",
            "Send an instruction to agents",
        )
        .says(
            "A restart or custom message is delivered at most once, a configuration push at \
                 least once. A missing capability causes 409 if the target is one agent, and a \
                 `failed` delivery if it is a selector. A dispatch that matches no agent is `done` \
                 immediately.",
        )
        .takes::<Form>(&json!({
            "action": {"restart": {}},
            "target": {"selector": "env=staging"},
            "expires_in_seconds": 600,
        }))
        .query::<ChangeQuery>()
        .answers::<Whole>(202, "The dispatch with the first page of its deliveries")
        .with("Location", "The path of the dispatch.")
        .answers::<Reach>(200, "With `dry_run`, the number of recipients")
        .fails(&[
            Code::AgentNotFound,
            Code::InvalidSelector,
            Code::LacksCapability,
            Code::TooManyAffected,
        ]),
        Operation::get(ONE, "show_dispatch", "Get a dispatch and its deliveries")
            .query::<ListQuery>()
            .answers::<Whole>(200, "The dispatch")
            .fails(&[Code::DispatchNotFound]),
        Operation::write(
            Method::DELETE,
            ONE,
            "cancel_dispatch",
            "Cancel queued deliveries",
        )
        .says("Deliveries that were already sent are not affected.")
        .answers::<Whole>(200, "The dispatch with the first page of its deliveries")
        .fails(&[Code::DispatchNotFound, Code::InvalidParameter]),
    ]
}
