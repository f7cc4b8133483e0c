//! Tests of the store together with consensus.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod audit;
mod cluster;
mod crash_model;
mod keep;
mod suite;
