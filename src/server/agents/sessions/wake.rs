//! Wakes a socket's task so that it sends a message, sends a ping, detaches an agent, or closes the socket.
//!
//! Repeated wakeups for an agent are merged. The check for a wakeup is one atomic load, because it
//! runs for every message.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};

use ampora_ids::InstanceUid;
use ampora_time::{BootTime, WallTime};
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

/// The time for which the certificate of a client must remain valid if it is asked to reconnect.
const RECONNECT_MARGIN_MS: u64 = 600_000;

/// The age below which a socket is not closed for balance. If few agents may move, the same ones would otherwise be
/// asked again and again.
const REBALANCE_AGE_MIN_MS: u64 = 60_000;

/// The pending wakeups of one socket.
#[derive(Debug, Default)]
pub struct SocketWakeup {
    /// Boot time at which the socket was opened.
    pub(crate) opened_at: BootTime,
    /// The expiry of the client's certificate, which the socket outlasts.
    certificate_expiry: Option<WallTime>,
    pending: AtomicBool,
    /// Whether the socket has announced itself as a gateway, or has had a message of a second agent.
    is_gateway: AtomicBool,
    state: Mutex<PendingWakeups>,
    waker: AtomicWaker,
    /// Boot time of the last ping or pong. It is stored once for all agents of the socket.
    last_pong: Mutex<BootTime>,
    /// See [`Self::answered_ping`]. It is read for every message.
    answered_ping_ms: AtomicU64,
}

#[derive(Debug, Default)]
struct PendingWakeups {
    /// The agents for which a message may be ready.
    agents: BTreeSet<InstanceUid>,
    detached: BTreeSet<InstanceUid>,
    /// Why the socket must close, if it must.
    closing: Option<Closing>,
    needs_ping: bool,
}

/// The reason why this node closes a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closing {
    /// The socket's token or credential is no longer valid.
    Revoked,
    /// This node has no liveness lease, so the agents should try another one.
    Shed,
    /// This node has more than its share of the agents.
    Rebalanced,
}

/// The reason for a wakeup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wakeup {
    /// The socket must close.
    Close(Closing),
    /// The agent no longer belongs to this socket.
    Detached(InstanceUid),
    /// The socket should send a ping.
    Ping,
    /// A message for this agent may be ready.
    Agent(InstanceUid),
}

impl SocketWakeup {
    /// Creates the wakeups of a socket that is opened now.
    pub fn new(now: BootTime, certificate_expiry: Option<WallTime>) -> Self {
        Self { opened_at: now, certificate_expiry, ..Self::default() }
    }

    /// Signals that a message for the agent may be ready.
    pub fn wake_for(&self, uid: InstanceUid) {
        self.signal(|state| {
            state.agents.insert(uid);
        });
    }

    /// Signals that the agent no longer belongs to this socket.
    pub fn detach(&self, uid: InstanceUid) {
        self.signal(|state| {
            state.agents.remove(&uid);
            state.detached.insert(uid);
        });
    }

    /// Asks the socket to send a ping.
    pub fn ping(&self) {
        self.signal(|state| state.needs_ping = true);
    }

    /// Signals that the socket's token or credential is no longer valid.
    pub fn revoke(&self) {
        self.signal(|state| state.closing = Some(Closing::Revoked));
    }

    /// Signals that the socket's agents should try another node.
    pub fn shed(&self) {
        self.signal(|state| state.closing = state.closing.or(Some(Closing::Shed)));
    }

    /// Signals that the socket's agent should reconnect, which may take it to a node with fewer agents.
    pub fn rebalance(&self) {
        self.signal(|state| state.closing = state.closing.or(Some(Closing::Rebalanced)));
    }

    pub(crate) fn mark_as_gateway(&self) {
        self.is_gateway.store(true, Ordering::Relaxed);
    }

    /// Returns `false` if the socket is new, if closing it may disconnect more than one agent, or if its client may be
    /// unable to connect again.
    pub fn can_rebalance(&self, now: BootTime, wall_time: WallTime) -> bool {
        now.ms_since(self.opened_at) >= REBALANCE_AGE_MIN_MS
            && !self.is_gateway.load(Ordering::Relaxed)
            && self.certificate_expiry.is_none_or(|expiry| wall_time + RECONNECT_MARGIN_MS < expiry)
    }

