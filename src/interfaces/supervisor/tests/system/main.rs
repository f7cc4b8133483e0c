//! Runs `ampora-supervisor` against a scripted server, with collectors that are shell scripts.
//!
//! `tests/system/interop` in the root runs it against the real server, with real collectors.

#![cfg(test)]

mod failures;
mod host;
mod lifecycle;
mod server;
mod trust;
