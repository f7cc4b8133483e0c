//! Checks that generated files are current: the OpAMP message types, and the documents that come from the code.
//!
//! The generated part of a document lies between two markers.
//!
//! Set `AMPORA_REWRITE` to update them, as `make fix` does.

use std::fs;
use std::path::Path;

use super::tree::root;

const BEGIN: &str = "<!-- made from the code: make fix -->\n";
const END: &str = "<!-- end -->";

/// The start of `proto/src/wire.rs`, before the generated code.
const WIRE_HEADER: &str = r#"//! The OpAMP message types. `make fix` generates this file from `opamp/opamp.proto`.

#![expect(clippy::doc_markdown, reason = "generated code; its comments are those of the schema")]

"#;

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
        fs::write(path, current).expect("a writable file");
    } else {
        panic!("the generated part of {} is outdated; run `make fix`", path.display());
    }
}

/// The types are committed, so that building the program needs no protobuf compiler.
#[test]
fn opamp_types_are_current() {
    let schemas = root().join("proto/opamp");
    let descriptors = protox::compile(["opamp.proto"], [schemas]).unwrap();
    let output = tempfile::tempdir().unwrap();
    prost_build::Config::new()
        .out_dir(output.path())
        .bytes(["."])
        .btree_map(["."])
        // These offers are large and rare. Inline, they would be copied with every reply.
        .boxed(".opamp.proto.v1.ServerToAgent.connection_settings")
        .boxed(".opamp.proto.v1.ServerToAgent.packages_available")
        .compile_fds(descriptors)
        .unwrap();
    let code = fs::read_to_string(output.path().join("opamp.proto.v1.rs")).unwrap();

    let path = root().join("proto/src/wire.rs");
    let current = format!("{WIRE_HEADER}{code}");
    if fs::read_to_string(&path).unwrap() != current {
        rewrite_or_fail(&path, current.as_bytes());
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
