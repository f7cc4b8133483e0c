//! Checks that the index links to every page, and that the pages for users keep to the terms of the glossary.

use super::tree::Tree;

const INDEX: &str = "docs/README.md";

/// Words that the glossary has replaced. Names of fields and the like may still have them, between backticks.
const GONE: &str = "release, releases, way back, pace, standing plan, batch, batches, quarantine, \
                    quarantined, quarantines, lift, settled";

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
    assert_eq!(found("docs/a.md", "*Lift* it by the way\nback, see [this](internals/vocabulary.md)."), 3);
    assert_eq!(found("docs/a.md", "The space of `pace`.\n```\nbatch\n```\n<!-- made from the code --> lift"), 0);
    assert_eq!(found("docs/internals/a.md", "a release"), 0);
}

#[test]
fn pages_without_a_link_in_the_index_are_found() {
    let tree =
        Tree::of(&[(INDEX, "[a](guides/a.md)"), ("docs/guides/a.md", ""), ("docs/a.md", ""), ("docs/adr/b.md", "")]);
    assert_eq!(unlisted(&tree), ["docs/a.md needs a link in docs/README.md"]);
}
