//! `PutNotification`: creates a notification, or replaces its settings.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Group, MessageFormat, Notification, NotificationSettings};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{KEY_BYTES_MAX, NOTIFICATION_BYTES_MAX, NOTIFICATIONS_MAX};
use crate::state::sizes::encoded_bytes;
use crate::state::teams::check_same_team;
use crate::state::{Fleet, limit_reached};

/// Stores the settings of a notification. A new one gets only later notices; an existing one keeps its backlog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutNotification {
    pub name: Arc<str>,
    /// The [`Notification::resource_version`] that the proposer has seen. The proposal is rejected if there is another
    /// one.
    pub replaces: Option<u64>,
    /// The settings, at most [`NOTIFICATION_BYTES_MAX`] bytes. Without a team, they get that of the proposer. An
    /// existing notification must have that team.
    pub settings: NotificationSettings,
}

impl Command for PutNotification {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { name, replaces, settings } = self;
        check_length(name, KEY_BYTES_MAX, "name of a notification")?;
        let stored = fleet.notification(name).cloned();
        let before = stored.as_ref().map(|stored| &stored.settings);
        if let Some(before) = before {
            check_same_team(cx, name, before.team.as_ref(), settings.team.as_ref())?;
        }
        let team = fleet.owner_of_new(cx, settings.team.as_ref())?;
        let settings = &NotificationSettings { team, ..settings.clone() };
        let is_usable = |group: &Arc<Group>| settings.team.is_none() || settings.team == group.team;
        let keeps_group = before.is_some_and(|before| before.group == settings.group);
        let new_group = if keeps_group { None } else { settings.group.as_ref() };
        if encoded_bytes(settings) > NOTIFICATION_BYTES_MAX {
            return Err(Rejection::TooLarge("notification".into()));
        } else if stored.as_ref().map(|stored| stored.resource_version) != *replaces
            || settings.sealed().any(|sealed| fleet.keyring.has_lost(sealed))
        {
            return Err(Rejection::ChangeOutdated);
        } else if let Some(group) = new_group.filter(|group| !fleet.groups.get(*group).is_some_and(is_usable)) {
            return Err(Rejection::UnknownGroup(Arc::clone(group)));
        } else if stored.is_none() && fleet.notifications.len() >= NOTIFICATIONS_MAX {
            return Err(limit_reached("notifications", NOTIFICATIONS_MAX));
        } else if before == Some(settings) {
            return Ok(());
        }
        // If nothing is waiting, the cursor moves to the end. Otherwise wider settings would pick up old notices that
        // are only stored for other notifications.
        let oldest_waiting = stored.as_ref().and_then(|stored| fleet.backlog(stored).next());
        let notification = Notification {
            name: Arc::clone(name),
            settings: settings.clone(),
            resource_version: cx.index,
            changed_at: cx.wall_time,
            changed_by: Arc::clone(cx.actor),
            cursor: oldest_waiting.map_or(fleet.outbox.last, |notice| notice.seq.saturating_sub(1)),
            delivered_at: stored.as_ref().and_then(|stored| stored.delivered_at),
            failure: None,
        };
        fleet.notifications.put(cx, Arc::clone(name), notification);
        let shown_before = before.map_or(Json::Null, |before| audited(before, Some(before)));
        cx.audit_in(
            settings.team.as_ref(),
            AuditAction::NotificationPut,
            name,
            shown_before,
            audited(settings, before),
        );
        Ok(())
    }
}

/// Represents settings in an audit record. It shows only whether the encrypted values differ from those `before`.
pub(super) fn audited(settings: &NotificationSettings, before: Option<&NotificationSettings>) -> Json {
    let hidden = |is_kept: bool| Json::from(if is_kept { "hidden" } else { "new" });
    let format = match settings.format {
        MessageFormat::Json => "json",
        MessageFormat::Slack => "slack",
    };
    Json::object([
        ("url", hidden(before.is_some_and(|before| before.url == settings.url))),
        ("signing_secret", hidden(before.is_some_and(|before| before.signing_key == settings.signing_key))),
        ("format", Json::from(format)),
        ("kinds", Json::List(settings.kinds.iter().map(Json::from).collect())),
        ("group", Json::or_null(settings.group.as_ref())),
    ])
    .with_team(settings.team.as_ref())
}
