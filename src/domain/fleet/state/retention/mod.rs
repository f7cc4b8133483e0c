//! `Retention`: removes data whose retention period has ended, a limited amount per Raft log entry.
//!
//! A node proposes what to remove. This module checks again that the data is old enough and no longer referenced.

mod agents;
mod dispatches;
mod versions;

use std::sync::Arc;

pub(super) use agents::never_configured;
use ampora_time::FleetTime;
pub use dispatches::is_past_retention;
use serde::{Deserialize, Serialize};

use super::context::Context;
use super::limits::{BODY_PARTS_MAX, KEY_KEPT_MS};
use super::{Fleet, first};
use crate::outcome::{Rejection, Removal};
use crate::proposal::{Command, ProposerKind};
use ampora_ids::{ConfigHash, DispatchId, InstanceUid};

/// The maximum number of idempotency keys that one entry removes. A stored outcome can have many parts, and the store
/// removes all parts of an entry's rows in one batch of limited size.
const EXPIRED_KEYS_MAX: u32 = 128;

/// The maximum number of rows that one body occupies: its metadata and its parts.
pub(super) const BODY_ROWS: usize = 1 + BODY_PARTS_MAX as usize;

/// Removes data that has reached the end of its retention.
///
/// The proposer lists what to remove, and `apply` checks by fleet time that each item is
/// due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retention {
    /// Removes disconnected agents at the end of their retention. If the node that owned an agent has died, the
    /// retention period starts with this entry.
    ForgetAgents {
        /// The candidates, at most [`crate::state::limits::AGENTS_STEP`].
        agents: Vec<InstanceUid>,
        /// How long an agent must have been disconnected, in fleet time, before it is removed; or
        /// [`Retention::MAKE_ROOM`].
        after_ms: u64,
        /// Replaces `after_ms` for agents without configuration and labels.
        bare_after_ms: u64,
    },
    /// Removes unreferenced versions beyond [`crate::state::limits::VERSIONS_KEPT`], with their bodies.
    TrimVersions { configuration: Arc<str> },
    /// Removes dispatches that finished [`crate::state::limits::DISPATCH_KEPT_MS`] ago, with their deliveries.
    RetireDispatches {
        /// The candidates, at most [`crate::state::limits::DISPATCHES_STEP`].
        dispatches: Vec<DispatchId>,
    },
    /// Removes idempotency keys older than [`crate::state::limits::KEY_KEPT_MS`].
    ExpireKeys,
    /// Removes bodies that were uploaded but never used by a version.
    DropStaged {
        /// Removes only bodies whose first part has this log index or a lower one.
        until_index: u64,
    },
    /// Records the end of change requests that have expired or are outdated, and removes old ones.
    ChangeRequests,
}

impl Retention {
    /// The `after_ms` that removes an agent to make room for a new one, whatever its token, rule or rollout says.
    pub const MAKE_ROOM: u64 = 0;
}

impl Command for Retention {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = Removal;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Removal, Rejection> {
        match self {
            Retention::ForgetAgents { agents, after_ms, bare_after_ms } => {
                fleet.forget_agents(cx, agents, *after_ms, *bare_after_ms)
            }
            Retention::TrimVersions { configuration } => fleet.trim_versions(cx, configuration),
            Retention::RetireDispatches { dispatches } => fleet.retire_dispatches(cx, dispatches),
            Retention::ExpireKeys => Ok(fleet.expire_idempotency_keys(cx)),
            Retention::DropStaged { until_index } => Ok(fleet.drop_staged_bodies(cx, *until_index)),
            Retention::ChangeRequests => Ok(fleet.sweep_requests(cx)),
        }
    }
}

impl Fleet {
    fn expire_idempotency_keys(&mut self, cx: &mut Context<'_>) -> Removal {
        let mut count = 0;
        while self.oldest_key_at().is_some_and(|at| has_elapsed(at, KEY_KEPT_MS, cx.fleet_time)) {
            if count == EXPIRED_KEYS_MAX {
                return Removal { count, more: true };
            }
            self.drop_oldest_idempotency_key(cx);
            count += 1;
        }
        Removal { count, more: false }
    }

    /// Removes the staged bodies whose upload began at or before the log index `until_index`. A body is staged if it
    /// was uploaded but no version uses it.
    fn drop_staged_bodies(&mut self, cx: &mut Context<'_>, until_index: u64) -> Removal {
        let mut count = 0;
        let due: Vec<_> = self.unused_uploads().take_while(|(index, _)| *index <= until_index).collect();
        for (_, hash) in due {
            if cx.rows_left() < BODY_ROWS {
                return Removal { count, more: true };
            }
            self.remove_body(cx, hash);
            count += 1;
        }
        Removal { count, more: false }
    }

    /// Returns the fleet time at which the oldest idempotency key was stored.
    pub fn oldest_key_at(&self) -> Option<FleetTime> {
        let (_, key) = first(&self.derived.idempotency_order)?;
        self.idempotency_keys.get(&key).map(|row| row.at)
    }

    /// The log index of the oldest uploaded body that no version uses, and no change request waits to use.
    pub fn oldest_staged_index(&self) -> Option<u64> {
        self.unused_uploads().next().map(|(index, _)| index)
    }

    /// Iterates over the uploaded bodies that neither a version nor a change request uses, with their log indices,
    /// oldest first.
    fn unused_uploads(&self) -> impl Iterator<Item = (u64, ConfigHash)> {
        let requested = self.requested_bodies();
        (&self.derived.staged).into_iter().copied().filter(move |(_, hash)| !requested.contains(hash))
    }
}

/// Returns `true` if at least `duration_ms` have passed since `at`.
fn has_elapsed(at: FleetTime, duration_ms: u64, now: FleetTime) -> bool {
    at + duration_ms <= now
}
