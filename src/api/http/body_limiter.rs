//! Limits how many request bodies are received at the same time, in total and per token.
//!
//! While its body is being received, a request does not count toward the limit on concurrent requests, so a slow client
//! cannot block others.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// Maximum number of bodies being received at once, of up to 2 MiB each.
const BODIES_MAX: usize = 256;

/// Maximum number of bodies being received at once for one token.
const BODIES_PER_TOKEN_MAX: usize = 32;

/// The number of bodies being received, by token ID.
#[derive(Debug, Default)]
pub(crate) struct BodyLimiter(Mutex<BTreeMap<Arc<str>, usize>>);

impl BodyLimiter {
    /// Counts a body until the returned guard is dropped. Returns `None` if a limit is reached.
    pub(crate) fn begin(self: &Arc<Self>, token: &Arc<str>) -> Option<BodySlot> {
        let mut counts = self.0.lock();
        let total: usize = counts.values().sum();
        let for_token = counts.get(token).copied().unwrap_or(0);
        if total >= BODIES_MAX || for_token >= BODIES_PER_TOKEN_MAX {
            return None;
        }
        counts.insert(Arc::clone(token), for_token + 1);
        Some(BodySlot { body_limiter: Arc::clone(self), token: Arc::clone(token) })
    }
}

/// A guard for one body that is being received.
#[derive(Debug)]
pub(crate) struct BodySlot {
    body_limiter: Arc<BodyLimiter>,
    token: Arc<str>,
}

impl Drop for BodySlot {
    fn drop(&mut self) {
        let mut counts = self.body_limiter.0.lock();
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
        let body_limiter = Arc::new(BodyLimiter::default());
        let token = |n: usize| Arc::from(n.to_string());
        let mut acquired: Vec<BodySlot> = Vec::new();
        for _ in 0..BODIES_PER_TOKEN_MAX {
            acquired.extend(body_limiter.begin(&token(0)));
        }
        assert!(body_limiter.begin(&token(0)).is_none());
        assert!(body_limiter.begin(&token(1)).is_some());
        for n in 0..BODIES_MAX {
            acquired.extend(body_limiter.begin(&token(1 + n / BODIES_PER_TOKEN_MAX)));
        }
        assert_eq!(acquired.len(), BODIES_MAX);
        assert!(body_limiter.begin(&token(99)).is_none());
        acquired.clear();
        assert!(body_limiter.0.lock().is_empty());
    }
}
