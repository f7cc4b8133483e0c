//! Finds marks of unfinished work. The files of this suite contain them, and are not checked.

use super::code::lines_with;
use super::tree::Tree;

const UNFINISHED: [&str; 7] = ["TODO", "FIXME", "XXX", "HACK", "unimplemented!", "todo!", "#[ignore"];

/// This suite, and generated test inputs.
const EXEMPT: [&str; 2] = ["tests/tidy/", "tests/fuzz/corpus/"];

pub(crate) fn unfinished(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    let is_exempt = |path: &str| path.ends_with(".sum") || EXEMPT.iter().any(|prefix| path.starts_with(prefix));
    for (path, text) in tree.texts(|path| !is_exempt(path)) {
        for word in UNFINISHED {
            found.extend(lines_with(text, word).iter().map(|line| format!("{path}:{line}: `{word}`")));
        }
    }
    found
}

#[test]
fn unfinished_work_is_found_as_whole_words() {
    let text = "// TODO: later\nlet x = \"XXXX\";\ntodo!()\nautodoc\n#[ignore]\n#[ignore = \"slow\"]\n";
    let found = unfinished(&Tree::of(&[("src/a.rs", text), ("tests/tidy/a.rs", text)]));
    let lines = ["1: `TODO`", "3: `todo!`", "5: `#[ignore`", "6: `#[ignore`"];
    assert_eq!(found, lines.map(|line| format!("src/a.rs:{line}")));
}
