//! History of agents: what they reported, and when they connected and disconnected.
//!
//! ```text
//! sessions ─▶ Event ─▶ spool (this node, durable) ─▶ export ─▶ Postgres
//!                        └─ answers queries itself if there is no Postgres
//! ```
//! [`event`] defines the events, [`query`] the queries, [`mod@spool`] stores events on this node, and [`export`]
//! sends them to Postgres.

pub mod event;
pub mod export;
pub mod postgres;
pub mod query;
pub mod spool;
