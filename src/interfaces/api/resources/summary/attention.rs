//! The problems that a summary lists for operators.

use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::summary::{Concern, ConcernCode, ConcernSeverity};
use ampora_changes::groups::group_version;
use ampora_fleet::records::{ChangeRequest, Group, Rollout, RolloutState};
use ampora_fleet::state::Fleet;
use ampora_flow::Verdict;
use ampora_ids::NodeId;
use ampora_index::index::{AgentIndex, ProblemKind, SharedProblem};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;

use crate::http::backend::{Now, RaftStatus};
use crate::resources::notifications;

/// The maximum number of problems in a summary.
const CONCERNS_MAX: usize = 50;
/// The maximum number of quarantines and paused rollouts in a summary.
const GROUP_CONCERNS_MAX: usize = 25;
/// The maximum number of change requests in a summary, and of the groups that one of them names.
const REQUEST_CONCERNS_MAX: usize = 10;
/// The maximum number of failing notifications in a summary.
const NOTIFICATION_CONCERNS_MAX: usize = 5;

/// Lists the current problems, errors before warnings. If there are too many, agent problems are dropped first.
pub(super) fn concerns(
    index: &AgentIndex,
    status: &RaftStatus,
    down_nodes: &[NodeId],
    backup_overdue: Option<Duration>,
    others: Vec<Concern>,
    now: Now,
) -> Vec<Concern> {
    let fleet = &index.fleet;
    let last_leader_contact_at = now.wall_time - status.leader_contact_ms.unwrap_or(0);
    let no_quorum = (!status.quorum).then(|| Concern {
        severity: ConcernSeverity::Error,
        ..warning(
            ConcernCode::NoQuorum,
            "The cluster has no quorum and accepts no changes".to_owned(),
            last_leader_contact_at,
        )
    });
    let node_concerns = down_nodes.iter().filter_map(|id| {
        let text = format!("Node {} is down", fleet.node(*id)?.name);
        let lost_at = fleet.liveness(*id).and_then(|liveness| liveness.lost_at);
        let since = lost_at.map(|lost_at| now.wall_time - now.fleet_time.ms_since(lost_at));
        Some(warning(ConcernCode::NodeDown, text, since.unwrap_or(last_leader_contact_at)))
    });
    let backup = backup_overdue.map(|overdue| {
        let since = now.wall_time - overdue.as_secs() * 1000;
        warning(ConcernCode::BackupOverdue, "The scheduled backup is overdue".to_owned(), since)
    });
    let notifications = notifications::health::failing(fleet, now.wall_time).take(NOTIFICATION_CONCERNS_MAX);
    let notifications = notifications.map(|(notification, since)| {
        let text = format!("The notification {} cannot deliver messages", notification.name);
        warning(ConcernCode::NotificationFailing, text, since)
    });
    let quarantines = fleet.groups(None).filter_map(|group| of_quarantine(fleet, group));
    let pauses = fleet.open_rollouts().filter_map(|rollout| of_paused_rollout(rollout));
    let requests = fleet.open_requests(fleet.deadline_time(now.fleet_time)).take(REQUEST_CONCERNS_MAX);
    let group_concerns = quarantines.chain(pauses).take(GROUP_CONCERNS_MAX).chain(requests.map(|it| of_request(it)));
    let candidates = no_quorum
        .into_iter()
        .chain(node_concerns)
        .chain(backup)
        .chain(others)
        .chain(notifications)
        .chain(group_concerns)
        .chain(index.problems().map(of_agents));
    let mut concerns: Vec<_> = candidates.take(CONCERNS_MAX).collect();
    concerns.sort_by(|a, b| a.severity.cmp(&b.severity));
    concerns
}

/// Returns the fields that are compared to decide whether the summary has changed.
pub(super) fn compared_fields(concern: &Concern) -> impl PartialEq {
    (&concern.text, &concern.message, concern.agents, &concern.groups)
}

pub(super) fn warning(code: ConcernCode, text: String, since: WallTime) -> Concern {
    Concern {
        code,
        severity: ConcernSeverity::Warning,
        text,
        message: None,
        agents: 0,
        groups: Vec::new(),
        since: rfc3339(since),
        filter: None,
        change_request: None,
        region: None,
    }
}

