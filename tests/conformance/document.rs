//! Prints the result of each row (requirement) of the conformance checklist, and checks that the generated part of
//! `docs/internals/conformance.md` is up to date.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::Results;
use crate::row::{GROUPS, Proof, ROWS, Row};

const BEGIN: &str = "<!-- made from the code: make fix -->\n";
const END: &str = "<!-- end -->";

/// The result of a row that names the tests of other rows or suites. This suite does not claim that they pass.
const COVERED: &str = "covered by";

/// Returns the result of a row.
fn result(row: &Row, results: &Results) -> &'static str {
    match row.proof {
        Proof::Open(_) => "open",
        Proof::Elsewhere { .. } => COVERED,
        // a test that was filtered out of this run counts as passing
        Proof::Test { name, .. } => match results.get(name) {
            Some(false) => "fails",
            Some(true) | None => "passes",
        },
    }
}

/// Returns a table for the terminal with every row that was run, is covered by other tests, or is open.
pub(crate) fn table(rows: &[Row], results: &Results) -> String {
    let mut text = String::from("\nrow    result\n");
    for row in rows {
        let tests = match row.proof {
            Proof::Test { name, .. } if !results.contains_key(name) => continue,
            Proof::Test { .. } | Proof::Open(_) => String::new(),
            Proof::Elsewhere { names, .. } => format!(" {}", names.join(", ")),
        };
        line(&mut text, format_args!("C-{:03}  {}{tests}", row.id, result(row, results)));
    }
    text
}

fn line(text: &mut String, line: std::fmt::Arguments<'_>) {
    writeln!(text, "{line}").expect("writing to a String cannot fail");
}

/// Returns the generated part of the document.
fn generate_part(rows: &[Row], results: &Results) -> String {
    let count = |word: &str| rows.iter().filter(|row| result(row, results) == word).count();
    let [passing, failing, covered, open] = ["passes", "fails", COVERED, "open"].map(count);
    let mut text = format!(
        "\n{ROWS} rows: {passing} pass, {failing} fail, {covered} are covered by other tests, {open} are open.\n"
    );
    for (at, (letter, first, title)) in GROUPS.iter().enumerate() {
        let end = GROUPS.get(at + 1).map_or(ROWS + 1, |next| next.1);
        line(&mut text, format_args!("\n### {letter}. {title}\n"));
        line(&mut text, format_args!("| row | requirement | strength | result | test, or why it is open |"));
        line(&mut text, format_args!("|---|---|---|---|---|"));
        for row in rows.iter().filter(|row| (*first..end).contains(&row.id)) {
            let evidence = match row.proof {
                Proof::Test { name, .. } => format!("`{name}`"),
                Proof::Elsewhere { file, names } => format!("`{file}`: {}", names.join(", ")),
                Proof::Open(reason) => reason.to_owned(),
            };
            line(
                &mut text,
                format_args!(
                    "| C-{:03} | {} | {} | {} | {evidence} |",
                    row.id,
                    row.text,
                    row.strength,
                    result(row, results)
                ),
            );
        }
    }
    text.push('\n');
    text
}

/// Checks that the document is current, or updates it if `AMPORA_REWRITE` is set.
pub(crate) fn check_or_update(rows: &[Row], results: &Results) -> Result<(), String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/internals/conformance.md");
    let document = fs::read_to_string(&path).map_err(|error| error.to_string())?;
    let current = replace_generated_part(&document, &generate_part(rows, results))
        .ok_or("docs/internals/conformance.md has lost its marks")?;
    if document == current {
        Ok(())
    } else if std::env::var_os("AMPORA_REWRITE").is_some() {
        fs::write(&path, current).map_err(|error| error.to_string())
    } else {
        Err("docs/internals/conformance.md is not what the rows say; run `make fix`".to_owned())
    }
}

/// Returns the document with an updated generated part, or `None` if the `BEGIN` or `END` marker is missing.
fn replace_generated_part(document: &str, part: &str) -> Option<String> {
    let (before, rest) = document.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}{part}{END}{after}"))
}
