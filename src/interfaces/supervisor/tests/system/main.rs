//! Runs `ampora-supervisor` against a scripted server, mostly with collectors that are shell scripts.
//!
//! `tests/system/interop` in the root runs it against the real server, with real collectors.

#![cfg(test)]

mod comparison;
mod failures;
mod host;
mod lifecycle;
mod server;
mod trust;
