//! Checks the format and the index of decisions, the format of the changelog, and the links between documents.

use super::tree::Tree;

const DECISION_PARTS: [&str; 5] = ["## Context", "## Decision", "## Consequences", "## Alternatives", "## Log"];

const DECISION_INDEX: &str = "docs/adr/README.md";

const DECISION_STATUSES: [&str; 3] = ["accepted", "amended", "superseded"];

const CHANGELOG_PARTS: [&str; 3] = ["### Safety and performance", "### Features", "### Internals"];

/// Returns the path and the text of each decision record.
fn decisions(tree: &Tree) -> impl Iterator<Item = (&str, &str)> {
    tree.texts(|path| path.starts_with("docs/adr/") && path != DECISION_INDEX)
}

pub(crate) fn malformed_decisions(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in decisions(tree) {
        let name = path.trim_start_matches("docs/adr/");
        if !is_dated(name) {
            found.push(format!("{path} is not named YYYY-MM-DD-what-was-decided.md"));
        }
        let parts: Vec<&str> = text.lines().filter(|line| line.starts_with("## ")).collect();
        if parts != DECISION_PARTS {
            found.push(format!("{path} has the parts {parts:?}, not {DECISION_PARTS:?}"));
        }
    }
    found
}

pub(crate) fn unlisted_decisions(tree: &Tree) -> Vec<String> {
    let index = tree.texts(|path| path == DECISION_INDEX).next().map_or("", |(_, text)| text);
    let is_listed = |path: &str| {
        let name = path.trim_start_matches("docs/adr/");
        DECISION_STATUSES.iter().any(|status| index.contains(&format!("]({name}) | {status} |")))
    };
    let unlisted = decisions(tree).filter(|(path, _)| !is_listed(path));
    unlisted
        .map(|(path, _)| format!("{path} needs a row in {DECISION_INDEX} with one of {DECISION_STATUSES:?}"))
        .collect()
}

fn is_dated(name: &str) -> bool {
    let (date, slug) = name.split_at_checked(11).unwrap_or((name, ""));
    let is_date_char = |(at, c): (usize, char)| match at {
        4 | 7 | 10 => c == '-',
        _ => c.is_ascii_digit(),
    };
    let is_slug = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let slug = slug.strip_suffix(".md").unwrap_or_default();
    date.len() == 11 && date.chars().enumerate().all(is_date_char) && !slug.is_empty() && slug.chars().all(is_slug)
}

pub(crate) fn malformed_changelog(tree: &Tree) -> Vec<String> {
    let Some((path, text)) = tree.texts(|path| path == "CHANGELOG.md").next() else {
        return vec!["CHANGELOG.md is missing".to_owned()];
    };
    let mut found = Vec::new();
    let mut last_part = None;
    for (index, line) in text.lines().enumerate() {
        let location = format!("{path}:{}", index + 1);
        if line.starts_with("## ") {
            last_part = None;
        } else if line.starts_with("### ") {
            let part = CHANGELOG_PARTS.iter().position(|part| *part == line);
            if part.is_none() || part <= last_part {
                found.push(format!("{location}: `{line}` is not one of {CHANGELOG_PARTS:?} in this order"));
            }
            last_part = part;
        } else if line.starts_with("- ") && last_part.is_none() {
            found.push(format!("{location}: an entry belongs to none of {CHANGELOG_PARTS:?}"));
        }
    }
    found
}

pub(crate) fn dead_links(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in tree.texts(|path| path.ends_with(".md")) {
        for (index, line) in text.lines().enumerate() {
            for target in links(line).filter(|target| !target_exists(tree, path, target)) {
                found.push(format!("{path}:{}: {target} does not exist", index + 1));
            }
        }
    }
    found
}

fn links(line: &str) -> impl Iterator<Item = &str> {
    line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0))
}

fn target_exists(tree: &Tree, from: &str, target: &str) -> bool {
    if target.contains("://") {
        return true;
    }
    let (target, anchor) = target.split_once('#').unwrap_or((target, ""));
    let mut at: Vec<&str> = from.split('/').collect();
    if !target.is_empty() {
        at.pop();
    }
    for part in target.split('/').filter(|part| !part.is_empty() && *part != ".") {
        if part != ".." {
            at.push(part);
        } else if at.pop().is_none() {
            return false;
        }
    }
    let path = at.join("/");
    if anchor.is_empty() {
        return tree.has(&path);
    }
    tree.texts(|other| other == path).any(|(_, text)| anchors(text).any(|other| other == anchor))
}

/// Returns the names by which links refer to the headings of a document.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    let prose = text.split("```").step_by(2).flat_map(str::lines);
    prose.filter(|line| line.starts_with('#')).map(|line| {
        let heading = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
    })
}

#[test]
fn malformed_decisions_are_found() {
    let good = DECISION_PARTS.join("\n\n");
    let swapped = "## Decision\n## Context\n## Consequences\n## Alternatives\n## Log\n";
    let tree = |path: &str, text: &str| malformed_decisions(&Tree::of(&[(path, text)])).len();
    assert_eq!(tree("docs/adr/2026-11-24-a-choice.md", &good), 0);
    assert_eq!(tree("docs/adr/2026-11-24-a-choice.md", swapped), 1);
    for name in ["0001-choice.md", "2026-11-24.md", "2026-11-24-A.md", "2026-1-24-a.md"] {
        assert_eq!(tree(&format!("docs/adr/{name}"), &good), 1, "{name}");
    }
}

#[test]
fn decisions_without_a_row_and_a_status_are_found() {
    let unlisted = |index| unlisted_decisions(&Tree::of(&[(DECISION_INDEX, index), ("docs/adr/a.md", "")])).len();
    assert_eq!(unlisted("| [A](a.md) | accepted | Text. |"), 0);
    assert_eq!(unlisted("| [A](a.md) | | Text. |"), 1);
    assert_eq!(unlisted("| [B](b.md) | superseded | See [A](a.md). |"), 1);
}

#[test]
fn a_malformed_changelog_is_found() {
    let lines = |text: &str| malformed_changelog(&Tree::of(&[("CHANGELOG.md", text)])).len();
    assert_eq!(lines("## 1\n### Safety and performance\n- a\n### Internals\n- b\n## 0\n### Features\n- c\n"), 0);
    assert_eq!(lines("## 1\n### Features\n### Safety and performance\n"), 1);
    assert_eq!(lines("## 1\n### Fixes\n"), 1);
    assert_eq!(lines("## 1\n- stray\n"), 1);
    assert_eq!(malformed_changelog(&Tree::default()), ["CHANGELOG.md is missing"]);
}

#[test]
fn dead_links_are_found() {
    let text = "[a](b.md) [c](../README.md#part) [d](https://x.example/y) [e](gone.md) [f](adr/)\n";
    let tree = Tree::of(&[("docs/a.md", text), ("docs/b.md", ""), ("README.md", "# Part"), ("docs/adr/x", "")]);
    assert_eq!(dead_links(&tree), ["docs/a.md:1: gone.md does not exist"]);
}

#[test]
fn links_to_missing_headings_are_found() {
    let text = "## 2. A node's `key`\n[a](#2-a-nodes-key) [b](a.md#comment)\n```\n# comment\n```\n";
    assert_eq!(dead_links(&Tree::of(&[("a.md", text)])), ["a.md:2: a.md#comment does not exist"]);
}
