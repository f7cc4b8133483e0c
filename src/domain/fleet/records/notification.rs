//! Notifications: the receivers to which the cluster posts its notices.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{Notice, NoticeKind, Sealed};

/// A webhook that receives notices, and the progress of their delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The name, which matches `[a-z0-9][a-z0-9._-]{0,62}`.
    pub name: Arc<str>,
    /// The values that an administrator has chosen.
    pub settings: NotificationSettings,
    /// The Raft log index of the last change of `settings`.
    pub resource_version: u64,
    /// Wall time of that change, for display.
    pub changed_at: WallTime,
    /// The actor that made that change.
    pub changed_by: Arc<str>,
    /// No notice up to this `Notice::seq` remains to be delivered.
    pub cursor: u64,
    /// Wall time of the last delivery, for display.
    pub delivered_at: Option<WallTime>,
    /// Set if the last attempt with these settings failed.
    pub failure: Option<NotificationFailure>,
}

impl Notification {
    /// Returns `true` if the notice has yet to be delivered to this receiver.
    pub fn waits_for(&self, notice: &Notice) -> bool {
        let NotificationSettings { kinds, group, team, .. } = &self.settings;
        let wants = |kind: NoticeKind| kinds.iter().any(|pattern| kind.matches(pattern));
        notice.seq > self.cursor
            && notice.is_for(team.as_ref())
            && notice.concerns(group.as_ref())
            && wants(notice.kind)
            && !notice.superseding_kinds().any(wants)
    }
}

/// The settings of a notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationSettings {
    /// The URL, encrypted with a data key.
    pub url: Sealed,
    /// The key that signs messages, encrypted with a data key.
    pub signing_key: Sealed,
    /// The form of the messages.
    pub format: MessageFormat,
    /// The patterns of the wanted kinds; see [`NoticeKind::matches`].
    pub kinds: Vec<Arc<str>>,
    /// If set, only the notices of this group are wanted.
    pub group: Option<Arc<str>>,
    /// The team that owns the notification, and whose notices alone are wanted. It never changes.
    pub team: Option<Arc<str>>,
}

impl NotificationSettings {
    /// Iterates over the encrypted values.
    pub fn sealed(&self) -> impl Iterator<Item = &Sealed> {
        [&self.url, &self.signing_key].into_iter()
    }
}

/// The form of a message. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageFormat {
    /// An object for programs.
    Json,
    /// A text for Slack's incoming webhooks.
    Slack,
}

/// An unbroken series of failed attempts to send a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationFailure {
    /// Wall time of the first attempt, for display.
    pub since: WallTime,
    /// The error of the last attempt. It contains no part of the URL.
    pub error: Arc<str>,
}
