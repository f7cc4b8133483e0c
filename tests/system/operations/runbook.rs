//! Runs the commands of a page in `docs/runbooks`, exactly as they are written.

use std::collections::VecDeque;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::AMPORA;

const PAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/runbooks");

/// The code blocks of a page that have not run yet. Dropping a runbook with blocks left fails the test.
pub(super) struct Runbook {
    blocks: VecDeque<String>,
    variables: Vec<(String, String)>,
}

impl Runbook {
    /// Reads a page. `variables` are the shell variables that the page asks the operator to set.
    pub(super) fn open(name: &str, variables: &[(&str, &str)]) -> Self {
        let page = fs::read_to_string(Path::new(PAGES).join(name)).unwrap();
        assert!(!page.contains("`ampora "), "{name} has a command outside of a block");
        let blocks = page.split("```").skip(1).step_by(2);
        Self {
            blocks: blocks.map(|block| block.strip_prefix("sh\n").unwrap().to_owned()).collect(),
            variables: variables.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
        }
    }

    /// Runs the next block on the node in `home`. Returns its output, which must contain the expected texts.
    pub(super) fn run(&mut self, home: &Path, expected: &[&str]) -> String {
        let block = self.blocks.pop_front().unwrap();
        let script = block.replace("# exits with 1", "&& exit 9 || test $? = 1");
        let programs = AMPORA.path().parent().unwrap();
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let (code, printed) = super::output(
            Command::new("sh")
                .args(["-euc", &script])
                .current_dir(home)
                .stdin(Stdio::null())
                .env_clear()
                .env("PATH", path)
                .env("AMPORA_NODE__DATA_DIR", "data")
                .envs(self.variables.clone()),
        );
        assert_eq!(code, Some(0), "{block}{printed}");
        for text in expected {
            assert!(printed.contains(text), "`{text}` is missing:\n{block}{printed}");
        }
        printed
    }
}

impl Drop for Runbook {
    fn drop(&mut self) {
        assert!(self.blocks.is_empty() || std::thread::panicking(), "not run: {:?}", self.blocks);
    }
}

/// Returns whether Rust source opens the runbook `name` outside of its comments.
fn opens(source: &str, name: &str) -> bool {
    let lines = source.lines().map(|line| line.split_once("//").map_or(line, |(code, _)| code));
    let code: String = lines.flat_map(str::split_whitespace).collect();
    let mut outside_blocks = code.split("*/").map(|part| part.split_once("/*").map_or(part, |(code, _)| code));
    outside_blocks.any(|code| code.contains(&format!("Runbook::open(\"{name}\"")))
}

#[test]
fn every_page_is_listed_and_has_a_test() {
    let index = include_str!("../../../docs/runbooks/README.md");
    let tests = [include_str!("backups.rs"), include_str!("recovery.rs"), include_str!("situations.rs")];
    let names = fs::read_dir(PAGES).unwrap().map(|page| page.unwrap().file_name().into_string().unwrap());
    for name in names.filter(|name| name != "README.md") {
        assert!(index.contains(&format!("]({name})")), "the index has no link to {name}");
        assert!(tests.iter().any(|source| opens(source, &name)), "no test opens {name}");
    }
}

#[test]
fn a_mention_of_a_page_is_not_a_test() {
    let call = "Runbook::open(\"a.md\", &[]);";
    assert!(opens(&format!("/* first */ {call} // last"), "a.md"));
    for mention in [format!("// {call}"), format!("/*\n{call}\n*/"), "let page = \"a.md\";".to_owned()] {
        assert!(!opens(&mention, "a.md"), "{mention}");
    }
}
