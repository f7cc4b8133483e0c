//! Determines which of the chosen agents a dispatch reaches, for `dry_run`, `max_affected` and bulk dispatches.

use ampora_api_types::agents::AgentState;
use ampora_api_types::dispatches::{DispatchDryRun, SkipReason, SkippedAgents};
use ampora_changes::scan::STRIDE;
use ampora_fleet::records::DispatchAction;
use ampora_fleet::state::{Fleet, supports_action};
use ampora_ids::InstanceUid;
use ampora_index::index::AgentIndex;
use ampora_text::pluralize;

use crate::http::problem::{Code, Problem};
use crate::resources::agents::agent_name;

/// The maximum number of agents that a dry run names.
const EXAMPLES_MAX: usize = 10;

/// The chosen agents, divided by whether the dispatch reaches them.
#[derive(Debug, Default)]
pub(super) struct Recipients {
    /// The agents that get the dispatch.
    pub(super) agents: Vec<InstanceUid>,
    /// The number of `agents` that are not connected. They receive the dispatch when they connect.
    offline_count: u32,
    /// The number of agents that are skipped because they are unknown or not connected.
    pub(super) offline: u32,
    /// The number of agents that are skipped because they lack the capability.
    pub(super) incapable: u32,
}

/// Returns the number of skipped agents for each reason that applies to at least one agent.
pub(super) fn skipped_by_reason(offline: u32, incapable: u32) -> Vec<SkippedAgents> {
    [(offline, SkipReason::Offline), (incapable, SkipReason::LacksCapability)]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, reason)| SkippedAgents { count, reason })
        .collect()
}

impl Recipients {
    /// Divides the chosen agents into those that get the dispatch and those that are skipped.
    pub(super) async fn of(
        index: &AgentIndex,
        chosen: &[InstanceUid],
        waits_for_offline: bool,
        action: &DispatchAction,
        required_capabilities: u64,
    ) -> Self {
        let mut recipients = Self::default();
        for chunk in chosen.chunks(STRIDE) {
            for uid in chunk {
                let agent = index.agent(*uid);
                let is_connected = agent.is_some_and(|agent| agent.state == AgentState::Connected);
                let reachable = if is_connected || waits_for_offline { agent } else { None };
                match reachable {
                    None => recipients.offline += 1,
                    Some(agent) if supports_action(&agent.record, action, required_capabilities) => {
                        recipients.agents.push(*uid);
                        recipients.offline_count += u32::from(!is_connected);
                    }
                    Some(_) => recipients.incapable += 1,
                }
            }
            tokio::task::yield_now().await;
        }
        recipients
    }

    /// Checks that the number of recipients does not exceed `max_affected`.
    ///
    /// # Errors
    ///
    /// Returns 409 `too_many_affected` if it does.
    pub(super) fn check_max_affected(&self, max_affected: Option<usize>) -> Result<(), Problem> {
        let eligible = self.agents.len();
        let agents = pluralize(eligible, "agent", "agents");
        match max_affected {
            Some(max) if eligible > max => Err(Problem::at(
                Code::TooManyAffected,
                "/max_affected",
                format_args!("{eligible} {agents} would get this, and the limit is {max}"),
            )),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn to_dry_run(&self, fleet: &Fleet) -> DispatchDryRun {
        DispatchDryRun {
            dry_run: true,
            eligible: self.agents.len(),
            examples: self.agents.iter().take(EXAMPLES_MAX).filter_map(|uid| agent_name(fleet, *uid)).collect(),
            offline: self.offline_count,
            skipped: skipped_by_reason(self.offline, self.incapable),
        }
    }
}
