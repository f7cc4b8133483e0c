//! Logs the loss and the return of the quorum.

use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_raft::Consensus;
use ampora_time::{BootTime, Clock};
use tokio_util::sync::CancellationToken;

use super::quorum::explain_no_leader;
use crate::peer::Peers;

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time without a quorum after which the loss is logged. It is longer than an election takes.
const LOG_THRESHOLD: Duration = Duration::from_secs(5);

/// An event to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QuorumEvent {
    /// There has been no quorum for some time.
    Lost,
    /// The quorum has returned after an outage of this duration.
    Restored(Duration),
}

/// Tracks a period without a quorum.
#[derive(Clone, Copy, Debug, Default)]
struct QuorumLoss {
    since: Option<BootTime>,
    is_logged: bool,
}

impl QuorumLoss {
    /// Records whether there is a quorum now, and returns the event to log, if any.
    fn observe(&mut self, has_quorum: bool, now: BootTime) -> Option<QuorumEvent> {
        let since = match self.since {
            None if has_quorum => return None,
            since => since.unwrap_or(now),
        };
        let duration = Duration::from_millis(now.ms_since(since));
        if has_quorum {
            let ended = std::mem::take(self);
            return ended.is_logged.then_some(QuorumEvent::Restored(duration));
        }
        self.since = Some(since);
        if self.is_logged || duration < LOG_THRESHOLD {
            return None;
        }
        self.is_logged = true;
        Some(QuorumEvent::Lost)
    }
}

/// Logs each loss and return of the quorum until `stop` is cancelled.
pub async fn watch_quorum(consensus: Consensus, peers: Peers, stop: CancellationToken) {
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut loss = QuorumLoss::default();
    loop {
        tokio::select! {
            _ = interval.tick() => {}
            () = stop.cancelled() => return,
        }
        let status = consensus.status();
        match loss.observe(status.quorum, SystemClock.boot_time()) {
            Some(QuorumEvent::Lost) => tracing::warn!(
                "this node accepts no changes: {}; collectors keep running",
                explain_no_leader(&status, &peers.unreachable())
            ),
            Some(QuorumEvent::Restored(duration)) => {
                tracing::info!("the cluster accepts changes again after {} s", duration.as_secs())
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_logged_once_and_an_election_is_not() {
        let mut loss = QuorumLoss::default();
        assert_eq!(loss.observe(true, BootTime::ZERO), None);
        assert_eq!(loss.observe(false, BootTime::from_ms(1_000)), None);
        assert_eq!(loss.observe(true, BootTime::from_ms(3_000)), None);
        let events: Vec<_> =
            (4..60).filter_map(|second| loss.observe(false, BootTime::from_ms(second * 1_000))).collect();
        assert_eq!(events, [QuorumEvent::Lost]);
        let restored = loss.observe(true, BootTime::from_ms(64_000));
        assert_eq!(restored, Some(QuorumEvent::Restored(Duration::from_secs(60))));
        assert_eq!(loss.observe(true, BootTime::from_ms(65_000)), None);
    }
}
