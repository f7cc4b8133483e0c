//! Rules about which modules may use which crates and functions.
//!
//! The compiler enforces the dependencies between crates. These rules apply to modules within crates, and to external
//! crates that only one file may use.

use super::{
    code::{code_of, lines_with, without_unit_tests},
    tree::Tree,
};

/// A rule that restricts which files may use certain paths or keywords.
struct Rule {
    names: &'static [&'static str],
    /// Path prefixes to which the rule applies.
    within: &'static [&'static str],
    /// Path prefixes that may use the names.
    allowed: &'static [&'static str],
    /// Whether the rule also applies to unit tests.
    applies_to_tests: bool,
    why: &'static str,
}

/// The code that is released.
const PRODUCT: &[&str] = &["src/", "proto/", "raft/src/", "storage/src/"];
const EVERYWHERE: &[&str] = &[""];

const RULES: &[Rule] = &[
    Rule {
        names: &["sled::"],
        within: EVERYWHERE,
        // `kv/mod.rs` declares the module `sled`
        allowed: &["storage/src/kv/sled.rs", "storage/src/kv/mod.rs"],
        applies_to_tests: true,
        why: "use the trait `Kv`, which tests implement with a crash model",
    },
    Rule {
        names: &["openraft::", "openraft_rt::", "openraft_rt_tokio::"],
        within: EVERYWHERE,
        allowed: &["raft/src/", "raft/tests/", "storage/src/log.rs", "storage/src/log/", "storage/tests/"],
        applies_to_tests: true,
        why: "only the adapter uses this alpha release",
    },
    Rule {
        names: &["bincode::"],
        within: EVERYWHERE,
        allowed: &["storage/src/codec.rs", "storage/src/codec/", "src/domain/flow/testing.rs"],
        applies_to_tests: true,
        why: "use `storage::codec`, which sets limits and writes envelopes",
    },
    Rule {
        names: &["prost::"],
        within: EVERYWHERE,
        allowed: &[
            "proto/",
            "src/server/agents/",
            "src/domain/flow/decode/",
            "src/interfaces/simulate/",
            "src/server/history/reported.rs",
            "src/server/history/",
            "tests/",
            "benches/",
            "chaos/",
        ],
        applies_to_tests: true,
        why: "only code that handles OpAMP or OTLP messages uses wire types",
    },
    Rule {
        names: &["tokio::", "openraft::", "std::net::", "std::fs::"],
        within: &["proto/src/"],
        allowed: &[],
        applies_to_tests: false,
        why: "the session must not perform I/O",
    },
    Rule {
        names: &["ampora_proto::", "ampora_storage::", "ampora::"],
        within: &["raft/"],
        allowed: &[],
        applies_to_tests: true,
        why: "`raft` may only depend on `time`",
    },
    Rule {
        names: &["ampora_raft::", "ampora_storage::", "ampora::"],
        within: &["proto/"],
        allowed: &[],
        applies_to_tests: true,
        why: "`proto` may only depend on `time`",
    },
    Rule {
        names: &["ampora_proto::", "ampora::"],
        within: &["storage/"],
        allowed: &[],
        applies_to_tests: true,
        why: "`storage` may only depend on `time` and `raft`",
    },
    Rule {
        names: &["tokio::spawn", "tokio::task::spawn", "task::spawn"],
        within: PRODUCT,
        allowed: &["src/foundation/base/tasks.rs"],
        applies_to_tests: false,
        why: "use `Tasks`, so that a shutdown can wait for the task",
    },
    Rule {
        names: &["Instant::now", "SystemTime::now"],
        within: PRODUCT,
        allowed: &["src/foundation/base/clock.rs"],
        applies_to_tests: false,
        why: "pass the time as an argument",
    },
    Rule {
        names: &["env::var", "env::vars", "env::var_os", "env::vars_os"],
        within: PRODUCT,
        allowed: &["src/main.rs", "src/interfaces/dashboard/build.rs"],
        applies_to_tests: true,
        why: "pass the environment as an argument",
    },
    Rule {
        names: &["unsafe"],
        within: EVERYWHERE,
        allowed: &["storage/src/barrier.rs"],
        applies_to_tests: true,
        why: "only the file that replaces a libc function may contain unsafe code",
    },
];

pub(crate) fn misplaced(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        let code = code_of(text);
        let is_test_file = path.ends_with("tests.rs") || path.contains("/tests/");
        for rule in RULES {
            let is_under = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
            let applies = rule.applies_to_tests || !is_test_file;
            if !applies || !is_under(rule.within) || is_under(rule.allowed) {
                continue;
            }
            let scanned = if rule.applies_to_tests { &code } else { without_unit_tests(&code) };
            for name in rule.names {
                let lines = lines_with(scanned, name);
                found.extend(lines.iter().map(|line| format!("{path}:{line}: `{name}`: {}", rule.why)));
            }
        }
    }
    found
}

#[test]
fn each_rule_detects_violations_and_accepts_allowed_files() {
    let violations = [
        ("storage/src/rows.rs", "use sled::Db;", "storage/src/kv/sled.rs"),
        ("src/node/run.rs", "use openraft::Raft;", "raft/src/lib.rs"),
        ("storage/src/log.rs", "bincode::serde::x();", "storage/src/codec.rs"),
        ("src/interfaces/api/lib.rs", "use prost::Message;", "src/server/agents/lib.rs"),
        ("proto/src/session.rs", "tokio::time::x();", "src/server/opamp/lib.rs"),
        ("src/domain/fleet/state/mod.rs", "use ampora_proto::x;", "src/server/agents/lib.rs"),
        ("proto/tests/a.rs", "use ampora_raft::x;", "src/server/agents/lib.rs"),
        ("storage/src/log.rs", "use ampora_proto::x;", "src/server/agents/lib.rs"),
        ("src/node/run.rs", "tokio::spawn(x);", "src/foundation/base/tasks.rs"),
        ("src/domain/fleet/state/mod.rs", "std::time::Instant::now();", "src/foundation/base/clock.rs"),
        ("src/interfaces/cli/lib.rs", "std::env::vars_os();", "src/main.rs"),
        ("proto/src/frame.rs", "unsafe { x() }", "storage/src/barrier.rs"),
    ];
    assert_eq!(violations.len(), RULES.len(), "one violation for each rule");
    for (path, code, allowed) in violations {
        assert_eq!(misplaced(&Tree::of(&[(path, code)])).len(), 1, "{path}: {code}");
        assert_eq!(misplaced(&Tree::of(&[(allowed, code)])), [""; 0], "{allowed}: {code}");
    }
}

#[test]
fn unit_tests_may_read_clocks() {
    let text = "fn a() {}\n#[cfg(test)]\nmod tests {\n    Instant::now();\n}\n";
    assert!(misplaced(&Tree::of(&[("src/a.rs", text)])).is_empty());
    assert_eq!(misplaced(&Tree::of(&[("src/a.rs", "Instant::now();")])).len(), 1);
}
