//! Browser sessions and login links of the dashboard. Only the hashes of their secrets are stored.
//!
//! Their *holder* is an API token or a person. A command line that `ampora login` has signed in has such a session too.

use ampora_time::DeadlineTime;
use serde::{Deserialize, Serialize};

/// The maximum number of browser sessions per holder. Above the limit, the oldest is evicted.
const SESSIONS_MAX: usize = 20;

/// The maximum number of unused login links per holder. Above the limit, the oldest is evicted.
const LINKS_MAX: usize = 20;

/// A browser that is signed in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrowserSession {
    /// SHA-256 of the secret in the cookie.
    pub hash: [u8; 32],
    /// The time at which the session ends.
    pub expires_at: DeadlineTime,
    /// The hash of the session whose link started this one. This session ends with it.
    pub parent: Option<[u8; 32]>,
}

/// A link that signs one browser in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginLink {
    /// SHA-256 of the secret in the link.
    pub hash: [u8; 32],
    /// The time at which the link stops working.
    pub expires_at: DeadlineTime,
    /// The time at which the session started by this link ends. It is fixed in advance, so that a user cannot extend a
    /// session by creating a link.
    pub session_expires_at: DeadlineTime,
    /// The hash of the session that created the link; `None` if the token itself was used. The link ends with that
    /// session.
    pub parent: Option<[u8; 32]>,
}

/// A change to the browser sessions of a holder. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BrowserChange {
    /// Starts a session.
    SignIn(BrowserSession),
    /// Creates a login link.
    CreateLink(LoginLink),
    /// Replaces a login link with a session.
    RedeemLink {
        /// The hash of the link.
        link: [u8; 32],
        /// The hash of the new session.
        session: [u8; 32],
    },
    /// Ends the session with this hash, its links, and the sessions that they have started.
    SignOut([u8; 32]),
}

/// The browser sessions and login links of one holder, oldest first.
///
/// In the fleet, all times are deadline time. Expired items are ignored, and removed with the next change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrowserSessions {
    sessions: Vec<BrowserSession>,
    links: Vec<LoginLink>,
}

impl BrowserSessions {
    /// Iterates over the sessions that have not expired.
    pub fn active(&self, now: DeadlineTime) -> impl Iterator<Item = &BrowserSession> {
        (self.sessions.iter()).filter(move |session| now < session.expires_at)
    }

    /// Returns the session with this hash, unless it has expired.
    pub fn session(&self, hash: &[u8; 32], now: DeadlineTime) -> Option<&BrowserSession> {
        self.active(now).find(|session| session.hash == *hash)
    }

    /// Returns the login link with this hash, unless it has expired.
    pub fn link(&self, hash: &[u8; 32], now: DeadlineTime) -> Option<&LoginLink> {
        (self.links.iter()).find(|link| link.hash == *hash && now < link.expires_at)
    }

    /// Returns the state after a change, or `None` if the change was already made or refers to a session or link
    /// that has ended.
    pub fn with_change(&self, change: BrowserChange, now: DeadlineTime) -> Option<Self> {
        let mut next = self.clone();
        next.sessions.retain(|item| now < item.expires_at);
        next.links.retain(|item| now < item.expires_at);
        match change {
            BrowserChange::SignIn(session) => add_new(&mut next.sessions, session, SESSIONS_MAX)?,
            BrowserChange::CreateLink(link) => add_new(&mut next.links, link, LINKS_MAX)?,
            BrowserChange::RedeemLink { link, session } => {
                let &LoginLink { session_expires_at: expires_at, parent, .. } = self.link(&link, now)?;
                let session = BrowserSession { hash: session, expires_at, parent };
                next.links.retain(|item| item.hash != link);
                add_new(&mut next.sessions, session, SESSIONS_MAX)?;
            }
            BrowserChange::SignOut(hash) => {
                self.session(&hash, now)?;
                next.sessions.retain(|item| item.hash != hash);
            }
        }
        next.remove_orphans();
        (next != *self).then_some(next)
    }

    /// Removes the sessions and links whose parent has ended. A parent precedes its children, so one pass is enough.
    fn remove_orphans(&mut self) {
        let mut remaining = Vec::new();
        self.sessions.retain(|session| {
            let remains = session.parent.is_none_or(|parent| remaining.contains(&parent));
            remaining.extend(remains.then_some(session.hash));
            remains
        });
        self.links.retain(|link| link.parent.is_none_or(|parent| remaining.contains(&parent)));
    }
}

/// Appends an item, and removes the oldest if there are more than `max`. Returns `None` if the item is already present.
fn add_new<T: PartialEq>(items: &mut Vec<T>, item: T, max: usize) -> Option<()> {
    if items.contains(&item) {
        return None;
    }
    if items.len() >= max {
        items.remove(0);
    }
    items.push(item);
    Some(())
}
