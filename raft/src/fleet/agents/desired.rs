//! Determines the configuration that an agent should run.

use std::sync::Arc;

use crate::fleet::Fleet;
use crate::ids::{BodyHash, ConfigHash, InstanceUid};
use crate::mutants::{self, Mutant};
use crate::records::{AgentKind, AgentRecord, Assignment, Group, RolloutRecord, VersionRef};

/// SHA-256 of effective configurations without files: an empty message, and a message with an empty map.
const EMPTY_CONFIG_HASHES: [BodyHash; 2] = [
    BodyHash([
        0xe3, 0xb0, 0xc4, 0x42, 0x98, 0xfc, 0x1c, 0x14, 0x9a, 0xfb, 0xf4, 0xc8, 0x99, 0x6f, 0xb9, 0x24, 0x27, 0xae,
        0x41, 0xe4, 0x64, 0x9b, 0x93, 0x4c, 0xa4, 0x95, 0x99, 0x1b, 0x78, 0x52, 0xb8, 0x55,
    ]),
    BodyHash([
        0x10, 0x2b, 0x51, 0xb9, 0x76, 0x5a, 0x56, 0xa3, 0xe8, 0x99, 0xf7, 0xcf, 0x0e, 0xe3, 0x8e, 0x52, 0x51, 0xf9,
        0xc5, 0x03, 0xb3, 0x57, 0xb3, 0x30, 0xa4, 0x91, 0x83, 0xeb, 0x7b, 0x15, 0x56, 0x04,
    ]),
];

/// The threshold that covers only the first batch of a rollout.
pub const FIRST_BATCH_THRESHOLD: u64 = 1;

/// The group of an agent, and the version that it should run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Desired {
    /// The group that the agent belongs to.
    pub group: Option<Arc<Group>>,
    /// The desired version; `None` if nothing is to be offered.
    pub version: Option<VersionRef>,
}

impl Fleet {
    /// Returns the group of an agent, and the version that the group assigns to it.
    ///
    /// The agent belongs to the matching group with the highest priority. In a tie, a group with conditions
    /// wins over one with the selector `*`, and after that the smallest name wins. If the winning group has no
    /// assignment, the agent gets nothing from other groups. The version is always one that the agent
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
        let assignment = group.as_ref().and_then(|group| group.assignment.as_ref());
        let version = assignment
            .and_then(|assignment| self.choose_version(group.as_deref()?, assignment, agent))
            .or_else(|| self.version_if_unconfigured(group.as_deref()?, agent))
            .cloned();
        Desired { group, version }
    }

    /// Returns the [target version](Self::target_version) of a group for one of its members, unless the member cannot
    /// run it.
    pub fn target_version_for<'a>(&self, group: &'a Group, agent: &AgentRecord) -> Option<&'a VersionRef> {
        self.target_version(group).filter(|version| agent.can_run(version))
    }

    /// Returns an agent's position in a group's rollout of a version: 0 if the agent is in the first batch or in an
    /// opened stage, and its [`placement`] otherwise.
    pub fn placement_in(&self, group: &str, agent: &AgentRecord, hash: ConfigHash) -> u64 {
        let uid = agent.uid;
        let rollout = self.open_rollout_to(group, hash);
        if rollout
            .is_some_and(|rollout| rollout.first_batch.binary_search(&uid).is_ok() || rollout.stage_of(agent).is_some())
        {
            0
        } else {
            placement(uid, hash).max(FIRST_BATCH_THRESHOLD)
        }
    }

    /// Returns the version being rolled out if the agent has no configuration yet. Such an agent does not wait for the
    /// rollout, because it has no working configuration to lose. It keeps the version once it has received it.
    fn version_if_unconfigured<'a>(&self, group: &'a Group, agent: &AgentRecord) -> Option<&'a VersionRef> {
        let assignment = group.assignment.as_ref()?;
        let next = assignment.next.as_ref().filter(|next| agent.can_run(next))?;
        let has_no_effective_config = agent.effective.is_none_or(|body| EMPTY_CONFIG_HASHES.contains(&body));
        let is_unconfigured = agent.config.reported_hash.is_none() && has_no_effective_config;
        let is_offered = agent.config.has_seen(next.hash) || is_unconfigured && !self.are_offers_stopped(&group.name);
        (is_offered && !self.is_next_quarantined(group)).then_some(next)
    }

    /// Returns the next version for agents below the threshold, and the settled one for others.
    ///
    /// While offers are stopped, only agents that were already sent the next version get it. The threshold is 0 while
    /// the next version is in quarantine.
    fn choose_version<'a>(
        &self,
        group: &Group,
        assignment: &'a Assignment,
        agent: &AgentRecord,
    ) -> Option<&'a VersionRef> {
        let next = assignment.next.as_ref().filter(|next| agent.can_run(next));
        let next_if_reached = next.filter(|next| {
            let is_covered = || self.placement_in(&group.name, agent, next.hash) < assignment.threshold;
            if agent.config.has_seen(next.hash) {
                self.keeps_sent_version(group) || is_covered()
            } else {
                !self.are_offers_stopped(&group.name) && is_covered()
            }
        });
        next_if_reached.or_else(|| {
            // The settled version would delete the collectors that the next one has added.
            let may_run_next = next.is_some() && is_restarted_bridge(agent) && !self.is_next_quarantined(group);
            assignment.settled.as_ref().filter(|settled| !may_run_next && agent.can_run(settled))
        })
    }

    /// Returns `true` if agents that were sent the next version keep it, even if the rollout does not cover them.
    ///
    /// The version itself may change an agent's labels so that the agent leaves its stage. An agent may also have
    /// received the version from an earlier rollout that this one replaced.
    fn keeps_sent_version(&self, group: &Group) -> bool {
        let is_quarantined = self.is_next_quarantined(group);
        if is_quarantined && mutants::is_active(Mutant::RollbackKeepsSent) {
            return true;
        }
        !is_quarantined
            && self.open_rollout(&group.name).is_some_and(|open| open.inherits_offers || !open.stages.is_empty())
    }
}

/// Returns `true` for a bridge that has collectors of an unknown version. A bridge has a new UID at each start.
fn is_restarted_bridge(agent: &AgentRecord) -> bool {
    agent.config.reported_hash.is_none()
        && agent.config.sent_hash.is_none()
        && agent.effective.is_some_and(|body| !EMPTY_CONFIG_HASHES.contains(&body))
        && agent.description.kind() == AgentKind::Bridge
}

impl RolloutRecord {
    /// Returns the index of the first opened stage that covers `agent`, which must be a member of the group.
    pub fn stage_of(&self, agent: &AgentRecord) -> Option<usize> {
        let mut stages = self.staged_plan()?.stages.iter().zip(&self.stages);
        let placement = placement(agent.uid, self.to.hash);
        stages.position(|(stage, opened)| match stage.selector() {
            Some(selector) => selector.matches(agent) || mutants::is_active(Mutant::StageLeaks),
            None => placement < opened.threshold || opened.named.contains(&agent.uid),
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