/// Returns a concern if the version that is assigned to the group is quarantined.
fn of_quarantine(fleet: &Fleet, group: &Group) -> Option<Concern> {
    let (assigned, quarantine) = (group.assigned.as_ref()?, fleet.assigned_quarantine(group)?);
    let text = format!("{} is quarantined in {}", group_version(assigned), group.name);
    // A group can inherit a quarantine, so the rollout that caused it may be that of another group.
    let is_cause = |rollout: &&Arc<Rollout>| rollout.to.id == quarantine.release.id && rollout.gate.is_some();
    let own = fleet.rollouts(None).filter(is_cause).find(|rollout| rollout.group == group.name);
    let cause = own.or_else(|| fleet.rollouts(None).find(is_cause));
    Some(Concern {
        message: Some(ampora_redact::shared(&quarantine.message)),
        agents: quarantine.failures as usize,
        groups: vec![Arc::clone(&group.name)],
        filter: cause.filter(|it| it.progress.counts.hurt() > 0).map(|it| format!("failed_in={}", it.id)),
        ..warning(ConcernCode::Quarantined, text, quarantine.since)
    })
}

fn of_paused_rollout(rollout: &Rollout) -> Option<Concern> {
    let Rollout { to, group, .. } = rollout;
    (rollout.state == RolloutState::Paused).then(|| {
        let text = format!("The rollout of {} to {group} is paused", group_version(to));
        let paused = Concern {
            message: (!rollout.reason.is_empty()).then(|| ampora_redact::shared(&rollout.reason)),
            groups: vec![Arc::clone(group)],
            ..warning(ConcernCode::RolloutPaused, text, rollout.changed_at)
        };
        // The agents that have the version keep it during a pause, and so go on losing data.
        let judgment = rollout.progress.data.as_ref().map(|check| &check.judgment);
        match judgment
            .filter(|it| it.verdict == Verdict::Losing)
            .and_then(|it| Some((it.loss.as_ref()?, it.new.losing)))
        {
            None => paused,
            Some((loss, agents)) => Concern {
                severity: ConcernSeverity::Error,
                text: format!("{}, because it loses {}", paused.text, loss.signal),
                agents: agents as usize,
                ..paused
            },
        }
    })
}

fn of_request(request: &ChangeRequest) -> Concern {
    let text = format!("Change request {} waits for approval", request.id);
    Concern {
        message: Some(Arc::clone(&request.account.title)),
        groups: request.groups.iter().take(REQUEST_CONCERNS_MAX).cloned().collect(),
        change_request: Some(request.id.to_string()),
        ..warning(ConcernCode::ChangeRequest, text, request.requested_at)
    }
}

fn of_agents(problem: SharedProblem) -> Concern {
    let (code, singular, plural) = match problem.kind {
        ProblemKind::ConfigFailed => {
            (ConcernCode::ConfigFailed, "failed to apply its configuration", "failed to apply their configuration")
        }
        ProblemKind::Unhealthy => (ConcernCode::Unhealthy, "is unhealthy", "are unhealthy"),
        ProblemKind::Silent => {
            (ConcernCode::Silent, "has stopped sending heartbeats", "have stopped sending heartbeats")
        }
        ProblemKind::Diverged => {
            (ConcernCode::Diverged, "lacks pipelines of its configuration", "lack pipelines of their configuration")
        }
        ProblemKind::Held => (
            ConcernCode::Held,
            "keeps its configuration until a rollout is started",
            "keep their configuration until a rollout is started",
        ),
        ProblemKind::CannotRender => (
            ConcernCode::CannotRender,
            "keeps its configuration, because its files cannot be rendered",
            "keep their configuration, because their files cannot be rendered",
        ),
        ProblemKind::Stranded => (
            ConcernCode::Stranded,
            "keeps a withdrawn version and has no way back",
            "keep a withdrawn version and have no way back",
        ),
        ProblemKind::EndedPart => {
            (ConcernCode::EndedPart, "keeps a temporary part that has ended", "keep a temporary part that has ended")
        }
        ProblemKind::NoCapability => {
            (ConcernCode::NoCapability, "does not accept remote configuration", "do not accept remote configuration")
        }
    };
    let text = match problem.agents {
        1 => format!("1 agent {singular}"),
        agents => format!("{agents} agents {plural}"),
    };
    Concern {
        severity: if problem.kind.is_error() { ConcernSeverity::Error } else { ConcernSeverity::Warning },
        message: problem.message,
        agents: problem.agents,
        groups: problem.groups,
        filter: Some(problem.filter),
        ..warning(code, text, problem.since)
    }
}
