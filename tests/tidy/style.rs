//! Keeps product code plain to read, where no lint does. `CONTRIBUTING.md` has the rules.

use regex::Regex;

use crate::code::code_of;
use crate::tree::Tree;

/// The only file that the rules do not apply to, because it is generated.
const GENERATED: &str = "proto/src/wire.rs";

/// Each habit, with what to write instead.
const HABITS: [(&str, &str); 3] = [
    (r"\blet \([^()=]*,[^()=]*\) =\s+\(.*,", "bind one name in each `let`"),
    (r"\.(filter|take_if|take_while)\(\|_\|", "write the condition with `if`"),
    (r"\|&?it[|,:]|, it\|", "name the argument of the closure after what it is"),
];

/// Iterates over the files of the product, each without the module of tests at its end.
fn product_code(tree: &Tree) -> impl Iterator<Item = (&str, &str)> {
    let is_test = Regex::new(r"(/|_)(tests?|testing|study)(/|\.rs)").unwrap();
    let is_product = move |path: &str| {
        ["src/", "raft/", "storage/", "proto/"].iter().any(|folder| path.starts_with(folder))
            && !is_test.is_match(path)
            && path != GENERATED
    };
    let test_module = Regex::new(r"#\[cfg\(test\)\]\n(pub\S* )?mod \w+ \{").unwrap();
    let files = tree.rust().filter(move |(path, _)| is_product(path));
    files.map(move |(path, text)| (path, test_module.find(text).map_or(text, |found| &text[..found.start()])))
}

pub(crate) fn hard_to_read(tree: &Tree) -> Vec<String> {
    let habits = HABITS.map(|(pattern, advice)| (Regex::new(pattern).unwrap(), advice));
    let mut found = Vec::new();
    for (path, text) in product_code(tree) {
        let code = code_of(text);
        for (pattern, advice) in &habits {
            for habit in pattern.find_iter(&code) {
                found.push(format!("{path}:{}: {advice}", code[..habit.start()].matches('\n').count() + 1));
            }
        }
    }
    found
}

/// Finds public functions and types without a comment. A field or a variant needs one only if its name does not say all.
pub(crate) fn undocumented(tree: &Tree) -> Vec<String> {
    let item = Regex::new(r"^\s*pub (const |async )*(fn|struct|enum|trait|type|static|[A-Z_]+:) ?\w*").unwrap();
    let mut found = Vec::new();
    for (path, text) in product_code(tree) {
        let mut is_documented = false;
        for (number, line) in (1..).zip(text.lines()) {
            let trimmed = line.trim();
            if item.is_match(line) && !is_documented && !line.contains('$') {
                found.push(format!("{path}:{number}: a public item needs a comment"));
            }
            // Attributes, which may span lines, stand between a comment and its item.
            let ends_item = trimmed.is_empty() || trimmed.ends_with([';', '{', '}']);
            is_documented = trimmed.starts_with("///") || is_documented && !ends_item;
        }
    }
    found
}

#[test]
fn the_three_habits_are_found_in_product_code_only() {
    let dense = "let (a, b) = (x, y);\nvalue.filter(|_| flag);\nall.map(|it| it.name);\n";
    let plain =
        "let (a, b) = pair();\n// all.map(|it| it.name)\n#[cfg(test)]\nmod tests { fn f() { let (a, b) = (1, 2); } }";
    let tree = Tree::of(&[("src/a.rs", dense), ("src/a/tests.rs", dense), ("src/b.rs", plain)]);
    let places: Vec<_> = hard_to_read(&tree).iter().map(|line| line.split(": ").next().unwrap().to_owned()).collect();
    assert_eq!(places, ["src/a.rs:1", "src/a.rs:2", "src/a.rs:3"]);
}

#[test]
fn a_public_item_without_a_comment_is_found() {
    let code = "/// A.\n#[derive(Debug)]\npub struct A {\n    pub field: u8,\n}\n\npub fn b() {}\n";
    assert_eq!(undocumented(&Tree::of(&[("src/a.rs", code)])), ["src/a.rs:7: a public item needs a comment"]);
}
