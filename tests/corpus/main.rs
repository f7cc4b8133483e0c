//! Replays the stored inputs of every fuzz target (`tests/fuzz`) in a normal build, so that they serve as fast
//! regression tests.
//!
//! `make fuzz` searches for new inputs.

#[path = "../fuzz/targets/config.rs"]
mod config_target;
#[path = "../fuzz/targets/entry.rs"]
mod entry;
#[path = "../fuzz/targets/frame.rs"]
mod frame;
#[path = "../fuzz/targets/selector.rs"]
mod selector;
#[path = "../fuzz/targets/session.rs"]
mod session;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

// `config_target` imports `crate::config`, because its fuzz build compiles that module without the rest of Ampora.
use ampora_base::config;

#[test]
fn config_corpus() {
    replay("tests/fuzz/corpus/config", config_target::check);
}

#[test]
fn entry_corpus() {
    replay("tests/fuzz/corpus/entry", entry::check);
}

#[test]
fn frame_corpus() {
    replay("tests/fuzz/corpus/frame", frame::check);
    replay("proto/tests/vectors", frame::check);
}

#[test]
fn selector_corpus() {
    replay("tests/fuzz/corpus/selector", selector::check);
}

#[test]
fn session_corpus() {
    replay("tests/fuzz/corpus/session", session::check);
}

/// Checks every file in a folder and reports those that fail.
fn replay(folder: &str, check: fn(&[u8])) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let mut files = 0;
    let mut failed = Vec::new();
    for file in fs::read_dir(&folder).expect("the corpus is in the repository") {
        let path = file.expect("a readable folder").path();
        let bytes = fs::read(&path).expect("a readable input");
        files += 1;
        if catch_unwind(AssertUnwindSafe(|| check(&bytes))).is_err() {
            failed.push(path);
        }
    }
    assert!(files > 0, "{} is empty", folder.display());
    assert!(failed.is_empty(), "these inputs fail: {failed:#?}");
}
