//! Serves the agents connected to this node.
//!
//! The files are grouped into modules by purpose. A module imports only from those before it:
//!
//! 1. [`node`]: what all modules share, such as the clock, the lease and the fleet.
//! 2. [`sessions`]: the state of each agent.
//! 3. [`reports`]: the path of a report to the Raft log, to history and to the disk.
//! 4. [`offers`]: configurations, settings and deliveries for agents.
//! 5. [`flow`]: the own metrics and logs of collectors.
//! 6. [`ownership`]: claims and releases, and the tasks that maintain owned sessions.
//! 7. [`identity`]: authentication, enrollment, credentials and duplicate uids.
//! 8. [`connections`]: the messages of sockets and polls.
//!
//! Each of the first seven has one struct that holds its state and refers to the lower modules that it needs. The logic
//! is in free functions, and each takes the lowest of these structs that is enough for it. [`server::AgentServer`]
//! holds all seven, and of the modules only [`connections`] takes it.
//!
//! Terms that all modules use:
//!
//! - The *fleet* is the replicated state, and the *log* is the Raft log from which it results.
//! - A *uid* is an agent's instance UID.
//! - An agent's *owner* is the one node that may send it offers. A node becomes the owner through a *claim* in the
//!   log, and gets a *fence*: a number that grows with each new owner.
//! - An *offer* is a configuration, or other settings, that the server sends to an agent.
//! - A *quota key* names the token, or else the network, to which the use of a limit is charged, and its team.
//! - A *gateway* is a proxy that carries many agents on one socket.
//! - References such as C-277 are requirements in `docs/internals/conformance.md`.

pub mod connections;
pub mod flow;
pub mod identity;
pub mod node;
pub mod offers;
pub mod ownership;
pub mod reports;
pub mod server;
pub mod sessions;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
