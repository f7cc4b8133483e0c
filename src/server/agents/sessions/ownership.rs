//! The state machine that decides whether this node owns an agent.
//!
//! A node becomes the owner by proposing a claim to the replicated log. A granted claim has a fence: a number that
//! grows with each new owner, so that operations of earlier owners can be rejected. The machine takes events and
//! returns actions. It has no lock, clock or I/O. `ownership::transitions` carries out the actions of an event under
//! the agent's lock, so other tasks never see half of a transition.
//!
//! ```text
//! Unowned ── ClaimWanted, if connected ──▶ Claiming ── Granted, if still connected ──▶ Owned
//!    ▲                                        │                                          │
//!    ├── ClaimFailed, ClaimOvertaken, ────────┘                                          │
//!    │   Granted after a disconnect                                                      │
//!    └── Disconnected, SessionEnded, OwnedElsewhere, EpochEnded ─────────────────────────┘
//! ```

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::records::ReleaseReason;
use ampora_ids::Fence;
use ampora_proto::identity::POLLS;
use ampora_proto::session::ConnectionKey;

/// This node's ownership of one agent. An owned agent is always connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ownership {
    phase: OwnershipPhase,
    connection: Option<ConnectionKey>,
    /// The socket that the agent used before another node took the session. It stays open, because another agent with
    /// the same uid may be using it.
    displaced_socket: Option<ConnectionKey>,
    /// Whether the session assumes that the fleet already has a record of the agent.
    has_record: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OwnershipPhase {
    Unowned,
    Claiming,
    Owned(Fence),
}

/// An input of [`Ownership`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnershipEvent {
    /// The agent uses this connection from now on.
    Connected(ConnectionKey),
    /// The agent has left this connection, which is not necessarily its current one.
    Disconnected(ConnectionKey, ReleaseReason),
    /// This node should claim the agent, provided that the agent is connected.
    ClaimWanted,
    /// The pending claim was granted in the current epoch.
    Granted(Grant),
    /// The pending claim was refused or given up.
    ClaimFailed,
    /// The pending claim was granted, but another node has taken the session since.
    ClaimOvertaken,
    /// A log entry has ended the session that has this fence. It is not necessarily the current session.
    SessionEnded(Fence, SessionEnd),
    /// Another node claimed the agent while this node was considered dead.
    OwnedElsewhere,
    /// This node was declared dead, which ends all of its sessions.
    EpochEnded,
}

/// A granted claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The fence of the new session.
    pub fence: Fence,
    /// Whether the claim created the agent's record.
    pub created: bool,
    /// Whether the claim included the agent's first report.
    pub reported: bool,
}

/// The agent's state in the fleet after its session on this node has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// Another node owns the agent.
    Taken,
    /// Another node took the session and has since lost or released it, so the agent has no owner.
    Vacant,
    /// The agent's record was deleted.
    Forgotten,
}

/// An output of [`Ownership`]. Actions must be carried out in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnershipAction {
    /// Propose a claim, and answer with exactly one of `Granted`, `ClaimFailed` and `ClaimOvertaken`.
    Claim,
    /// The claim is no longer pending: allow the reports that arrived in the meantime to be proposed.
    SettleClaim,
    /// Record the start of the session, and start sending offers and deliveries.
    Begin(Fence),
    /// Record the start of a session whose agent has already left.
    RecordConnect(Fence),
    /// Record in history that the agent has disconnected.
    RecordDisconnect(Fence, ReleaseReason),
    /// Record in history that a log entry has ended the session.
    RecordEnd(Fence, SessionEnd),
    /// Propose the release of the session.
    Release(Fence, ReleaseReason),
    /// Tell the OpAMP session that its connection is closed.
    ConnectionLost(ConnectionKey),
    /// Stop serving the socket, but keep it open: further traffic reveals a duplicate uid.
    Displace,
    /// Stop serving the agent's polls, which are forwarded to the owner from now on.
    DismissPolls,
    /// Remove the agent from its socket, so that it reconnects as a new agent.
    Detach,
    /// Drop the reports that wait to be proposed, because they could overwrite newer ones that another node receives.
    DiscardReports,
    /// Ask the agent for its full state.
    RequestFullState,
    /// End the queued deliveries.
    AbandonDeliveries {
        /// Whether the agent has moved to another node.
        moved: bool,
    },
    /// Drop the reports that wait to be written to history, and do the same as for [`Self::ResetBaseline`].
    ResetLastReported,
    /// Decide whether a report is new to history by comparing it with the fleet record, not with earlier reports.
    ResetBaseline,
    /// Record the next report of each kind in history, even if the fleet record already has it.
    RecordAllReports,
}

use {OwnershipAction as Action, OwnershipEvent as Event, OwnershipPhase as Phase};

impl Ownership {
    /// Creates the state of an agent that is neither connected nor owned.
    pub fn new(has_record: bool) -> Self {
        Self { phase: Phase::Unowned, connection: None, displaced_socket: None, has_record }
    }

    /// Returns the fence of the session if this node owns the agent.
    pub fn fence(&self) -> Option<Fence> {
        match self.phase {
            Phase::Owned(fence) => Some(fence),
            Phase::Unowned | Phase::Claiming => None,
        }
    }

    /// Whether this node owns the agent.
    pub fn is_owned(&self) -> bool {
        self.fence().is_some()
    }

    /// Whether a claim is pending.
    pub fn is_claiming(&self) -> bool {
        self.phase == Phase::Claiming
    }

    /// Whether the agent has an open socket or is polling.
    pub fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    /// Returns the agent's current connection.
    pub fn connection(&self) -> Option<ConnectionKey> {
        self.connection
    }

