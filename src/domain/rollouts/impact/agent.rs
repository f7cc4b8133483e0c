//! Computes the effect of a change on one agent.

use std::sync::Arc;

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::records::{AgentRecord, RevisionSpecRef, Rollout, RolloutHistory};
use ampora_fleet::state::{Desired, Fleet};

use super::GroupName;

/// The effect of a change on one agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentImpact {
    /// The agent's group before the change.
    pub from_group: GroupName,
    /// Its group afterwards.
    pub to_group: GroupName,
    /// The other revision that it is offered immediately.
    pub at_once: Option<RevisionSpecRef>,
    /// The other revision that it gets when the rollout of its group reaches it.
    pub later: Option<RevisionSpecRef>,
    /// Whether it gets or loses temporary parts.
    pub has_other_temporary_parts: bool,
    /// Whether it loses its assignment.
    pub is_unmanaged: bool,
    /// Whether it gives up a configuration to which it could not return.
    pub lacks_rollback_target: bool,
}

impl AgentImpact {
    /// Compares an agent of `after` with the same agent in `before`, where its labels may differ.
    pub fn of(before: &Fleet, after: &Fleet, agent: &AgentRecord) -> Self {
        let earlier = after.earlier_record(before, agent);
        let old = earlier.map(|earlier| desired_on_return(before, earlier)).unwrap_or_default();
        let new = desired_on_return(after, agent);
        let from_group = group_name(&old);
        let to_group = group_name(&new);
        let is_counted =
            agent.accepts_config() && !(mutants::is_active(Mutant::MovesNotAnnounced) && from_group != to_group);

        // An agent with an unanswered offer may be about to switch, whatever it has confirmed. `stays_on` allows for that.
        let old_offer = earlier.zip(old.version.as_ref()).map(|(earlier, spec)| earlier.offer_of(spec));
        let at_once = new
            .version
            .as_ref()
            .filter(|spec| is_counted && old_offer != Some(agent.offer_of(spec)) && !agent.stays_on(spec));
        let was_coming = coming_rollout(before, &old, earlier.unwrap_or(agent)).map(|rollout| rollout.id);
        let later = coming_rollout(after, &new, agent).filter(|rollout| {
            is_counted && was_coming != Some(rollout.id) && (new.version.is_some() || !agent.stays_on(&rollout.to))
        });

        let due_parts = |fleet: &Fleet, agent: Option<&AgentRecord>| -> Vec<_> {
            let parts = agent.into_iter().flat_map(|agent| fleet.due_parts(agent));
            parts.map(|temporary| (temporary.part.source.hash, temporary.part.overrides)).collect()
        };
        let has_other_temporary_parts = (has_temporary_parts(&old) || has_temporary_parts(&new))
            && due_parts(before, earlier) != due_parts(after, Some(agent));

        let rollout = to_group.as_ref().and_then(|group| after.open_rollout(group));
        let lacks_rollback_target = rollout.is_some_and(|rollout| has_no_fallback(rollout))
            && before.rollback_target_of(agent).is_none()
            && !agent.is_unconfigured();
        Self {
            from_group,
            to_group,
            at_once: at_once.cloned(),
            later: later.map(|rollout| rollout.to.clone()),
            has_other_temporary_parts,
            is_unmanaged: old.assigned().is_some() && new.assigned().is_none(),
            lacks_rollback_target,
        }
    }

    /// Returns `true` if the change gives the agent another configuration.
    pub fn is_changed(&self) -> bool {
        self.revision().is_some() || self.has_other_temporary_parts
    }

    /// Returns the last revision that the change gives the agent, if it gives any.
    pub fn revision(&self) -> Option<&RevisionSpecRef> {
        self.later.as_ref().or(self.at_once.as_ref())
    }
}

fn group_name(desired: &Desired) -> GroupName {
    desired.group.as_ref().map(|group| Arc::clone(&group.name))
}

fn has_temporary_parts(desired: &Desired) -> bool {
    desired.group.as_ref().is_some_and(|group| !group.temporary.is_empty())
}

/// Returns `true` if an active rollout replaces no other revision. An agent without a rollback target of its own would
/// otherwise fall back on that one.
fn has_no_fallback(rollout: &Rollout) -> bool {
    rollout.is_active()
        && !rollout.is_group_rollback
        && rollout.from.as_ref().is_none_or(|from| from.id == rollout.to.id)
}

/// Returns what an agent should run. One that has been away since a restore is taken to run what the backup recorded.
fn desired_on_return(fleet: &Fleet, agent: &AgentRecord) -> Desired {
    if !agent.rollout_history.is_unverified {
        return fleet.desired(agent);
    }
    let rollout_history = Arc::new(RolloutHistory { is_unverified: false, ..(*agent.rollout_history).clone() });
    fleet.desired(&AgentRecord { rollout_history, ..agent.clone() })
}

/// Returns the rollout that has yet to reach an agent, unless the agent is offered the same files already.
fn coming_rollout<'a>(fleet: &'a Fleet, desired: &Desired, agent: &AgentRecord) -> Option<&'a Arc<Rollout>> {
    let rollout = fleet.rollout(desired.coming?)?;
    let has_files = desired.version.as_ref().is_some_and(|spec| agent.offer_of(spec) == agent.offer_of(&rollout.to));
    (!has_files).then_some(rollout)
}
