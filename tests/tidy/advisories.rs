//! Tests the check for known vulnerabilities: it reports whether it ran, and fails only on a vulnerability.

use std::process::Command;

/// Runs the check with a stub for cargo-deny, whose subcommands `fetch` and `check` exit with the given codes.
fn check(fetch: u8, check: u8) -> (bool, String) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/advisories");
    let deny = format!("() {{ case $1 in fetch) return {fetch};; check) return {check};; esac; }}");
    let output = Command::new(script).arg("deny").env("BASH_FUNC_deny%%", deny).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed).into_owned();
    (output.status.success(), printed)
}

#[test]
fn a_check_without_its_database_reports_that_it_did_not_run() {
    let (passed, printed) = check(1, 1);
    assert!(passed && printed.contains("were NOT checked"), "{printed}");
    let (passed, printed) = check(0, 0);
    assert!(passed && printed.contains("were checked"), "{printed}");
    let (passed, printed) = check(0, 1);
    assert!(!passed && !printed.contains("checked"), "{printed}");
}
