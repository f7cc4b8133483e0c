//! Admits new agents only as fast as the Raft log commits their claims and history records their first reports.
//!
//! While history is behind, claims wait. While claims queue up, so do gateways (see [`super::batches`]) and new
//! sockets. Every wait is bounded, so that neither a flood nor a failed disk can lock agents out.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ampora_base::net::limits::QuotaKey;
use parking_lot::Mutex;

use super::Reports;

/// The time between two checks for room.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// The longest delay of one batch of claims.
const CLAIM_DELAY_MAX: Duration = Duration::from_millis(200);

/// The longest wait of the WebSocket at the head of a line, so that the line always moves.
const TURN_MAX: Duration = Duration::from_millis(5);

/// The longest wait of a WebSocket. It is then refused, and told when to try again.
const LINE_WAIT_MAX: Duration = Duration::from_secs(10);

/// The number of waiting gateways of one team or quota key from which they count as a *crowd*. This many keep the log
/// busy.
const CROWD: usize = 64;

/// Like [`TURN_MAX`], for a socket that waits behind a crowd. It is probably a gateway too, and brings hundreds of
/// agents.
const TURN_BEHIND_CROWD_MAX: Duration = Duration::from_millis(500);

/// The new sockets that wait to be admitted.
#[derive(Debug, Default)]
pub(crate) struct SocketQueue {
    line: SocketLines,
    line_behind_crowds: SocketLines,
    /// The number of gateways that wait for the log, by [party](QuotaKey::party). An entry is removed when it reaches
    /// zero.
    waiting_gateways: Mutex<HashMap<QuotaKey, usize>>,
}

impl SocketQueue {
    /// Counts a gateway as waiting until the result is dropped.
    pub(crate) fn count_gateway(&self, quota_key: &QuotaKey) -> WaitingGateway<'_> {
        *self.waiting_gateways.lock().entry(quota_key.party()).or_default() += 1;
        WaitingGateway(self, quota_key.party())
    }

    /// Waits while a crowd of the same party's gateways is still introducing its agents. If thousands of gateways took
    /// turns, each would take as long as all together. A gateway's heartbeats would wait behind its new agents, and its
    /// first agents would seem silent. Returns `false` if the wait times out.
    async fn pass_crowd(&self, quota_key: &QuotaKey) -> bool {
        let is_crowded = || self.waiting_gateways.lock().get(&quota_key.party()).is_some_and(|count| *count >= CROWD);
        self.line_behind_crowds.pass(quota_key, TURN_BEHIND_CROWD_MAX, is_crowded).await
    }
}

/// A gateway that [`SocketQueue`] counts.
pub(crate) struct WaitingGateway<'a>(&'a SocketQueue, QuotaKey);

impl Drop for WaitingGateway<'_> {
    fn drop(&mut self) {
        let mut waiting = self.0.waiting_gateways.lock();
        if let Some(count) = waiting.get_mut(&self.1).filter(|count| **count > 1) {
            *count -= 1;
        } else {
            waiting.remove(&self.1);
        }
    }
}

/// The lines in which new sockets wait: one for each team, and one for all others. Sockets leave a line one by one, so
/// that each checks for room after the load of the earlier ones has been added.
#[derive(Debug, Default)]
struct SocketLines(Mutex<HashMap<Option<Arc<str>>, Weak<Line>>>);

type Line = tokio::sync::Mutex<()>;

impl SocketLines {
    fn line_of(&self, quota_key: &QuotaKey) -> Arc<Line> {
        let mut lines = self.0.lock();
        let team = quota_key.team().cloned();
        lines.get(&team).and_then(Weak::upgrade).unwrap_or_else(|| {
            let line = Arc::default();
            lines.retain(|_, line| line.strong_count() > 0);
            lines.insert(team, Arc::downgrade(&line));
            line
        })
    }

    /// Returns `true` at once if there is room. Otherwise, waits for a turn, and returns whether it came in time.
    async fn pass(&self, quota_key: &QuotaKey, turn_max: Duration, is_full: impl Fn() -> bool) -> bool {
        let turn = async {
            let line = self.line_of(quota_key);
            let _first = line.lock().await;
            wait_for_room(turn_max, &is_full).await;
        };
        !is_full() || tokio::time::timeout(LINE_WAIT_MAX, turn).await.is_ok()
    }
}

