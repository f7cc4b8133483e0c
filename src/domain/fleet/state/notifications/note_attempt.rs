//! `NoteAttempt`: records whether a receiver has accepted a message.

use std::sync::Arc;

use ampora_text::truncate_bytes;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::NotificationFailure;
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::TEXT_BYTES_MAX;

/// Records an attempt to send the oldest notice of a notification's backlog.
///
/// An attempt with outdated settings is ignored, so that the message is sent again with the current ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteAttempt {
    /// The name of the notification.
    pub notification: Arc<str>,
    /// The [resource version](crate::records::Notification::resource_version) of the settings that were used.
    pub resource_version: u64,
    /// The sequence number of the notice.
    pub seq: u64,
    /// The error, which is cut to [`TEXT_BYTES_MAX`] bytes; `None` if the receiver has accepted the message.
    pub error: Option<Arc<str>>,
}

impl Command for NoteAttempt {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let is_current = fleet.notification(&self.notification).is_some_and(|stored| {
            stored.resource_version == self.resource_version
                && stored.cursor < self.seq
                && self.seq <= fleet.outbox.last
        });
        if is_current && let Some(notification) = fleet.notifications.get_mut(cx, &self.notification) {
            let since = notification.failure.as_ref().map_or(cx.wall_time, |failure| failure.since);
            let error = self.error.as_ref().map(|error| truncate_bytes(error, TEXT_BYTES_MAX).into());
            notification.failure = error.map(|error| NotificationFailure { since, error });
            if self.error.is_none() {
                notification.cursor = self.seq;
                notification.delivered_at = Some(cx.wall_time);
            }
        }
        Ok(())
    }
}
