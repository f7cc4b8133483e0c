//! System tests: black-box tests that start the real program, and often real clients, proxies or Postgres.
//!
//! `make test-all` runs them, except for those in a module named `nightly`, `deploy` or `soak`, which have commands of
//! their own. They are modules of one binary, so that their fixtures are compiled and linked once. Run some of them
//! with `make test-system ONLY=cluster::`.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]
#![expect(clippy::disallowed_methods, reason = "a test of real processes needs a real clock")]

mod cli;
mod cluster;
mod crash;
mod deploy;
mod history;
mod interop;
mod listeners;
mod notifications;
mod operations;
mod peer;
mod regions;
mod rollout;
mod simulated;

use std::sync::LazyLock;

use ampora_test_kit::Program;

/// The program under test: the file in `AMPORA_BUILD`, or else the one that Cargo has built with the tests.
static AMPORA: LazyLock<Program> = LazyLock::new(|| {
    Program::new(std::env::var_os("AMPORA_BUILD").unwrap_or_else(|| env!("CARGO_BIN_EXE_ampora").into()))
});

/// The program from which tests upgrade: the file in `AMPORA_OLD_BUILD`, which `make nightly` sets to the last release in
/// `.ci/releases`. Without it, [`AMPORA`] plays both parts, which checks the procedure but not the compatibility.
static OLD_AMPORA: LazyLock<Program> = LazyLock::new(|| {
    std::env::var_os("AMPORA_OLD_BUILD").filter(|path| !path.is_empty()).map_or_else(|| AMPORA.clone(), Program::new)
});

/// `ampora-supervisor`, which `cargo test --workspace --test system` builds with the tests of its own crate.
static SUPERVISOR: LazyLock<Program> =
    LazyLock::new(|| Program::new(concat!(env!("CARGO_BIN_EXE_ampora"), "-supervisor")));
