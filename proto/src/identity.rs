//! Resolves conflicts between connections that use the same instance UID, and assigns new UIDs.
//!
//! [`Holder`] decides which agent keeps a uid, and [`Aliases`] remembers the uids that were given to the others.
//! References such as C-066 name requirements in the conformance tables.
//!
//! # Terms
//!
//! - The *holder* is the agent that uses the uid now. The type [`Holder`] tracks it and its rivals for one uid.
//! - A *takeover* moves the uid from the holder's connection to another connection.
//! - A *displaced* agent is an earlier holder. If it proves to be alive, it gets the uid back, so the live agent that
//!   arrived first ends up with the uid.
//! - A *newcomer* is an agent that must use another uid, because an agent that arrived before it is alive.
//! - An *alias* maps an old uid to the new uid of one agent. Its [`Scope`] selects the messages to which it applies.
//! - A *fingerprint* is a hash of an agent's description. Many messages have no description, and so no fingerprint.
//! - A message *breaks the sequence* if its sequence number is not one more than that of the previous message.
//! - *Recently* means within the last 60 s ([`CONTEST_MS`]).
//! - A *probe* asks another node whether its agent has answered a ping that was sent after a takeover.
//! - A uid is *contested* if a displaced agent has recently shown a sign of life.
//!
//! # Rules
//!
//! The first rule that matches a message determines the [`UidAction`].
//!
//! 1. A newcomer, recognized by its socket or its fingerprint, gets a uid of its own (`NewUid`, C-276).
//! 2. If no connection holds the uid, the sender becomes the holder (`Serve`).
//! 3. A message on the holder's connection is always served (`Serve`). All polls count as one connection, so a
//!    fingerprint other than the holder's can mean three things:
//!    - If the sequence is unbroken, the holder has changed its description. The exception is the fingerprint of a
//!      displaced agent that had the same sequence number as the holder: this counts as a broken sequence.
//!    - If the sequence is broken and a displaced agent has this fingerprint, that agent gets the uid back. It must
//!      have been displaced recently, or its sequence number must have grown since it last described itself.
//!    - After any other break in the sequence, the sender is a new agent, and it displaces the holder.
//! 4. If the fingerprint differs from the holder's and belongs to a recently displaced agent, that agent gets the uid
//!    back (`Keep`).
//! 5. A message on the connection of a displaced agent is a sign of life. A poll only counts as one if the agent was
//!    displaced recently.
//!    - If the holder is on another node, an agent on a WebSocket gives way in two cases: it had itself taken the uid
//!      from another connection, or it has already taken the uid back from other nodes three times. Its first sign of
//!      life starts a probe (`Probe`). It then gets a uid of its own if the holder is alive (`NewUid`), and otherwise
//!      gets the uid back (`Keep`).
//!    - If the fingerprints of that agent and the holder are known and differ, the agent gets the uid back (`Keep`).
//!    - Otherwise, a message within 1 s of the takeover ([`GRACE_MS`]) is ignored (`Bystander`), because it may have
//!      been in transit.
//!    - After that second, the first message is ignored too, but makes the uid contested. If another one follows within
//!      60 s, the agent gets the uid back (`Keep`).
//! 6. While the uid is contested, a message on any other connection is ignored (`Bystander`) if the last takeover was
//!    less than 5 s ago ([`TAKEOVER_MS`]).
//! 7. Otherwise the sender takes the uid over (`TakeOver`). Usually the agent has reconnected, and its old connection
//!    may be half-open (C-272).
//!
//! Rules 4 and 5 apply to a displaced socket only after it has answered a ping that was sent after the takeover. Until
//! then, its messages may be old ones that arrive late, and are ignored (`Bystander`). If a message does not continue
//! the sequence of that socket, a gateway has moved the agent back, and the socket counts as a new connection.
//!
//! Rules 4 to 6 do not apply to a takeover by another node, because the replicated log has already decided it.
//!
//! A pong on a displaced agent's socket counts as a message without a description, if the socket carries only this
//! agent. Silence on an old socket never causes an agent to lose its uid.

mod contest;
mod holder;

use std::collections::{BTreeMap, BTreeSet};

use ampora_time::{BootTime, WallTime};
use uuid::Uuid;

pub use self::holder::{Holder, OTHER_NODE, POLLS, Sender, UidAction};
use crate::InstanceUid;
use crate::session::ConnectionKey;

/// An alias expires after this time without use. Agents adopt a new uid with their next message.
pub const ALIAS_MS: u64 = 600_000;
/// The maximum number of aliases per node (about 6 MiB of memory). At this limit, the least recently used alias is
/// removed.
pub const ALIASES_MAX: usize = 65_536;
/// How long a displacement, or a displaced agent's sign of life, counts as recent.
pub const CONTEST_MS: u64 = 60_000;
/// How long messages from the old connection may still be in transit after a takeover.
pub const GRACE_MS: u64 = 1_000;
/// While a uid is contested, it is taken over by another connection at most once in this time.
pub const TAKEOVER_MS: u64 = 5_000;

