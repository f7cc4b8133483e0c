//! OpenAPI operations for `/agents`.

use std::collections::BTreeMap;

use http::Method;
use serde_json::json;

use super::history::{HistoryList, HistoryQuery};
use super::labels::LabelsQuery;
use super::list::{AgentListQuery, AgentPage};
use super::raw::{BodyQuery, Components, EffectiveConfig, HealthTree};
use super::response::Agent;
use crate::http::problem::Code;
use crate::router::legacy::Operation;

const RAW_DESCRIPTION: &str = "Secrets are redacted unless an admin sets `raw`. A raw read is audited first, so it requires \
     a quorum. Returns 503 `body_unavailable` if no reachable node stores the body.";

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    let mut operations = vec![
        Operation::get("/api/v1/agents", "list_agents", "List, filter and sort the agents of the whole cluster")
            .query::<AgentListQuery>()
            .description("With `at`, returns their state at that time from the history in Postgres.")
            .response::<AgentPage>(200, "A page of results")
            .errors(&[Code::HistoryUnavailable, Code::HistoryUnsupported, Code::InvalidSelector]),
        Operation::get("/api/v1/agents/{uid}", "show_agent", "Get an agent")
            .response::<Agent>(200, "The agent")
            .errors(&[Code::AgentNotFound, Code::InvalidParameter]),
        body_operation(
            "/api/v1/agents/{uid}/effective-config",
            "show_effective_config",
            "Get the effective configuration of an agent",
        )
        .response::<EffectiveConfig>(200, "The reported files"),
        body_operation(
            "/api/v1/agents/{uid}/health",
            "show_agent_health",
            "Get the health of an agent and its components",
        )
        .response::<HealthTree>(200, "The health tree"),
        body_operation(
            "/api/v1/agents/{uid}/components",
            "show_components",
            "Get the available components of an agent",
        )
        .response::<Components>(200, "The reported components"),
        Operation::get(
            "/api/v1/agents/{uid}/history",
            "list_agent_history",
            "List the history of an agent, newest first",
        )
        .description(
            "Secrets are redacted. The history of a forgotten agent is retained for \
             `history.retention_days`. `complete` is false if a node that stores part of the \
             history is unreachable.",
        )
        .query::<HistoryQuery>()
        .response::<HistoryList>(200, "A page of results")
        .errors(&[
            Code::AgentNotFound,
            Code::HistoryUnavailable,
            Code::HistoryUnsupported,
            Code::InvalidParameter,
        ]),
    ];
    operations.push(super::adoption::operation());
    operations.extend(write_operations());
    operations
}

/// Returns the operations that change or forget an agent.
fn write_operations() -> Vec<Operation> {
    vec![
        Operation::old_write(Method::DELETE, "/api/v1/agents/{uid}", "forget_agent", "Forget an agent")
            .description("The agent must be disconnected. Its history is retained.")
            .empty_response(204, "The agent was forgotten")
            .errors(&[Code::AgentConnected, Code::AgentNotFound, Code::InvalidParameter]),
        labels_operation(Method::PUT, "put_labels", "Replace the server labels of an agent")
            .description(
                "Server labels override reported labels with the same key. At most 32 are allowed. \
             Keys consist of letters, digits, `.`, `_`, `/` and `-`; values must not contain \
             control characters. Labels from the enrollment token are preserved.",
            )
            .json_body::<BTreeMap<String, String>>(&json!({"team": "core"})),
        labels_operation(Method::DELETE, "delete_labels", "Remove the server labels of an agent"),
    ]
}

/// Describes an operation that changes server labels.
fn labels_operation(method: Method, id: &'static str, summary: &'static str) -> Operation {
    Operation::old_write(method, "/api/v1/agents/{uid}/labels", id, summary)
        .query::<LabelsQuery>()
        .response::<Agent>(200, "The updated agent, or a preview with `dry_run`")
        .errors(&[Code::AgentNotFound, Code::TooManyAffected])
}

/// Describes an operation that reads a reported body.
fn body_operation(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation::get(path, id, summary)
        .description(RAW_DESCRIPTION)
        .query::<BodyQuery>()
        .errors(&[Code::AgentNotFound, Code::BodyUnavailable, Code::InvalidParameter, Code::NotReported])
        .with_proposal_errors()
}
