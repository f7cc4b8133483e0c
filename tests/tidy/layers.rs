//! Checks that the modules of `src/` import in one direction.
//!
//! The order is that of the table in `docs/architecture.md`, so the document cannot differ from the code. A module may
//! import only from the modules that the table lists above it. This also applies to its unit tests.

use super::{code::code_of, tree::Tree};

const DOCUMENT: &str = "docs/architecture.md";

pub(crate) fn violations(tree: &Tree) -> Vec<String> {
    let order = documented_order(tree);
    let rank = |module: &str| order.iter().position(|listed| *listed == module);
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        let Some(relative_path) = path.strip_prefix("src/") else {
            continue;
        };
        let module = first_name(relative_path);
        if ["lib", "main"].contains(&module) {
            continue;
        }
        let Some(own_rank) = rank(module) else {
            found.push(format!("{path}: {DOCUMENT} does not list `{module}`"));
            continue;
        };
        let code = code_of(text);
        let depth = relative_path.trim_end_matches("/mod.rs").split('/').count();
        for root in ["crate::", &"super::".repeat(depth)] {
            for (at, _) in code.match_indices(root) {
                let imports = first_names(&code[at + root.len()..]);
                for import in imports.into_iter().filter(|name| rank(name) > Some(own_rank)) {
                    let line = code[..=at].lines().count();
                    found.push(format!("{path}:{line}: `{module}` imports `{import}`"));
                }
            }
        }
    }
    let exists = |name: &&str| tree.has(&format!("src/{name}")) || tree.has(&format!("src/{name}.rs"));
    let missing = order.iter().filter(|module| !exists(module));
    found.extend(missing.map(|module| format!("{DOCUMENT}: `{module}` does not exist")));
    found
}

/// Returns the modules in the first column of the document's table.
fn documented_order(tree: &Tree) -> Vec<&str> {
    tree.texts(|path| path == DOCUMENT)
        .flat_map(|(_, text)| text.lines())
        .filter_map(|line| line.strip_prefix("| `src/"))
        .map(first_name)
        .collect()
}

/// Returns the identifier at the start of a text.
fn first_name(text: &str) -> &str {
    let mut names = text.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_');
    names.next().unwrap_or_default()
}

/// Returns the first segment of a path, or of each path of a group such as `{a::{b, c}, d}`.
fn first_names(code: &str) -> Vec<&str> {
    if !code.starts_with('{') {
        return vec![first_name(code)];
    }
    let (mut names, mut depth) = (Vec::new(), 0);
    for (at, c) in code.char_indices() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match (depth, c) {
            (0, _) => break,
            (1, '{' | ',') => names.push(first_name(&code[at + 1..])),
            _ => {}
        }
    }
    names
}

fn violations_with(path: &str, code: &str) -> Vec<String> {
    let table = "| `src/net/` | sockets |\n| `src/api/` | REST |\n";
    let files = [(DOCUMENT, table), ("src/net/a.rs", ""), ("src/api/a.rs", ""), (path, code)];
    violations(&Tree::of(&files))
}

#[test]
fn an_import_of_a_later_module_is_found_in_any_syntax() {
    for code in [
        "use crate::api::Api;",
        "use crate::{net::{a, b}, api};",
        "fn f() { crate::api::f() }",
        "use super::super::api;",
    ] {
        let found = violations_with("src/net/tls.rs", code);
        assert_eq!(found, ["src/net/tls.rs:1: `net` imports `api`"], "{code}");
    }
}

#[test]
fn imports_of_earlier_modules_and_of_same_named_submodules_are_accepted() {
    assert_eq!(violations_with("src/api/b.rs", "use crate::net;"), [""; 0]);
    let code = "use crate::{net::{a, api}}; use super::api; // crate::api";
    assert_eq!(violations_with("src/net/b.rs", code), [""; 0]);
}

#[test]
fn the_document_lists_exactly_the_modules_that_exist() {
    assert_eq!(violations_with("src/other/mod.rs", "").len(), 1);
    assert_eq!(violations_with(DOCUMENT, "| `src/other/` |").len(), 1);
}
