//! Limits the request bodies that are being received, in total and per token.
//!
//! These requests do not count as concurrent requests, so a slow client cannot block others.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// Maximum number of bodies being received at once, of up to 2 MiB each.
const BODIES_MAX: usize = 256;

/// Maximum number of bodies being received at once for one token.
const BODIES_OF_ONE_MAX: usize = 32;

/// The number of bodies being received, by token ID.
#[derive(Debug, Default)]
pub(super) struct Arrivals(Mutex<BTreeMap<Arc<str>, usize>>);

impl Arrivals {
    /// Counts a body until the returned guard is dropped. Returns `None` if a limit is reached.
    pub(super) fn begin(self: &Arc<Self>, token: &Arc<str>) -> Option<Arrival> {
        let mut counts = self.0.lock();
        let all: usize = counts.values().sum();
        let own = counts.get(token).copied().unwrap_or(0);
        if all >= BODIES_MAX || own >= BODIES_OF_ONE_MAX {
            return None;
        }
        counts.insert(Arc::clone(token), own + 1);
        Some(Arrival {
            arrivals: Arc::clone(self),
            token: Arc::clone(token),
        })
    }
}

/// A guard for one body that is being received.
#[derive(Debug)]
pub(super) struct Arrival {
    arrivals: Arc<Arrivals>,
    token: Arc<str>,
}

impl Drop for Arrival {
    fn drop(&mut self) {
        let mut counts = self.arrivals.0.lock();
        if let Some(count) = counts.get_mut(&self.token) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.token);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_token_cannot_use_all_slots() {
        let arrivals = Arc::new(Arrivals::default());
        let token = |n: usize| Arc::from(n.to_string());
        let mut held: Vec<Arrival> = Vec::new();
        for _ in 0..BODIES_OF_ONE_MAX {
            held.extend(arrivals.begin(&token(0)));
        }
        assert!(arrivals.begin(&token(0)).is_none());
        assert!(arrivals.begin(&token(1)).is_some());
        for n in 0..BODIES_MAX {
            held.extend(arrivals.begin(&token(1 + n / BODIES_OF_ONE_MAX)));
        }
        assert_eq!(held.len(), BODIES_MAX);
        assert!(arrivals.begin(&token(99)).is_none());
        held.clear();
        assert!(arrivals.0.lock().is_empty());
    }
}
