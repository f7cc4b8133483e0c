//! Slows down gateways that introduce agents faster than the Raft log commits their claims.
//!
//! A *gateway* is a socket that carries many agents. A pending claim holds the agent's first report in memory, and
//! history cannot record that report until the claim is granted. While a gateway waits, its messages stay in the
//! network.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ampora_base::net::limits::QuotaKey;

use super::{Batcher, OpQueue};

/// The number of queued session operations at which gateways wait. A few full batches keep the log busy.
const BACKLOG_MAX: usize = 1024;

/// The number of queued operations at which a gateway waits again before it has used up its turn.
const BACKLOG_OVERRUN: usize = 2 * BACKLOG_MAX;

/// The number of messages that a gateway may send in one turn. Their replies can then share a write.
const MESSAGES_PER_TURN: u8 = 16;

/// A team's gateways wait only if the team has at least this many queued operations. With fewer, others have caused the
/// congestion.
const OWN_BACKLOG_MIN: usize = 16;

/// The longest wait for one message. The other agents of the gateway get no replies in the meantime.
const WAIT_MAX: Duration = Duration::from_secs(5);

impl Batcher {
    /// Returns whether the queue is too long.
    pub fn is_congested(&self) -> bool {
        self.backlog.load(Ordering::SeqCst) >= BACKLOG_MAX
    }

    /// Returns whether the queue is so long that the turns of gateways end early.
    pub fn is_overrun(&self) -> bool {
        self.backlog.load(Ordering::SeqCst) >= BACKLOG_OVERRUN
    }

    /// Returns whether the quota key's gateways should wait while the queue is congested. The backlog of its whole team
    /// counts, so that more tokens do not help.
    pub fn has_backlog(&self, quota_key: &QuotaKey) -> bool {
        self.queue.lock().session_ops.len_of_party(quota_key) >= OWN_BACKLOG_MIN
    }

    /// Updates [`Self::is_congested`], which sockets read without a lock. Returns the length of the queue.
    pub(super) fn update_congestion(&self, queue: &OpQueue) -> usize {
        let backlog = queue.session_ops.len();
        self.backlog.store(backlog, Ordering::SeqCst);
        backlog
    }

    /// Waits until the queue has room for the caller, but for at most five seconds. Returns at once if the queue is
    /// not congested.
    ///
    /// Returns the number of messages that the caller may handle. After a timeout, that is only one. With more,
    /// thousands of gateways would together admit more agents than the log can commit, and the queue would keep
    /// growing.
    pub async fn wait_for_room(&self, quota_key: QuotaKey) -> u8 {
        let mut has_room = std::pin::pin!(self.has_room.notified());
        // Register first, so that the last batch cannot be taken unnoticed between the check and the wait.
        has_room.as_mut().enable();
        let of_team =
            quota_key.team().map(|_| self.queue.lock().team_has_room.entry(quota_key.party()).or_default().clone());
        let room = async {
            let Some(of_team) = of_team else { return has_room.await };
            tokio::select! { biased; () = has_room => {}, () = of_team.notified() => {} }
        };
        let is_overdue = self.is_congested() && tokio::time::timeout(WAIT_MAX, room).await.is_err();
        if is_overdue { 1 } else { MESSAGES_PER_TURN }
    }

