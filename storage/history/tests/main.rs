//! Tests of the spool, and of history in real Postgres servers.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod real_postgres;
mod spool;
