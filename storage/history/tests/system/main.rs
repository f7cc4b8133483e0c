//! Tests of the Postgres client with real servers of every supported version.

#![expect(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod connections;
mod export;
mod harness;
mod observer;
mod pooled;
mod reading;
mod schema;
mod tls;
