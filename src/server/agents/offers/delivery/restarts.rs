//! Explains, from the agent's record, why a restart was not confirmed in time.

use ampora_fleet::records::{AgentRecord, DeliveryError};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_proto::session::RESTART_CONFIRM_MS;
use ampora_time::WallTime;

use crate::reports::convert::clip_error;

/// A new agent still counts as the result of a restart if it appeared up to this long before the estimated time of the
/// restart command.
const EARLY_START_TOLERANCE_MS: u64 = 2_000;

/// The maximum number of agents with the same name to examine.
const SAME_NAME_MAX: usize = 64;

/// Returns the error for a restart that was not confirmed within [`RESTART_CONFIRM_MS`].
pub(super) fn timeout_error(fleet: &Fleet, uid: InstanceUid, wall_time: WallTime) -> DeliveryError {
    let Some(agent) = fleet.agent(uid) else {
        return DeliveryError::Unconfirmed;
    };
    let seconds = RESTART_CONFIRM_MS / 1000;
    let bad_health = agent.health.as_ref().filter(|health| !health.healthy);
    let text = if !fleet.session_valid(agent) {
        match find_successor(fleet, agent, wall_time) {
            Some(new) => format!(
                "the process came back as another agent, {}: it chooses a new instance uid with each start",
                new.uid
            ),
            None => format!("the agent did not connect again within {seconds} s"),
        }
    } else if let Some(health) = bad_health {
        let errors = [&health.last_error, &health.status].into_iter();
        let error = errors.map(|text| &**text).find(|text| !text.is_empty());
        let error = error.unwrap_or("it gives no reason");
        format!("the agent was not healthy again within {seconds} s: {error}")
    } else if let Some(new) = find_successor(fleet, agent, wall_time) {
        // A polling process that ends without a disconnect message counts as connected for minutes.
        format!(
            "no restart was seen within {seconds} s, but agent {} appeared with the same name: the process \
             probably chooses a new instance uid with each start",
            new.uid
        )
    } else {
        format!("no restart was seen within {seconds} s: the agent stayed connected")
    };
    DeliveryError::AgentFailed(clip_error(&text))
}

/// Finds an agent with the same name and type that first appeared after the restart.
fn find_successor<'a>(fleet: &'a Fleet, agent: &AgentRecord, wall_time: WallTime) -> Option<&'a AgentRecord> {
    let since = wall_time - (RESTART_CONFIRM_MS + EARLY_START_TOLERANCE_MS);
    let same_name = fleet.agents_named(agent.description.name());
    let mut recent = same_name.take(SAME_NAME_MAX).filter(|other| {
        other.uid != agent.uid
            && other.first_seen >= since
            && other.description.agent_type() == agent.description.agent_type()
    });
    recent.next().map(|other| &**other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestAgent, TestNodes, run};

    #[test]
    fn the_error_names_the_new_agent_while_the_old_process_still_counts_as_connected() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let server = nodes.node(1);
            let (mut old, mut new) = (TestAgent::new(server, 1, 1), TestAgent::new(server, 2, 2));
            old.connect().await;
            new.connect().await;
            let error = timeout_error(&server.node.consensus.view().fleet, old.uid, server.node.clock.wall_time());
            assert!(format!("{error:?}").contains(&new.uid.to_string()), "{error:?}");
        });
    }
}
