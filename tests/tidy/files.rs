//! Checks that source files start with a description, and that files are neither too large nor vaguely named.

use super::tree::Tree;

/// Maximum number of lines of a source file.
const LINES_MAX: usize = 500;

/// Largest size of any file, so that cloning the repository stays fast.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Types of the dashboard that are generated from the REST API.
const GENERATED: &str = "src/interfaces/dashboard/web/src/api/schema.ts";

/// Module names that do not describe the content.
const VAGUE_NAMES: [&str; 7] = ["util", "utils", "helpers", "common", "misc", "manager", "types"];

pub(crate) fn without_description(tree: &Tree) -> Vec<String> {
    let lacking = tree.rust().filter(|(_, text)| !text.starts_with("//! "));
    lacking.map(|(path, _)| format!("{path} does not start with `//! `")).collect()
}

pub(crate) fn too_long(tree: &Tree) -> Vec<String> {
    let sources = tree.texts(|path| is_source(path) && path != GENERATED);
    let lengths = sources.map(|(path, text)| (path, text.lines().count()));
    let long = lengths.filter(|(_, lines)| *lines > LINES_MAX);
    long.map(|(path, lines)| format!("{path} has {lines} lines, more than {LINES_MAX}")).collect()
}

fn is_source(path: &str) -> bool {
    [".rs", ".ts", ".tsx", ".mjs", ".css"].iter().any(|extension| path.ends_with(extension))
}

pub(crate) fn too_large(tree: &Tree) -> Vec<String> {
    let large = tree.files.iter().filter(|file| file.bytes > FILE_BYTES_MAX);
    large.map(|file| format!("{} has {} bytes", file.path, file.bytes)).collect()
}

pub(crate) fn with_vague_names(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, _) in tree.rust() {
        for part in path.trim_end_matches(".rs").split('/') {
            if VAGUE_NAMES.contains(&part) || part.starts_with("new_") {
                found.push(format!("{path}: `{part}` does not describe the content"));
            }
        }
    }
    found
}

#[test]
fn files_without_a_description_are_found() {
    let tree = Tree::of(&[("src/a.rs", "//! Purpose.\n"), ("src/b.rs", "use x;\n//! Late.\n")]);
    assert_eq!(without_description(&tree), ["src/b.rs does not start with `//! `"]);
}

#[test]
fn long_files_are_found() {
    let (fits, long) = ("x\n".repeat(LINES_MAX), "x\n".repeat(LINES_MAX + 1));
    let tree = Tree::of(&[("a.rs", &fits), ("b.rs", &long), ("c.md", &long), ("d.tsx", &long), (GENERATED, &long)]);
    let complaint = |path| format!("{path} has 501 lines, more than 500");
    assert_eq!(too_long(&tree), ["b.rs", "d.tsx"].map(complaint));
}

#[test]
fn large_files_are_found() {
    let large = "x".repeat(1024 * 1024 + 1);
    assert_eq!(too_large(&Tree::of(&[("a.bin", &large), ("b", "")])), ["a.bin has 1048577 bytes"]);
}

#[test]
fn meaningless_names_are_found_in_any_part_of_a_path() {
    let bad = ["src/utils.rs", "src/helpers/a.rs", "raft/src/new_queue.rs", "src/a/types.rs"];
    let files: Vec<(&str, &str)> = bad.iter().map(|path| (*path, "")).collect();
    assert_eq!(with_vague_names(&Tree::of(&files)).len(), bad.len());
    assert!(with_vague_names(&Tree::of(&[("src/news.rs", ""), ("docs/types.md", "")])).is_empty());
}
