//! Checks that Ampora accepts the same YAML as go-yaml, the parser that collectors use. The inputs are randomly mutated
//! collector configurations.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Stdio};

use ampora_collector::yaml::{self, YamlSummary};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::clients::build;

/// Default number of mutated files. `AMPORA_YAML_FILES` overrides it.
const FILES: u64 = 600;
/// Number of differences that are printed.
const PRINTED_MAX: usize = 10;
const SEEDS: [&str; 3] = [
    include_str!("../../interop/yaml/connectors.yaml"),
    include_str!("../../interop/yaml/gateway.yaml"),
    include_str!("../../interop/yaml/logs.yaml"),
];
/// Texts that are inserted into files.
const FRAGMENTS: &[&str] = &[
    "\t",
    " ",
    "  ",
    "\n",
    "\r",
    "\r\n",
    ":",
    ": ",
    "- ",
    "-",
    "?",
    "? ",
    "#",
    " #",
    "\"",
    "'",
    "[",
    "]",
    "{",
    "}",
    ",",
    "&a ",
    "*a",
    "<<: *a",
    "<<: ",
    "!x ",
    "!!int ",
    "!!str ",
    "!!binary ",
    "!!null ",
    "!!map ",
    "|",
    "|-",
    ">",
    ">+2",
    "|2\n",
    "---",
    "\n---\n",
    "\n...\n",
    "%YAML 1.1\n",
    "%TAG ! x:\n",
    "@",
    "`",
    "~",
    "null",
    "\u{feff}",
    "\u{85}",
    "\u{2028}",
    "\0",
    "\u{7f}",
    "\u{1}",
    "ä",
    "\\",
    "\\u00e4",
    "1: 2\n",
    "true",
    "0x1",
    "1.5",
    "2001-01-01",
    "${env:X}",
    "$",
    "%",
    "=",
    "<<",
    "a: &a {b: 1}\n",
    "\u{a0}",
];

#[test]
fn the_yaml_check_agrees_with_the_parser_of_collectors() {
    let count = std::env::var("AMPORA_YAML_FILES");
    let count = count.map_or(FILES, |count| count.parse().unwrap());
    let mut files: Vec<Vec<u8>> = SEEDS.iter().map(|seed| seed.as_bytes().to_vec()).collect();
    files.extend((0..count).map(mutated_seed));
    let verdicts = collector_verdicts(&files);
    let mut verdict_counts = BTreeMap::new();
    let mut differences = Vec::new();
    for (at, (file, verdict)) in files.iter().zip(&verdicts).enumerate() {
        let ours = yaml::read(file);
        let outcome = verdict.split(' ').next().unwrap_or_default();
        *verdict_counts.entry(outcome).or_insert(0) += 1;
        if (outcome == "refused") != ours.is_err() && !is_tolerated(file, ours.as_ref().ok()) {
            differences.push(format!("{at}: a collector says {verdict}, the check {ours:?}"));
        }
    }
    assert_eq!(verdicts.len(), files.len());
    assert!(verdict_counts["read"] > count / 10 && verdict_counts["refused"] > count / 10, "{verdict_counts:?}");
    let examples = differences.iter().take(PRINTED_MAX).cloned().collect::<Vec<_>>();
    assert!(differences.is_empty(), "{} of {count} differ:\n{}", differences.len(), examples.join("\n"));
}

#[test]
fn the_yaml_check_knows_the_same_escapes_as_the_parser_of_collectors() {
    let single = ('\t'..='\u{a0}').chain(['\u{2028}', '\u{2029}', '\u{feff}']).map(String::from);
    let codes =
        ["x41", "x4", "xff", "u00e4", "u00e", "ud800", "ud83d\\ude00", "U0001f600", "U00110000", "\\/", "\\'", "\\\\/"];
    let escapes = single.chain(codes.map(String::from));
    let quoted = |escape| ["\"", "'", ""].map(|quote| format!("a: {quote}b\\{escape} c{quote}\n").into_bytes());
    let files: Vec<_> = escapes.flat_map(quoted).collect();
    let verdicts = collector_verdicts(&files);
    assert_eq!(verdicts.len(), files.len());
    for (file, verdict) in files.iter().zip(verdicts) {
        let ours = yaml::read(file);
        assert_eq!(ours.is_err(), verdict.starts_with("refused"), "{}: {verdict}, {ours:?}", file.escape_ascii());
    }
}

/// Returns whether the parsers may disagree on a file, because it uses YAML features that real collector configurations
/// do not use.
fn is_tolerated(file: &[u8], ours: Option<&YamlSummary>) -> bool {
    let text = String::from_utf8_lossy(file);
    // Our parser detects fewer mismatches between an explicit type tag and its value.
    let has_tags = text.contains("!!binary") || text.contains("!!null") || text.contains("!!map");
    // After the first document, go-yaml scans only two tokens, while our parser continues to the next document.
    let has_more_documents = ours.is_some_and(|ours| ours.has_more_documents);
    let marker = |line: &str| line.starts_with("---") || line.starts_with("...") || line.starts_with('%');
    let has_marker = text.lines().skip(2).any(marker);
    // Our parser checks all characters in advance, while go-yaml never reads those after the first document.
    let has_control = text.contains(['\0', '\u{1}', '\u{7f}']);
    has_tags || has_more_documents || has_marker || has_control
}

/// Returns one of the seeds with one or two random changes.
fn mutated_seed(number: u64) -> Vec<u8> {
    let mut random = StdRng::seed_from_u64(number);
    let mut text = SEEDS[random.random_range(0..SEEDS.len())].as_bytes().to_vec();
    for _ in 0..random.random_range(1..=2) {
        let at = random.random_range(0..=text.len());
        let piece = FRAGMENTS[random.random_range(0..FRAGMENTS.len())].bytes();
        match random.random_range(0..7) {
            0 | 1 => drop(text.splice(at..at, piece)),
            2 => {
                let end = text.len().min(at + piece.len());
                drop(text.splice(at..end, piece));
            }
            3 => {
                let end = text.len().min(at + random.random_range(1..9));
                drop(text.drain(at..end));
            }
            4 => text.truncate(at),
            change => {
                let mut lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').collect();
                if lines.is_empty() {
                    continue;
                }
                let line = lines.remove(random.random_range(0..lines.len()));
                if change == 5 {
                    lines.insert(random.random_range(0..=lines.len()), line);
                }
                text = lines.concat();
            }
        }
    }
    text
}

fn collector_verdicts(files: &[Vec<u8>]) -> Vec<String> {
    let program = build("yaml-reader").join("yaml-reader");
    let mut reader = Command::new(program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = reader.stdin.take().unwrap();
    let mut framed = Vec::new();
    for file in files {
        framed.extend(u32::try_from(file.len()).unwrap().to_be_bytes());
        framed.extend(file);
    }
    let writer = std::thread::spawn(move || input.write_all(&framed).unwrap());
    let output = reader.wait_with_output().unwrap();
    writer.join().unwrap();
    assert!(output.status.success());
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(str::to_owned).collect()
}
