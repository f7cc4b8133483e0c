//! Checks that the documentation is easy to find one's way in, and that the pages for users stay short.

use super::tree::Tree;

const INDEX: &str = "docs/README.md";

/// Most words in all pages for users, as `wc -w` counts them. The documentation of version 0.3.0 had this many.
const WORDS_MAX: usize = 52_000;

/// Most lines of the README, so that it fits a screen.
const README_LINES_MAX: usize = 50;

/// Most guides, and most terms in the glossary.
const TOPICS_MAX: usize = 20;

/// Words that the glossary has replaced. Names of fields and the like may still have them, between backticks.
const GONE: &str = "release, releases, way back, pace, standing plan, batch, batches, revert, reverted, quarantine, \
                    quarantined, quarantines, lift, settled, dispatch, dispatches";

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
    let guides = tree.texts(|path| path.starts_with("docs/guides/")).count();
    let glossary = tree.texts(|path| path == "docs/glossary.md").flat_map(|(_, text)| text.lines());
    let terms = glossary.filter(|line| line.starts_with("| ")).skip(1).count();
    let budgets = [
        ("words for users", words, WORDS_MAX),
        ("lines in README.md", lines, README_LINES_MAX),
        ("guides", guides, TOPICS_MAX),
        ("terms in the glossary", terms, TOPICS_MAX),
    ];
    let exceeded = budgets.into_iter().filter(|(_, count, max)| count > max);
    exceeded.map(|(what, count, max)| format!("there are {count} {what}, more than {max}")).collect()
}

/// Finds replaced words, and links to the code's vocabulary, in the handwritten prose of the pages for users.
pub(crate) fn with_words_of_the_code(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in tree.texts(|path| is_for_users(path) && path != INDEX) {
        let written = text.split("<!-- made from the code").next().unwrap_or_default().to_lowercase();
        let outside_code = written.split("```").step_by(2).flat_map(|part| part.split('`').step_by(2));
        let words = outside_code.flat_map(str::split_whitespace).filter(|word| !word.contains("://"));
        let words: Vec<_> = words.map(|word| word.trim_matches(|c: char| !c.is_alphanumeric())).collect();
        let prose = format!(" {} ", words.join(" "));
        let gone = GONE.split(", ").filter(|word| prose.contains(&format!(" {word} ")));
        let link = ["vocabulary.md"].into_iter().filter(|page| written.contains(page));
        found.extend(gone.chain(link).map(|word| format!("{path} has `{word}`")));
    }
    found
}

#[test]
fn words_of_the_code_are_found_in_prose_for_users() {
    let found = |path, text| with_words_of_the_code(&Tree::of(&[(path, text)])).len();
    assert_eq!(found("docs/a.md", "*Revert* it by the way\nback, see [this](internals/vocabulary.md)."), 3);
    assert_eq!(found("docs/a.md", "The space of `pace`.\n```\nbatch\n```\n<!-- made from the code --> lift"), 0);
    assert_eq!(found("docs/internals/a.md", "a release"), 0);
}

#[test]
fn too_many_guides_and_terms_are_found() {
    for (count, problems) in [(TOPICS_MAX, 0), (TOPICS_MAX + 1, 2)] {
        let glossary = format!("| term |\n|---|\n{}", "| a |\n".repeat(count));
        let mut files = vec![("docs/guides/a.md", ""); count];
        files.push(("docs/glossary.md", &glossary));
        assert_eq!(over_budget(&Tree::of(&files)).len(), problems);
    }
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
