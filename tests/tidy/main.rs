//! Rules that the compiler cannot check: allowed imports, the start and size of files, marks of unfinished work,
//! the format of documents, and whether generated documents are current.
//!
//! The checks only read the repository, unless `AMPORA_REWRITE` is set. Generated documents are then rewritten.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod alerts;
mod code;
mod dashboard;
mod documents;
mod files;
mod generated;
mod imports;
mod layers;
mod manifests;
mod pages;
mod release;
mod style;
mod suites;
mod tree;
mod words;

use tree::Tree;

/// Checks the repository. Returns the problems.
type Check = fn(&Tree) -> Vec<String>;

/// All checks with the names that a failure prints.
const CHECKS: &[(&str, Check)] = &[
    ("every source file starts with a description", files::without_description),
    ("files stay small", files::too_large),
    ("modules have descriptive names", files::with_vague_names),
    ("modules use only allowed imports", imports::misplaced),
    ("the protocol performs no I/O", imports::io_in_the_protocol),
    ("long-lived tasks are supervised", imports::unsupervised),
    ("a node uses only cluster time", imports::reading_the_wall_clock),
    ("product code is plain Rust", style::hard_to_read),
    ("public items are documented", style::undocumented),
    ("modules import in one direction", layers::violations),
    ("crates match the diagram of the architecture", manifests::against_the_diagram),
    ("crates have only allowed dependencies", manifests::rule_violations),
    ("pinned dependencies have exact versions", manifests::inexact_versions),
    ("mutants are disabled by default", manifests::mutants),
    ("a command runs every test", suites::never_run),
    ("there are no marks of unfinished work", words::unfinished),
    ("decisions have the required format", documents::malformed_decisions),
    ("the index lists every decision", documents::unlisted_decisions),
    ("the changelog has the required format", documents::malformed_changelog),
    ("links between documents work", documents::dead_links),
    ("links to the dashboard work", dashboard::dead_links),
    ("the index lists every page", pages::unlisted),
    ("the pages for users have the users' words", pages::with_words_of_the_code),
    ("alerts use existing metrics", alerts::on_unknown_metrics),
];

#[test]
fn tree_is_tidy() {
    let tree = Tree::read();
    let mut problems = Vec::new();
    for (name, check) in CHECKS {
        problems.extend(check(&tree).into_iter().map(|found| format!("{name}: {found}")));
    }
    assert!(problems.is_empty(), "{} problems\n{}", problems.len(), problems.join("\n"));
}
