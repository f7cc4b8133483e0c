//! Tells the summary and the metrics how far notifications are behind.

use ampora_base::observability::names;
use ampora_fleet::records::Notification;
use ampora_fleet::state::Fleet;
use ampora_time::{FleetTime, WallTime};

/// How long attempts must have failed before operators get a warning. Shorter outages are left to the retries.
const WARN_AFTER_MS: u64 = 60_000;

/// Iterates over the notifications that cannot deliver their messages, each with the time since which that is so.
pub(crate) fn failing(fleet: &Fleet, now: WallTime) -> impl Iterator<Item = (&Notification, WallTime)> {
    fleet.notifications(None).filter_map(move |notification| {
        let has_backlog = || fleet.backlog(notification).next().is_some();
        let failed_since = notification.failure.as_ref().map(|failure| failure.since);
        let failed_since = failed_since.filter(|since| *since + WARN_AFTER_MS <= now && has_backlog());
        let lost_since = fleet.is_notification_lost(notification).then(|| fleet.keyring().since);
        Some((&**notification, lost_since.or(failed_since)?))
    })
}

/// Updates the gauges. All nodes show the same values.
pub(crate) fn set_gauges(fleet: &Fleet, now: FleetTime) {
    let waiting: Vec<_> = fleet.notices(0).filter(|notice| fleet.is_awaited(notice)).collect();
    let delay_ms = waiting.first().map_or(0, |oldest| now.ms_since(oldest.at_fleet));
    metrics::gauge!(names::NOTIFICATIONS_WAITING).set(waiting.len() as f64);
    metrics::gauge!(names::NOTIFICATION_DELAY).set(delay_ms as f64 / 1000.0);
    metrics::gauge!(names::NOTIFICATIONS_DROPPED).set(fleet.outbox().dropped.values().sum::<u64>() as f64);
}
