//! `DeleteNotification`: removes a notification.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::put_notification::audited;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Outbox};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::KEY_BYTES_MAX;

/// Removes a notification. Its backlog is not delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteNotification {
    pub name: Arc<str>,
}

impl Command for DeleteNotification {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let name = &self.name;
        check_length(name, KEY_BYTES_MAX, "name of a notification")?;
        let removed = fleet.notifications.remove(cx, name);
        let removed = removed.ok_or_else(|| Rejection::UnknownNotification(Arc::clone(name)))?;
        let mut outbox = Outbox::clone(&fleet.outbox);
        outbox.dropped.remove(name);
        fleet.outbox.set(cx, outbox);
        let settings = &removed.settings;
        cx.audit_in(
            settings.team.as_ref(),
            AuditAction::NotificationDelete,
            name,
            audited(settings, Some(settings)),
            Json::Null,
        );
        Ok(())
    }
}
