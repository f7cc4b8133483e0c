//! Determines the configuration that an agent should run.

use std::sync::{Arc, LazyLock};

use ampora_ids::{BodyHash, ConfigHash, InstanceUid, RolloutId};

use crate::mutants::{self, Mutant};
use crate::records::{Admission, AgentKind, AgentRecord, Attempt, Failure, Group, ReleaseRef, Rollout, RolloutState};
use crate::state::Fleet;

/// The hashes of effective configurations without files: an empty message, and a message with an empty map.
static EMPTY_CONFIG_HASHES: LazyLock<[BodyHash; 2]> = LazyLock::new(|| [BodyHash::of(&[]), BodyHash::of(&[10, 0])]);

/// The group of an agent, and the release that it should run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Desired {
    /// The group that the agent belongs to.
    pub group: Option<Arc<Group>>,
    /// The desired release; `None` if nothing is to be offered.
    pub version: Option<ReleaseRef>,
    /// The reason for that release.
    pub basis: Basis,
    /// Whether the agent would get its group's release, but that has failed on the agent.
    pub has_failed: bool,
}

/// The reason why an agent should run a release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Basis {
    /// The agent has the release already, or returns to it. Its group gives it nothing at present.
    #[default]
    Kept,
    /// The release has settled in its group, and is no longer watched.
    Settled,
    /// This rollout has reached the agent.
    Rollout(RolloutId),
}

impl Fleet {
    /// Returns the group of an agent, and the release that it should run.
    ///
    /// The agent belongs to the group that [selects](Group::selects) it with the highest priority. In a tie, a group with conditions
    /// wins over one with the selector `*`, and after that the smallest name wins. If the winning group has no
    /// assignment, the agent gets nothing from other groups. The release is always one that the agent
    /// [can run](AgentRecord::can_run). Every offer comes from this function.
    pub fn desired(&self, agent: &AgentRecord) -> Desired {
        self.desired_in(self.group_of(agent).cloned(), agent)
    }

    /// Returns the group that an agent belongs to; see [`Fleet::desired`].
    pub fn group_of(&self, agent: &AgentRecord) -> Option<&Arc<Group>> {
        self.derived.groups.find(agent)
    }

    /// Like [`Fleet::desired`], for a caller that already knows the agent's group.
    pub fn desired_in(&self, group: Option<Arc<Group>>, agent: &AgentRecord) -> Desired {
        if agent.rollout_history.is_unverified {
            return Desired { group, ..Desired::default() };
        }
        let given = group.as_deref().and_then(|group| self.given_by(group, agent));
        let has_failed = given.is_some_and(|(release, basis)| self.has_failed_with(agent, release, basis));
        let (version, basis) = match given {
            Some((release, basis)) if !has_failed => (Some(release), basis),
            Some((release, basis)) => {
                let settled = group.as_deref().and_then(|group| admitted_release(self, group, agent));
                let rollback_target =
                    self.kept_release(agent).or(settled).filter(|rollback_target| rollback_target.id != release.id);
                rollback_target.map_or((Some(release), basis), |rollback_target| (Some(rollback_target), Basis::Kept))
            }
            None => {
                // An agent that no group gives anything is left alone, unless it must give up a release or temporary parts.
                let is_managed =
                    group.as_deref().and_then(|it| it.assigned.as_ref()).is_some_and(|it| agent.can_run(it));
                let must_return = agent.attempt().is_some_and(|attempt| self.is_given_up(attempt))
                    || agent.rollout_history.overlay.is_some();
                (self.kept_release(agent).filter(|_| is_managed || must_return), Basis::Kept)
            }
        };
        Desired { version: version.cloned(), group, basis, has_failed }
    }

