//! Takes a census of rollouts: in one pass over all agents, collects the members of each group that has an active
//! rollout, with their status.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::fleet::{FIRST_BATCH_THRESHOLD, Fleet};
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{AgentRecord, Candidate, ReleaseReason, Rollout, Session, Transport};
use ampora_time::{FleetTime, WallTime};
use ampora_view::confirmed::{is_confirmed, takes_part};

use super::health::UnhealthyPeriod;
use super::planner::{MemberStatus, RolloutMember};
use super::progress::{MemberProgress, ProgressCounts};
use super::stage_census::StageCensus;

/// The number of records processed before yielding, which takes a few hundred microseconds.
const RECORDS_PER_YIELD: usize = 1024;

/// The members of one group.
#[derive(Debug, Default)]
pub struct Census {
    /// Members that are connected, or that disconnected after receiving the version, sorted by placement (their
    /// position in the rollout order).
    pub members: Vec<RolloutMember>,
    /// The number of connected members.
    pub connected: u32,
    /// Connected members that became unhealthy after they were sent the version.
    pub unhealthy: Vec<(InstanceUid, UnhealthyPeriod)>,
    /// Members that failed with this version in an earlier rollout, with their placements.
    pub earlier_failures: Vec<(u64, InstanceUid)>,
    /// The progress counts of the open rollout.
    pub tally: ProgressCounts,
    /// The members by stage, if the open rollout has stages.
    pub(super) staged: StageCensus,
}

/// Takes the census of every group that has an open (unfinished) rollout or a candidate, which is a version whose
/// failures are still being counted.
pub async fn take(fleet: &Fleet, now: FleetTime) -> BTreeMap<Arc<str>, Census> {
    let mut groups: BTreeMap<Arc<str>, Census> = fleet
        .candidates(now)
        .map(|(group, _, _)| &group.name)
        .chain(fleet.open_rollouts().map(|open| &open.group))
        .map(|name| {
            let staged = fleet.open_rollout(name).map(|open| StageCensus::new(open)).unwrap_or_default();
            (Arc::clone(name), Census { staged, ..Census::default() })
        })
        .collect();
    let mut after = None;
    while !groups.is_empty() {
        let chunk: Vec<_> = fleet.agents(after).take(RECORDS_PER_YIELD).collect();
        for record in &chunk {
            add_member(&mut groups, fleet, record, now);
        }
        if chunk.len() < RECORDS_PER_YIELD {
            break;
        }
        after = chunk.last().map(|record| record.uid);
        tokio::task::yield_now().await;
    }
    for census in groups.values_mut() {
        census.members.sort_unstable_by_key(|member| (member.placement, member.uid));
    }
    groups
}

fn add_member(groups: &mut BTreeMap<Arc<str>, Census>, fleet: &Fleet, record: &AgentRecord, now: FleetTime) {
    let Some(group) = fleet.group_of(record) else {
        return;
    };
    let Some(census) = groups.get_mut(&group.name) else {
        return;
    };
    let open = fleet.open_rollout(&group.name).map(|open| &**open);
    let version = open.map(|open| &open.to).or_else(|| group.assigned());
    if !version.is_some_and(|version| takes_part(record, version)) {
        return;
    }
    if let Some(open) = open {
        let member_progress = member_progress(fleet, open, record, now);
        census.tally.add(member_progress);
        census.staged.add(fleet, (group, open), record, member_progress, now);
    }
    let rollout = fleet.rollout(&group.name);
    let Some(candidate) = rollout.and_then(|rollout| rollout.candidate.as_ref()) else {
        return;
    };
    let session = fleet.valid_session(record);
    let placement = fleet.placement_in(&group.name, record, candidate.hash);
    if failed_in_earlier_rollout(record, candidate) {
        census.earlier_failures.push((placement, record.uid));
    }
    let period = session.and_then(|session| unhealthy_period(record, session, candidate, open));
    let status = match session {
        Some(session) => Some(connected_status(record, session, candidate, period.is_some())),
        None => disconnected_status(record, candidate, placement),
    };
    census.connected += u32::from(session.is_some());
    census.unhealthy.extend(period.map(|period| (record.uid, period)));
    let member = status.map(|status| RolloutMember { uid: record.uid, placement, status });
    census.members.extend(member);
}

