//! Keeps the open sockets with their principals, so that a revocation closes them.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use ampora_fleet::records::Principal;
use ampora_fleet::state::Fleet;
use parking_lot::Mutex;
use smallvec::SmallVec;

use crate::sessions::wake::SocketWakeup;

/// The number of sockets that are checked each time the lock is taken. New sockets wait for the lock meanwhile.
const SOCKETS_PER_LOCK: usize = 256;

#[derive(Debug)]
struct Socket {
    wake: Arc<SocketWakeup>,
    /// Only a gateway has more than one.
    principals: SmallVec<[Principal; 1]>,
}

/// The open sockets that have authenticated, by connection.
#[derive(Debug, Default)]
pub struct OpenSockets(Mutex<BTreeMap<u64, Socket>>);

impl OpenSockets {
    /// Registers that a socket lasts only while `principal` is valid.
    pub fn add(&self, connection: u64, wake: &Arc<SocketWakeup>, principal: Principal) {
        let new = || Socket { wake: Arc::clone(wake), principals: SmallVec::new() };
        let mut sockets = self.0.lock();
        let principals = &mut sockets.entry(connection).or_insert_with(new).principals;
        if !principals.contains(&principal) {
            principals.push(principal);
        }
    }

    /// Unregisters a closed socket.
    pub fn remove(&self, connection: u64) {
        self.0.lock().remove(&connection);
    }

    /// Closes every socket with a principal that is no longer valid, by waking its task.
    ///
    /// `fleet` is called again for each chunk of sockets, because a new socket may have authenticated against a newer
    /// state than the previous chunk saw.
    pub async fn close_revoked(&self, fleet: impl Fn() -> Fleet) {
        let mut from = Unbounded;
        loop {
            {
                let sockets = self.0.lock();
                let mut last = None;
                let fleet = fleet();
                for (connection, socket) in sockets.range((from, Unbounded)).take(SOCKETS_PER_LOCK) {
                    if socket.principals.iter().any(|principal| fleet.check_still_valid(principal).is_err()) {
                        socket.wake.revoke();
                    }
                    last = Some(*connection);
                }
                let Some(last) = last else { return };
                from = Excluded(last);
            }
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sessions::wake::{Closing, Wakeup};

    #[tokio::test]
    async fn sockets_of_a_revoked_token_are_woken_once() {
        let sockets = OpenSockets::default();
        let handles = [(); 3].map(|()| Arc::new(SocketWakeup::default()));
        for (connection, wake) in (0..).zip(&handles) {
            sockets.add(connection, wake, "revoked".into());
        }
        sockets.remove(2);
        sockets.close_revoked(Fleet::default).await;
        let wakeups = handles.each_ref().map(|wake| wake.take());
        assert_eq!(wakeups, [Some(Wakeup::Close(Closing::Revoked)), Some(Wakeup::Close(Closing::Revoked)), None]);
        assert!(!handles[0].is_pending());
        for connection in 0..2 {
            sockets.remove(connection);
        }
        assert!(sockets.0.lock().is_empty());
    }
}