    /// Returns the release that a group gives one of its members now.
    fn given_by<'a>(&'a self, group: &'a Group, agent: &AgentRecord) -> Option<(&'a ReleaseRef, Basis)> {
        let open = self.open_rollout(&group.name).filter(|open| open.is_active());
        if let Some(open) = open.filter(|open| open.is_under_way() && self.may_give(agent, &open.to)) {
            let may_offer =
                open.may_offer() || open.state == RolloutState::Paused && mutants::is_active(Mutant::PauseIgnored);
            // An agent without a configuration has nothing to lose, so it does not wait for a group's first release.
            let is_covered = || open.stage_of(agent).is_some() || group.settled.is_none() && agent.is_unconfigured();
            if agent.attempt().is_some_and(|attempt| open.has_made(attempt)) || may_offer && is_covered() {
                // The release may have been assigned under another name since the start.
                let release = group.assigned.as_ref().filter(|assigned| assigned.id == open.to.id);
                return Some((release.unwrap_or(&open.to), Basis::Rollout(open.id)));
            }
            // The settled release would delete the collectors that the new one has added.
            if is_restarted_bridge(agent) {
                return None;
            }
        }
        if mutants::is_active(Mutant::RollbackKeepsSent)
            && let Some(quarantine) = self.assigned_quarantine(group)
            && agent.rollout_history.release == Some(quarantine.release.id)
        {
            return Some((&quarantine.release, Basis::Settled));
        }
        let watching = open.filter(|open| open.settled_at.is_some());
        Some((admitted_release(self, group, agent)?, watching.map_or(Basis::Settled, |open| Basis::Rollout(open.id))))
    }

    /// Returns `true` if the release has failed on the agent. A new rollout tries again, and so do new labels that
    /// change the agent's files of a settled release.
    fn has_failed_with(&self, agent: &AgentRecord, release: &ReleaseRef, basis: Basis) -> bool {
        agent.attempt().is_some_and(|attempt| {
            let is_retried = matches!(basis, Basis::Rollout(id) if attempt.rollout != Some(id));
            let has_failed = if attempt.release == release.id {
                let has_other_files = |it: &Failure| release.recipe.is_some() && it.hash != agent.hash_of(release);
                attempt.failure.as_deref().is_some_and(|failure| basis != Basis::Settled || !has_other_files(failure))
            } else {
                // The agent skipped the release before this attempt, and must not get it in a rollback.
                let was_skipped = ![attempt.rollback_target, agent.rollout_history.release].contains(&Some(release.id));
                was_skipped && agent.has_refused(release) && self.is_given_up(attempt)
            };
            has_failed && !is_retried
        })
    }

    /// Returns the release that the agent has, or its rollback target if it must give that release up.
    fn kept_release(&self, agent: &AgentRecord) -> Option<&ReleaseRef> {
        let given_up =
            agent.attempt().filter(|it| agent.rollout_history.release == Some(it.release) && self.is_given_up(it));
        let release =
            self.release(given_up.map_or(agent.rollout_history.release, |attempt| attempt.rollback_target)?)?;
        Some(&release.reference).filter(|release| self.may_give(agent, release))
    }

    fn may_give(&self, agent: &AgentRecord, release: &ReleaseRef) -> bool {
        agent.can_run(release) && release.may_reach(agent) && !self.is_revoked_for(agent, release)
    }

    /// Returns `true` if the attempt has failed, or its rollout has been withdrawn.
    pub fn is_given_up(&self, attempt: &Attempt) -> bool {
        attempt.failure.is_some() || self.rollout_of(attempt).is_some_and(|rollout| rollout.is_withdrawn())
    }
}

/// Returns the settled release of a group, unless the member must wait for a rollout or cannot run the release.
fn admitted_release<'a>(fleet: &Fleet, group: &'a Group, agent: &AgentRecord) -> Option<&'a ReleaseRef> {
    let settled = group.settled.as_ref().filter(|settled| fleet.may_give(agent, settled))?;
    // The bridge may have collectors that are newer than the backup.
    if group.admission == Admission::Restored && is_restarted_bridge(agent) {
        return None;
    }
    let rollout_history = &agent.rollout_history;
    // An agent that got its first release from a rollout has no rollback target but that of the group.
    let is_rollback_target = agent.attempt().is_some_and(|attempt| {
        let from = || fleet.rollout_of(attempt).filter(|it| it.group == group.name)?.from.as_ref();
        let is_stranded =
            attempt.rollback_target.is_none() && attempt.release != settled.id && fleet.is_given_up(attempt);
        is_stranded && from().is_some_and(|from| from.id == settled.id)
    });
    let is_admitted = group.admission == Admission::All
        || rollout_history.is_native && rollout_history.group.as_ref() == Some(&group.name)
        || agent.is_unconfigured()
        || is_rollback_target;
    is_admitted.then_some(settled)
}

/// Returns `true` for a bridge that may have collectors of an unknown release. A bridge has a new UID at each start.
fn is_restarted_bridge(agent: &AgentRecord) -> bool {
    agent.config.reported_hash.is_none()
        && agent.config.sent_hash.is_none()
        && agent.effective.is_none_or(|body| !EMPTY_CONFIG_HASHES.contains(&body))
        && agent.description.kind() == AgentKind::Bridge
}

impl AgentRecord {
    /// Returns `true` if the agent has no configuration at all, and so has nothing to lose.
    pub fn is_unconfigured(&self) -> bool {
        let has_files = self.effective.is_some_and(|body| !EMPTY_CONFIG_HASHES.contains(&body));
        self.config.reported_hash.is_none() && self.rollout_history.release.is_none() && !has_files
    }
}

impl Rollout {
    /// Returns the index of the first opened stage that covers `agent`, which must be a member of the group.
    pub fn stage_of(&self, agent: &AgentRecord) -> Option<usize> {
        let placement = placement(agent.uid, self.to.hash);
        self.stages.iter().enumerate().position(|(index, stage)| {
            match self.planned_stage(index).and_then(|planned| planned.selector()) {
                Some(selector) => selector.matches(agent) || mutants::is_active(Mutant::StageLeaks),
                None => placement < stage.threshold || stage.named.binary_search(&agent.uid).is_ok(),
            }
        })
    }
}

/// The position of an agent in the rollout of a version.
///
/// The position is deterministic, and differs between versions. The algorithm must never change.
///
/// The 16 bytes of the uid and the 32 bytes of the hash are read as six little-endian numbers. Each is added to the
/// state, multiplied by the odd 64-bit fraction of the golden ratio, and mixed with two shift-multiply rounds and a
/// final shift.
pub fn placement(uid: InstanceUid, hash: ConfigHash) -> u64 {
    let mut state = 0x243f_6a88_85a3_08d3_u64;
    for word in uid.as_bytes().chunks_exact(8).chain(hash.0.chunks_exact(8)) {
        let word = word.iter().rev().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
        state = mix(state.wrapping_add(word).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    }
    state
}

fn mix(mut state: u64) -> u64 {
    state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ state >> 31
}
