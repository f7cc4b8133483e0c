//! Acquires and gives up ownership of agents' sessions.
//!
//! A claim is a compare-and-set on the last known fence. Between two nodes, the later live
//! connection wins: after a conflict, a node pings its socket before it retries. A node that loses
//! a session detaches the agent but leaves the socket open, because further traffic on it reveals
//! two agents with the same uid.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ampora_proto::identity::Sender;
use ampora_proto::session::ConnectionKey;
use ampora_raft::ids::{Fence, InstanceUid};
use ampora_raft::mutants::{self, Mutant};
use ampora_raft::outcome::OpOutcome;
use ampora_raft::records::{AgentUpdate, ReleaseReason, Session, Transport};
use futures_util::future::join_all;

use super::agent::{Agent, ConnectionState, OTHER_NODE, POLLS};
use super::exchange::MessageSource;
use super::server::AgentServer;
use super::{capacity, desired, identity};
use crate::history::event::DisconnectReason;
use crate::telemetry::names;

/// The first reply of a connection waits this long for its claim; some clients give up after a second.
pub(super) const CLAIM_WAIT: Duration = Duration::from_millis(250);

/// Attempts per claim. After that, the agent's next message starts a new claim.
const CLAIM_TRIES: u32 = 3;

/// The time that a socket has to answer a ping after a claim conflict.
const PONG_TIMEOUT_MS: u64 = 3_000;

/// The interval between checks for that answer.
const PONG_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The number of agents reclaimed concurrently, which fills one batch.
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
    /// See [`desired::first_report`].
    first: Option<Box<AgentUpdate>>,
}

impl Claim {
    /// Creates a claim for an agent that is already connected.
    fn reclaim(transport: Transport) -> Self {
        Self {
            transport,
            takes_over: true,
            first: None,
        }
    }
}

/// The result of handling a granted claim.
enum GrantResult {
    Settled(ClaimStatus),
    /// The grant belongs to an epoch that has ended.
    Stale,
}

impl AgentServer {
    /// Claims the session unless this node owns it, and waits up to `CLAIM_WAIT`.
    ///
    /// A slower claim continues in the background, and any offer follows when it is granted. A new agent's
    /// `first_report` is committed with the claim.
    pub async fn ensure_owned(
        self: &Arc<Self>,
        agent: &Arc<Agent>,
        source: &MessageSource,
        first_report: Option<Box<AgentUpdate>>,
    ) -> ClaimStatus {
        let known_status = agent.with(|state| match state.fence {
            Some(fence) => Some(ClaimStatus::Owned(fence)),
            None if state.claiming => Some(ClaimStatus::Pending),
            None => {
                state.claiming = true;
                None
            }
        });
        if let Some(status) = known_status {
            return status;
        }
        let (server, task_agent) = (self.clone(), agent.clone());
        let claim = Claim {
            transport: source.transport,
            takes_over: source.takes_over,
            first: first_report,
        };
        let claim = self
            .tasks
            .spawn(async move { server.claim(&task_agent, claim).await });
        match tokio::time::timeout(CLAIM_WAIT, claim).await {
            Ok(Ok(status)) => status,
            Ok(Err(panicked)) => {
                tracing::error!(agent.id = %agent.uid, error = %panicked, "a claim panicked");
                ClaimStatus::Pending
            }
            Err(_elapsed) => {
                count_claim("late");
                ClaimStatus::Pending
            }
        }
    }

    /// Claims the session in the background.
    pub(super) fn claim_soon(self: &Arc<Self>, agent: &Arc<Agent>) {
        let to_claim = agent.with(|state| {
            let to_claim = state.connected && state.fence.is_none() && !state.claiming;
            state.claiming |= to_claim;
            to_claim.then_some(state.transport)
        });
        if let Some(transport) = to_claim {
            let (server, task_agent) = (self.clone(), agent.clone());
            self.tasks
                .spawn(async move { server.claim(&task_agent, Claim::reclaim(transport)).await });
        }
    }

