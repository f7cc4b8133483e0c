//! What a summary lists for operators: the open incidents, and then what waits for someone without doing harm.

use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::summary::{Concern, ConcernCode, ConcernSeverity};
use ampora_changes::groups::group_revision;
use ampora_fleet::records::{AlertCode, ChangeRequest, Rollout, RolloutState};
use ampora_fleet::state::Fleet;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;

use crate::Api;
use crate::http::backend::RaftStatus;
use crate::resources::incidents::{self, IncidentView};
use crate::resources::notifications;

/// The maximum number of entries in a summary, and of the incidents among them.
const CONCERNS_MAX: usize = 50;
const INCIDENTS_MAX: usize = 40;
/// The maximum number of change requests and of paused rollouts in a summary, and of the groups that an entry names.
const LISTED_MAX: usize = 10;
/// The maximum number of failing notifications in a summary.
const NOTIFICATION_CONCERNS_MAX: usize = 5;

/// Lists the entries, errors before warnings.
pub(super) fn concerns(
    api: &Api,
    fleet: &Fleet,
    status: &RaftStatus,
    backup_overdue: Option<Duration>,
) -> Vec<Concern> {
    let now = api.backend.now();
    let backup = backup_overdue.map(|overdue| {
        let since = now.wall_time - overdue.as_secs() * 1000;
        warning(ConcernCode::BackupOverdue, "The scheduled backup is overdue".to_owned(), since)
    });
    let notifications = notifications::health::failing(fleet, now.wall_time).take(NOTIFICATION_CONCERNS_MAX);
    let notifications = notifications.map(|(notification, since)| {
        let text = format!("The notification {} cannot deliver messages", notification.name);
        warning(ConcernCode::NotificationFailing, text, since)
    });
    let pauses =
        fleet.open_rollouts().filter(|rollout| rollout.state == RolloutState::Paused && rollout.gate.is_none());
    let requests = fleet.open_requests(fleet.deadline_time(now.fleet_time)).take(LISTED_MAX);
    let candidates = (incidents::open(api, fleet, status, INCIDENTS_MAX).into_iter().map(of_incident))
        .chain(backup)
        .chain(super::secrets::concerns(fleet, api.backend.vault()))
        .chain(notifications)
        .chain(pauses.take(LISTED_MAX).map(|rollout| of_pause(fleet, rollout)))
        .chain(requests.map(|request| of_request(request)));
    let mut concerns: Vec<_> = candidates.take(CONCERNS_MAX).collect();
    concerns.sort_by(|a, b| a.severity.cmp(&b.severity));
    concerns
}

/// Returns the fields that are compared to decide whether the summary has changed.
pub(super) fn compared_fields(concern: &Concern) -> impl PartialEq {
    let figure = concern.incident.as_ref().map(|incident| &incident.figure);
    (&concern.text, &concern.message, concern.agents, &concern.groups, figure)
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
        incident: None,
        change_request: None,
        region: None,
    }
}

fn of_incident(shown: IncidentView) -> Concern {
    let incident = shown.body();
    let alert = shown.alert;
    Concern {
        severity: incident.severity.clone(),
        message: alert.message,
        agents: alert.agents as usize,
        groups: alert.groups.into_iter().take(LISTED_MAX).collect(),
        filter: alert.filter.as_deref().map(str::to_owned),
        incident: Some(incident),
        ..warning(code_of(alert.code), alert.title.to_string(), alert.since)
    }
}

fn code_of(code: AlertCode) -> ConcernCode {
    match code {
        AlertCode::NoQuorum => ConcernCode::NoQuorum,
        AlertCode::NodeDown => ConcernCode::NodeDown,
        AlertCode::MonitoringGap => ConcernCode::MonitoringGap,
        AlertCode::AgentsRefused => ConcernCode::AgentsRefused,
        AlertCode::Drift => ConcernCode::Drift,
        AlertCode::RolloutPaused => ConcernCode::RolloutPaused,
        AlertCode::DataLoss => ConcernCode::DataLoss,
        AlertCode::Silence => ConcernCode::Silence,
        AlertCode::AgentsLost => ConcernCode::AgentsLost,
        AlertCode::Stranded => ConcernCode::Stranded,
        AlertCode::ExpiredPartRunning => ConcernCode::ExpiredPartRunning,
        AlertCode::ConfigFailed => ConcernCode::ConfigFailed,
        AlertCode::Unhealthy => ConcernCode::Unhealthy,
        AlertCode::Diverged => ConcernCode::Diverged,
        AlertCode::RemoteConfigUnsupported => ConcernCode::RemoteConfigUnsupported,
        AlertCode::Held => ConcernCode::Held,
        AlertCode::CannotRender => ConcernCode::CannotRender,
        AlertCode::RevisionBlocked | AlertCode::TeamsLeftOut => ConcernCode::Quarantined,
        AlertCode::AgentsStale => ConcernCode::AgentsStale,
    }
}

/// Describes a pause that no gate has caused.
fn of_pause(fleet: &Fleet, rollout: &Rollout) -> Concern {
    let Rollout { to, group, .. } = rollout;
    let text = format!("The rollout of {} to {group} is paused", group_revision(fleet, group, to).short_name());
    Concern {
        message: (!rollout.reason.is_empty()).then(|| ampora_redact::shared(&rollout.reason)),
        groups: vec![Arc::clone(group)],
        ..warning(ConcernCode::RolloutPaused, text, rollout.changed_at)
    }
}

fn of_request(request: &ChangeRequest) -> Concern {
    let text = format!("Change request {} waits for approval", request.id);
    Concern {
        message: Some(Arc::clone(&request.summary.title)),
        groups: request.groups.iter().take(LISTED_MAX).cloned().collect(),
        change_request: Some(request.id.to_string()),
        ..warning(ConcernCode::ChangeRequest, text, request.requested_at)
    }
}
