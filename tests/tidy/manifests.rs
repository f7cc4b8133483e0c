//! Checks the manifests: the direction of dependencies between crates, shared versions in the root manifest, and exact
//! versions of crates whose upgrades need a decision.

use super::tree::Tree;

/// The document whose diagram orders the folders. A row has a purpose, a folder and the crates in it.
const DIAGRAM: &str = "docs/architecture.md";

/// Crates whose next version may change the format of stored data or of messages between nodes.
const PINNED_CRATES: [&str; 5] = ["bincode", "openraft", "openraft-rt", "openraft-rt-tokio", "sled"];

/// The crates that perform I/O, or would bring one along.
const IMPURE: &[&str] = &["ampora-base", "ampora-files", "hyper", "reqwest", "tokio"];
const OPAMP: &[&str] = &["ampora-proto", "prost"];

/// The prefix of some crates' folders, the dependencies that they must not have, and the reason.
const FORBIDDEN: &[(&str, &[&str], &str)] = &[
    ("proto/", IMPURE, "the protocol must not perform I/O"),
    ("src/domain/", IMPURE, "the domain must not perform I/O"),
    ("src/domain/fleet/", OPAMP, "the fleet does not know OpAMP"),
    ("raft/", OPAMP, "consensus does not know OpAMP"),
    ("storage/", OPAMP, "storage does not know OpAMP"),
    ("src/foundation/api-types/", &["ampora-base", "ampora-files"], "a client must not need the parts of a node"),
    ("tests/kit/", &["ampora", "ampora-base", "ampora-fleet", "ampora-raft"], "the kit sees a node only from outside"),
    ("src/interfaces/api/", &["ampora-agents", "ampora-duties"], "handlers reach agents only through the backend"),
    ("src/interfaces/cli/", &["ampora-agents", "ampora-api", "ampora-index"], "commands use the REST API"),
];

/// The crates that run on the hosts of collectors.
const ON_HOSTS: [&str; 2] = ["src/interfaces/enroll", "src/interfaces/supervisor"];

/// The folders that they may depend on besides each other. The diagram keeps these from bringing in any other.
const FOR_HOSTS: [&str; 3] = ["proto", "src/foundation/", "tests/kit"];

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

/// Returns the folder of each crate in the diagram, with the number of its row from the top.
fn diagram(tree: &Tree) -> Vec<(String, usize)> {
    let lines = tree.texts(|path| path == DIAGRAM).flat_map(|(_, text)| text.lines());
    let (mut crates, mut folder, mut row) = (Vec::new(), "", 0);
    for line in lines {
        let ["", _, own_folder, names, ""] = line.split('│').map(str::trim).collect::<Vec<_>>()[..] else { continue };
        // A line without a folder continues the row.
        if !own_folder.is_empty() {
            (folder, row) = (own_folder, row + 1);
        }
        crates.extend(names.split_whitespace().chain([""]).map(|name| (format!("{folder}{name}"), row)));
    }
    crates
}

/// Checks that the diagram has exactly the crates of the product, and that none depends on a crate of a higher row.
pub(crate) fn against_the_diagram(tree: &Tree) -> Vec<String> {
    let crates = diagram(tree);
    let row_of = |folder: &str| crates.iter().find(|(it, _)| it.trim_end_matches('/') == folder).map(|(_, row)| *row);
    let declared: Vec<_> = tree.texts(|path| path == "Cargo.toml").flat_map(|(_, text)| dependencies(text)).collect();
    let folder_of = |name: &str| {
        let paths = declared.iter().filter(|it| it.name == name && it.requirement.contains("path"));
        paths.filter_map(|it| it.requirement.split('"').nth(1)).next()
    };
    let absent = crates.iter().filter(|(folder, _)| !tree.has(folder.trim_end_matches('/')));
    let mut found: Vec<_> = absent.map(|(folder, _)| format!("{DIAGRAM}: {folder} does not exist")).collect();
    for (path, text) in tree.texts(|path| path.ends_with("/Cargo.toml")) {
        let folder = path.trim_end_matches("/Cargo.toml");
        let Some(row) = row_of(folder) else {
            found.extend(folder.starts_with("src/").then(|| format!("{DIAGRAM}: the diagram lacks {folder}")));
            continue;
        };
        let is_higher = |name: &&str| folder_of(name).and_then(row_of).is_some_and(|other| other < row);
        let higher = dependencies(text).into_iter().map(|it| it.name).filter(is_higher);
        found.extend(higher.map(|name| format!("{path} depends on {name}, which stands above it in {DIAGRAM}")));
        let is_for_hosts = |folder: &str| ON_HOSTS.iter().chain(&FOR_HOSTS).any(|it| folder.starts_with(it));
        let is_of_server = |name: &&str| ON_HOSTS.contains(&folder) && !folder_of(name).is_none_or(is_for_hosts);
        let of_server = dependencies(text).into_iter().map(|it| it.name).filter(is_of_server);
        found.extend(of_server.map(|name| format!("{path} depends on {name}: a host links nothing of the server")));
    }
    found
}

pub(crate) fn rule_violations(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in tree.texts(|path| path.ends_with("Cargo.toml")) {
        for dependency in dependencies(text) {
            let name = dependency.name;
            let rules = FORBIDDEN.iter().filter(|(prefix, names, _)| path.starts_with(prefix) && names.contains(&name));
            found.extend(rules.map(|(_, _, why)| format!("{path} depends on {name}: {why}")));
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
    let bad = "[package]\nname = \"x\"\n[dependencies]\nserde = \"1\"\nhex = { workspace = true }\n\
               [dev-dependencies]\ntokio.workspace = true\n";
    assert_eq!(
        rule_violations(&Tree::of(&[("proto/Cargo.toml", bad)])),
        [
            "proto/Cargo.toml: serde has a version of its own; versions belong in the root manifest",
            "proto/Cargo.toml depends on tokio: the protocol must not perform I/O",
        ]
    );
}

#[test]
fn crates_that_differ_from_the_diagram_are_found() {
    let uses_a = "[dependencies]\na.workspace = true\n";
    let tree = Tree::of(&[
        (DIAGRAM, "│ text │ src/high/ │ a │\n│ │ │ b gone │\n│ text │ low/ │ │\n"),
        ("Cargo.toml", "[workspace.dependencies]\na = { path = \"src/high/a\" }\n"),
        ("low/Cargo.toml", uses_a),
        ("src/high/a/Cargo.toml", ""),
        ("src/high/b/Cargo.toml", uses_a),
        ("src/high/new/Cargo.toml", ""),
    ]);
    assert_eq!(
        against_the_diagram(&tree),
        [
            "docs/architecture.md: src/high/gone does not exist",
            "low/Cargo.toml depends on a, which stands above it in docs/architecture.md",
            "docs/architecture.md: the diagram lacks src/high/new",
        ]
    );
}

#[test]
fn a_part_of_the_server_in_a_crate_for_hosts_is_found() {
    let tree = Tree::of(&[
        (DIAGRAM, "│ text │ src/interfaces/ │ enroll │\n"),
        ("Cargo.toml", "[workspace.dependencies]\na = { path = \"raft\" }\nb = { path = \"proto\" }\n"),
        ("src/interfaces/enroll/Cargo.toml", "[dependencies]\na.workspace = true\nb.workspace = true\n"),
    ]);
    let complaint = "src/interfaces/enroll/Cargo.toml depends on a: a host links nothing of the server";
    assert_eq!(against_the_diagram(&tree), [complaint]);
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
