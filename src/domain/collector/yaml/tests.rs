//! Tests of YAML parsing. The expected results are those of go-yaml, the parser that collectors use.

use super::*;

fn has_content(file: &str) -> bool {
    read(file.as_bytes()).expect(file).has_content
}

#[test]
fn empty_files_are_detected() {
    for empty in [
        "",
        " \n \n",
        "\u{feff}",
        "null",
        "~",
        "---",
        "---\n...\n",
        "# a comment\n",
        "{}",
        "---\n---\nreceivers: {a: }\n",
        "receivers:\nexporters:\n",
        "service: {}\nreceivers: []\n",
        "%YAML 1.1\n---\n",
        "!!null null",
    ] {
        assert!(!has_content(empty), "{empty:?}");
    }
    for file in ["a: 1", "receivers: {otlp: }", "\u{feff}a: b", "a: ''", "a: false", "a: 1\n---\n"] {
        assert!(has_content(file), "{file:?}");
    }
    for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        let utf16: Vec<u8> = "\u{feff}a: 1\n".encode_utf16().flat_map(to_bytes).collect();
        assert!(read(&utf16).unwrap().has_content);
    }
}

#[test]
fn accepts_files_that_collectors_accept() {
    for file in [
        "a: ${env:X:-y}\nb: \"${env:X}\"",
        "a: &a {b: 1}\nc: *a\nd: {<<: *a, b: 2}\ne: {<<: [*a, {f: 1}]}",
        "a: {1: x, true: y, ~: z, 1.5: w}",
        "a: !!binary aGk=\nb: !env X",
        "a: {grpc:, http:}\nb: [c:, d]",
        "a: http://host/?x=1\nb: \"[?]\"",
        "  a: 1\nb: 2\n",
        "a: 1\n---\n",
        "a: 1\r\nb: 2\r\n",
        "? a\n: 1",
        "a: b ? c\nd: [e]\nf:\n- ? g\n  : 1",
        "a: 1\n...\n",
        r#"{a: "it\'s", b: 'C:\', c: 'd\/e', f: g\/h, i: "j\\/k"}"#,
    ] {
        assert_eq!(read(file.as_bytes()).map(|parsed| parsed.has_content), Ok(true), "{file:?}");
    }
    assert!(read(b"a: 1\n---\nb: 2\n").unwrap().has_more_documents);
    assert!(!read(b"---\na: 1\n...\n").unwrap().has_more_documents);
}

#[test]
fn invalid_files_are_rejected_with_a_position() {
    for (file, line, column, message) in [
        ("a: 1\nb:\n  c: 1\n  d: 2\n  c: 3\n", 5, 3, "the key \"c\" is defined twice"),
        ("a: 1\n\"a\": 2\n", 2, 1, "the key \"a\" is defined twice"),
        ("a:\n\t- b\n", 2, 1, "found character that cannot start any token"),
        ("a: {<<: 1}\n", 1, 4, "`<<` needs a map"),
        ("a: *b\n", 1, 4, "unknown anchor"),
        ("1: a\n", 1, 1, "not a string"),
        ("hello\n", 1, 1, "a collector's configuration is a map"),
        ("- a\n", 1, 1, "a collector's configuration is a map"),
        ("a: 1\nb: 2\nc: d: e\n", 3, 5, "mapping values are not allowed"),
        ("%YAML 1.2\n---\na: 1\n", 1, 1, "YAML 1.1"),
        ("a: 1\n---\nb\nc: 1\n", 4, 2, "mapping values are not allowed"),
        ("a: [http://host/?x=1]\n", 1, 17, "did not find expected ',' or ']'"),
        ("a: [\n", 2, 1, "did not find expected node content"),
        ("a: [b ? ]\n", 1, 7, "did not find expected ',' or ']'"),
        (r#"a: "b\/c""#, 1, 6, "unknown escape character"),
        ("a: {[b]: 1}\n", 1, 5, "expected text as a key"),
    ] {
        let error = read(file.as_bytes()).expect_err(file);
        assert_eq!((error.line, error.column), (line, column), "{file:?}: {error}");
        assert!(error.message.contains(message), "{file:?}: {error}");
    }
    let error = read(b"a: 1\nb: \xff").expect_err("invalid UTF-8 should be rejected");
    assert_eq!((error.line, error.column), (2, 4));
    assert_eq!(read(&[0xff, 0xfe, b'a']).unwrap_err().message, "the bytes are not UTF-8");
}

#[test]
fn hostile_files_are_refused_early() {
    const SIZE: usize = 1024 * 1024;
    for fragment in ["[", "{", "{a: ", "[a, ", "- ", "? ", ": "] {
        let file = fragment.repeat(SIZE / fragment.len());
        // The parser has its own limit for brackets.
        let expected = if fragment.starts_with(['[', '{']) { "recursion limit" } else { "lists and maps are nested" };
        let error = read(file.as_bytes()).expect_err(fragment);
        assert!(error.message.contains(expected), "{fragment:?}: {error}");
    }
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for n in 1..12 {
        let aliases = format!("*a{}, ", n - 1).repeat(10);
        bomb += &format!("a{n}: &a{n} [{aliases}]\n");
    }
    let error = read(bomb.as_bytes()).unwrap_err().message;
    assert!(error.contains("repetition limit exceeded"), "{error}");
    let many_aliases = format!("a: &a [{}]\nb: [{}]\n", "x,".repeat(9_000), "*a,".repeat(9_000));
    let error = read(many_aliases.as_bytes()).expect_err("81 million nodes should be rejected");
    assert!(error.message.contains("too large"), "{error}");
}
