//! Proposes *claims*, by which this node takes ownership of an agent, and turns committed session changes into
//! events for [`crate::sessions::ownership`].
//!
//! A claim is a compare-and-set on the session's *fence*, a number that grows with each new owner. If two nodes claim
//! an agent, the later connection wins, provided that it is still alive: after a conflict, a node pings its socket
//! before it retries. A node that loses a session stops serving the agent but leaves the socket open, because
//! another agent with the same uid may be using it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::names;
use ampora_fleet::outcome::OpOutcome;
use ampora_fleet::records::{AgentUpdate, SessionRecord, Transport};
use ampora_ids::{Fence, InstanceUid};
use futures_util::future::join_all;

use super::{Owner, capacity, transitions};
use crate::node::LocalNode;
use crate::sessions::agent::Agent;
use crate::sessions::ownership::{Grant, OwnershipEvent, SessionEnd};
use crate::sessions::source::MessageSource;

/// How long the first reply on a connection waits for the claim. Some clients give up after a second.
pub(crate) const CLAIM_WAIT: Duration = Duration::from_millis(250);

/// Attempts per claim. After that, the agent's next message starts a new claim.
const CLAIM_TRIES: u32 = 3;

/// The time that a socket has to answer a ping after a claim conflict.
const PONG_TIMEOUT_MS: u64 = 3_000;

/// The interval between checks for that answer.
const PONG_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The number of agents reclaimed concurrently, a little more than one batch holds.
const RECLAIM_CHUNK: usize = 512;

/// Whether an agent may be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimStatus {
    /// This node owns the session.
    Owned(Fence),
    /// The claim is pending, or another node owns the session. Messages are only acknowledged.
    Pending,
    /// The cluster has reached `agents.max`.
    Refused,
}

/// The parameters of a claim.
struct Claim {
    transport: Transport,
    /// Whether the session may be taken from another live node.
    takes_over: bool,
    /// See [`crate::reports::updates::first_report`].
    first_report: Option<Box<AgentUpdate>>,
}

/// Claims the session unless this node owns it, and waits up to `CLAIM_WAIT`.
///
/// A slower claim continues in the background, and any offer follows when it is granted. A new agent's
/// `first_report` is committed with the claim.
pub async fn ensure_owned(
    owner: &Arc<Owner>,
    agent: &Arc<Agent>,
    source: &MessageSource,
    first_report: Option<Box<AgentUpdate>>,
) -> ClaimStatus {
    if !lock_and_apply(owner, agent, OwnershipEvent::ClaimWanted) {
        return claim_status(agent);
    }
    let claim = Claim { transport: source.transport(), takes_over: source.may_take_over(), first_report };
    let task = owner.node.tasks.spawn_critical("session claim", run_claim(owner.clone(), agent.clone(), claim));
    match tokio::time::timeout(CLAIM_WAIT, task).await {
        Ok(Ok(status)) => status,
        // The runtime is shutting down.
        Ok(Err(_cancelled)) => ClaimStatus::Pending,
        Err(_elapsed) => {
            count_claim("late");
            ClaimStatus::Pending
        }
    }
}

/// Claims the session in the background.
pub(crate) fn claim_in_background(owner: &Arc<Owner>, agent: &Arc<Agent>) {
    if lock_and_apply(owner, agent, OwnershipEvent::ClaimWanted) {
        owner.node.tasks.spawn_critical("session claim", reclaim(owner.clone(), agent.clone()));
    }
}

/// Locks the agent and calls [`transitions::apply`]. Returns whether the caller must start a claim.
fn lock_and_apply(owner: &Owner, agent: &Agent, event: OwnershipEvent) -> bool {
    transitions::apply(owner, agent.uid, &mut agent.lock(), event)
}

fn claim_status(agent: &Agent) -> ClaimStatus {
    agent.fence().map_or(ClaimStatus::Pending, ClaimStatus::Owned)
}

