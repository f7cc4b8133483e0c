//! The warnings of a summary: what waits for an operator, and is no incident.

use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::incidents::IncidentSeverity;
use ampora_api_types::summary::{Warning, WarningCode};
use ampora_changes::groups::group_revision;
use ampora_fleet::records::{ChangeRequest, Package, Rollout, RolloutState};
use ampora_fleet::state::Fleet;
use ampora_packaging::Digest;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;

use crate::Api;
use crate::resources::notifications;

/// The maximum number of change requests and of paused rollouts in a summary.
const LISTED_MAX: usize = 10;
/// The maximum number of failing notifications in a summary.
const NOTIFICATIONS_MAX: usize = 5;

/// Lists the warnings, the most severe first.
pub(super) fn list(api: &Api, fleet: &Fleet, backup_overdue: Option<Duration>) -> Vec<Warning> {
    let now = api.backend.now();
    let backup = backup_overdue.map(|overdue| {
        let since = now.wall_time - overdue.as_secs() * 1000;
        warning(WarningCode::BackupOverdue, "The scheduled backup is overdue".to_owned(), since)
    });
    let notifications = notifications::health::failing(fleet, now.wall_time).take(NOTIFICATIONS_MAX);
    let notifications = notifications.map(|(notification, since)| {
        let text = format!("The notification {} cannot deliver messages", notification.name);
        warning(WarningCode::NotificationFailing, text, since)
    });
    let pauses =
        fleet.open_rollouts().filter(|rollout| rollout.state == RolloutState::Paused && rollout.gate.is_none());
    let requests = fleet.open_requests(now.deadline_time(fleet)).take(LISTED_MAX);
    let mut warnings: Vec<_> = backup
        .into_iter()
        .chain(super::secrets::warnings(fleet, api.backend.vault()))
        .chain(fleet.packages(None).filter_map(|package| of_lost_package(api, fleet, package)).take(LISTED_MAX))
        .chain(notifications)
        .chain(pauses.take(LISTED_MAX).map(|rollout| of_pause(fleet, rollout)))
        .chain(requests.map(|request| of_request(request)))
        .collect();
    warnings.sort_by(|a, b| a.severity.cmp(&b.severity));
    warnings
}

pub(super) fn warning(code: WarningCode, text: String, since: WallTime) -> Warning {
    Warning {
        code,
        severity: IncidentSeverity::Warning,
        text,
        message: None,
        groups: Vec::new(),
        since: rfc3339(since),
        change_request: None,
        region: None,
    }
}

/// Describes a package if no node has one of its files, as after a restore.
fn of_lost_package(api: &Api, fleet: &Fleet, package: &Package) -> Option<Warning> {
    let store = api.backend.packages()?;
    let since = package.files.iter().filter_map(|file| store.lost_since(Digest(file.sha256))).min()?;
    let text = format!("No node has the package {}, so new hosts cannot download it", package.id);
    Some(Warning {
        message: Some("Upload it again with `ampora admin packages put`, or delete it.".into()),
        groups: fleet.groups_with_package(&package.id).map(|group| Arc::clone(&group.name)).collect(),
        ..warning(WarningCode::PackageLost, text, since)
    })
}

/// Describes a pause that no gate has caused.
fn of_pause(fleet: &Fleet, rollout: &Rollout) -> Warning {
    let Rollout { to, group, .. } = rollout;
    let text = format!("The rollout of {} to {group} is paused", group_revision(fleet, group, to).short_name());
    Warning {
        message: (!rollout.reason.is_empty()).then(|| ampora_redact::arc_str(&rollout.reason)),
        groups: vec![Arc::clone(group)],
        ..warning(WarningCode::RolloutPaused, text, rollout.changed_at)
    }
}

fn of_request(request: &ChangeRequest) -> Warning {
    let text = format!("Change request {} waits for approval", request.id);
    Warning {
        message: Some(Arc::clone(&request.summary.title)),
        groups: request.groups.clone(),
        change_request: Some(request.id.to_string()),
        ..warning(WarningCode::ChangeRequest, text, request.requested_at)
    }
}
