//! Resolves conflicts between connections that use the same instance UID, and assigns new UIDs.
//!
//! Decisions depend on connections, times and fingerprints of agent descriptions, which are all arguments. Each
//! message is decided as follows. `fp` is the fingerprint of the description that the message carries. The *holder*
//! is the connection that currently uses the uid; the *displaced* connection used it before.
//!
//! | message from | condition | verdict |
//! |---|---|---|
//! | any connection | `fp` is that of an agent given a new uid within 10 min | `NewUid`, the same one again (C-276) |
//! | the holder | `fp` is new and the sequence continues | `Serve`: the description changed |
//! | the holder | `fp` is new and the sequence is broken | `Serve`, and the previous `fp` is remembered for 60 s |
//! | the holder | `fp` is the remembered one (A, B, A) | `Serve`: A was first; B must change |
//! | the displaced connection | both `fp` are known and differ | `Keep`: the other agent gets a new uid |
//! | the displaced connection | within 1 s of the takeover | `Bystander`: the message may have been in transit |
//! | the displaced connection | later, the first time in 60 s | `Bystander` |
//! | the displaced connection | later, the second time in 60 s | `Keep` |
//! | another connection | `fp` equals that of the displaced connection, but not the holder's | `Keep` |
//! | another connection | the uid is contested, less than 5 s after a takeover | `Bystander` |
//! | another connection | otherwise | `TakeOver`: the agent reconnected, or its old connection was half-open (C-272) |
//!
//! A pong on the displaced connection counts as a message without a description if that socket carries only this
//! agent. An agent never loses its uid because its old socket is silent or because another agent has an equal
//! description.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::InstanceUid;
use crate::session::ConnectionKey;

/// An alias expires after this time without use. Agents adopt a new uid with their next message.
pub const ALIAS_MS: u64 = 600_000;
/// The number of aliases that a node keeps, about 6 MiB. When it is reached, the least recently used alias is
/// removed.
pub const ALIASES_MAX: usize = 65_536;
/// Signs of two live users within this time count as one conflict.
pub const CONTEST_MS: u64 = 60_000;
/// How long messages from the old connection may still be in transit after a takeover.
pub const GRACE_MS: u64 = 1_000;
/// While a uid is contested, its connection changes at most once in this time.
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

    /// Returns `true` if there are no aliases. This is the case on most nodes, and saves the lookups.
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

    /// Returns the new uid for an agent that `scopes` match: the one issued before, or else `fresh`.
    pub fn issue(
        &mut self,
        scopes: &[Scope],
        old: InstanceUid,
        fresh: InstanceUid,
        now_ms: u64,
    ) -> InstanceUid {
        self.expire(now_ms);
        let given = scopes
            .iter()
            .find_map(|scope| self.renew(*scope, old, now_ms));
        let new = given.unwrap_or(fresh);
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
        let gone: Vec<Uuid> = self
            .by_old
            .range((scope, Uuid::nil())..=(scope, Uuid::max()))
            .map(|((_, old), _)| *old)
            .collect();
        for old in gone {
            self.remove(scope, old);
        }
    }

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

    /// Each alias is removed once, so the cost of this loop is covered by the inserts.
    fn expire(&mut self, now_ms: u64) {
        while let Some((used_at_ms, scope, old)) = self.by_use.first().copied()
            && now_ms >= used_at_ms.saturating_add(ALIAS_MS)
        {
            self.remove(scope, old);
        }
    }
}

/// The action to take for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Pass the message to the session.
    Serve,
    /// Pass the message to the session and move the session to this connection. Detach the agent from `displaced`.
    ///
    /// Keep the displaced socket open until it has been silent for one ping interval. If it were closed, a live
    /// duplicate would reconnect as a new agent.
    TakeOver {
        /// The connection that held the uid.
        displaced: ConnectionKey,
    },
    /// Pass the message to the session, move the session back to this connection, and give `newcomer` a new uid.
    Keep {
        /// The connection that loses the uid.
        newcomer: ConnectionKey,
        /// The fingerprint of its description, if it differs from that of the other agent. It is used as a scope of
        /// the alias.
        fingerprint: Option<u64>,
    },
    /// Send a plain reply and ignore the content.
    Bystander,
    /// Assign the uid that was issued for the sender's description, and process the message under that uid.
    NewUid {
        /// The scope of the alias.
        fingerprint: u64,
    },
}

/// The connection that held the uid before.
#[derive(Clone, Copy, Debug)]
struct Displaced {
    connection: ConnectionKey,
    fingerprint: Option<u64>,
    at_ms: u64,
    /// The number of signs of life since then.
    signs: u8,
}

/// The description of an agent that was given a new uid.
#[derive(Clone, Copy, Debug)]
struct Newcomer {
    fingerprint: u64,
    at_ms: u64,
}

/// Tracks which connection uses a uid on this node.
#[derive(Debug, Default)]
pub struct Holder {
    connection: Option<ConnectionKey>,
    fingerprint: Option<u64>,
    /// Boxed because it is rare, like the next field.
    displaced: Option<Box<Displaced>>,
    newcomer: Option<Box<Newcomer>>,
}

/// The facts known about a message before the session processes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The connection that it arrived on. Each agent on plain HTTP has its own key.
    pub connection: ConnectionKey,
    /// The fingerprint of the description in the message, if there is one.
    pub fingerprint: Option<u64>,
    /// The sequence number is not the successor of the previous one.
    pub sequence_broken: bool,
}

