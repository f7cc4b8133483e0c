//! Resolves conflicts between connections that use the same instance UID, and assigns new UIDs.
//!
//! [`Holder`] decides which agent keeps a uid, and [`Aliases`] remembers the uids that were given to the others.
//! References such as C-066 name requirements in the conformance tables.

mod holder;

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

pub use self::holder::{Holder, OTHER_NODE, POLLS, Sender, Verdict};
use crate::InstanceUid;
use crate::session::ConnectionKey;

/// An alias expires after this time without use. Agents adopt a new uid with their next message.
pub const ALIAS_MS: u64 = 600_000;
/// The maximum number of aliases per node (about 6 MiB of memory). At this limit, the least recently used alias is
/// removed.
pub const ALIASES_MAX: usize = 65_536;
/// If two agents with the same uid are both active within this time, the uid counts as contested.
pub const CONTEST_MS: u64 = 60_000;
/// How long messages from the old connection may still be in transit after a takeover.
pub const GRACE_MS: u64 = 1_000;
/// While a uid is contested, it is taken over by another connection at most once in this time.
pub const TAKEOVER_MS: u64 = 5_000;

/// Builds a `UUIDv7` from a wall-clock time and random bytes (C-066).
pub fn uuid_v7(wall_ms: u64, random: [u8; 10]) -> InstanceUid {
    uuid::Builder::from_unix_timestamp_millis(wall_ms, &random).into_uuid()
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
    used_at_ms: u64,
}

/// Maps old uids to the new ones that replaced them (C-068, C-070).
#[derive(Debug)]
pub struct Aliases {
    limit: usize,
    by_old: BTreeMap<(Scope, Uuid), Alias>,
    /// The keys of `by_old`, ordered by the time of their last use.
    by_use: BTreeSet<(u64, Scope, Uuid)>,
}

impl Default for Aliases {
    fn default() -> Self {
        Self::with_limit(ALIASES_MAX)
    }
}

impl Aliases {
    /// Creates a table with at most `limit` aliases.
    pub fn with_limit(limit: usize) -> Self {
        Self {
            limit,
            by_old: BTreeMap::new(),
            by_use: BTreeSet::new(),
        }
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
    pub fn resolve(
        &mut self,
        connection: ConnectionKey,
        old: InstanceUid,
        now_ms: u64,
    ) -> Option<InstanceUid> {
        self.expire(now_ms);
        let scopes = [Scope::Connection(connection), Scope::Anywhere];
        scopes
            .into_iter()
            .find_map(|scope| self.renew(scope, old, now_ms))
    }

    /// Maps `old` to a new uid in all `scopes`, and returns the new uid.
    ///
    /// If one of the scopes already has an alias for `old`, its uid is reused. Otherwise the new uid is `fresh`.
    pub fn issue(
        &mut self,
        scopes: &[Scope],
        old: InstanceUid,
        fresh: InstanceUid,
        now_ms: u64,
    ) -> InstanceUid {
        self.expire(now_ms);
        let existing = scopes
            .iter()
            .find_map(|scope| self.renew(*scope, old, now_ms));
        let new = existing.unwrap_or(fresh);
        for scope in scopes {
            self.insert(
                *scope,
                old,
                Alias {
                    new,
                    used_at_ms: now_ms,
                },
            );
        }
        new
    }

    /// Removes the aliases that apply only to a closed connection.
    pub fn connection_gone(&mut self, connection: ConnectionKey) {
        let scope = Scope::Connection(connection);
        let old_uids: Vec<Uuid> = self
            .by_old
            .range((scope, Uuid::nil())..=(scope, Uuid::max()))
            .map(|((_, old), _)| *old)
            .collect();
        for old in old_uids {
            self.remove(scope, old);
        }
    }

    /// Returns the new uid of an alias, and postpones the expiry of the alias.
    fn renew(&mut self, scope: Scope, old: Uuid, now_ms: u64) -> Option<InstanceUid> {
        let new = self.by_old.get(&(scope, old))?.new;
        self.insert(
            scope,
            old,
            Alias {
                new,
                used_at_ms: now_ms,
            },
        );
        Some(new)
    }

    fn insert(&mut self, scope: Scope, old: Uuid, alias: Alias) {
        self.remove(scope, old);
        if self.by_old.len() >= self.limit
            && let Some((_, scope, old)) = self.by_use.pop_first()
        {
            self.by_old.remove(&(scope, old));
        }
        self.by_use.insert((alias.used_at_ms, scope, old));
        self.by_old.insert((scope, old), alias);
    }

    fn remove(&mut self, scope: Scope, old: Uuid) {
        if let Some(alias) = self.by_old.remove(&(scope, old)) {
            self.by_use.remove(&(alias.used_at_ms, scope, old));
        }
    }

    /// Removes expired aliases. Each is removed once, so the cost of the loop is amortized over the inserts.
    fn expire(&mut self, now_ms: u64) {
        while let Some((used_at_ms, scope, old)) = self.by_use.first().copied()
            && now_ms >= used_at_ms.saturating_add(ALIAS_MS)
        {
            self.remove(scope, old);
        }
    }
}

#[cfg(test)]
mod clone_tests;
#[cfg(test)]
mod tests;
