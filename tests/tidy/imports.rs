//! Confines libraries and keywords to the files that are their adapters.
//!
//! Cargo does this for whole crates, and `clippy.toml` for clocks, random numbers and tasks.

use super::code::{code_of, lines_with};
use super::tree::Tree;

const READS_ENVIRONMENT: &[&str] = &[
    "src/main.rs",
    "src/interfaces/supervisor/main.rs",
    "src/interfaces/dashboard/build.rs",
    "tests/",
    "benches/",
    "chaos/",
];

const STARTS_THREADS: &[&str] = &[
    "src/domain/policy/expression.rs",
    "src/foundation/base/observability/logs.rs",
    "src/server/agents/reports/bodies.rs",
    "src/server/history/writer.rs",
    "storage/src/flush.rs",
    "storage/src/log_thread.rs",
    "storage/src/rows.rs",
    "storage/src/rows/load.rs",
];

/// A name, the prefixes of the only paths that may use it, and the reason.
const RULES: &[(&str, &[&str], &str)] = &[
    ("sled::", &["storage/src/kv/"], "use the trait `Kv`, which tests implement with a crash model"),
    (
        "openraft::",
        &["raft/", "storage/src/log.rs", "storage/tests/", "tests/golden/"],
        "only the adapter uses this alpha release",
    ),
    (
        "bincode::",
        &["storage/src/codec/", "src/domain/flow/testing.rs"],
        "use `ampora_storage::codec`, which sets limits and writes envelopes",
    ),
    ("env::var_os", READS_ENVIRONMENT, "pass the environment as an argument"),
    ("env::vars_os", READS_ENVIRONMENT, "pass the environment as an argument"),
    ("env::vars", READS_ENVIRONMENT, "pass the environment as an argument"),
    ("unsafe", &["storage/src/barrier.rs"], "only the file that replaces a libc function may contain unsafe code"),
];

pub(crate) fn misplaced(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (name, allowed, why) in RULES {
        let others = tree.rust().filter(|(path, _)| !allowed.iter().any(|prefix| path.starts_with(prefix)));
        for (path, text) in others.filter(|(_, text)| text.contains(name)) {
            found.extend(lines_with(&code_of(text), name).iter().map(|line| format!("{path}:{line}: `{name}`: {why}")));
        }
    }
    found
}

/// The folders with the code of a node.
const NODE_CODE: &[&str] =
    &["src/node/", "src/server/", "src/interfaces/api/", "src/foundation/base/", "raft/", "storage/"];

/// The files that may use the machine's wall clock, and what they use it for.
const READS_WALL_CLOCK: &[&str] = &[
    // The definition.
    "src/foundation/base/clock.rs",
    // The source from which consensus derives cluster time.
    "src/node/startup.rs",
    // Log output about the dates of TLS certificates, which the libraries check by this clock.
    "src/foundation/base/net/certificates.rs",
];

/// Finds code of a node that could read the machine's wall clock instead of cluster time.
pub(crate) fn reading_the_wall_clock(tree: &Tree) -> Vec<String> {
    let is_checked = |path: &str| {
        NODE_CODE.iter().any(|prefix| path.starts_with(prefix))
            && !path.contains("test")
            && !READS_WALL_CLOCK.contains(&path)
    };
    let mut found = Vec::new();
    for (path, text) in tree.rust().filter(|(path, _)| is_checked(path)) {
        let mut code = code_of(text.split("\nmod tests {").next().unwrap_or_default());
        for harmless in ["::SystemClock;", "SystemClock.boot_time(", "SystemClock.micros(", "SystemClock.elapsed("] {
            code = code.replace(harmless, "");
        }
        let lines = ["SystemClock", "UNIX_EPOCH.elapsed"].into_iter().flat_map(|name| lines_with(&code, name));
        found.extend(lines.map(|line| format!("{path}:{line}: use cluster time, from `Consensus::clock`")));
    }
    found
}

#[test]
fn a_node_may_read_only_the_boot_time_of_its_machine() {
    let code = "use a::SystemClock;\nSystemClock.boot_time();\nSystemClock.wall_time();\nrun(&SystemClock);\n";
    let tree = Tree::of(&[("src/server/a.rs", code), ("src/interfaces/cli/a.rs", code)]);
    let why = "use cluster time, from `Consensus::clock`";
    assert_eq!(reading_the_wall_clock(&tree), [3, 4].map(|line| format!("src/server/a.rs:{line}: {why}")));
}

/// Finds tasks and threads that could panic without stopping the node or being restarted.
///
/// `src/node` starts the long-lived tasks. Only `usage.rs` there spawns one for a request.
pub(crate) fn unsupervised(tree: &Tree) -> Vec<String> {
    let is_product = |path: &str| {
        ["src/", "raft/", "storage/"].iter().any(|prefix| path.starts_with(prefix)) && !path.contains("test")
    };
    let mut found = Vec::new();
    for (path, text) in tree.rust().filter(|(path, text)| is_product(path) && text.contains("spawn")) {
        let code = code_of(text);
        let mut forbid = |names: [&str; 2], why: &str| {
            let lines = names.into_iter().flat_map(|name| lines_with(&code, name));
            found.extend(lines.map(|line| format!("{path}:{line}: {why}")));
        };
        if path.starts_with("src/node/") && path != "src/node/usage.rs" {
            forbid([".spawn(", ".spawn_on("], "use `spawn_critical` or `spawn_restarting`");
        }
        if !STARTS_THREADS.contains(&path) {
            forbid(["thread::Builder", "thread::spawn"], "decide whether the thread belongs in `CRITICAL_THREADS`");
        }
    }
    found
}

#[test]
fn unsupervised_tasks_and_threads_are_found() {
    let count = |path, code| unsupervised(&Tree::of(&[(path, code)])).len();
    assert_eq!(count("src/node/run.rs", "tasks.spawn(a); tasks.spawn_critical(b, c);"), 1);
    assert_eq!(count("src/server/opamp/socket.rs", "tasks.spawn(a);"), 0);
    assert_eq!(count("storage/src/store.rs", "std::thread::spawn(a);"), 1);
    assert_eq!(count("storage/src/flush.rs", "std::thread::spawn(a);"), 0);
}

/// Finds I/O in the protocol, for which no dependency would be needed.
pub(crate) fn io_in_the_protocol(tree: &Tree) -> Vec<String> {
    let sources = tree.rust().filter(|(path, _)| path.starts_with("proto/src/") && !path.contains("tests"));
    let impure = sources.filter(|(_, text)| ["std::fs::", "std::net::"].iter().any(|name| text.contains(name)));
    impure.map(|(path, _)| path.to_owned()).collect()
}

#[test]
fn files_in_the_protocol_are_found() {
    let code = "std::fs::read(a)";
    assert_eq!(
        io_in_the_protocol(&Tree::of(&[("proto/src/a.rs", code), ("proto/src/tests.rs", code)])),
        ["proto/src/a.rs"]
    );
}

#[test]
fn a_name_is_found_outside_its_adapter() {
    let code = "use sled::Db; // unsafe";
    let found = misplaced(&Tree::of(&[("storage/src/rows.rs", code), ("storage/src/kv/sled.rs", code)]));
    assert_eq!(found, [format!("storage/src/rows.rs:1: `sled::`: {}", RULES[0].2)]);
}
