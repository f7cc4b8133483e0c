//! Tests with real clients and the real program.
//!
//! The clients are the official opampsupervisor with an official collector, the same collector with only its opamp
//! extension, and agents based on client libraries of four languages. They run over WebSocket and HTTP, separately
//! and all at the same time. In addition, schemathesis generates requests to the REST API. The tests check the output
//! of the REST API and the behaviour of the clients. Everything runs on loopback, and all processes end with the
//! tests.

#![expect(clippy::print_stderr, reason = "a failed test prints the location of its logs")]

mod adoption;
mod canaries;
mod clients;
mod collector_files;
mod configurations;
mod contact;
mod credentials;
mod data_gate;
mod dispatches;
mod documented;
mod enrollment;
mod extension;
mod failover;
mod legacy;
mod libraries;
mod library;
mod mistakes;
mod nightly;
mod older;
mod onboarding;
mod packages;
mod parts;
mod readers;
mod recoveries;
mod restarts;
mod samples;
mod secrets;
mod secure;
mod settings;
mod starters;
mod testbed;
mod traces;
mod tutorial;
mod upgrades;
mod yaml;
