//! `/flow`: the data that collectors receive, send and lose, and their own logs.

mod agent;
mod fleet;
mod overview;
pub(super) mod values;
pub(super) mod volume;

use ampora_api_types::flow::{SHOW_AGENT_FLOW, SHOW_AGENT_LOGS, SHOW_FLOW};
use ampora_api_types::volume::SHOW_VOLUME;
use ampora_ids::NodeId;
use ampora_index::flow::{Answer, Question};

use crate::Api;
use crate::http::problem::{Code, Problem};
use crate::http::route::{AcrossRegions, OPERATOR, Route, VIEWER};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_FLOW, VIEWER, fleet::show)
            .across_regions(AcrossRegions::Flow)
            .description(
                "Rates are items per second. Without a filter, or with `group=NAME`, the cost does not depend on the \
                 number of agents. The call works without a leader.",
            )
            .returns(200, "The flow")
            .errors(&[Code::Forbidden, Code::InvalidSelector]),
        Route::new(SHOW_VOLUME, VIEWER, volume::show)
            .description("Collectors send their counts every 15 s. The nodes keep the largest rows for a week.")
            .returns(200, "The volume")
            .errors(&[Code::GroupNotFound]),
        Route::new(SHOW_AGENT_FLOW, VIEWER, agent::flow)
            .across_regions(AcrossRegions::Object)
            .description("Rates are items per second. Only the agent's owner has them, in its memory.")
            .returns(200, "The flow")
            .errors(&[Code::AgentNotFound, Code::InvalidParameter, Code::OwnerUnavailable]),
        Route::new(SHOW_AGENT_LOGS, OPERATOR, agent::logs)
            .description("Secrets are redacted. The output of a `debug` exporter is part of the log.")
            .returns(200, "The newest lines")
            .errors(&[Code::AgentNotFound, Code::InvalidParameter, Code::OwnerUnavailable]),
    ]
}

async fn ask(api: &Api, owner: NodeId, question: Question) -> Result<Answer, Problem> {
    api.backend.ask_owner(owner, question).await.ok_or_else(owner_unavailable)
}

fn owner_unavailable() -> Problem {
    Problem::new(Code::OwnerUnavailable, "the node that owns the agent does not answer")
}
