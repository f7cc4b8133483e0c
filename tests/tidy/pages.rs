//! Checks that the documentation is easy to find one's way in, and that the pages for users stay short.

use super::tree::Tree;

const INDEX: &str = "docs/README.md";

/// Most words in all pages for users, as `wc -w` counts them. The documentation of version 0.2.0 had this many.
const WORDS_MAX: usize = 58_000;

/// Most lines of the README, so that it fits a screen.
const README_LINES_MAX: usize = 50;

fn is_page(path: &str) -> bool {
    path.starts_with("docs/") && path.ends_with(".md") && !path.starts_with("docs/adr/")
}

fn is_for_users(path: &str) -> bool {
    let is_internal = path == "docs/architecture.md" || path.starts_with("docs/internals/");
    path == "README.md" || (is_page(path) && !is_internal)
}

/// Finds pages to which the index has no link. The runbooks have an index of their own.
pub(crate) fn unlisted(tree: &Tree) -> Vec<String> {
    let index = tree.texts(|path| path == INDEX).next().map_or("", |(_, text)| text);
    let pages = tree.texts(|path| is_page(path) && path != INDEX && !path.starts_with("docs/runbooks/"));
    let unlisted = pages.filter(|(path, _)| !index.contains(&format!("]({})", path.trim_start_matches("docs/"))));
    unlisted.map(|(path, _)| format!("{path} needs a link in {INDEX}")).collect()
}

pub(crate) fn over_budget(tree: &Tree) -> Vec<String> {
    let words: usize = tree.texts(is_for_users).map(|(_, text)| text.split_whitespace().count()).sum();
    let lines: usize = tree.texts(|path| path == "README.md").map(|(_, text)| text.lines().count()).sum();
    let budgets = [("words for users", words, WORDS_MAX), ("lines in README.md", lines, README_LINES_MAX)];
    let exceeded = budgets.into_iter().filter(|(_, count, max)| count > max);
    exceeded.map(|(what, count, max)| format!("there are {count} {what}, more than {max}")).collect()
}

#[test]
fn pages_without_a_link_in_the_index_are_found() {
    let tree =
        Tree::of(&[(INDEX, "[a](guides/a.md)"), ("docs/guides/a.md", ""), ("docs/a.md", ""), ("docs/adr/b.md", "")]);
    assert_eq!(unlisted(&tree), ["docs/a.md needs a link in docs/README.md"]);
}

#[test]
fn only_the_pages_for_users_count_against_the_budget() {
    let full = "word ".repeat(WORDS_MAX);
    let exceeded = |path| over_budget(&Tree::of(&[("README.md", &full), (path, "more")])).len();
    assert_eq!(exceeded("docs/runbooks/a.md"), 1);
    assert_eq!(exceeded("docs/internals/a.md"), 0);
    assert_eq!(over_budget(&Tree::of(&[("README.md", &"\n".repeat(README_LINES_MAX + 1))])).len(), 1);
}
