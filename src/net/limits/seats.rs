//! Limits the number of connections by evicting idle ones.
//!
//! When all slots are taken, a new connection replaces the one that has been idle longest. Silent
//! connections therefore cannot lock out a client that sends its request promptly.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{Cut, cut};

/// The connection slots of one listener.
#[derive(Debug)]
pub struct Seats {
    door: &'static str,
    max: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    taken: usize,
    /// Incremented whenever a connection becomes idle.
    turn: u64,
    /// The idle connections, longest idle first.
    waiting: BTreeMap<u64, CancellationToken>,
}

impl State {
    fn wait(&mut self, cut: &CancellationToken) -> u64 {
        self.turn += 1;
        self.waiting.insert(self.turn, cut.clone());
        self.turn
    }
}

/// The slot of one connection, released on drop.
#[derive(Debug)]
pub struct Seat {
    seats: Arc<Seats>,
    cut: CancellationToken,
    turn: Mutex<Turn>,
}

/// Tracks whether a connection is idle or busy.
#[derive(Debug)]
struct Turn {
    /// The key among the idle connections, or `None` while busy.
    place: Option<u64>,
    /// The number of requests in progress.
    calls: usize,
}

impl Seats {
    /// Creates `max` slots. `door` is the label in metrics.
    pub fn new(door: &'static str, max: usize) -> Arc<Self> {
        Arc::new(Self {
            door,
            max,
            state: Mutex::default(),
        })
    }

    /// Returns the number of slots in use.
    pub fn taken(&self) -> usize {
        self.state.lock().taken
    }

    /// Takes a slot for a new, idle connection. Returns `None` if all slots hold busy connections.
    pub fn take(self: &Arc<Self>) -> Option<Seat> {
        let mut state = self.state.lock();
        if state.taken >= self.max {
            cut(self.door, Cut::Crowded);
            let (_, oldest) = state.waiting.pop_first()?;
            oldest.cancel();
            state.taken -= 1;
        }
        state.taken += 1;
        let cut = CancellationToken::new();
        let turn = state.wait(&cut);
        Some(Seat {
            seats: self.clone(),
            cut,
            turn: Mutex::new(Turn {
                place: Some(turn),
                calls: 0,
            }),
        })
    }
}

impl Seat {
    /// Returns a token that is cancelled when the connection is evicted.
    pub fn cut(&self) -> CancellationToken {
        self.cut.clone()
    }

    /// Marks the start of a request. A busy connection is not evicted.
    pub fn serve(&self) {
        let mut turn = self.turn.lock();
        turn.calls += 1;
        if let Some(place) = turn.place.take() {
            self.seats.state.lock().waiting.remove(&place);
        }
    }

    /// Marks the end of a request.
    pub fn wait(&self) {
        let mut turn = self.turn.lock();
        turn.calls = turn.calls.saturating_sub(1);
        let mut state = self.seats.state.lock();
        if turn.calls == 0 && turn.place.is_none() && !self.cut.is_cancelled() {
            turn.place = Some(state.wait(&self.cut));
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut state = self.seats.state.lock();
        if let Some(place) = self.turn.get_mut().place {
            state.waiting.remove(&place);
        }
        // Eviction has released the slot already.
        if !self.cut.is_cancelled() {
            state.taken -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut_of(seats: &[&Seat]) -> Vec<bool> {
        seats.iter().map(|seat| seat.cut.is_cancelled()).collect()
    }

    #[test]
    fn the_longest_idle_connection_is_evicted() {
        let seats = Seats::new("test", 3);
        let [a, b, c] = [(); 3].map(|()| seats.take().expect("a seat"));
        a.serve();
        let d = seats.take().expect("a seat");
        assert_eq!(cut_of(&[&a, &b, &c, &d]), [false, true, false, false]);
        a.wait();
        c.serve();
        let e = seats.take().expect("a seat");
        assert_eq!(cut_of(&[&a, &c, &d, &e]), [false, false, true, false]);
        assert_eq!(seats.taken(), 3);
        drop((a, b, c, d, e));
        assert_eq!(seats.taken(), 0);
        assert!(seats.state.lock().waiting.is_empty());
    }

    #[test]
    fn a_busy_connection_is_never_evicted() {
        let seats = Seats::new("test", 2);
        let all = [(); 2].map(|()| seats.take().expect("a seat"));
        all.iter().for_each(Seat::serve);
        assert!(seats.take().is_none());
        all[0].wait();
        assert!(seats.take().is_some() && all[0].cut.is_cancelled());
        // The evicted task has not noticed yet.
        all[0].serve();
        all[0].wait();
        assert_eq!(seats.state.lock().waiting.len(), 0);
    }

    #[test]
    fn a_connection_is_idle_after_its_last_request_ends() {
        let seats = Seats::new("test", 1);
        let seat = seats.take().expect("a seat");
        seat.serve();
        seat.serve();
        seat.wait();
        assert!(seats.take().is_none());
        seat.wait();
        assert!(seats.take().is_some());
    }
}
