//! A *courier* delivers the backlog of one notification: in order, one message at a time, and retrying each until it is
//! accepted.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::names;
use ampora_fleet::proposal::NoteAttempt;
use ampora_fleet::records::{Notice, Notification};
use ampora_fleet::state::Fleet;
use ampora_notifications::{Message, SendError, Sender};

use super::POLL_INTERVAL;
use crate::leases::LeaseGuard;

/// The longest pause between two attempts. It bounds the delay after a receiver has recovered.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The longest pause for which a receiver can ask.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// Delivers messages until the notification is deleted. Returns its name.
pub(super) async fn run(lease: &LeaseGuard, sender: &Sender, name: Arc<str>) -> Arc<str> {
    let node = lease.node();
    // The notification's cursor advances only with a delivery. `searched` lets an idle courier skip the notices for
    // other notifications that it has already seen.
    let mut searched = 0;
    let mut failures = 0_u32;
    loop {
        let fleet = node.consensus.view().fleet.clone();
        let Some(notification) = fleet.notification(&name).cloned() else {
            return name;
        };
        let next =
            fleet.notices(searched.max(notification.cursor)).find(|notice| notification.waits_for(notice)).cloned();
        if next.is_none() {
            searched = fleet.outbox().last;
        }
        let notice = match next {
            Some(notice) if lease.is_held() => notice,
            Some(_) | None => {
                drop(fleet);
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
        };
        match attempt(lease, sender, fleet, &notification, &notice).await {
            Ok(()) => failures = 0,
            Err(error) => {
                failures = failures.saturating_add(1);
                if tokio::time::timeout(pause(failures, &error), until_changed(lease, &notification)).await.is_ok() {
                    failures = 0;
                }
            }
        }
    }
}

/// Sends a notice once. A repeated error is neither logged nor recorded again.
async fn attempt(
    lease: &LeaseGuard,
    sender: &Sender,
    fleet: Fleet,
    notification: &Notification,
    notice: &Notice,
) -> Result<(), SendError> {
    let node = lease.node();
    let name = &notification.name;
    let result = sender.send((&fleet, &node.vault), notification, &Message::from(notice), node.clock.wall_time()).await;
    drop(fleet);
    let counter = if result.is_ok() { names::NOTIFICATIONS_DELIVERED } else { names::NOTIFICATION_FAILURES };
    metrics::counter!(counter).increment(1);
    let error = result.as_ref().err().map(|error| Arc::from(error.to_string()));
    match (&error, &notification.failure) {
        (Some(error), Some(known)) if *error == known.error => return result,
        (Some(error), _) => {
            tracing::warn!(notification = %name, %error, "cannot deliver a message; it will be retried")
        }
        (None, Some(_)) => tracing::info!(notification = %name, "the receiver accepts messages again"),
        (None, None) => {}
    }
    let note = NoteAttempt {
        notification: Arc::clone(name),
        resource_version: notification.resource_version,
        seq: notice.seq,
        error,
    };
    // Without a quorum, the courier waits here instead of sending the same message again and again.
    while let Err(error) = lease.propose(note.clone()).await {
        tracing::debug!(%error, "cannot record an attempt to deliver a message");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    result
}

/// Returns the pause after a number of failures in a row. It doubles from one second.
fn pause(failures: u32, error: &SendError) -> Duration {
    let backoff = Duration::from_secs(2_u64.saturating_pow(failures.saturating_sub(1))).min(PAUSE_MAX);
    if let SendError::Refused { retry_after: Some(asked), .. } = error {
        backoff.max(RETRY_AFTER_MAX.min(*asked))
    } else {
        backoff
    }
}

/// Waits until an administrator has changed or deleted the notification.
async fn until_changed(lease: &LeaseGuard, seen: &Notification) {
    let resource_version = || {
        lease.node().consensus.view().fleet.notification(&seen.name).map(|notification| notification.resource_version)
    };
    while resource_version() == Some(seen.resource_version) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    #[test]
    fn the_pause_has_a_bound_however_long_the_outage_lasts() {
        let pauses = [1, 2, 5, 6, 120, u32::MAX].map(|failures| pause(failures, &SendError::MissingKey).as_secs());
        assert_eq!(pauses, [1, 2, 16, 30, 30, 30]);
        let asked = [0, 45, u64::MAX].map(|seconds| {
            let retry_after = Some(Duration::from_secs(seconds));
            pause(1, &SendError::Refused { status: StatusCode::TOO_MANY_REQUESTS, retry_after }).as_secs()
        });
        assert_eq!(asked, [1, 45, 300]);
    }
}
