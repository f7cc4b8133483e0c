//! The replicated state of the cluster (agents, groups, configurations, tokens and nodes), called the fleet, and the
//! function that applies Raft log entries to it.
//!
//! [`Fleet::apply`] is deterministic: it uses no clock, randomness, storage or network. It returns the rows (key-value
//! pairs) that the caller must write to the store.
//!
//! A proposal is a requested change. Each kind of proposal has its own file, in the folder of the resource that it
//! changes. Its `apply` performs all checks before it changes anything, so that a rejected proposal has no effect.
//! `tables` lists the tables, which report their changed rows. A table with an index or an effect is changed through a
//! function that maintains these too; see `write`.
//!
//! Proposals of operators are wrapped in `Proposal::ByOperator`, and each change leaves an [`audit`] record. If
//! operators can make a proposal, its `apply` must call `cx.audit(action, &target, before, after)` once after all
//! checks, unless nothing changes. The values are [`audit::Json`]: use `Json::or_null(option)`, `Json::object([..])`,
//! or add a `From` implementation to `audit/shapes.rs`.

pub(crate) mod agents;
mod apply;
pub(crate) mod approval;
pub mod audit;
pub(crate) mod backups;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod configurations;
mod context;
pub(crate) mod credentials;
mod diff;
mod digest;
pub(crate) mod dispatches;
mod eviction;
pub(crate) mod groups;
pub(crate) mod history_gaps;
mod holds;
pub(crate) mod incidents;
mod interner;
pub(crate) mod leases;
mod levels;
pub mod limits;
mod load;
pub(crate) mod notifications;
pub(crate) mod packages;
pub(crate) mod people;
pub(crate) mod policies;
mod prefetch;
mod ranges;
mod read;
pub(crate) mod regions;
pub(crate) mod retention;
pub(crate) mod rollouts;
pub(crate) mod samples;
pub(crate) mod secrets;
mod serializer;
pub mod sizes;
mod slots;
pub(crate) mod source_status;
pub(crate) mod sources;
pub(crate) mod tables;
pub(crate) mod teams;
pub(crate) mod tokens;
mod write;

use std::sync::Arc;

pub use agents::bad_health::SIGNAL_TEXT;
pub use agents::desired::{Basis, Desired, Reason, placement};
pub use agents::search::{Search, SearchStep};
use ampora_time::DeadlineTime;
pub use backups::restore::{RESTORE_OFFSET, Restore};
pub(crate) use context::Context;
pub use credentials::accounts::Account;
use diff::changed_keys;
pub use dispatches::create_dispatch::supports_action;
pub use groups::revision_specs::check_variables_size;
pub use holds::Hold;
use immutable_chunkmap::map::Map;
use immutable_chunkmap::set::Set;
pub use interner::Interner;
pub use levels::{Feature, LevelNotReached};
pub use load::LoadError;
pub use packages::PackageNeed;
pub use prefetch::prefetched;
use ranges::{keys_in, pairs_in};
pub use retention::is_past_retention;
pub use slots::{Slot, Slots};
pub use tables::Fleet;
pub use tokens::enrollment::{EnrollmentCheck, EnrollmentLimits};

use crate::effect::Effect;
use crate::outcome::{Outcome, Rejection};
use crate::rows::{Row, RowKey};
use ampora_ids::{ConfigHash, DispatchId, InstanceUid, RevisionSpecId, RolloutId};

/// The number of elements per leaf of the persistent maps.
///
/// Clones of the fleet share the leaves, which are copied on write. With the default of 512, each new agent
/// would copy 10 KiB.
const CHUNK: usize = 64;

/// A persistent sorted map.
type Lookup<K, V> = Map<K, V, CHUNK>;
/// A persistent sorted set.
type Index<K> = Set<K, CHUNK>;

