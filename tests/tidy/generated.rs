//! Checks that documents that are generated from the code are current.
//!
//! The generated part lies between two markers.
//!
//! Set `AMPORA_REWRITE` to update them, as `make fix` does.

use std::fs;
use std::path::Path;

use super::tree::root;

const BEGIN: &str = "<!-- made from the code: make fix -->\n";
const END: &str = "<!-- end -->";

/// Returns the document with an updated generated part, or `None` if the markers are missing.
fn rewritten(document: &str, part: &str) -> Option<String> {
    let (before, rest) = document.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}{part}{END}{after}"))
}

fn check(path: &str, part: &str) {
    let path = root().join(path);
    let document = fs::read_to_string(&path).expect("a readable document");
    let current = rewritten(&document, part).unwrap();
    if document != current {
        rewrite_or_fail(&path, current.as_bytes());
    }
}

/// Rewrites an outdated file if `AMPORA_REWRITE` is set, and fails the test otherwise.
fn rewrite_or_fail(path: &Path, current: &[u8]) {
    if std::env::var_os("AMPORA_REWRITE").is_some() {
        fs::write(path, current).expect("a writable document");
    } else {
        panic!("the generated part of {} is outdated; run `make fix`", path.display());
    }
}

#[test]
fn configuration_reference_is_current() {
    check("docs/reference/settings.md", &ampora_base::config::format_key_reference());
}

#[test]
fn rest_reference_is_current() {
    check("docs/reference/rest.md", &ampora_api::reference());
}

#[test]
fn error_codes_are_current() {
    check("docs/reference/errors.md", &ampora_api_types::problem::reference());
}

#[test]
fn the_generated_part_is_replaced_and_the_rest_is_kept() {
    let document = format!("head\n{BEGIN}old{END}\ntail\n");
    let current = format!("head\n{BEGIN}new\n{END}\ntail\n");
    assert_eq!(rewritten(&document, "new\n"), Some(current));
    assert_eq!(rewritten("no marks", "new"), None);
}
