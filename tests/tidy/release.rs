//! Tests that the checks before a release can fail.

use std::fs;
use std::process::Command;

use super::tree::root;

/// Returns whether the command succeeds, and all that it prints.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn advisories_fail_without_their_database_unless_that_is_allowed() {
    for (fetch, check, option, passes, text) in [
        (0, 0, "", true, "were checked"),
        (0, 1, "--if-reachable", false, "vulnerable"),
        (1, 0, "", false, "were NOT checked"),
        (1, 1, "--if-reachable", true, "were NOT checked"),
    ] {
        // A shell function stands in for cargo-deny.
        let deny = format!("() {{ [ $1 = fetch ] && return {fetch}; [ {check} = 0 ] || ! echo vulnerable; }}");
        let mut script = Command::new(root().join(".ci/advisories"));
        let (passed, printed) = run(script.args(["deny", option]).env("BASH_FUNC_deny%%", deny));
        assert!(passed == passes && printed.contains(text), "{fetch} {check} {option}: {printed}");
    }
}

#[test]
fn a_version_is_released_from_one_commit_with_its_changelog() {
    let clone = tempfile::tempdir().unwrap();
    fs::create_dir(clone.path().join(".ci")).unwrap();
    let commit = "git add . && git -c user.name=a -c user.email=a@localhost -c commit.gpgsign=false commit -qm a";
    for (change, text) in [
        ("git init -q; echo 'version = \"1\"' >Cargo.toml; : >.ci/releases; echo '## Next' >CHANGELOG.md", "dated"),
        ("echo '## 1 (today)' >CHANGELOG.md", "may be released"),
        ("echo 1 $(git rev-parse HEAD) >.ci/releases", "may be released"),
        ("touch fix", "set a new version"),
    ] {
        let script = format!("{change}; {commit} && \"$0\"");
        let mut shell = Command::new("bash");
        let (passed, printed) = run(shell.args(["-c", &script]).arg(root().join(".ci/releasable")).current_dir(&clone));
        assert!(passed == (text == "may be released") && printed.contains(text), "{change}: {printed}");
    }
}
