//! Records and queries the history of agents: connections and changes of reported state.
//!
//! Sessions add events to a bounded [`queue`] and never wait for storage. The [`writer`] thread converts them to JSON
//! ([`event`]) and appends them to the spool, a set of files on the node's disk. If [`mod@postgres`] is configured, the
//! spool is exported to it. The [`reader`] answers queries by combining the spools of all nodes with Postgres.

pub mod documents;
pub mod event;
pub mod gaps;
pub mod names;
pub mod postgres;
pub mod queue;
pub mod reader;
pub mod reported;
mod startups;
pub mod writer;
