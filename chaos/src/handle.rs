//! Gives clients and invariant checks access to a simulated node: to the channels and state of its current process, if
//! one is running.

use std::sync::Arc;

use ampora_agents::server::AgentServer;
use ampora_duties::leases::LeaseGuard;
use ampora_fleet::proposal::{Origin, Proposal};
use ampora_ids::{InstanceUid, NodeId};
use ampora_raft::{Committed, Consensus, MemberStep, ProposeError, View};
use ampora_storage::kv::CrashKv;
use ampora_storage::rows::Rows;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::clocks::Clocks;
use crate::network::Packet;

/// Maximum number of unread messages in a node's inbox. Further messages are dropped, as by a full socket buffer.
pub const INBOX_MAX: usize = 4_096;

/// Capacity of a node's queues of operator requests and of new agent connections.
pub const QUEUE_CAPACITY: usize = 64;

/// A request of an operator to a node.
#[derive(Debug)]
pub enum OperatorRequest {
    /// A write.
    Propose {
        /// The origin of the request.
        origin: Origin,
        /// The proposal.
        proposal: Box<Proposal>,
        /// Receives the response. It is dropped if the node crashes.
        reply_tx: oneshot::Sender<Result<Committed, ProposeError>>,
    },
    /// A consistent read.
    Read {
        /// Receives the response. It is dropped if the node crashes.
        reply_tx: oneshot::Sender<Result<Arc<View>, ProposeError>>,
    },
    /// A membership change.
    Step {
        /// The change.
        step: MemberStep,
        /// Receives the response. It is dropped if the node crashes.
        reply_tx: oneshot::Sender<Result<(), ProposeError>>,
    },
}

/// A new connection of an agent.
#[derive(Debug)]
pub struct NewConnection {
    /// The agent, for the trace.
    pub uid: InstanceUid,
    /// Messages from the agent.
    pub from_agent: mpsc::Receiver<Bytes>,
    /// Messages to the agent.
    pub to_agent: mpsc::Sender<Bytes>,
}

/// The channels and state of a running process.
#[derive(Clone, Debug, Default)]
pub struct ProcessState {
    /// Receives messages from other nodes.
    pub inbox: Option<mpsc::Sender<Packet>>,
    /// Receives requests from operators.
    pub requests: Option<mpsc::Sender<OperatorRequest>>,
    /// Receives new connections from agents.
    pub connections: Option<mpsc::Sender<NewConnection>>,
    /// The node's handle to the replicated log.
    pub consensus: Option<Consensus>,
    /// The stored rows.
    pub rows: Option<Arc<Rows>>,
    /// The server that holds the sessions of the connected agents.
    pub server: Option<Arc<AgentServer>>,
    /// The simulated task's lease, as last acquired by this process.
    pub lease: Option<LeaseGuard>,
}

/// Access to one node. Clones share it.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    /// The node.
    pub node: NodeId,
    clocks: Arc<Clocks>,
    disk: CrashKv,
    drift_in_bound: bool,
    process: Arc<Mutex<ProcessState>>,
}

impl NodeHandle {
    /// Creates a handle for a node that is not running.
    pub fn new(node: NodeId, clocks: Arc<Clocks>, disk: CrashKv, drift_in_bound: bool) -> Self {
        Self { node, clocks, disk, drift_in_bound, process: Arc::default() }
    }

    /// Reads or changes the channels and state of the process.
    pub fn with<T>(&self, f: impl FnOnce(&mut ProcessState) -> T) -> T {
        f(&mut self.process.lock())
    }

    /// Removes the channels and state, because the process has ended.
    pub fn clear(&self) {
        let process = std::mem::take(&mut *self.process.lock());
        // drop the state only after releasing the lock, because closing the channels may wake tasks that take the lock
        drop(process);
    }

    /// Returns the clocks of its machine.
    pub fn clocks(&self) -> &Clocks {
        &self.clocks
    }

    /// Returns the disk of its machine.
    pub fn disk(&self) -> &CrashKv {
        &self.disk
    }

    /// Returns whether its clocks stay within the maximum drift that leases are designed to tolerate.
    pub fn is_drift_in_bound(&self) -> bool {
        self.drift_in_bound
    }

    /// Returns the node's consensus handle, if the node is running.
    pub fn consensus(&self) -> Option<Consensus> {
        self.with(|process| process.consensus.clone())
    }

    /// Returns a name for the trace.
    pub fn name(&self) -> String {
        format!("n{}", self.node)
    }
}
