//! Evicts disconnected agents when `agents.max` or `agents.max_per_token` is reached, and warns before that happens.
//!
//! Each new agent beyond a limit replaces the agent that has been disconnected longest, skipping agents that an
//! operator has labeled. Without eviction, the records of deleted pods and jobs would lock live agents out until
//! retention runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ampora_base::observability::log_limiter::FOR_AN_HOUR;
use ampora_cluster::origin;
use ampora_fleet::proposal::Retention;
use ampora_fleet::records::ReleaseReason;
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_time::{BootTime, FleetTime};

use super::Owner;
use crate::node::LocalNode;

/// The maximum number of eviction candidates cached from one pass over the fleet.
const CANDIDATES_MAX: usize = 4_096;

/// The number of records examined before yielding to other tasks.
const RECORDS_PER_YIELD: usize = 1_024;

/// The pause after a pass, as a multiple of the pass's duration. Without it, each retry of a refused agent would start
/// another pass.
const PAUSE_FACTOR: u64 = 9;

/// The number of candidates tried per new agent. Another node may evict the same candidate first.
const EVICTION_ATTEMPTS: usize = 8;

/// How long an agent is protected from eviction after its node has shut down, so that it can reconnect to another node.
const DRAIN_GRACE_MS: u64 = 120_000;

/// How long a refusal degrades the node's health. A refused agent tries again within a minute.
const DEGRADED_AFTER_REFUSAL_MS: u64 = 120_000;

/// Candidates for eviction, and the last refusal. All times are boot time.
#[derive(Debug, Default)]
pub struct Capacity {
    candidates: tokio::sync::Mutex<BTreeMap<Scope, EvictionCandidates>>,
    /// The time until which [`is_full`] returns `true`.
    full_until_ms: AtomicU64,
}

#[derive(Debug, Default)]
struct EvictionCandidates {
    /// The agents that have been disconnected longest, ordered by the fleet time at which they disconnected.
    oldest: BTreeSet<(FleetTime, InstanceUid)>,
    next_pass_at: BootTime,
}

/// The agents that a new one may replace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// All agents.
    Fleet,
    /// The agents of this team, which the new one joins.
    Team(Arc<str>),
    /// The agents of the enrollment token with this id, which has reached its own limit.
    Token(Arc<str>),
}

/// Evicts one disconnected agent. Returns `false` if none can be removed.
pub(crate) async fn evict_one(owner: &Owner, scope: &Scope) -> bool {
    for _ in 0..EVICTION_ATTEMPTS {
        let Some(uid) = next_candidate(owner, scope).await else {
            let until = owner.node.clock.boot_time() + DEGRADED_AFTER_REFUSAL_MS;
            owner.capacity.full_until_ms.store(until.as_ms(), Ordering::Relaxed);
            return false;
        };
        let forget = Retention::ForgetAgents { agents: vec![uid], after_ms: Retention::MAKE_ROOM, bare_after_ms: 0 };
        let origin = origin::of_node(owner.node.id);
        let Ok(verdict) = owner.node.consensus.propose(origin, forget).await else {
            return false;
        };
        if verdict.is_ok_and(|removal| removal.count == 1) {
            tracing::debug!(agent.id = %uid, "a disconnected agent was forgotten to make room");
            return true;
        }
    }
    false
}