    /// Returns the session that a claim must expect. The outer `None` means that the agent is new
    /// and the cluster is full.
    fn expected_session(&self, uid: InstanceUid) -> Option<Option<Session>> {
        let view = self.consensus.view();
        match view.fleet.agent_record(uid) {
            Some(record) => Some(record.session),
            None => {
                (view.fleet.agent_records_len() < self.proposer.agents_max as usize).then_some(None)
            }
        }
    }

    /// The session of an agent that another live node owns.
    pub fn owned_elsewhere(&self, uid: InstanceUid) -> Option<Session> {
        let view = self.consensus.view();
        let session = view.fleet.valid_session(view.fleet.agent_record(uid)?)?;
        (session.node != self.proposer.node).then_some(session)
    }

    /// Claims the session until it is granted or refused, or the connection is gone.
    async fn claim(&self, agent: &Agent, claim: Claim) -> ClaimStatus {
        let uid = agent.uid;
        let mut expected = self.expected_session(uid);
        for _ in 0..CLAIM_TRIES {
            if expected.is_none() && Box::pin(capacity::make_room(self, None)).await {
                expected = Some(None);
            }
            let Some(recorded) = expected else {
                // Refused agents retry, so refuse them without writing to the log.
                count_claim("agent_limit");
                agent.with(|state| self.finish_claim(uid, state));
                return ClaimStatus::Refused;
            };
            let owner = self.owned_elsewhere(uid);
            if owner.is_some() && !(claim.takes_over && self.wait_for_takeover(agent).await) {
                break;
            }
            let expect = recorded.map(|session| session.fence);
            let first = claim.first.clone();
            let claimed = self.batches.claim(uid, expect, (claim.transport, first));
            match claimed.await {
                Ok(OpOutcome::Granted { fence, created, .. }) => {
                    count_claim("granted");
                    capacity::warn(self, uid);
                    if let Some(owner) = owner {
                        let now_ms = self.clock.boot_ms();
                        self.takeovers.record(uid, owner.node, now_ms);
                        agent.with(|state| state.holder.taken_from_elsewhere(now_ms));
                    }
                    match self.on_granted(agent, fence, (created, claim.first.is_some())) {
                        GrantResult::Settled(status) => return status,
                        GrantResult::Stale => expected = self.expected_session(uid),
                    }
                }
                Ok(OpOutcome::Conflict(recorded)) => {
                    count_claim("conflict");
                    if !self.answers_ping(agent).await {
                        break;
                    }
                    expected = Some(Some(recorded));
                }
                Ok(OpOutcome::AgentLimit) => expected = None,
                Ok(
                    OpOutcome::Done
                    | OpOutcome::NotOwner
                    | OpOutcome::TooLarge
                    | OpOutcome::NotEnrolled(_),
                )
                | Err(_) => break,
            }
        }
        count_claim("failed");
        agent.with(|state| self.finish_claim(uid, state));
        self.drop_if_idle(uid);
        ClaimStatus::Pending
    }

    /// Ends the claim. Runs under the state lock, so that the next claim cannot start halfway
    /// through.
    fn finish_claim(&self, uid: InstanceUid, state: &mut ConnectionState) {
        state.claiming = false;
        self.batches.claim_settled(uid);
    }

    /// Waits until the session may be taken from a live owner. Returns whether the agent is still
    /// connected.
    async fn wait_for_takeover(&self, agent: &Agent) -> bool {
        let now_ms = self.clock.boot_ms();
        let wait_ms = self.takeovers.wait_ms(agent.uid, now_ms);
        if wait_ms > 0 {
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        }
        agent.with(|state| state.connected)
    }

    /// Pings the agent's socket after a claim conflict and returns whether it answers. Returns
    /// `false` for a polling agent, whose next poll claims again.
    async fn answers_ping(&self, agent: &Agent) -> bool {
        let pinged_ms = self.clock.boot_ms();
        let Some(wake) = agent.with(|state| state.link.as_ref().and_then(|link| link.wake.clone()))
        else {
            return false;
        };
        wake.ping();
        while self.clock.boot_ms() < pinged_ms + PONG_TIMEOUT_MS {
            let (connected, alive_ms) = agent.with(|state| (state.connected, state.alive_ms));
            if !connected {
                return false;
            }
            if alive_ms > pinged_ms {
                return true;
            }
            tokio::time::sleep(PONG_CHECK_INTERVAL).await;
        }
        false
    }