/// Waits until the node can record the agent of a new WebSocket. Returns `false` if that takes too long.
pub(crate) async fn admit_socket(reports: &Reports, quota_key: &QuotaKey) -> bool {
    // Without a lease, the log may be unavailable for a long time.
    let is_log_behind =
        || reports.batches.is_congested() && reports.batches.has_backlog(quota_key) && reports.node.may_act();
    let admission = &reports.admission;
    let is_full = || reports.history.should_slow_admission_for(quota_key.team()) || is_log_behind();
    admission.pass_crowd(quota_key).await && admission.line.pass(quota_key, TURN_MAX, is_full).await
}

/// Delays the next batch if it has claims, and history is behind.
pub(super) async fn delay_claims(reports: &Reports) {
    if reports.history.should_slow_admission() && reports.batches.has_claims() {
        wait_for_room(CLAIM_DELAY_MAX, || reports.history.should_slow_admission()).await;
    }
}

/// Waits for at least [`CHECK_INTERVAL`], and at most for `limit`.
async fn wait_for_room(limit: Duration, is_full: impl Fn() -> bool) {
    let room = async {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if !is_full() {
                return;
            }
        }
    };
    drop(tokio::time::timeout(limit, room).await);
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_node_admits_some_sockets_and_refuses_the_rest() {
        let (line, key) = (SocketLines::default(), QuotaKey::default());
        assert_eq!(line.pass(&key, TURN_MAX, || false).now_or_never(), Some(true));
        let verdicts = join_all((0..3_000).map(|_| line.pass(&key, TURN_MAX, || true))).await;
        let admitted = verdicts.iter().filter(|is_admitted| **is_admitted).count();
        assert!((1_500..=2_001).contains(&admitted), "{admitted}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_crowd_of_gateways_holds_back_only_the_sockets_of_its_quota_key() {
        let admission = SocketQueue::default();
        let [own, other] = [1, 2].map(|host| QuotaKey::of(None, Some([192, 0, 2, host].into())));
        let mut crowd = Vec::from_iter((0..CROWD).map(|_| admission.count_gateway(&own)));
        assert_eq!(admission.pass_crowd(&other).now_or_never(), Some(true));
        let verdicts = join_all((0..100).map(|_| admission.pass_crowd(&own))).await;
        let admitted = verdicts.iter().filter(|is_admitted| **is_admitted).count();
        assert!((15..=21).contains(&admitted), "{admitted}");
        crowd.pop();
        assert_eq!(admission.pass_crowd(&own).now_or_never(), Some(true));
        crowd.clear();
        assert!(admission.waiting_gateways.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_sockets_do_not_all_enter_at_once() {
        let key = QuotaKey::default();
        let (line, is_full, admitted) = (SocketLines::default(), Cell::new(true), Cell::new(0));
        let sockets = join_all((0..100).map(|_| async {
            assert!(line.pass(&key, TURN_MAX, || is_full.get()).await);
            admitted.set(admitted.get() + 1);
        }));
        tokio::join!(biased; sockets, async {
            tokio::time::sleep(CHECK_INTERVAL).await;
            is_full.set(false);
            tokio::time::sleep(10 * CHECK_INTERVAL).await;
            assert!((1..=20).contains(&admitted.get()), "{admitted:?}");
        });
    }

    #[tokio::test(start_paused = true)]
    async fn the_sockets_of_one_team_neither_stand_in_the_line_of_another_nor_escape_their_crowd() {
        let admission = SocketQueue::default();
        let key = |team: &str, token: usize| QuotaKey::account(token.to_string()).in_team(Some(team.into()));
        let keys = Vec::from_iter((0..3_000).map(|token| key("hostile", token)).chain([key("quiet", 0)]));
        let verdicts = join_all(keys.iter().map(|key| admission.line.pass(key, TURN_MAX, || true))).await;
        assert_eq!(verdicts[2_999..], [false, true]);
        let _crowd = Vec::from_iter(keys[..CROWD].iter().map(|key| admission.count_gateway(key)));
        assert_eq!([2_999, 3_000].map(|at| admission.pass_crowd(&keys[at]).now_or_never()), [None, Some(true)]);
    }
}
