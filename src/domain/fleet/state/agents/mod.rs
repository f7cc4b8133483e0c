//! Agents: their sessions, reports and labels, their desired configuration, and the search for them.

mod attempts;
pub(super) mod bad_health;
mod deciding_labels;
pub(super) mod desired;
pub(crate) mod forget_agent;
mod forgotten;
pub(crate) mod node_batch;
pub(crate) mod note_read;
pub(crate) mod note_silence;
pub(super) mod search;
pub(crate) mod stream_logs;
mod unknown_files;
