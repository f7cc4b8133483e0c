//! Records and queries the history of agents: connections and changes of reported state.
//!
//! Sessions push events to a bounded [`queue`] and never wait for storage. The [`writer`] thread
//! converts them to JSON ([`event`]) and appends them to the spool (files on the node's disk), from which they are
//! exported to [`mod@postgres`] if it is configured. [`reader`] answers queries from all spools and Postgres.

pub mod event;
pub mod postgres;
pub mod queue;
pub mod reader;
pub mod writer;
