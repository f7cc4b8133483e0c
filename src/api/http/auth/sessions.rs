//! Stores browser sessions: in the replicated state (the *fleet*), or in this node's memory while the Raft log accepts
//! no writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::proposal::{ChangeBrowserSessions, Origin, Proposal};
use ampora_raft::records::{BrowserChange, BrowserSessions, Role, Token};
use ampora_time::DeadlineTime;
use parking_lot::Mutex;

use crate::Api;
use crate::http::backend::ProposeError;
use crate::http::extract::{ClientAddr, RequestId, TOKEN_SEPARATOR};

/// Where a session or login link is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionScope {
    /// In the fleet, so that it works on every node.
    Cluster,
    /// In the memory of this node. Such a session can only read.
    Node,
}

/// The sessions of [`SessionScope::Node`], by the hash of their token. There is at most one entry for each token.
pub(crate) type LocalSessions = Mutex<BTreeMap<[u8; 32], Arc<BrowserSessions>>>;

/// The token whose sessions change, and the request details for the audit record.
pub(crate) struct Author {
    pub(crate) token: Arc<Token>,
    pub(crate) request_id: RequestId,
    pub(crate) client: ClientAddr,
}

impl SessionScope {
    /// Returns the current time on the clock that decides when sessions of this scope expire.
    ///
    /// The replicated clock does not advance without a leader, so boot time takes its place for the sessions that
    /// are stored on this node. Times of different scopes must not be compared.
    pub(crate) fn now(self, api: &Api) -> DeadlineTime {
        let now = api.backend.now();
        match self {
            SessionScope::Cluster => api.backend.view().fleet.deadline_time(now.fleet_time),
            SessionScope::Node => DeadlineTime::from_ms(now.boot_time.as_ms()),
        }
    }

    /// Returns the sessions and login links of `token` in this scope.
    pub(crate) fn sessions(self, api: &Api, token: &Token) -> Option<Arc<BrowserSessions>> {
        match self {
            SessionScope::Cluster => api.backend.view().fleet.browser_sessions(&token.id).cloned(),
            SessionScope::Node => api.local_sessions.lock().get(&token.hash).cloned(),
        }
    }

    /// Stores a change to the sessions of the author's token.
    ///
    /// Returns the log index of the change, or 0 for [`SessionScope::Node`].
    pub(crate) async fn store_change(
        self,
        api: &Api,
        author: &Author,
        change: BrowserChange,
    ) -> Result<u64, ProposeError> {
        let token = &author.token;
        if self == SessionScope::Node {
            let (fleet, now) = (api.whole().backend.view().fleet, self.now(api));
            let mut by_token = api.local_sessions.lock();
            by_token.retain(|hash, _| fleet.token(hash).is_some());
            let sessions = by_token.entry(token.hash).or_default();
            if let Some(changed) = sessions.with_change(change, now) {
                *sessions = Arc::new(changed);
            }
            return Ok(0);
        }
        if !api.backend.status().quorum {
            return Err(ProposeError::Unavailable("the cluster has no quorum".to_owned()));
        }
        let origin = Origin {
            actor: token.name.clone(),
            team: token.team.clone(),
            request_id: format!("{}{TOKEN_SEPARATOR}{}", author.request_id.0, token.id).into(),
            idempotency: None,
        };
        let proposal = Proposal::ChangeBrowserSessions(ChangeBrowserSessions { token: token.id.clone(), change });
        // Do not audit a viewer's sessions: repeated sign-ins could evict other records from the bounded audit log.
        let proposal = if token.role > Role::Viewer { author.client.audited(proposal) } else { proposal };
        Ok(api.backend.submit(origin, proposal).await?.index)
    }
}
