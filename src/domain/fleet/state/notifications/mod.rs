//! A *notification* is a URL that receives events, and a *notice* is an event that waits to be sent. This module reads
//! notifications, and records each notice in the Raft log entry that causes it. See
//! `docs/adr/2026-12-27-notifications.md`.
//!
//! To announce a new kind of event, append it to [`NoticeKind`], call [`Fleet::announce`] where it happens, and give
//! it a sentence in `src/server/notifications/message.rs`.

pub(crate) mod delete_notification;
pub(crate) mod drop_notices;
pub(crate) mod note_attempt;
pub(crate) mod put_notification;
mod rollouts;

use std::sync::Arc;

use ampora_time::FleetTime;

use super::Fleet;
use super::context::Context;
use super::limits::{NOTICE_KEPT_MS, NOTICES_MAX};
use crate::records::{Notice, NoticeKind, Notification, Outbox, Subject};

impl Fleet {
    /// Returns the notification with this name, unless the team filter hides it. Its URL is encrypted.
    pub fn notification(&self, name: &str) -> Option<&Arc<Notification>> {
        self.notifications.get(name)
    }

    /// Iterates over the notifications whose names sort after `after`, or over all.
    pub fn notifications(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Notification>> + use<'_> {
        self.notifications.after(after.map(Arc::from))
    }

    /// Returns `true` if the URL or the signing key of a notification was lost with the secrets key.
    pub fn is_notification_lost(&self, notification: &Notification) -> bool {
        notification.settings.sealed().any(|sealed| self.keyring.has_lost(sealed))
    }

    /// Returns the counters of the notices.
    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Iterates over the notices after a position, oldest first.
    pub fn notices(&self, after: u64) -> impl Iterator<Item = &Arc<Notice>> {
        self.notices.after(Some(after))
    }

    /// Iterates over the notices that a notification has yet to deliver, oldest first.
    pub fn backlog<'a>(&'a self, notification: &'a Notification) -> impl Iterator<Item = &'a Arc<Notice>> {
        self.notices(notification.cursor).filter(|notice| notification.waits_for(notice))
    }

    /// Returns `true` if some notification has yet to deliver the notice.
    pub fn is_awaited(&self, notice: &Notice) -> bool {
        self.notifications.values().any(|notification| notification.waits_for(notice))
    }

    /// Returns `true` if a notice is due for removal, because it is too old or has been delivered to all.
    pub fn is_spent(&self, notice: &Notice, now: FleetTime) -> bool {
        notice.at_fleet + NOTICE_KEPT_MS <= now || !self.is_awaited(notice)
    }

    /// Records a notice if some notification wants it. If there are too many notices, the oldest is given up.
    ///
    /// The notifications of `team`, and those without a team, may want it.
    /// The entry must have room for [`super::limits::NOTICE_ROWS`] more rows.
    pub(super) fn announce(
        &mut self,
        cx: &mut Context<'_>,
        kind: NoticeKind,
        team: Option<Arc<str>>,
        group: Option<Arc<str>>,
        subject: Subject,
    ) {
        let notice = self.next_notice(cx, kind, team, group, subject);
        self.record_notice(cx, notice);
    }

    pub(super) fn next_notice(
        &self,
        cx: &Context<'_>,
        kind: NoticeKind,
        team: Option<Arc<str>>,
        group: Option<Arc<str>>,
        subject: Subject,
    ) -> Notice {
        Notice {
            seq: self.outbox.last.saturating_add(1),
            lineage: self.meta.lineage,
            at: cx.wall_time,
            at_fleet: cx.fleet_time,
            kind,
            team,
            group,
            subject,
            only_for_groups: None,
        }
    }

    /// Like [`Self::announce`], for a notice from [`Self::next_notice`].
    pub(super) fn record_notice(&mut self, cx: &mut Context<'_>, notice: Notice) {
        let seq = notice.seq;
        if !self.is_awaited(&notice) {
            return;
        }
        self.outbox.set(cx, Outbox { last: seq, ..Outbox::clone(&self.outbox) });
        self.notices.put(cx, seq, notice);
        let oldest = self.notices.values().next().map(|oldest| oldest.seq);
        if let Some(oldest) = oldest
            && self.notices.len() > NOTICES_MAX
        {
            self.drop_notice(cx, oldest);
        }
    }

    /// Removes a notice, and counts it as dropped for each notification that has not delivered it.
    fn drop_notice(&mut self, cx: &mut Context<'_>, seq: u64) {
        let Some(notice) = self.notices.remove(cx, &seq) else {
            return;
        };
        let mut outbox = Outbox::clone(&self.outbox);
        for notification in self.notifications.values().filter(|notification| notification.waits_for(&notice)) {
            let dropped = outbox.dropped.entry(Arc::clone(&notification.name)).or_default();
            *dropped = dropped.saturating_add(1);
        }
        self.outbox.set(cx, outbox);
    }
}