/// Returns the expected value for a claim's compare-and-set. `Some(None)` means that the agent has no session, and
/// `None` that the agent is new and the cluster is full.
fn expected_session(node: &LocalNode, uid: InstanceUid) -> Option<Option<SessionRecord>> {
    let view = node.consensus.view();
    match view.fleet.agent_record(uid) {
        Some(record) => Some(record.session),
        None => (view.fleet.agent_records_len() < node.agents_max as usize).then_some(None),
    }
}

/// Runs a claim that no message waits for.
async fn reclaim(owner: Arc<Owner>, agent: Arc<Agent>) {
    let claim = Claim { transport: agent.lock().transport, takes_over: true, first_report: None };
    run_claim(owner, agent, claim).await;
}

/// Claims the session until it is granted or refused, or the connection is gone.
async fn run_claim(owner: Arc<Owner>, agent: Arc<Agent>, claim: Claim) -> ClaimStatus {
    let owner = &*owner;
    let agent = &*agent;
    let uid = agent.uid;
    let mut expected = expected_session(&owner.node, uid);
    for _ in 0..CLAIM_TRIES {
        if expected.is_none() && Box::pin(capacity::evict_one(owner, &capacity::Scope::Fleet)).await {
            expected = Some(None);
        }
        let Some(recorded) = expected else {
            // Refused agents retry, so refuse them without writing to the Raft log.
            count_claim("agent_limit");
            lock_and_apply(owner, agent, OwnershipEvent::ClaimFailed);
            return ClaimStatus::Refused;
        };
        let is_takeover = owner.node.owned_elsewhere(uid).is_some();
        if is_takeover && !(claim.takes_over && wait_for_takeover(owner, agent).await) {
            break;
        }
        let expected_fence = recorded.map(|session| session.fence);
        let quota_key = agent.with(|state| state.quota_key(&owner.node, None));
        let first_report = claim.first_report.clone();
        let outcome = owner.reports.batches.claim(uid, quota_key, expected_fence, claim.transport, first_report);
        match outcome.await {
            Ok(OpOutcome::Granted { fence, created, .. }) => {
                count_claim("granted");
                capacity::warn_if_nearly_full(owner, uid);
                if is_takeover {
                    let now = owner.node.clock.boot_time();
                    owner.takeovers.record(uid, now);
                    agent.with(|state| state.holder.record_remote_takeover(now));
                }
                let reported = claim.first_report.is_some();
                let grant = Grant { fence, created, reported };
                if accept_grant(owner, agent, grant) {
                    transitions::drop_if_idle(&owner.sessions, uid);
                    return claim_status(agent);
                }
                expected = expected_session(&owner.node, uid);
            }
            Ok(OpOutcome::Conflict(recorded)) => {
                count_claim("conflict");
                if !answers_ping(&owner.node, agent).await {
                    break;
                }
                expected = Some(Some(recorded));
            }
            Ok(OpOutcome::AgentLimit) => expected = None,
            Ok(OpOutcome::Done | OpOutcome::NotOwner | OpOutcome::TooLarge | OpOutcome::NotEnrolled(_)) | Err(_) => {
                break;
            }
        }
    }
    count_claim("failed");
    lock_and_apply(owner, agent, OwnershipEvent::ClaimFailed);
    transitions::drop_if_idle(&owner.sessions, uid);
    ClaimStatus::Pending
}

/// Waits until the session may be taken from a live owner. Returns whether the agent is still
/// connected.
async fn wait_for_takeover(owner: &Owner, agent: &Agent) -> bool {
    let now = owner.node.clock.boot_time();
    let wait_ms = owner.takeovers.wait_ms(agent.uid, now);
    if wait_ms > 0 {
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }
    agent.with(|state| state.ownership.is_connected())
}

