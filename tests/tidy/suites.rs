//! Finds tests that no command would run. `docs/internals/testing.md` says how the place of a test decides its suite.

use super::code::lines_with;
use super::tree::Tree;

/// Returns whether `make nightly` runs the modules named `nightly` in a file. All other commands skip them.
fn is_in_nightly_run(path: &str) -> bool {
    path.contains("tests/system/") || path.starts_with("src/domain/flow/") || path.starts_with("src/domain/rollouts/")
}

pub(crate) fn never_run(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in tree.rust().filter(|(path, _)| !is_in_nightly_run(path) && !path.starts_with("tests/tidy/")) {
        for line in lines_with(text, "mod nightly") {
            found.push(format!("{path}:{line}: `make nightly` does not run the tests of this crate"));
        }
    }
    found
}

#[test]
fn nightly_tests_outside_the_nightly_run_are_found() {
    let count = |path| never_run(&Tree::of(&[(path, "mod nightly {}\n")])).len();
    assert_eq!(count("src/server/agents/lib.rs"), 1);
    assert_eq!(count("storage/history/tests/system/main.rs"), 0);
}
