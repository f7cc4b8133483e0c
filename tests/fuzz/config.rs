//! Fuzzes `targets/config.rs`.
#![no_main]

#[expect(dead_code, unused_imports, reason = "this build compiles the loader without the rest of the node")]
#[path = "../../src/foundation/base/config/mod.rs"]
mod config;
#[path = "../../src/foundation/base/loopback.rs"]
mod loopback;
#[path = "targets/config.rs"]
mod target;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| target::check(bytes));
