//! Checks the manifests: allowed dependencies between crates, shared versions in the root manifest, and exact
//! versions of crates whose upgrades need a decision.

use super::tree::Tree;

/// Crates whose next version may change the format of stored data or of messages between nodes.
const PINNED_CRATES: [&str; 5] = ["bincode", "openraft", "openraft-rt", "openraft-rt-tokio", "sled"];

/// Dependencies that a crate must not have, with the reason. A name that ends with `*` is a prefix.
const FORBIDDEN: &[(&str, &[&str], &str)] = &[
    ("proto", &["ampora", "ampora-raft", "ampora-storage", "tokio", "openraft"], "the protocol must not perform I/O"),
    ("raft", &["ampora", "ampora-proto", "ampora-storage", "sled", "prost"], "`raft` may only depend on `time`"),
    ("storage", &["ampora", "ampora-proto", "prost"], "`storage` may only depend on `time` and `raft`"),
    (
        "tests/kit",
        &["ampora", "ampora-base", "ampora-raft", "ampora-simulate", "ampora-storage"],
        "the tests of `storage` use the kit, so it must not depend on the server",
    ),
    (
        "src/domain/flow",
        &["ampora-base", "ampora-raft", "ampora-api-types", "tokio"],
        "the rules of the data flow are pure",
    ),
    ("src/foundation/api-types", &["ampora*"], "a client must not need the crates of the server"),
    ("src/interfaces/api", &["ampora-agents"], "handlers reach agents only through the backend"),
    (
        "src/interfaces/cli",
        &["ampora-agents", "ampora-api", "ampora-index"],
        "commands reach a node only through `rest`",
    ),
];

/// A dependency as written in a manifest.
#[derive(Debug, PartialEq, Eq)]
struct Dependency<'a> {
    name: &'a str,
    requirement: &'a str,
    is_in_workspace_table: bool,
}

fn dependencies(manifest: &str) -> Vec<Dependency<'_>> {
    let mut section = "";
    let mut found = Vec::new();
    for line in manifest.lines().map(str::trim) {
        if let Some(head) = line.strip_prefix('[') {
            section = head.trim_end_matches(']');
        } else if section.ends_with("dependencies")
            && !line.starts_with('#')
            && let Some((name, requirement)) = line.split_once('=')
        {
            let (name, requirement) = match name.trim().split_once('.') {
                Some((name, _)) => (name, "workspace = true"),
                None => (name.trim(), requirement.trim()),
            };
            let is_in_workspace_table = section == "workspace.dependencies";
            found.push(Dependency { name, requirement, is_in_workspace_table });
        }
    }
    found
}

pub(crate) fn rule_violations(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in tree.texts(|path| path.ends_with("Cargo.toml")) {
        let crate_dir = path.trim_end_matches("Cargo.toml").trim_end_matches('/');
        for dependency in dependencies(text) {
            let name = dependency.name;
            let is_match =
                |pattern: &&str| pattern.strip_suffix('*').map_or(name == *pattern, |prefix| name.starts_with(prefix));
            for (restricted, names, why) in FORBIDDEN {
                if *restricted == crate_dir && names.iter().any(is_match) {
                    found.push(format!("{path} depends on {name}: {why}"));
                }
            }
            let is_shared = dependency.is_in_workspace_table || dependency.requirement.contains("workspace = true");
            if !is_shared && !is_separate_workspace(path, text) {
                found.push(format!("{path}: {name} has a version of its own; versions belong in the root manifest"));
            }
        }
    }
    found
}

/// Returns whether a crate is a separate workspace. Such a crate cannot inherit versions from the root manifest, and
/// has its own lock file.
fn is_separate_workspace(path: &str, text: &str) -> bool {
    path != "Cargo.toml" && text.lines().any(|line| line.trim() == "[workspace]")
}

/// Checks that nothing enables the feature `mutants` of a crate, except another crate's feature of the same name.
pub(crate) fn mutants(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in tree.texts(|path| path.ends_with("Cargo.toml")) {
        let lines = text.lines().map(str::trim).enumerate();
        let mentions = lines.filter(|(_, line)| !line.starts_with('#') && line.contains("mutants"));
        found.extend(
            mentions
                .filter(|(_, line)| !line.starts_with("mutants = ["))
                .map(|(at, line)| format!("{path}:{}: `{line}` enables mutants", at + 1)),
        );
    }
    found
}

pub(crate) fn inexact_versions(tree: &Tree) -> Vec<String> {
    let root = tree.texts(|path| path == "Cargo.toml").next();
    let declared = root.map(|(_, text)| dependencies(text)).unwrap_or_default();
    let is_exact = |name: &str| {
        let mut table = declared.iter().filter(|dependency| dependency.is_in_workspace_table);
        table.any(|dependency| dependency.name == name && dependency.requirement.contains("\"="))
    };
    let loose = PINNED_CRATES.into_iter().filter(|name| !is_exact(name));
    loose.map(|name| format!("{name} needs an exact version (`=`) in the root manifest")).collect()
}

#[test]
fn forbidden_dependencies_and_separate_versions_are_found() {
    let bad = "[package]\nname = \"x\"\n[dependencies]\nampora-proto.workspace = true\nserde = \"1\"\n\
               hex = { workspace = true }\n[dev-dependencies]\nprost = { workspace = true }\n";
    let found = rule_violations(&Tree::of(&[("raft/Cargo.toml", bad)]));
    assert_eq!(
        found,
        [
            "raft/Cargo.toml depends on ampora-proto: `raft` may only depend on `time`",
            "raft/Cargo.toml: serde has a version of its own; versions belong in the root manifest",
            "raft/Cargo.toml depends on prost: `raft` may only depend on `time`",
        ]
    );
}

#[test]
fn a_prefix_forbids_every_crate_of_this_repository() {
    let manifest = "[dependencies]\nampora-base.workspace = true\nserde.workspace = true\n";
    assert_eq!(rule_violations(&Tree::of(&[("src/foundation/api-types/Cargo.toml", manifest)])).len(), 1);
}

#[test]
fn enabled_mutants_are_found() {
    let found = |text: &str| mutants(&Tree::of(&[("chaos/Cargo.toml", text)])).len();
    assert_eq!(found("[features]\nmutants = [\"ampora/mutants\"]\n"), 0);
    assert_eq!(found("[features]\ndefault = [\"mutants\"]\n"), 1);
    assert_eq!(found("ampora = { workspace = true, features = [\"mutants\"] }\n"), 1);
}

#[test]
fn separate_workspaces_may_have_their_own_versions() {
    let own = "[workspace]\n[dependencies]\nserde = \"1\"\n";
    let found = |path: &str| rule_violations(&Tree::of(&[(path, own)])).len();
    assert_eq!(found("tests/x/Cargo.toml"), 0);
    assert_eq!(found("Cargo.toml"), 1);
}

#[test]
fn inexact_versions_are_found() {
    let root = "[workspace.dependencies]\nbincode = { version = \"=2.0.1\" }\nopenraft = { version = \"0.10\" }\n\
                openraft-rt = \"=1\"\nopenraft-rt-tokio = \"=1\"\nsled = \"=0.34.7\"\n";
    let found = inexact_versions(&Tree::of(&[("Cargo.toml", root)]));
    assert_eq!(found, ["openraft needs an exact version (`=`) in the root manifest"]);
}