    /// Wakes one waiting gateway for each free place in the queue, after `taken` operations were taken from it. Wakes
    /// all of them if there is nothing to propose, because no later batch would wake them.
    pub(super) fn wake_gateways(&self, taken: usize) {
        let mut queue = self.queue.lock();
        let backlog = self.update_congestion(&queue);
        queue.team_has_room.retain(|_, has_room| Arc::strong_count(has_room) > 1);
        for (team, has_room) in &queue.team_has_room {
            (queue.session_ops.len_of_party(team)..OWN_BACKLOG_MIN).for_each(|_| has_room.notify_one());
        }
        drop(queue);
        if taken + backlog == 0 {
            return self.has_room.notify_waiters();
        }
        for _ in backlog..BACKLOG_MAX {
            self.has_room.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use ampora_fleet::records::Transport;
    use ampora_ids::InstanceUid;
    use ampora_opamp::AgentConnection;
    use ampora_proto::wire;
    use ampora_time::BootTime;
    use bytes::Bytes;
    use futures_util::FutureExt;
    use prost::Message;
    use tokio::task::coop::unconstrained;

    use super::*;
    use crate::testing::link::open_socket;
    use crate::testing::{TestNodes, run};

    const CLIENT: [u8; 4] = [127, 0, 0, 1];

    fn congest(batches: &Batcher, client: [u8; 4]) {
        for number in 0..BACKLOG_MAX {
            let uid = InstanceUid::from_u128(number as u128);
            drop(batches.claim(uid, QuotaKey::of(None, Some(client.into())), None, Transport::WebSocket, None));
        }
    }

    fn uid(number: u8) -> InstanceUid {
        InstanceUid::from_bytes([number; 16])
    }

    fn heartbeat(agent: u8) -> Bytes {
        let message = wire::AgentToServer {
            instance_uid: uid(agent).as_bytes().to_vec().into(),
            capabilities: 1,
            ..Default::default()
        };
        [vec![0], message.encode_to_vec()].concat().into()
    }

    #[test]
    fn the_second_agent_of_a_socket_waits_for_a_congested_log() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let server = nodes.node(1);
            server.reports.batches.set_paused(true);
            congest(&server.reports.batches, CLIENT);
            let mut socket = open_socket(server, CLIENT.into());
            assert!(!socket.may_wait());
            for _ in 0..2 {
                let reply = tokio::time::timeout(WAIT_MAX, socket.message(heartbeat(1)));
                reply.await.unwrap();
            }
            assert!(socket.may_wait());
            // Discard the wakeup that the batch task leaves behind if it runs while the queue fills up.
            let _ = server.reports.batches.has_room.notified().now_or_never();
            let mut reply = Box::pin(socket.message(heartbeat(2)));
            assert!((&mut reply).now_or_never().is_none());
            assert!(server.sessions.registry.get(uid(2)).is_none());
            server.reports.batches.set_paused(false);
            let reply = tokio::time::timeout(WAIT_MAX - Duration::from_secs(1), reply);
            let reply = reply.await.unwrap();
            assert!(!reply.malformed);
            // One wait admits sixteen messages.
            server.reports.batches.set_paused(true);
            congest(&server.reports.batches, CLIENT);
            for agent in 3..=17 {
                assert!(!socket.may_wait(), "agent {agent}");
                socket.message(heartbeat(agent)).await;
            }
            assert!(socket.may_wait());
        });
    }

    #[test]
    fn a_gateway_does_not_wait_for_the_backlog_of_another_quota_key() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let server = nodes.node(1);
            let mut socket = open_socket(server, CLIENT.into());
            socket.message(heartbeat(1)).await;
            server.reports.batches.set_paused(true);
            congest(&server.reports.batches, [192, 0, 2, 1]);
            assert!(server.reports.batches.is_congested() && !socket.may_wait());
        });
    }

    #[tokio::test(start_paused = true)]
    async fn a_gateway_that_has_waited_in_vain_passes_one_message() {
        let batches = Batcher::default();
        assert_eq!(batches.wait_for_room(QuotaKey::default()).await, MESSAGES_PER_TURN);
        congest(&batches, CLIENT);
        assert_eq!(batches.wait_for_room(QuotaKey::default()).await, 1);
        assert!(!batches.is_overrun());
        congest(&batches, CLIENT);
        assert!(batches.is_overrun());
    }

    #[tokio::test]
    async fn a_batch_wakes_one_gateway_for_each_operation_and_an_idle_log_wakes_all() {
        let batches = Batcher::default();
        congest(&batches, CLIENT);
        let mut waiting = Vec::from_iter((0..3_000).map(|_| Box::pin(batches.wait_for_room(QuotaKey::default()))));
        let mut count_waiting = || {
            // Without `unconstrained`, the runtime would make most of them yield.
            waiting.retain_mut(|gateway| unconstrained(gateway).now_or_never().is_none());
            waiting.len()
        };
        assert_eq!(count_waiting(), 3_000);
        let taken = batches.next_batch(BootTime::ZERO, false).ops.len();
        batches.wake_gateways(taken);
        assert_eq!(count_waiting(), 3_000 - taken);
        while !batches.next_batch(BootTime::ZERO, false).ops.is_empty() {}
        batches.wake_gateways(0);
        assert_eq!(count_waiting(), 0);
    }

    #[tokio::test]
    async fn a_team_with_many_tokens_has_one_backlog_and_the_gateways_of_others_do_not_wait_for_it() {
        let batches = Batcher::default();
        let key = |team: &str, token: u128| QuotaKey::account(token.to_string()).in_team(Some(team.into()));
        for number in 0..5_000 {
            let quota_key = if number < 4_900 { key("hostile", number) } else { key("quiet", 0) };
            drop(batches.claim(InstanceUid::from_u128(number), quota_key, None, Transport::WebSocket, None));
        }
        assert!(batches.has_backlog(&key("hostile", 0)) && batches.has_backlog(&key("quiet", 0)));
        let mut gateways = ["hostile", "quiet"].map(|team| Box::pin(batches.wait_for_room(key(team, 0))));
        let mut passed = || gateways.each_mut().map(|gateway| gateway.now_or_never().is_some());
        assert_eq!(passed(), [false, false]);
        batches.wake_gateways(batches.next_batch(BootTime::ZERO, false).ops.len());
        assert_eq!(passed(), [false, true]);
    }
}
