//! Limits, canonical encoding and hash of configuration files.
//!
//! Numbers such as C-120 refer to the checklist in `docs/internals/conformance.md`.

use proptest::prelude::*;

use super::*;

fn file(name: &str, content_type: &str, body: &[u8]) -> File {
    File { name: name.to_owned(), content_type: content_type.to_owned(), body: Bytes::copy_from_slice(body) }
}

fn files(list: &[(&str, &str, &[u8])]) -> Files {
    Files::new(list.iter().map(|(name, content_type, body)| file(name, content_type, body)).collect()).unwrap()
}

/// C-120: agents report the hash back to the server, so the way it is computed must never change.
#[test]
fn the_hash_of_known_files_never_changes() {
    let hash = hash(&files(&[("", "text/yaml", b"receivers: {}\n")]));
    let hex: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, EXPECTED_HASH);
}

/// Computed independently with `sha256`, as the documentation of [`hash`] describes.
const EXPECTED_HASH: &str = "953e239a6eea924f6c57b36fcc5dcc31735078bdc960cecc4f96eed5a3a5d744";

/// C-120.
#[test]
fn every_part_of_a_file_affects_the_hash() {
    let base = hash(&files(&[("a", "x", b"1"), ("b", "x", b"2")]));
    let reordered = hash(&files(&[("b", "x", b"2"), ("a", "x", b"1")]));
    assert_eq!(base, reordered);
    for other in [
        files(&[("a", "x", b"2"), ("b", "x", b"1")]),
        files(&[("a", "x", b"1"), ("c", "x", b"2")]),
        files(&[("a", "y", b"1"), ("b", "x", b"2")]),
        files(&[("ax", "", b"1"), ("b", "x", b"2")]),
        files(&[("a", "x", b"1")]),
        Files::default(),
    ] {
        assert_ne!(base, hash(&other));
    }
}

#[test]
fn limits_are_exact() {
    let empty_files = |count: usize| (0..count).map(|n| file(&n.to_string(), "", b"")).collect();
    assert!(Files::new(empty_files(FILES_MAX)).is_ok());
    assert_eq!(Files::new(empty_files(FILES_MAX + 1)), Err(FilesError::TooMany));

    let with_body = |bytes: usize| Files::new(vec![file("a", "", &vec![b'x'; bytes]), file("b", "", b"y")]);
    assert!(with_body(BODY_BYTES_MAX - 1).is_ok());
    assert_eq!(with_body(BODY_BYTES_MAX), Err(FilesError::TooLarge));

    let with_name = |bytes: usize| Files::new(vec![file(&"n".repeat(bytes), "", b"")]);
    assert!(with_name(NAME_BYTES_MAX).is_ok());
    assert_eq!(with_name(NAME_BYTES_MAX + 1), Err(FilesError::NameTooLong));

    let with_type = |bytes: usize| Files::new(vec![file("", &"n".repeat(bytes), b"")]);
    assert!(with_type(CONTENT_TYPE_BYTES_MAX).is_ok());
    assert_eq!(with_type(CONTENT_TYPE_BYTES_MAX + 1), Err(FilesError::ContentTypeTooLong));
}

#[test]
fn a_name_can_be_empty_but_must_be_unique() {
    assert_eq!(files(&[("", "", b"")]).len(), 1);
    assert_eq!(Files::new(vec![file("a", "", b"1"), file("a", "", b"2")]), Err(FilesError::Duplicate("a".to_owned())));
}

#[test]
fn truncated_extended_or_unsorted_bytes_are_not_canonical() {
    let bytes = encode_files(&files(&[("a", "x", b"1"), ("b", "x", b"2")]));
    for cut in 0..bytes.len() {
        assert_eq!(decode_files(bytes.slice(..cut)), Err(FilesError::NotCanonical), "cut at {cut}");
    }
    let mut longer = bytes.to_vec();
    longer.push(0);
    assert_eq!(decode_files(Bytes::from(longer)), Err(FilesError::NotCanonical));
    // The header has 8 bytes and each file has 15, so this swaps the two files.
    let swapped = [&bytes[..8], &bytes[23..], &bytes[8..23]].concat();
    assert_eq!(decode_files(Bytes::from(swapped)), Err(FilesError::NotCanonical));
}

proptest! {
    #[test]
    fn files_round_trip_through_the_encoding(list in prop::collection::btree_map(".{0,9}", (".{0,9}", prop::collection::vec(any::<u8>(), 0..40)), 0..6)) {
        let files = Files::new(list.into_iter().map(|(name, (content_type, body))| file(&name, &content_type, &body)).collect()).unwrap();
        let bytes = encode_files(&files);
        prop_assert!(bytes.len() <= ENCODED_BYTES_MAX);
        prop_assert_eq!(decode_files(bytes).unwrap(), files);
    }

    #[test]
    fn any_bytes_are_decoded_or_rejected(bytes in prop::collection::vec(any::<u8>(), 0..200), has_magic in any::<bool>()) {
        let bytes = if has_magic { [MAGIC.as_slice(), &bytes].concat() } else { bytes };
        if let Ok(files) = decode_files(Bytes::from(bytes.clone())) {
            prop_assert_eq!(encode_files(&files), bytes);
        }
    }
}