/// Returns a member's progress in an open rollout, whose version may no longer be a candidate.
fn member_progress(fleet: &Fleet, open: &Rollout, record: &AgentRecord, now: FleetTime) -> MemberProgress {
    let hash = open.to.hash;
    let rollout = fleet.rollout(&open.group);
    let candidate = rollout.and_then(|rollout| rollout.candidate.as_ref());
    let candidate = candidate.filter(|candidate| candidate.hash == hash);
    let session = fleet.valid_session(record);
    let is_unhealthy = session
        .zip(candidate)
        .is_some_and(|(session, candidate)| unhealthy_period(record, session, candidate, Some(open)).is_some());
    let has_failed = candidate.is_some_and(|candidate| candidate.failed.contains(&record.uid))
        || record.config.failed_hash == Some(hash);
    let stage = open.stage_of(record);
    // An agent that became unhealthy before the rollout was resumed no longer counts toward the gate, but it does not
    // confirm the version either.
    let opened_stage = stage.and_then(|stage| open.stages.get(stage));
    let unhealthy_before_resume = opened_stage.zip(record.health.as_ref()).is_some_and(|(stage, health)| {
        !health.healthy && (stage.opened_at..stage.counted_since).contains(&health.since)
    });
    let has_failed = has_failed
        || unhealthy_before_resume && record.config.has_seen(hash)
        || is_inconclusive(record, open) && is_confirmed(record, hash);
    let since = candidate.map_or(open.changed_at_fleet, |candidate| candidate.opened_at_fleet);
    let is_in_earlier_batch = candidate.is_some_and(|candidate| match stage {
        Some(stage) => stage + 1 < open.stages.len(),
        None => fleet.placement_in(&open.group, record, hash) < candidate.base,
    });
    let deadline = since + fleet.rollout_rules().confirm_timeout_ms;
    MemberProgress {
        is_connected: session.is_some(),
        has_seen: record.config.has_seen(hash),
        reports_version: record.config.reported_hash.as_deref() == Some(&hash.0),
        is_confirmed: is_confirmed(record, hash) && !has_failed && !is_unhealthy,
        has_failed,
        is_unhealthy,
        stage,
        is_late: is_in_earlier_batch || now > deadline,
    }
}

fn connected_status(record: &AgentRecord, session: Session, candidate: &Candidate, is_unhealthy: bool) -> MemberStatus {
    if candidate.failed.contains(&record.uid) {
        MemberStatus::Failed
    } else if is_confirmed(record, candidate.hash) && !is_unhealthy {
        MemberStatus::Confirmed
    } else if session.transport == Transport::Http && !record.config.has_seen(candidate.hash) {
        MemberStatus::NotPolled
    } else {
        MemberStatus::Waiting
    }
}

/// Returns the status of a disconnected member.
///
/// The member only counts if it received the version and left during the current batch, since the version
/// may be the cause. A confirmed agent that disconnected cleanly stays confirmed.
///
/// While the first batch is open, a disconnected agent remains part of it if the agent may have received the version.
/// This includes the agents of a dead node, because that node may have died before it recorded its latest offers.
fn disconnected_status(record: &AgentRecord, candidate: &Candidate, placement: u64) -> Option<MemberStatus> {
    let left_at = record.released().map(|released| released.at);
    let left_before_batch = left_at.is_some_and(|left_at| left_at < candidate.opened_at_fleet);
    let reason = record.released().map(|released| released.reason);
    let is_in_open_first_batch = placement < FIRST_BATCH_THRESHOLD && candidate.base == 0;
    let is_counted = if is_in_open_first_batch {
        record.config.has_seen(candidate.hash) || matches!(reason, None | Some(ReleaseReason::OwnerDied))
    } else {
        record.config.has_seen(candidate.hash) && !left_before_batch
    };
    // The size is 0 until the first batch opens.
    if candidate.size == 0 || !is_counted {
        return None;
    }
    let left_after_confirming = is_confirmed(record, candidate.hash) && reason == Some(ReleaseReason::Goodbye);
    Some(match candidate.failed.contains(&record.uid) {
        true => MemberStatus::Failed,
        false if left_after_confirming => MemberStatus::Confirmed,
        false => MemberStatus::Gone,
    })
}

/// Returns the unhealthy period of an agent that has the version, if the period began after the offer and after the
/// agent's batch or stage was opened. Earlier problems are not caused by the version.
fn unhealthy_period(
    record: &AgentRecord,
    session: Session,
    candidate: &Candidate,
    open: Option<&Rollout>,
) -> Option<UnhealthyPeriod> {
    let health = record.health.as_ref().filter(|health| !health.healthy)?;
    if health.precedes_offer {
        return None;
    }
    let stage = open.and_then(|open| open.stages.get(open.stage_of(record)?));
    let opened_at = stage.map_or(candidate.opened_at, |stage| stage.counted_since);
    let began_after_opening = opened_at > WallTime::ZERO && health.since >= opened_at;
    (began_after_opening && record.config.has_seen(candidate.hash))
        .then_some(UnhealthyPeriod { since: health.since, fence: session.fence })
}

/// Returns whether an agent became unhealthy after its stage opened but before it was offered the version. Such an
/// agent neither counts toward the gate nor confirms the stage.
fn is_inconclusive(record: &AgentRecord, open: &Rollout) -> bool {
    let health = record.health.as_ref();
    health.filter(|health| health.precedes_offer).is_some_and(|health| {
        let stage = open.stages.get(open.stage_of(record).unwrap_or(0));
        stage.is_some_and(|stage| health.since >= stage.opened_at)
    })
}

fn failed_in_earlier_rollout(record: &AgentRecord, candidate: &Candidate) -> bool {
    record.config.failed_hash == Some(candidate.hash) && !candidate.failed.contains(&record.uid)
}

#[cfg(test)]
mod tests;