    /// Whether `connection` is the agent's current connection.
    pub fn uses(&self, connection: ConnectionKey) -> bool {
        self.connection == Some(connection)
    }

    /// Whether the agent is neither connected nor being claimed.
    pub fn is_absent(&self) -> bool {
        !self.is_connected() && self.phase == Phase::Unowned
    }

    /// Whether no connection or claim needs this state any more.
    pub fn can_drop(&self) -> bool {
        self.is_absent() && self.displaced_socket.is_none()
    }

    /// Handles an event and returns the actions to carry out.
    #[must_use]
    pub fn handle(&mut self, event: Event) -> Vec<Action> {
        let mut actions = Vec::new();
        match event {
            Event::Connected(connection) => {
                self.displaced_socket.take_if(|socket| *socket == connection);
                self.connection = Some(connection);
            }
            Event::Disconnected(connection, reason) => self.disconnect(connection, reason, &mut actions),
            Event::ClaimWanted => self.claim(&mut actions),
            Event::Granted(_) | Event::ClaimFailed | Event::ClaimOvertaken if !self.is_claiming() => {}
            Event::Granted(grant) => self.accept_grant(grant, &mut actions),
            Event::ClaimFailed => self.settle_claim(&mut actions),
            Event::ClaimOvertaken => {
                self.settle_claim(&mut actions);
                self.yield_to_other_node(&mut actions);
            }
            Event::SessionEnded(fence, end) => self.end_session(fence, end, &mut actions),
            // A pending claim detects the other owner itself, and a disconnected agent needs no action.
            Event::OwnedElsewhere if self.is_claiming() || !self.is_connected() => {}
            Event::OwnedElsewhere => self.yield_to_other_node(&mut actions),
            Event::EpochEnded => {
                // A pending claim stays pending, because it is proposed again in the next epoch.
                // Mutants are deliberate bugs that tests switch on to prove that they detect them.
                if self.is_owned() && !mutants::is_active(Mutant::FenceSurvivesEpoch) {
                    self.phase = Phase::Unowned;
                }
                if mutants::is_active(Mutant::AgentForgotten) {
                    self.phase = Phase::Claiming;
                }
                actions.extend([Action::ResetLastReported, Action::AbandonDeliveries { moved: false }]);
            }
        }
        actions
    }

    fn claim(&mut self, actions: &mut Vec<Action>) {
        if self.is_connected() && self.phase == Phase::Unowned {
            self.phase = Phase::Claiming;
            actions.push(Action::Claim);
        }
    }

    fn settle_claim(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Unowned;
        if !mutants::is_active(Mutant::ClaimUnsettled) {
            actions.push(Action::SettleClaim);
        }
    }

    fn accept_grant(&mut self, grant: Grant, actions: &mut Vec<Action>) {
        if !self.is_connected() {
            actions.push(Action::DiscardReports);
        }
        let assumed_record = std::mem::replace(&mut self.has_record, true);
        if assumed_record && grant.created {
            // The session assumed an existing record, but the claim created one, so the old record was deleted.
            actions.extend([Action::ResetBaseline, Action::RequestFullState]);
        }
        if grant.reported {
            actions.push(Action::RecordAllReports);
        }
        if self.is_connected() {
            // `Begin` compares the held reports with the fleet record, so they must not be proposed before it.
            actions.push(Action::Begin(grant.fence));
            self.settle_claim(actions);
            self.phase = Phase::Owned(grant.fence);
        } else {
            if grant.reported {
                // The claim has put the first report into the fleet. Record it in history now, because later it would
                // not count as a change.
                actions.push(Action::RecordConnect(grant.fence));
                actions.push(Action::RecordDisconnect(grant.fence, ReleaseReason::Lost));
            }
            self.settle_claim(actions);
            actions.push(Action::Release(grant.fence, ReleaseReason::Lost));
        }
    }

    fn disconnect(&mut self, connection: ConnectionKey, reason: ReleaseReason, actions: &mut Vec<Action>) {
        self.displaced_socket.take_if(|socket| *socket == connection);
        if !self.uses(connection) {
            return;
        }
        self.connection = None;
        actions.push(Action::ConnectionLost(connection));
        if let Some(fence) = self.fence() {
            self.phase = Phase::Unowned;
            actions.extend([Action::RecordDisconnect(fence, reason), Action::Release(fence, reason)]);
        } else {
            actions.push(Action::DiscardReports);
        }
    }

    fn end_session(&mut self, fence: Fence, end: SessionEnd, actions: &mut Vec<Action>) {
        if !self.is_owned() {
            actions.push(Action::ResetLastReported);
        }
        if self.fence() != Some(fence) {
            return;
        }
        self.phase = Phase::Unowned;
        actions.push(Action::RecordEnd(fence, end));
        match end {
            SessionEnd::Taken => self.yield_to_other_node(actions),
            SessionEnd::Vacant => {
                actions.push(Action::RequestFullState);
                self.claim(actions);
            }
            SessionEnd::Forgotten => {
                actions.extend(self.connection.take().map(Action::ConnectionLost));
                actions.push(Action::Detach);
            }
        }
    }

    /// Stops serving the agent, because another node owns it.
    fn yield_to_other_node(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Unowned;
        actions.extend([
            Action::ResetLastReported,
            Action::AbandonDeliveries { moved: true },
            Action::RequestFullState,
        ]);
        match self.connection.take() {
            Some(POLLS) => actions.push(Action::DismissPolls),
            Some(socket) => {
                self.displaced_socket = Some(socket);
                actions.push(Action::Displace);
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests;