/// Takes the next agent to evict from the cache. If the cache is empty, refills it with a pass over the fleet.
async fn next_candidate(owner: &Owner, scope: &Scope) -> Option<InstanceUid> {
    let mut by_scope = owner.capacity.candidates.lock().await;
    let view = owner.node.consensus.view();
    let fleet = &view.fleet;
    by_scope.retain(|scope, _| match scope {
        Scope::Fleet => true,
        Scope::Team(name) => fleet.team(name).is_some(),
        Scope::Token(id) => fleet.enrollment_token(id).is_some(),
    });
    let candidates = by_scope.entry(scope.clone()).or_default();
    while let Some((since, uid)) = candidates.oldest.pop_first() {
        if evictable_since(fleet, uid, scope) == Some(since) {
            return Some(uid);
        }
    }
    let began_at = owner.node.clock.boot_time();
    if began_at < candidates.next_pass_at {
        return None;
    }
    for (examined, record) in fleet.agent_records(None).enumerate() {
        if record.session.is_none()
            && let Some(since) = evictable_since(fleet, record.uid, scope)
        {
            candidates.oldest.insert((since, record.uid));
        }
        if candidates.oldest.len() > CANDIDATES_MAX {
            candidates.oldest.pop_last();
        }
        if examined % RECORDS_PER_YIELD == RECORDS_PER_YIELD - 1 {
            tokio::task::yield_now().await;
            let now = owner.node.clock.boot_time();
            candidates.next_pass_at = now + now.ms_since(began_at) * PAUSE_FACTOR;
        }
    }
    // The fleet may have more candidates than the cache holds, so the next pass needs no pause.
    if candidates.oldest.len() == CANDIDATES_MAX {
        candidates.next_pass_at = BootTime::ZERO;
    }
    candidates.oldest.pop_first().map(|(_, uid)| uid)
}

/// Returns the fleet time at which an agent disconnected, or `None` if it must not be evicted or is outside `scope`.
///
/// The agents of a failed node are not evicted until retention marks them as disconnected, because they are likely to
/// reconnect.
fn evictable_since(fleet: &Fleet, uid: InstanceUid, scope: &Scope) -> Option<FleetTime> {
    let record = fleet.agent_record(uid)?;
    let released = record.released()?;
    let away_ms = fleet.meta().fleet_time.ms_since(released.at);
    if released.reason == ReleaseReason::Drained && away_ms < DRAIN_GRACE_MS {
        return None;
    }
    let is_in_scope = match scope {
        Scope::Fleet => true,
        Scope::Team(team) => record.team() == Some(team),
        Scope::Token(id) => token_of(fleet, uid) == Some(id),
    };
    let token_labels = fleet.token_labels(uid);
    let has_only_token_labels = record.profile.server_labels.iter().all(|label| token_labels.contains(label));
    (has_only_token_labels && is_in_scope).then_some(released.at)
}

/// Returns the id of the token that an agent uses, or has exchanged for its credential.
fn token_of(fleet: &Fleet, uid: InstanceUid) -> Option<&Arc<str>> {
    let exchanged = || fleet.credential(uid)?.source.token();
    fleet.enrollment(uid).and_then(|enrollment| enrollment.token.as_ref()).or_else(exchanged)
}

/// Returns `true` if this node recently refused a new agent because no agent could be evicted.
pub fn is_full(owner: &Owner) -> bool {
    owner.node.clock.boot_time() < BootTime::from_ms(owner.capacity.full_until_ms.load(Ordering::Relaxed))
}

/// Returns a warning if the number of agents has reached 90 % of `agents.max`.
pub fn nearly_full_warning(node: &LocalNode) -> Option<String> {
    let count = node.consensus.view().fleet.agent_records_len();
    usage_warning(count as u64, node.agents_max, "agents.max")
}

/// Logs once an hour that the fleet or this agent's enrollment token has reached 90 % of its agent limit.
pub(super) fn warn_if_nearly_full(owner: &Owner, uid: InstanceUid) {
    if let Some(text) = nearly_full_warning(&owner.node) {
        tracing::warn!(suppressed = FOR_AN_HOUR, "{text}");
    }
    let view = owner.node.consensus.view();
    if let Some(max) = owner.node.settings.agents_per_token_max
        && let Some(token) = token_of(&view.fleet, uid)
        && let Some(text) = usage_warning(view.fleet.present_agent_count(token).into(), max, "agents.max_per_token")
    {
        tracing::warn!(token.id = %token, suppressed = FOR_AN_HOUR, "{text}");
    }
}

fn usage_warning(count: u64, max: u32, setting: &str) -> Option<String> {
    (count * 10 >= u64::from(max) * 9).then(|| {
        format!("{count} of {max} agents are known ({setting}); at the limit, new agents replace disconnected ones")
    })
}
