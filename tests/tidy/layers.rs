//! Checks that the modules within a crate import in one direction. Cargo does the same for crates.
//!
//! The order comes from the table of layers in `docs/architecture.md`, so the document cannot differ from the code. A
//! module may import only from the layers before its own. This also applies to its unit tests. The module `testing`
//! belongs to no layer, because it builds what the tests of all layers need.

use super::{code::code_of, tree::Tree};

const DOCUMENT: &str = "docs/architecture.md";
const HEADING: &str = "\n## Layers within crates\n";

/// A crate and its layers, from the lowest to the highest.
struct Layers<'a> {
    folder: &'a str,
    order: Vec<&'a str>,
}

impl Layers<'_> {
    fn rank(&self, module: &str) -> Option<usize> {
        self.order.iter().position(|listed| *listed == module)
    }
}

pub(crate) fn violations(tree: &Tree) -> Vec<String> {
    let crates = documented_layers(tree);
    if crates.is_empty() {
        return vec![format!("{DOCUMENT} has no table of layers")];
    }
    crates.iter().flat_map(|layers| violations_in(tree, layers)).collect()
}

fn violations_in(tree: &Tree, layers: &Layers<'_>) -> Vec<String> {
    let folder = layers.folder;
    let root_path = format!("{folder}/lib.rs");
    let root: String = tree.texts(|path| path == root_path).map(|(_, text)| code_of(text)).collect();
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        let Some(relative_path) = path.strip_prefix(&format!("{folder}/")) else {
            continue;
        };
        let module = first_name(relative_path);
        if ["lib", "testing"].contains(&module) {
            continue;
        }
        let Some(own_rank) = layers.rank(module) else {
            found.push(format!("{path}: {DOCUMENT} does not list `{module}`"));
            continue;
        };
        let code = code_of(text);
        let depth = relative_path.trim_end_matches("/mod.rs").split('/').count();
        for prefix in ["crate::", &"super::".repeat(depth)] {
            for (at, _) in code.match_indices(prefix) {
                let imports = first_names(&code[at + prefix.len()..]).into_iter().map(|name| module_of(&root, name));
                for import in imports.filter(|name| layers.rank(name) > Some(own_rank)) {
                    let line = code[..=at].lines().count();
                    found.push(format!("{path}:{line}: `{module}` imports `{import}`"));
                }
            }
        }
    }
    let exists = |name: &str| tree.has(&format!("{folder}/{name}")) || tree.has(&format!("{folder}/{name}.rs"));
    let missing = layers.order.iter().filter(|module| !exists(module));
    found.extend(missing.map(|module| format!("{DOCUMENT}: `{folder}/{module}` does not exist")));
    found
}

/// Reads the rows of the document's table of layers.
fn documented_layers(tree: &Tree) -> Vec<Layers<'_>> {
    let sections = tree.texts(|path| path == DOCUMENT).filter_map(|(_, text)| text.split_once(HEADING));
    let lines = sections.flat_map(|(_, rest)| rest.lines().take_while(|line| !line.starts_with("## ")));
    let rows = lines.filter_map(|line| line.strip_prefix("| `")?.split_once("` |"));
    rows.map(|(folder, order)| Layers {
        folder,
        order: order.split(',').map(|name| name.trim_matches([' ', '`', '|'])).collect(),
    })
    .collect()
}

/// Returns the module from which the crate's `root` imports `name`, or else `name` itself.
fn module_of<'a>(root: &'a str, name: &'a str) -> &'a str {
    let paths = root.split("use ").skip(1).filter_map(|rest| rest.split(';').next());
    let mut imports = paths.map(|path| path.trim_start_matches("self::").trim_start_matches("crate::"));
    let has_name = |path: &&str| path.split([',', '}']).any(|item| item.rsplit([':', ' ', '{']).next() == Some(name));
    imports.find(has_name).map_or(name, first_name)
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

fn violations_with(order: &str, path: &str, code: &str) -> Vec<String> {
    let document = format!("{HEADING}| `x` | {order} |\n## Next\n| `y` | `absent` |\n");
    let root = "pub use self::net::Socket; pub use self::api::{serve, Api};";
    let files = [(DOCUMENT, &*document), ("x/lib.rs", root), ("x/net/a.rs", ""), ("x/api/a.rs", ""), (path, code)];
    violations(&Tree::of(&files))
}

#[test]
fn an_import_of_a_later_module_is_found_in_any_syntax() {
    for code in [
        "use crate::api::Api;",
        "use crate::{net::{a, b}, api};",
        "fn f() { crate::api::f() }",
        "use super::super::api;",
        "use crate::serve;",
    ] {
        let found = violations_with("`net`, `api`", "x/net/tls.rs", code);
        assert_eq!(found, ["x/net/tls.rs:1: `net` imports `api`"], "{code}");
    }
}

#[test]
fn imports_of_earlier_modules_and_of_same_named_submodules_are_accepted() {
    for (path, code) in [
        ("x/api/b.rs", "use crate::net;"),
        ("x/net/b.rs", "use crate::{net::{a, api}, Socket, testing}; use super::api; // crate::api"),
        ("x/testing.rs", "use crate::api;"),
    ] {
        assert_eq!(violations_with("`net`, `api`", path, code), [""; 0], "{path}");
    }
}

#[test]
fn the_document_lists_exactly_the_modules_that_exist() {
    assert_eq!(violations_with("`net`, `api`", "x/other/mod.rs", "").len(), 1);
    assert_eq!(violations_with("`net`, `api`, `other`", "x/net/b.rs", "").len(), 1);
    assert_eq!(violations(&Tree::of(&[(DOCUMENT, "")])).len(), 1);
}