/// Indices over the tables. They are not stored; `load` rebuilds them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Derived {
    /// Groups by the label values that their selectors require.
    groups: groups::group_index::GroupIndex,
    /// Agents without a description.
    undescribed: Index<InstanceUid>,
    /// The number of agents of each team. Teams without agents are omitted.
    team_sizes: Lookup<Arc<str>, u32>,
    /// Held or queued deliveries by agent, oldest dispatch first.
    queued: Index<(InstanceUid, DispatchId)>,
    /// Queued deliveries by dispatch.
    queued_by_dispatch: Index<(DispatchId, InstanceUid)>,
    /// Sent deliveries.
    sent: Index<(DispatchId, InstanceUid)>,
    /// Dispatches with queued deliveries, by deadline.
    expiry: Index<(DeadlineTime, DispatchId)>,
    /// Dispatches whose deliveries are still being created from a selector.
    expanding: Index<DispatchId>,
    /// Bulk dispatches that are not finished.
    open_bulk: Index<DispatchId>,
    /// Finished dispatches that can be removed, oldest first.
    finished: Index<DispatchId>,
    /// API tokens by the hash of their secret.
    token_hashes: Index<([u8; 32], Arc<str>)>,
    /// Idempotency keys, oldest first.
    idempotency_order: Index<(u64, Arc<str>)>,
    /// Bodies that no version uses, oldest first.
    staged: Index<(u64, ConfigHash)>,
    /// The number of agents that have each revision spec, or have it as their rollback target. Unused ones are omitted.
    spec_users: Lookup<RevisionSpecId, u32>,
    /// Agents whose overlay is not empty.
    with_overlay: Index<InstanceUid>,
    /// API tokens by deadline.
    token_expiry: Index<(DeadlineTime, Arc<str>)>,
    /// Enrollment tokens by the hash of their secret.
    enrollment_hashes: Index<([u8; 32], Arc<str>)>,
    /// Agents by enrollment token.
    enrolled: Index<(Arc<str>, InstanceUid)>,
    /// The number of enrollments of each token. Tokens without enrollments are omitted.
    enrolled_agent_count: Lookup<Arc<str>, u32>,
    /// Enrollments of removed agents, by token.
    vacant: Index<(Arc<str>, InstanceUid)>,
    /// The number of entries in `vacant` for each token. Tokens without any are omitted.
    vacant_count: Lookup<Arc<str>, u32>,
    /// Revoked enrollment tokens that still have enrollments.
    orphans: Index<Arc<str>>,
    /// The credentials without a record that may be dropped to make room, by account and age.
    absent_credentials: eviction::EvictionIndex,
    /// The forgotten agents, in the order in which they are evicted from each account.
    forgotten: eviction::EvictionIndex,
    /// See `Fleet::credentialed_count`. Tokens without such agents are omitted.
    credentialed_count: Lookup<Arc<str>, u32>,
    /// The open rollout of each group. Groups without one are omitted.
    open_rollouts: Lookup<Arc<str>, RolloutId>,
}

/// The result of applying an entry.
#[derive(Debug)]
pub struct Applied {
    /// The outcome for the proposer.
    pub outcome: Outcome,
    /// Descriptions of what changed. They wake the tasks that depend on the changed data.
    pub effects: Vec<Effect>,
    /// Keys of the changed or removed in-memory rows, sorted and without duplicates. `dirty` and `puts` together
    /// have at most 512 elements, unless the entry is a change of many groups.
    pub dirty: Vec<RowKey>,
    /// Changes to rows that are only on disk; `None` removes the row.
    pub puts: Vec<(RowKey, Option<Row>)>,
}

/// Builds the rejection for a full collection.
fn limit_reached(what: &str, max: usize) -> Rejection {
    Rejection::LimitReached { what: what.into(), max: u32::try_from(max).unwrap_or(u32::MAX) }
}

/// Returns the first key of an index.
fn first<K: Ord + Clone>(index: &Index<K>) -> Option<K> {
    index.into_iter().next().cloned()
}

#[cfg(test)]
pub(crate) mod tests;