/// Pings the agent's socket after a claim conflict and returns whether it answers. Returns
/// `false` for a polling agent, whose next poll claims again.
async fn answers_ping(node: &LocalNode, agent: &Agent) -> bool {
    let pinged_at = node.clock.boot_time();
    if !agent.lock().ping() {
        return false;
    }
    while node.clock.boot_time() < pinged_at + PONG_TIMEOUT_MS {
        let (connected, alive_at) = agent.with(|state| (state.ownership.is_connected(), state.alive_at()));
        if !connected {
            return false;
        }
        if alive_at > pinged_at {
            return true;
        }
        tokio::time::sleep(PONG_CHECK_INTERVAL).await;
    }
    false
}

/// Ends the claim with a grant. Returns `false` if the grant is obsolete and the claim must be repeated.
fn accept_grant(owner: &Owner, agent: &Agent, grant: Grant) -> bool {
    let uid = agent.uid;
    // The fleet is read under the lock, so that the grant is applied before any event that ends this session.
    let mut state = agent.lock();
    let event = if owner.node.recorded_fence(uid) == Some(grant.fence) {
        OwnershipEvent::Granted(grant)
    } else if owner.node.owned_elsewhere(uid).is_some() {
        OwnershipEvent::ClaimOvertaken
    } else {
        return false;
    };
    transitions::apply(owner, uid, &mut state, event);
    true
}

/// Handles the loss of the session that this node held under `fence`.
pub fn session_moved(owner: &Arc<Owner>, uid: InstanceUid, fence: Fence) {
    if owner.reports.batches.drop_reports(uid) {
        // Queued reports were dropped. If the agent has already reconnected, it must send them again.
        owner.sessions.request_full_states(BTreeSet::from([uid]));
    }
    let Some(agent) = owner.sessions.registry.get(uid) else {
        return;
    };
    let must_claim = agent.with(|state| {
        let end = match owner.node.owned_elsewhere(uid) {
            Some(_) => SessionEnd::Taken,
            None if owner.node.consensus.view().fleet.agent_record(uid).is_some() => SessionEnd::Vacant,
            None => SessionEnd::Forgotten,
        };
        transitions::apply(owner, uid, state, OwnershipEvent::SessionEnded(fence, end))
    });
    if must_claim {
        owner.node.tasks.spawn_critical("session claim", reclaim(owner.clone(), agent));
    } else {
        transitions::drop_if_idle(&owner.sessions, uid);
    }
}

/// Makes every agent's state give up its fence at the end of an epoch, so that no delivery queued during that epoch
/// is sent.
pub(super) async fn clear_fences(owner: &Owner) {
    for chunk in owner.sessions.registry.uids().chunks(RECLAIM_CHUNK) {
        for agent in chunk.iter().filter_map(|uid| owner.sessions.registry.get(*uid)) {
            lock_and_apply(owner, &agent, OwnershipEvent::EpochEnded);
        }
        tokio::task::yield_now().await;
    }
}

/// Reclaims all connected agents in batches, except those that have moved to another node.
pub(super) async fn reclaim_all(owner: Arc<Owner>) {
    for chunk in owner.sessions.registry.uids().chunks(RECLAIM_CHUNK) {
        let mut claims = Vec::new();
        for agent in chunk.iter().filter_map(|uid| owner.sessions.registry.get(*uid)) {
            let must_claim = agent.with(|state| {
                let event = owner
                    .node
                    .owned_elsewhere(agent.uid)
                    .map_or(OwnershipEvent::ClaimWanted, |_| OwnershipEvent::OwnedElsewhere);
                transitions::apply(&owner, agent.uid, state, event)
            });
            if must_claim {
                claims.push(reclaim(owner.clone(), agent));
            } else {
                transitions::drop_if_idle(&owner.sessions, agent.uid);
            }
        }
        join_all(claims).await;
    }
}

fn count_claim(outcome: &'static str) {
    metrics::counter!(names::OWNERSHIP_ACQUIRES, "outcome" => outcome).increment(1);
}

#[cfg(test)]
mod tests;