    /// Records a ping or pong from the other end. `pinged_at` is the boot time of the ping that it answers, if any.
    pub fn record_pong(&self, pinged_at: Option<BootTime>, now: BootTime) {
        *self.last_pong.lock() = now;
        self.answered_ping_ms.fetch_max(pinged_at.map_or(0, BootTime::as_ms), Ordering::Relaxed);
    }

    /// Returns the boot time at which the last answered ping was sent, or zero if there was none.
    pub fn answered_ping(&self) -> BootTime {
        BootTime::from_ms(self.answered_ping_ms.load(Ordering::Relaxed))
    }

    /// Returns the boot time of the last ping or pong, or zero if there was none.
    pub fn last_pong(&self) -> BootTime {
        *self.last_pong.lock()
    }

    fn signal(&self, update: impl FnOnce(&mut PendingWakeups)) {
        let mut state = self.state.lock();
        update(&mut state);
        self.pending.store(true, Ordering::Release);
        drop(state);
        self.waker.wake();
    }

    /// Whether a wakeup is pending.
    pub fn is_pending(&self) -> bool {
        self.pending.load(Ordering::Acquire)
    }

    /// Polls for a pending wakeup. Only one task may wait at a time.
    pub fn poll_wakeup(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_pending() {
            return Poll::Ready(());
        }
        self.waker.register(cx.waker());
        // A wakeup may have arrived before the waker was registered.
        if self.is_pending() {
            return Poll::Ready(());
        }
        Poll::Pending
    }

    /// Takes the agents that were detached.
    pub fn take_detached(&self) -> BTreeSet<InstanceUid> {
        std::mem::take(&mut self.state.lock().detached)
    }

    /// Takes the next wakeup. Closing and detachments come first.
    pub fn take(&self) -> Option<Wakeup> {
        let mut state = self.state.lock();
        let closing = state.closing.take().map(Wakeup::Close);
        let wakeup = closing.or_else(|| state.detached.pop_first().map(Wakeup::Detached));
        let needs_ping = wakeup.is_none() && std::mem::take(&mut state.needs_ping);
        let wakeup = wakeup.or_else(|| needs_ping.then_some(Wakeup::Ping));
        let wakeup = wakeup.or_else(|| state.agents.pop_first().map(Wakeup::Agent));
        let has_more = state.needs_ping || !state.detached.is_empty() || !state.agents.is_empty();
        if !has_more {
            // An emptied `BTreeSet` keeps an allocation, so replace it to free the memory.
            state.agents = BTreeSet::new();
        }
        self.pending.store(has_more, Ordering::Release);
        wakeup
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ampora_base::tasks::Tasks;

    use super::*;

    #[test]
    fn neither_a_gateway_nor_a_new_socket_nor_a_client_whose_certificate_ends_is_rebalanced() {
        let hour = |count: u64| WallTime::from_ms(count * 3_600_000);
        let socket = SocketWakeup::new(BootTime::ZERO, Some(hour(2)));
        assert!(!socket.can_rebalance(BootTime::ZERO + 10_000, hour(1)));
        let later = BootTime::ZERO + 60_000;
        assert_eq!(
            [hour(1), hour(2) - 1_000, hour(3)].map(|now| socket.can_rebalance(later, now)),
            [true, false, false]
        );
        socket.mark_as_gateway();
        assert!(!socket.can_rebalance(later, hour(1)));
    }

    #[tokio::test]
    async fn wakeups_are_merged_and_detachments_come_first() {
        let wake = Arc::new(SocketWakeup::default());
        let waiter = wake.clone();
        let waiter_task = Tasks::new().spawn(async move {
            std::future::poll_fn(|cx| waiter.poll_wakeup(cx)).await;
        });
        let uid = InstanceUid::from_u128;
        wake.wake_for(uid(2));
        wake.wake_for(uid(2));
        wake.wake_for(uid(3));
        wake.detach(uid(3));
        waiter_task.await.unwrap();
        assert_eq!(wake.take(), Some(Wakeup::Detached(uid(3))));
        assert!(wake.is_pending());
        assert_eq!(wake.take(), Some(Wakeup::Agent(uid(2))));
        assert!(!wake.is_pending());
        assert_eq!(wake.take(), None);
    }
}
