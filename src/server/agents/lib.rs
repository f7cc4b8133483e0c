//! Serves the agents connected to this node: ownership, sessions, reports and deliveries.
//!
//! Transports pass messages to [`connection`], and [`exchange`] runs them through the session state machine of
//! `ampora_proto`. Only one node owns an agent at a time; [`ownership`] decides when this node claims and releases it.
//! [`batches`] proposes claims, releases and reports to the replicated log. [`reconcile`] and [`delivery`] pass
//! configurations and instructions from the replicated state (the fleet) to sessions, and [`timers`] handles their
//! deadlines.
//!
//! [`server::AgentServer`] only holds state, and none of its parts refers back to it. The logic is in free functions
//! that take the server as an argument.

mod admission;
pub mod agent;
pub mod agent_types;
mod attached;
mod authentication;
pub mod batches;
pub mod bodies;
pub mod body_nodes;
pub mod budget;
pub mod capacity;
pub mod changes;
pub mod claims;
mod components;
pub mod connection;
mod connection_settings;
pub mod convert;
pub mod delivery;
pub mod desired;
pub mod duties;
pub mod enrollment;
pub mod exchange;
pub mod flow;
pub mod forward;
pub mod full_states;
mod gateway;
pub mod identity;
pub mod interval;
pub mod issuance;
pub mod labels;
pub mod last_seen;
pub mod liveness;
pub mod offers;
pub mod outgoing;
pub mod ownership;
pub mod probe;
pub mod reconcile;
pub mod recorder;
pub mod registry;
pub mod report_limiter;
pub mod reports;
pub mod revocation;
mod scrub;
pub mod server;
pub mod shared_uid;
pub mod silence;
pub mod sockets;
pub mod source;
pub mod sweep;
pub mod takeovers;
#[cfg(test)]
pub(crate) mod testing;
pub mod timers;
pub mod transitions;
pub mod undescribed;
pub mod wake;
pub mod wall_time;