    /// Handles a granted claim. `created` means that the claim created the record, and `reported` that the claim
    /// included a first report.
    fn on_granted(
        &self,
        agent: &Agent,
        fence: Fence,
        (created, reported): (bool, bool),
    ) -> GrantResult {
        let owned = agent.with(|state| {
            let view = self.consensus.view();
            let record = view.fleet.agent_record(agent.uid);
            let recorded = record.and_then(|record| record.session);
            let is_owned = recorded.is_some_and(|recorded| {
                recorded.fence == fence && recorded.epoch == self.liveness.epoch()
            });
            if !is_owned {
                return None;
            }
            if !state.connected {
                self.discard_pending(agent.uid, state);
            }
            self.finish_claim(agent.uid, state);
            let is_forgotten = created && state.recorded;
            state.recorded = true;
            if is_forgotten {
                state.last_reported.reset_baseline();
                state.session.request_full_state();
            }
            if reported {
                state.last_reported.treat_all_as_changed();
            }
            if !state.connected {
                return Some(false);
            }
            state.fence = Some(fence);
            self.record_connected(agent.uid, state, fence, record.map(|record| &**record));
            state.session.set_owned(true);
            if let Some(record) = record {
                desired::choose(&view.fleet, record, state);
            }
            self.schedule(agent.uid, state.session.poll_timeout());
            Some(true)
        });
        match owned {
            None => self.on_obsolete_grant(agent),
            Some(false) => {
                // The connection closed while the claim was pending, so the session must be
                // released here.
                let last_sequence = agent.with(|state| state.session.resumable_sequence());
                self.batches
                    .release(agent.uid, fence, ReleaseReason::Lost, last_sequence);
                self.drop_if_idle(agent.uid);
                GrantResult::Settled(ClaimStatus::Pending)
            }
            Some(true) => {
                agent.wake();
                self.changes.agent_arrived(agent.uid);
                GrantResult::Settled(ClaimStatus::Owned(fence))
            }
        }
    }

    /// Handles a grant that is already obsolete: another node took the session, or a new epoch
    /// began.
    fn on_obsolete_grant(&self, agent: &Agent) -> GrantResult {
        let Some(owner) = self.owned_elsewhere(agent.uid) else {
            return GrantResult::Stale;
        };
        agent.with(|state| self.finish_claim(agent.uid, state));
        self.detach(agent, owner);
        GrantResult::Settled(ClaimStatus::Pending)
    }

    /// Handles the loss of the session that this node held under `fence`.
    pub fn session_moved(self: &Arc<Self>, uid: InstanceUid, fence: Fence) {
        if self.batches.forget(uid) {
            // The agent may have reconnected and be waiting for its next session.
            self.request_full_states(BTreeSet::from([uid]));
        }
        let Some(agent) = self.registry.get(uid) else {
            return;
        };
        let is_known = self.consensus.view().fleet.agent_record(uid).is_some();
        let was_owner = agent.with(|state| {
            if state.fence.is_none() {
                state.last_reported.forget();
            }
            let was_owner = state.fence == Some(fence);
            if was_owner {
                state.fence = None;
                let why = if is_known {
                    DisconnectReason::Moved
                } else {
                    DisconnectReason::Forgotten
                };
                self.record_disconnected(uid, state, fence, why);
            }
            was_owner
        });
        if !was_owner {
            return;
        }
        match self.owned_elsewhere(uid) {
            Some(owner) => self.detach(&agent, owner),
            // The new owner has already released the session, and this connection is still open.
            None if is_known => {
                agent.with(|state| {
                    state.session.set_owned(false);
                    state.session.request_full_state();
                });
                self.claim_soon(&agent);
            }
            None => self.disconnect_forgotten(&agent),
        }
    }

