//! Limits the number of connections by evicting idle ones.
//!
//! When all slots are taken, a new connection replaces the one that has been idle longest. Silent
//! connections therefore cannot lock out a client that sends its request promptly. A client network that has more than
//! half of the slots idle replaces only its own connections, so it cannot push others out by connecting quickly either.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{ClientNetwork, CutReason, count_cut};

/// The connection slots of one listener.
#[derive(Debug)]
pub struct ConnectionSlots {
    listener: &'static str,
    max: usize,
    state: Mutex<SlotTable>,
}

#[derive(Debug, Default)]
struct SlotTable {
    in_use: usize,
    /// The key most recently used in `idle`. Incremented whenever a connection becomes idle.
    last_idle_key: u64,
    /// The networks and eviction tokens of the idle connections, longest idle first.
    idle: BTreeMap<u64, (ClientNetwork, CancellationToken)>,
    /// The keys of `idle` by network.
    idle_by_network: BTreeMap<ClientNetwork, BTreeSet<u64>>,
}

impl SlotTable {
    fn mark_idle(&mut self, network: ClientNetwork, eviction: &CancellationToken) -> u64 {
        self.last_idle_key += 1;
        self.idle.insert(self.last_idle_key, (network, eviction.clone()));
        self.idle_by_network.entry(network).or_default().insert(self.last_idle_key);
        self.last_idle_key
    }

    /// Removes a connection from the idle ones and returns its eviction token.
    fn remove_idle(&mut self, key: u64) -> Option<CancellationToken> {
        let (network, eviction) = self.idle.remove(&key)?;
        let keys = self.idle_by_network.get_mut(&network)?;
        keys.remove(&key);
        if keys.is_empty() {
            self.idle_by_network.remove(&network);
        }
        Some(eviction)
    }

    /// Returns the key of the idle connection that a new one from `network` replaces.
    fn key_to_evict(&self, network: ClientNetwork) -> Option<u64> {
        let own = self.idle_by_network.get(&network).filter(|keys| keys.len() > self.in_use / 2);
        own.map_or_else(|| self.idle.keys().next(), BTreeSet::first).copied()
    }
}

/// The slot of one connection, released on drop.
#[derive(Debug)]
pub struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    network: ClientNetwork,
    eviction: CancellationToken,
    activity: Mutex<SlotActivity>,
}

/// Tracks whether a connection is idle or busy.
#[derive(Debug)]
struct SlotActivity {
    /// The key among the idle connections, or `None` while busy.
    idle_key: Option<u64>,
    /// The number of requests in progress.
    active_requests: usize,
}

impl ConnectionSlots {
    /// Creates `max` slots. `listener` is the label in metrics.
    pub fn new(listener: &'static str, max: usize) -> Arc<Self> {
        Arc::new(Self { listener, max, state: Mutex::default() })
    }

    /// Returns the number of slots in use.
    pub fn in_use(&self) -> usize {
        self.state.lock().in_use
    }

    /// Takes a slot for a new, idle connection from `client`. If none is free, evicts an idle connection.
    ///
    /// Returns `None` if all slots hold busy connections.
    pub fn take(self: &Arc<Self>, client: IpAddr) -> Option<ConnectionSlot> {
        let network = ClientNetwork::from(client);
        let mut state = self.state.lock();
        if state.in_use >= self.max {
            count_cut(self.listener, CutReason::Overloaded);
            let key = state.key_to_evict(network)?;
            state.remove_idle(key)?.cancel();
            state.in_use -= 1;
        }
        state.in_use += 1;
        let eviction = CancellationToken::new();
        let key = state.mark_idle(network, &eviction);
        Some(ConnectionSlot {
            slots: self.clone(),
            network,
            eviction,
            activity: Mutex::new(SlotActivity { idle_key: Some(key), active_requests: 0 }),
        })
    }
}

impl ConnectionSlot {
    /// Returns a token that is cancelled when the connection is evicted.
    pub fn evicted(&self) -> CancellationToken {
        self.eviction.clone()
    }

    /// Marks the start of a request. A busy connection is not evicted.
    pub fn begin_request(&self) {
        let mut activity = self.activity.lock();
        activity.active_requests += 1;
        if let Some(idle_key) = activity.idle_key.take() {
            self.slots.state.lock().remove_idle(idle_key);
        }
    }

    /// Marks the end of a request.
    pub fn end_request(&self) {
        let mut activity = self.activity.lock();
        activity.active_requests = activity.active_requests.saturating_sub(1);
        let mut state = self.slots.state.lock();
        if activity.active_requests == 0 && activity.idle_key.is_none() && !self.eviction.is_cancelled() {
            activity.idle_key = Some(state.mark_idle(self.network, &self.eviction));
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut state = self.slots.state.lock();
        if let Some(idle_key) = self.activity.get_mut().idle_key {
            state.remove_idle(idle_key);
        }
        // Eviction has released the slot already.
        if !self.eviction.is_cancelled() {
            state.in_use -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn evictions(slots: &[&ConnectionSlot]) -> Vec<bool> {
        slots.iter().map(|slot| slot.eviction.is_cancelled()).collect()
    }

    #[test]
    fn the_longest_idle_connection_is_evicted() {
        let slots = ConnectionSlots::new("test", 3);
        let [a, b, c] = [(); 3].map(|()| slots.take(CLIENT).unwrap());
        a.begin_request();
        let d = slots.take(CLIENT).unwrap();
        assert_eq!(evictions(&[&a, &b, &c, &d]), [false, true, false, false]);
        a.end_request();
        c.begin_request();
        let e = slots.take(CLIENT).unwrap();
        assert_eq!(evictions(&[&a, &c, &d, &e]), [false, false, true, false]);
        assert_eq!(slots.in_use(), 3);
        drop((a, b, c, d, e));
        assert_eq!(slots.in_use(), 0);
        let state = slots.state.lock();
        assert!(state.idle.is_empty() && state.idle_by_network.is_empty());
    }

    #[test]
    fn a_flood_from_one_network_evicts_its_own_connections() {
        let slots = ConnectionSlots::new("test", 4);
        let other = slots.take(CLIENT).unwrap();
        let flood = Vec::from_iter((0..10).map(|host| slots.take([0x2001, 0, 0, 0, 0, 0, 0, host].into()).unwrap()));
        assert_eq!(evictions(&[&other, &flood[6], &flood[7]]), [false, true, false]);
    }

    #[test]
    fn a_busy_connection_is_never_evicted() {
        let slots = ConnectionSlots::new("test", 2);
        let connections = [(); 2].map(|()| slots.take(CLIENT).unwrap());
        connections.iter().for_each(ConnectionSlot::begin_request);
        assert!(slots.take(CLIENT).is_none());
        connections[0].end_request();
        assert!(slots.take(CLIENT).is_some() && connections[0].eviction.is_cancelled());
        // The evicted connection serves another request before it is closed. It must not become idle again.
        connections[0].begin_request();
        connections[0].end_request();
        assert_eq!(slots.state.lock().idle.len(), 0);
    }

    #[test]
    fn a_connection_is_idle_after_its_last_request_ends() {
        let slots = ConnectionSlots::new("test", 1);
        let slot = slots.take(CLIENT).unwrap();
        slot.begin_request();
        slot.begin_request();
        slot.end_request();
        assert!(slots.take(CLIENT).is_none());
        slot.end_request();
        assert!(slots.take(CLIENT).is_some());
    }
}
