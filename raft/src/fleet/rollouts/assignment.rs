//! Determines the state of a rollout after an operator changes a group.
//!
//! Unless the new version is already assigned, it is given to all members at once, rolled out gradually, or held in
//! quarantine because it failed before.

use ampora_time::{FleetTime, WallTime};

use crate::fleet::Fleet;
use crate::records::{Assignment, Candidate, Pace, Rollout, VersionRef};

/// The desired assignment of a group.
pub(in crate::fleet) struct DesiredAssignment {
    /// The version; `None` removes the assignment.
    pub(in crate::fleet) version: Option<VersionRef>,
    /// How the version is rolled out.
    pub(in crate::fleet) pace: Pace,
    /// Whether the version is rolled out in planned stages. If so, the plan overrides `pace` and `restarts_rollout`.
    pub(in crate::fleet) is_staged: bool,
    /// Whether the rollout starts again because the members of the group changed.
    pub(in crate::fleet) restarts_rollout: bool,
    /// The current time.
    pub(in crate::fleet) now: (FleetTime, WallTime),
}

/// Returns the assignment that replaces `old`, and updates `rollout` to match.
///
/// If another version is being rolled out, the desired version takes its place. Agents that already have the other
/// version are offered the settled version until the new rollout reaches them. If the desired version itself is
/// being rolled out, its progress is kept unless the rollout restarts.
pub(in crate::fleet) fn plan_assignment(
    old: Option<&Assignment>,
    rollout: &mut Rollout,
    desired: DesiredAssignment,
) -> Option<Assignment> {
    let settled = old.and_then(|old| old.settled.clone());
    let next = old.and_then(|old| old.next.clone());
    let Some(version) = desired.version else {
        rollout.previous = settled.or(rollout.previous.take());
        rollout.candidate = None;
        return None;
    };
    let is_already_settled = settled.as_ref().is_some_and(|settled| settled.hash == version.hash);
    if is_already_settled {
        if next.is_some() {
            rollout.candidate = None;
        }
        return Some(Assignment { settled: Some(version), next: None, threshold: 0 });
    }
    let is_next = next.is_some_and(|next| next.hash == version.hash);
    if is_quarantined(rollout, &version) {
        rollout.candidate = None;
        return Some(Assignment { settled, next: Some(version), threshold: 0 });
    }
    let mut candidate = rollout.candidate.take().filter(|_| is_next);
    match desired.pace {
        Pace::AllAtOnce if !desired.is_staged => {
            let mut candidate = candidate.unwrap_or_else(|| Candidate::new(version.hash));
            (candidate.opened_at_fleet, candidate.opened_at) = desired.now;
            candidate.settled_at = Some(desired.now.0);
            rollout.candidate = Some(candidate);
            rollout.previous = settled.or(rollout.previous.take());
            Some(Assignment { settled: Some(version), next: None, threshold: 0 })
        }
        Pace::AllAtOnce | Pace::SlowStart => {
            let mut threshold = old.filter(|_| is_next).map_or(0, |old| old.threshold);
            if desired.restarts_rollout && !desired.is_staged {
                threshold = 0;
                candidate =
                    candidate.map(|candidate| Candidate { failed: candidate.failed, ..Candidate::new(version.hash) });
            }
            rollout.candidate = Some(candidate.unwrap_or_else(|| Candidate::new(version.hash)));
            Some(Assignment { settled, next: Some(version), threshold })
        }
    }
}

pub(in crate::fleet) fn is_quarantined(rollout: &Rollout, version: &VersionRef) -> bool {
    let mut quarantined = rollout.quarantined.iter();
    quarantined.any(|quarantine| quarantine.version.hash == version.hash)
}

impl Fleet {
    /// Returns a copy of the rollout state of a group, or the initial state if none is stored.
    pub(in crate::fleet) fn rollout_of(&self, name: &std::sync::Arc<str>) -> Rollout {
        let stored = self.rollouts.get(name);
        stored.map_or_else(
            || Rollout {
                group: std::sync::Arc::clone(name),
                revision: 0,
                previous: None,
                candidate: None,
                quarantined: Vec::new(),
            },
            |stored| (**stored).clone(),
        )
    }
}
