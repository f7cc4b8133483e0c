//! Indexes open sockets by enrollment token, so that revoking a token closes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use parking_lot::Mutex;

use super::wake::SocketWakeup;

/// Wakeup handles by connection.
type WakeupsByConnection = BTreeMap<u64, Arc<SocketWakeup>>;

/// The wakeup handles of open sockets, by token and connection.
#[derive(Debug, Default)]
pub struct SocketsByToken {
    by_token: Mutex<BTreeMap<Arc<str>, WakeupsByConnection>>,
}

impl SocketsByToken {
    /// Registers a socket that authenticated with `token`.
    pub fn add(&self, token: &Arc<str>, connection: u64, wake: Arc<SocketWakeup>) {
        let mut by_token = self.by_token.lock();
        let sockets = by_token.entry(token.clone()).or_default();
        sockets.insert(connection, wake);
    }

    /// Unregisters a closed socket.
    pub fn remove(&self, token: &Arc<str>, connection: u64) {
        let mut by_token = self.by_token.lock();
        if let Some(sockets) = by_token.get_mut(token) {
            sockets.remove(&connection);
            if sockets.is_empty() {
                by_token.remove(token);
            }
        }
    }

    /// Closes every socket whose token no longer exists, by waking its task.
    pub fn close_revoked(&self, fleet: &Fleet) {
        let by_token = self.by_token.lock();
        let revoked = by_token.iter().filter(|(token, _)| fleet.enrollment_token(token).is_none());
        for wake in revoked.flat_map(|(_, sockets)| sockets.values()) {
            wake.revoke();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wake::Wakeup;

    #[test]
    fn sockets_of_a_revoked_token_are_woken_once() {
        let sockets = SocketsByToken::default();
        let handles = [(); 3].map(|()| Arc::new(SocketWakeup::default()));
        let token: Arc<str> = "revoked".into();
        for (connection, wake) in (0..).zip(&handles) {
            sockets.add(&token, connection, wake.clone());
        }
        sockets.remove(&token, 2);
        sockets.close_revoked(&Fleet::default());
        let wakeups = handles.each_ref().map(|wake| wake.take());
        assert_eq!(wakeups, [Some(Wakeup::Revoked), Some(Wakeup::Revoked), None]);
        assert!(!handles[0].is_pending());
        for connection in 0..2 {
            sockets.remove(&token, connection);
        }
        assert!(sockets.by_token.lock().is_empty());
    }
}