impl Holder {
    /// Decides what to do with a message, by the table in the module documentation.
    pub fn message(&mut self, sender: Sender, now_ms: u64) -> Verdict {
        self.forget(now_ms);
        if let (Some(newcomer), Some(fingerprint)) = (&self.newcomer, sender.fingerprint)
            && newcomer.fingerprint == fingerprint
        {
            return Verdict::NewUid { fingerprint };
        }
        match self.connection {
            None => self.hold(sender),
            Some(holder) if holder == sender.connection => self.described(sender, now_ms),
            Some(holder) => self.challenged(holder, sender, now_ms),
        }
    }

    /// Notes a pong from a socket that carries only this agent. It matters only if that is the displaced connection.
    pub fn pong(&mut self, connection: ConnectionKey, now_ms: u64) -> Option<Verdict> {
        self.forget(now_ms);
        let holder = self.connection?;
        let from_displaced = self.displaced.as_ref()?.connection == connection;
        let sender = Sender {
            connection,
            fingerprint: None,
            sequence_broken: true,
        };
        (from_displaced && holder != connection)
            .then(|| self.sign_of_life(holder, sender, now_ms))
            .filter(|verdict| *verdict != Verdict::Bystander)
    }

    /// Notes that a connection is closed. The next connection then does not take over from it.
    pub fn connection_gone(&mut self, connection: ConnectionKey) {
        if self.connection == Some(connection) {
            self.connection = None;
        }
    }

    /// The connection that holds the uid.
    pub fn connection(&self) -> Option<ConnectionKey> {
        self.connection
    }

    fn forget(&mut self, now_ms: u64) {
        self.displaced
            .take_if(|displaced| now_ms >= displaced.at_ms.saturating_add(CONTEST_MS));
        self.newcomer
            .take_if(|newcomer| now_ms >= newcomer.at_ms.saturating_add(ALIAS_MS));
    }

    fn hold(&mut self, sender: Sender) -> Verdict {
        self.connection = Some(sender.connection);
        self.learn(sender);
        Verdict::Serve
    }

    /// If the sequence continues, the message comes from the same agent, with or without a description.
    fn learn(&mut self, sender: Sender) {
        let kept = self.fingerprint.filter(|_| !sender.sequence_broken);
        self.fingerprint = sender.fingerprint.or(kept);
    }

    /// Handles a message from the holder, whose description may have changed.
    fn described(&mut self, sender: Sender, now_ms: u64) -> Verdict {
        let Some(fingerprint) = sender.fingerprint else {
            return Verdict::Serve;
        };
        let before = self.fingerprint.replace(fingerprint);
        let Some(before) = before.filter(|before| *before != fingerprint) else {
            return Verdict::Serve;
        };
        let first = self
            .displaced
            .as_ref()
            .and_then(|displaced| displaced.fingerprint);
        if first == Some(fingerprint) {
            self.displaced = None;
            self.newcomer = Some(Box::new(Newcomer {
                fingerprint: before,
                at_ms: now_ms,
            }));
        } else if sender.sequence_broken {
            self.displaced = Some(Box::new(Displaced {
                connection: sender.connection,
                fingerprint: Some(before),
                at_ms: now_ms,
                signs: 0,
            }));
        }
        Verdict::Serve
    }

    /// Handles a message from a connection that is not the holder.
    fn challenged(&mut self, holder: ConnectionKey, sender: Sender, now_ms: u64) -> Verdict {
        if let Some(displaced) = self.displaced.as_deref().copied() {
            if displaced.connection == sender.connection {
                return self.sign_of_life(holder, sender, now_ms);
            }
            let is_first =
                sender.fingerprint.is_some() && sender.fingerprint == displaced.fingerprint;
            if is_first
                && self
                    .fingerprint
                    .is_some_and(|held| Some(held) != sender.fingerprint)
            {
                return self.keep(holder, sender.connection, sender.fingerprint, now_ms);
            }
            if displaced.signs > 0 && now_ms < displaced.at_ms.saturating_add(TAKEOVER_MS) {
                return Verdict::Bystander;
            }
        }
        self.displaced = Some(Box::new(Displaced {
            connection: holder,
            fingerprint: self.fingerprint,
            at_ms: now_ms,
            signs: self
                .displaced
                .as_ref()
                .map_or(0, |displaced| displaced.signs),
        }));
        self.connection = Some(sender.connection);
        self.learn(sender);
        Verdict::TakeOver { displaced: holder }
    }

    /// Handles a sign of life from the displaced connection.
    fn sign_of_life(&mut self, holder: ConnectionKey, sender: Sender, now_ms: u64) -> Verdict {
        let held = self.fingerprint;
        let Some(displaced) = self.displaced.as_mut() else {
            return Verdict::Bystander;
        };
        displaced.fingerprint = sender.fingerprint.or(displaced.fingerprint);
        let first = displaced.fingerprint;
        let differ = first.is_some() && held.is_some() && first != held;
        if !differ {
            if now_ms < displaced.at_ms.saturating_add(GRACE_MS) {
                return Verdict::Bystander;
            }
            displaced.signs = displaced.signs.saturating_add(1);
            if displaced.signs < 2 {
                return Verdict::Bystander;
            }
        }
        self.keep(holder, sender.connection, first, now_ms)
    }

    /// Gives the uid back to its first holder, on `connection`.
    fn keep(
        &mut self,
        newcomer: ConnectionKey,
        connection: ConnectionKey,
        first: Option<u64>,
        now_ms: u64,
    ) -> Verdict {
        let fingerprint = self
            .fingerprint
            .filter(|held| first.is_some_and(|first| first != *held));
        self.newcomer = fingerprint.map(|fingerprint| {
            Box::new(Newcomer {
                fingerprint,
                at_ms: now_ms,
            })
        });
        self.displaced = None;
        self.connection = Some(connection);
        self.fingerprint = first;
        Verdict::Keep {
            newcomer,
            fingerprint,
        }
    }
}

#[cfg(test)]
mod tests;
