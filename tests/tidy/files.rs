//! Checks that source files start with a description, and that files are neither too large nor vaguely named.

use super::tree::Tree;

/// Largest size of any file, so that cloning the repository stays fast.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Module names that do not describe the content.
const VAGUE_NAMES: [&str; 7] = ["util", "utils", "helpers", "common", "misc", "manager", "types"];

pub(crate) fn without_description(tree: &Tree) -> Vec<String> {
    let lacking = tree.rust().filter(|(_, text)| !text.starts_with("//! "));
    lacking.map(|(path, _)| format!("{path} does not start with `//! `")).collect()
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
