//! Smoke tests: a few end-to-end tests of the real program, which `make test` runs.
//!
//! A test belongs here if it is short and needs no other program. All other end-to-end tests are in `tests/system`.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod dispatches;
mod failover;
mod first_steps;

use std::sync::LazyLock;

use ampora_test_kit::Program;

/// The program under test, which Cargo has built with the tests.
static AMPORA: LazyLock<Program> = LazyLock::new(|| Program::new(env!("CARGO_BIN_EXE_ampora")));