/// Builds a `UUIDv7` from a wall-clock time and random bytes (C-066).
pub fn uuid_v7(wall_time: WallTime, random: [u8; 10]) -> InstanceUid {
    uuid::Builder::from_unix_timestamp_millis(wall_time.as_ms(), &random).into_uuid()
}

/// Which messages an alias applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All messages that use the old uid, because it was temporary (C-065).
    Anywhere,
    /// Messages on this connection.
    Connection(ConnectionKey),
    /// Messages whose description has this fingerprint.
    Description(u64),
}

/// The uid that replaces an old one.
#[derive(Clone, Copy, Debug)]
struct Alias {
    new: InstanceUid,
    used_at: BootTime,
}

/// Maps old uids to the new ones that replaced them (C-068, C-070).
#[derive(Debug)]
pub struct Aliases {
    limit: usize,
    by_old: BTreeMap<(Scope, Uuid), Alias>,
    /// The keys of `by_old`, ordered by the time of their last use.
    by_use: BTreeSet<(BootTime, Scope, Uuid)>,
}

impl Default for Aliases {
    fn default() -> Self {
        Self::with_limit(ALIASES_MAX)
    }
}

impl Aliases {
    /// Creates a table with at most `limit` aliases.
    pub fn with_limit(limit: usize) -> Self {
        Self { limit, by_old: BTreeMap::new(), by_use: BTreeSet::new() }
    }

    /// The number of aliases.
    pub fn len(&self) -> usize {
        self.by_old.len()
    }

    /// Returns `true` if there are no aliases. Most nodes have none, so callers can skip the lookups.
    pub fn is_empty(&self) -> bool {
        self.by_old.is_empty()
    }

    /// Returns the new uid for a message that uses `old` on `connection`.
    pub fn resolve(&mut self, connection: ConnectionKey, old: InstanceUid, now: BootTime) -> Option<InstanceUid> {
        self.expire(now);
        let scopes = [Scope::Connection(connection), Scope::Anywhere];
        scopes.into_iter().find_map(|scope| self.renew(scope, old, now))
    }

    /// Maps `old` to a new uid in all `scopes`, and returns the new uid.
    ///
    /// If one of the scopes already has an alias for `old`, its uid is reused. Otherwise the new uid is `fresh`.
    pub fn issue(&mut self, scopes: &[Scope], old: InstanceUid, fresh: InstanceUid, now: BootTime) -> InstanceUid {
        self.expire(now);
        let existing = scopes.iter().find_map(|scope| self.renew(*scope, old, now));
        let new = existing.unwrap_or(fresh);
        for scope in scopes {
            self.insert(*scope, old, Alias { new, used_at: now });
        }
        new
    }

    /// Removes the aliases that apply only to a closed connection.
    pub fn connection_gone(&mut self, connection: ConnectionKey) {
        let scope = Scope::Connection(connection);
        let old_uids: Vec<Uuid> =
            self.by_old.range((scope, Uuid::nil())..=(scope, Uuid::max())).map(|((_, old), _)| *old).collect();
        for old in old_uids {
            self.remove(scope, old);
        }
    }

    /// Returns the new uid of an alias, and postpones the expiry of the alias.
    fn renew(&mut self, scope: Scope, old: Uuid, now: BootTime) -> Option<InstanceUid> {
        let new = self.by_old.get(&(scope, old))?.new;
        self.insert(scope, old, Alias { new, used_at: now });
        Some(new)
    }

    fn insert(&mut self, scope: Scope, old: Uuid, alias: Alias) {
        self.remove(scope, old);
        if self.by_old.len() >= self.limit
            && let Some((_, scope, old)) = self.by_use.pop_first()
        {
            self.by_old.remove(&(scope, old));
        }
        self.by_use.insert((alias.used_at, scope, old));
        self.by_old.insert((scope, old), alias);
    }

    fn remove(&mut self, scope: Scope, old: Uuid) {
        if let Some(alias) = self.by_old.remove(&(scope, old)) {
            self.by_use.remove(&(alias.used_at, scope, old));
        }
    }

    /// Removes expired aliases. Each is removed once, so the cost of the loop is amortized over the inserts.
    fn expire(&mut self, now: BootTime) {
        while let Some((used_at, scope, old)) = self.by_use.first().copied()
            && now >= used_at + ALIAS_MS
        {
            self.remove(scope, old);
        }
    }
}

#[cfg(test)]
mod clone_tests;
#[cfg(test)]
mod tests;