    /// Disconnects an agent whose record was deleted. It reconnects as a new agent.
    fn disconnect_forgotten(&self, agent: &Agent) {
        let link = agent.with(|state| {
            state.connected = false;
            state.session.set_owned(false);
            state.link.take()
        });
        if let Some(wake) = link.and_then(|link| link.wake) {
            wake.detach(agent.uid);
        }
        self.drop_if_idle(agent.uid);
    }

    /// Detaches an agent that another node now owns.
    ///
    /// Its socket stays open: traffic on it reveals a duplicate uid, and a dead socket times out.
    fn detach(&self, agent: &Agent, owner: Session) {
        let uid = agent.uid;
        let now_ms = self.clock.boot_ms();
        let is_newcomer = self.takeovers.was_taken_from(uid, owner.node, now_ms)
            && !agent.with(|state| state.holder.has_reclaimed());
        let (events, link) = agent.with(|state| {
            state.fence = None;
            state.connected = false;
            state.latest = None;
            state.last_reported.forget();
            let events = state.session.abandon_instructions(true);
            state.session.request_full_state();
            let link = state.link.take();
            let connection = link.as_ref().map(|link| link.connection);
            match connection {
                Some(connection) if connection != POLLS && !is_newcomer => {
                    state.displaced = Some(connection);
                    // Record that a connection to another node now uses the uid.
                    state.holder.message(Sender::on(OTHER_NODE), now_ms);
                }
                Some(connection) => state.holder.connection_gone(connection),
                None => {}
            }
            (events, link)
        });
        self.finish_deliveries(agent, events);
        if let Some(link) = link {
            if is_newcomer && link.connection != POLLS {
                identity::issue(self, uid, link.connection, None);
            }
            if let Some(wake) = link.wake {
                wake.ping();
            }
        }
        self.drop_if_idle(uid);
    }

    /// Clears all fences at the end of an epoch, so that nothing queued in it is sent.
    pub(super) async fn clear_fences(&self) {
        for chunk in self.registry.uids().chunks(RECLAIM_CHUNK) {
            for agent in chunk.iter().filter_map(|uid| self.registry.get(*uid)) {
                let events = agent.with(|state| {
                    state.fence = None;
                    state.last_reported.forget();
                    state.claiming |= mutants::is_active(Mutant::AgentForgotten);
                    state.session.abandon_instructions(false)
                });
                self.finish_deliveries(&agent, events);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Reclaims all connected agents in batches, except those that have moved to another node.
    pub(super) async fn reclaim_all(self: Arc<Self>) {
        for chunk in self.registry.uids().chunks(RECLAIM_CHUNK) {
            let mut claims = Vec::new();
            for agent in chunk.iter().filter_map(|uid| self.registry.get(*uid)) {
                if let Some(owner) = self.owned_elsewhere(agent.uid) {
                    if agent.with(|state| state.connected && !state.claiming) {
                        self.detach(&agent, owner);
                    }
                    continue;
                }
                let transport = agent.with(|state| {
                    let claims = state.connected && state.fence.is_none() && !state.claiming;
                    state.claiming |= claims;
                    claims.then_some(state.transport)
                });
                if let Some(transport) = transport {
                    let server = self.clone();
                    claims
                        .push(async move { server.claim(&agent, Claim::reclaim(transport)).await });
                } else {
                    self.drop_if_idle(agent.uid);
                }
            }
            join_all(claims).await;
        }
    }

    /// Requests the full state of agents whose reports were lost, subject to the rate limit.
    pub(super) fn request_full_states(&self, uids: BTreeSet<InstanceUid>) {
        for uid in uids {
            let Some(agent) = self.registry.get(uid) else {
                continue;
            };
            agent.with(|state| state.session.request_full_state());
            self.deferred_full_states.lock().insert(uid);
        }
    }
}

/// Whether a connection key stands for another node.
pub(super) fn is_other_node(connection: ConnectionKey) -> bool {
    connection == OTHER_NODE
}

fn count_claim(outcome: &'static str) {
    metrics::counter!(names::OWNERSHIP_ACQUIRES, "outcome" => outcome).increment(1);
}

#[cfg(test)]
mod tests;
