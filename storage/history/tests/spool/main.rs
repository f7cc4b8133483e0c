//! Tests the history spool and its export, with crashes, restarts, sink failures and a full disk.
//!
//! The spool is the on-disk queue in which a node stores agent events until they are exported to a sink, such as
//! Postgres. After each start, the node appends to a new stream, in which events are numbered from 1.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod behavior;
mod disk;
mod events;
mod exactly_once;
mod exporter;
mod faults;
mod queries;
mod sink;
mod threads;
mod world;
