//! Stores browser sessions: in the replicated state (the *fleet*), or in this node's memory while the Raft log accepts
//! no writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::proposal::{ChangeBrowserSessions, Origin, Proposal};
use ampora_fleet::records::{BrowserChange, BrowserSessions, Role};
use ampora_time::DeadlineTime;
use parking_lot::Mutex;

use super::holder::Holder;
use crate::Api;
use crate::http::backend::{Committed, ProposeError};
use crate::http::extract::{ClientAddr, RequestId, TOKEN_SEPARATOR};

/// Where a session or login link is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionScope {
    /// In the fleet, so that it works on every node.
    Cluster,
    /// In the memory of this node. Such a session can only read.
    Node,
}

/// The sessions of [`SessionScope::Node`]. There is at most one entry for each holder.
pub(crate) type LocalSessions = Mutex<BTreeMap<LocalKey, Arc<BrowserSessions>>>;

/// The ID of a holder, and the hash of its secret if it is a token.
type LocalKey = (Arc<str>, Option<[u8; 32]>);

fn local_key(holder: &Holder) -> LocalKey {
    (Arc::clone(holder.id()), holder.token_hash)
}

/// The holder whose sessions change, and the request details for the audit record.
pub(crate) struct Author {
    pub(crate) holder: Holder,
    pub(crate) request_id: RequestId,
    pub(crate) client: ClientAddr,
}

impl Author {
    /// Submits a proposal about the holder's sessions, and returns its log index and its outcome.
    pub(crate) async fn submit(&self, api: &Api, proposal: Proposal) -> Result<Committed, ProposeError> {
        if !api.backend.status().quorum {
            return Err(ProposeError::Unavailable("the cluster has no quorum".to_owned()));
        }
        let caller = &self.holder.caller;
        let origin = Origin {
            actor: Arc::clone(&caller.actor),
            team: caller.team.clone(),
            request_id: format!("{}{TOKEN_SEPARATOR}{}", self.request_id.0, caller.token_id).into(),
            idempotency: None,
            trace: None,
        };
        // Do not audit a viewer's sessions: repeated sign-ins could evict other records from the bounded audit log.
        let proposal = if caller.role > Role::Viewer { self.client.audited(proposal) } else { proposal };
        api.backend.submit(origin, proposal).await
    }
}

impl SessionScope {
    /// Returns the current time on the clock that decides when sessions of this scope expire.
    ///
    /// The replicated clock does not advance without a leader, so boot time takes its place for the sessions that
    /// are stored on this node. Times of different scopes must not be compared.
    pub(crate) fn now(self, api: &Api) -> DeadlineTime {
        match self {
            SessionScope::Cluster => api.deadline_time(),
            SessionScope::Node => DeadlineTime::from_ms(api.backend.now().boot_time.as_ms()),
        }
    }

    /// Returns the sessions and login links of `holder` in this scope.
    pub(crate) fn sessions(self, api: &Api, holder: &Holder) -> Option<Arc<BrowserSessions>> {
        match self {
            SessionScope::Cluster => api.backend.view().fleet.browser_sessions(holder.id()).cloned(),
            SessionScope::Node => api.local_sessions.lock().get(&local_key(holder)).cloned(),
        }
    }

    /// Stores a change to the sessions of the author's holder.
    ///
    /// Returns the log index of the change, or 0 for [`SessionScope::Node`].
    pub(crate) async fn store_change(
        self,
        api: &Api,
        author: &Author,
        change: BrowserChange,
    ) -> Result<u64, ProposeError> {
        if self == SessionScope::Node {
            let fleet = api.unfiltered().backend.view().fleet;
            let now = self.now(api);
            let mut by_holder = api.local_sessions.lock();
            by_holder.retain(|(id, hash), _| match hash {
                Some(hash) => fleet.token(hash).is_some(),
                None => fleet.person(id).is_some(),
            });
            let sessions = by_holder.entry(local_key(&author.holder)).or_default();
            if let Some(changed) = sessions.with_change(change, now) {
                *sessions = Arc::new(changed);
            }
            return Ok(0);
        }
        let proposal = ChangeBrowserSessions { holder: Arc::clone(author.holder.id()), change };
        Ok(author.submit(api, proposal.into()).await?.index)
    }
}
