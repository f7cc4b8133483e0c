//! Finds the agents that a change affects.

use ampora_raft::fleet::{Desired, Fleet};
use ampora_raft::records::{AgentRecord, Group};
use ampora_rest::changes::WouldChange;
use ampora_view::confirmed::is_confirmed;

use crate::ChangeError;
use crate::members::GroupCounts;
use crate::scan::AgentScan;

/// Maximum number of UIDs listed in a dry run. The count is always exact.
const WOULD_CHANGE_MAX: usize = 1000;

/// Compares two states of the fleet and returns the agents that would eventually change.
///
/// Also returns the counts of `group` in `after`. This saves a second scan over mostly the same agents.
pub(crate) async fn of_change(before: &Fleet, after: &Fleet, group: Option<&Group>) -> (WouldChange, GroupCounts) {
    let (mut affected, mut counts) = (WouldChange::default(), GroupCounts::default());
    let mut scan = AgentScan::of_change(before, after, group.map(|group| &group.name));
    while let Some(agents) = scan.next().await {
        for record in agents {
            if let Some(group) = group.filter(|group| group.selector.matches(record)) {
                counts.add(after, group, record);
            }
            if !agent_would_change(before, after, record) {
                continue;
            }
            if !before.session_valid(record) {
                affected.disconnected += 1;
                continue;
            }
            affected.count += 1;
            if affected.agents.len() < WOULD_CHANGE_MAX {
                affected.agents.push(record.uid);
            }
        }
    }
    (affected, counts)
}

/// Returns whether the change from `before` to `after` moves an agent to a target version that it does not run yet.
///
/// This is the case if the target version changes. It is also the case if the target version stays the same, and the
/// agent's desired configuration switches to it from another version.
pub fn agent_would_change(before: &Fleet, after: &Fleet, record: &AgentRecord) -> bool {
    // Look up the old record, because the agent's labels may have changed too.
    let previous = before.agent(record.uid);
    let previous = previous.map_or_else(Desired::default, |record| before.desired(record));
    let current = after.desired(record);
    let target_hash = |fleet: &Fleet, desired: &Desired| {
        let group = desired.group.as_deref();
        group.and_then(|group| fleet.target_release_for(group, record)).map(|version| version.hash)
    };
    let Some(target) = target_hash(after, &current) else {
        return false;
    };
    let desired_hash = |desired: &Desired| desired.version.as_ref().map(|version| version.hash);
    let is_same_target = target_hash(before, &previous) == Some(target);
    let switches_to_target =
        desired_hash(&previous).is_some_and(|hash| hash != target) && desired_hash(&current) == Some(target);
    (!is_same_target || switches_to_target) && !is_confirmed(record, target)
}

/// Checks a number of affected agents against `max_affected`.
///
/// # Errors
/// Fails if there is a limit and `agents` exceeds it.
pub fn check_limit(agents: usize, max_affected: Option<usize>) -> Result<(), ChangeError> {
    match max_affected {
        Some(max) if agents > max => Err(ChangeError::TooManyAffected { agents, max }),
        Some(_) | None => Ok(()),
    }
}
