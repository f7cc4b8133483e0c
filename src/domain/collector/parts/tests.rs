//! Tests of merging. `tests/system/interop/parts.rs` gives merged files to a real collector.

use proptest::prelude::*;

use super::combine::is_same;
use super::*;

const BASE: &str = "\
processors:
  batch:
exporters:
  otlp: {endpoint: 'a:1', retry: [1, 2]}
service:
  extensions: [a]
  pipelines:
    logs: {receivers: [a], processors: [a, batch/2], exporters: [otlp]}
";

/// Values in many notations. `@` stands for a name that is unique in the file.
const VALUES: [&str; 20] = [
    "",
    "~",
    "1",
    "'1'",
    "0x1F",
    "!!str 1",
    "!!float 1",
    "'null'",
    "''",
    "-x",
    "${ampora:v}",
    "'${ampora:v}'",
    r#""it's \"a\"\t\\ #: \u2028""#,
    r"'C:\new\'",
    "|\n    a\n\n     b",
    "|+\n    a\n",
    ">2-\n     a\n    b",
    "[[], {}, [a, [b:]], {a: 1, 2: [~]}, \"a\\nb\"]",
    "{x: &@ {y: 1}, z: {<<: *@, w: *@}}",
    "{'x::y': 1, x: {z: 2}, '<<x': '---'}",
];

pub(super) fn files(texts: &[(&str, &str)]) -> Files {
    let file =
        |&(name, text): &(&str, &str)| File { name: name.to_owned(), body: text.to_owned().into(), ..File::default() };
    Files::new(texts.iter().map(file).collect()).unwrap()
}

/// Merges files. The parts are named `0`, `1` and so on, and override if they start with `#!`.
pub(super) fn merged(base: &str, parts: &[&str]) -> Result<Merged, MergeError> {
    let owned: Vec<_> =
        parts.iter().zip(0..).map(|(it, index)| (format!("{index}"), files(&[("p", *it)]), it)).collect();
    let parts: Vec<_> =
        owned.iter().map(|(name, files, it)| Part { name, files, overrides: it.starts_with("#!") }).collect();
    merge("base", &files(&[("", base)]), &parts)
}

pub(super) fn text(merged: &Merged) -> String {
    merged.files.iter().map(|file| String::from_utf8_lossy(&file.body)).collect()
}

pub(super) fn tree(text: &str) -> YamlNode {
    files::tree(files(&[("", text)]).iter().next().unwrap(), 0).unwrap()
}

/// Returns the lines of the result, each with its origin.
fn lines(merged: &Merged) -> Vec<(String, Origin)> {
    let origin = |line| merged.origin(&Place { file: String::new(), line });
    text(merged).lines().map(str::to_owned).zip((1..).map(origin)).collect()
}

#[test]
fn maps_are_merged_and_the_lists_of_the_service_are_joined() {
    let part = "\
processors::batch::timeout: 5s
exporters: {otlp: {endpoint: \"a:1\", retry: [1, 2]}, debug: }
service:
  extensions: [b, a]
  pipelines: {logs: {processors: [b, a, c], exporters: [debug]}}
processors:
  c:
    script: |
      one
      two
";
    let merged = merged(BASE, &[part, "exporters: {otlp: }", "# nothing"]).unwrap();
    let shown = lines(&merged).into_iter().map(|(line, origin)| format!("{}:{} {line}\n", origin.source, origin.line));
    let expected = "\
base:1 processors:
base:2   batch:
0:1     timeout: 5s
0:7   c:
0:8     script: |
0:9       one
0:10       two
base:3 exporters:
base:4   otlp:
base:4     endpoint: \"a:1\"
base:4     retry:
base:4       - 1
base:4       - 2
0:2   debug:
base:5 service:
base:6   extensions:
0:4     - b
base:6     - a
base:7   pipelines:
base:8     logs:
base:8       receivers:
base:8         - a
base:8       processors:
0:5         - b
base:8         - a
0:5         - c
base:8         - batch/2
base:8       exporters:
base:8         - otlp
0:5         - debug
";
    assert_eq!(shown.collect::<String>(), expected);
}

#[test]
fn different_values_conflict_unless_the_later_part_overrides() {
    for (setting, value) in [("endpoint", "b"), ("endpoint", "{b: 1}"), ("retry", "[1, '2']"), ("retry", "[1]")] {
        let part = format!("\nexporters:\n  otlp:\n    {setting}: {value}");
        let expected =
            format!("exporters::otlp::{setting} has one value on line 4 in base and another on line 4 of p in 0");
        assert_eq!(merged(BASE, &[&part]).unwrap_err().to_string(), expected);
        let result = tree(&text(&merged(BASE, &[&format!("#!{part}")]).unwrap()));
        let path = ["exporters", "otlp", setting];
        assert!(is_same(result.at(&path).unwrap(), tree(&part).at(&path).unwrap()));
    }
    let error = merged("a: 1", &["#!\na: 2", "a: 1"]).unwrap_err().to_string();
    assert_eq!(error, "a has one value on line 2 of p in 0 and another on line 1 of p in 1");
}

#[test]
fn the_files_of_one_source_override_each_other_and_stay_as_they_are_without_parts() {
    let base = files(&[("", "\na: last # comment"), ("z", "a: first\nb: 1")]);
    let alone = merge("base", &base, &[]).unwrap();
    assert_eq!(alone.files, base);
    assert_eq!(alone.origin(&Place { file: "z".to_owned(), line: 2 }).to_string(), "line 2 of z in base");
    let empty = Part { name: "p", files: &Files::default(), overrides: false };
    let merged = merge("base", &base, &[empty]).unwrap();
    let shown: Vec<_> = lines(&merged).iter().map(|(line, origin)| format!("{line}, {origin}")).collect();
    assert_eq!(shown, ["a: last, line 2 in base", "b: 1, line 2 of z in base"]);
}

#[test]
fn unreadable_and_excessive_input_is_refused() {
    let unreadable = merged(BASE, &["a: 1\nb: c: d"]).unwrap_err().to_string();
    assert!(unreadable.starts_with("line 2 of p in 0 is not"), "{unreadable}");
    assert_eq!(merged(BASE, &[""; PARTS_MAX + 1]), Err(MergeError::TooMany));
    let indented = format!("a: {}{}{}", "{a: ".repeat(40), format_args!("[{}]", "1,".repeat(13_000)), "}".repeat(40));
    assert_eq!(merged(BASE, &[&indented]), Err(MergeError::TooLarge));
}

/// Generates files whose settings have names that start with `prefix`.
fn source(prefix: &'static str) -> impl Strategy<Value = String> {
    let section = || prop::collection::vec(prop::sample::select(&VALUES[..]), 0..4);
    [section(), section()].prop_map(move |sections| {
        let mut text = String::new();
        for (section, values) in ["exporters", "receivers"].into_iter().zip(sections) {
            text += &format!("{section}:\n");
            for (index, value) in values.into_iter().enumerate() {
                text += &format!("  {prefix}{index}: {}\n", value.replace('@', &format!("{section}{index}")));
            }
        }
        text
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn an_empty_part_changes_no_meaning(base in source("a")) {
        for result in [merged(&base, &[""]), merged("", &[&base])] {
            let result = text(&result.unwrap());
            prop_assert!(is_same(&tree(&result), &tree(&base)), "{result}");
        }
    }

    #[test]
    fn a_repeated_part_changes_nothing(base in source("a"), part in source("a")) {
        let part = format!("#!\n{part}service: {{pipelines: {{logs: {{processors: [x, batch]}}}}}}");
        let once = text(&merged(BASE, &[&base, &part]).unwrap());
        prop_assert_eq!(&once, &text(&merged(BASE, &[&base, &part, &part]).unwrap()));
        // Without override, a removal would declare the component again.
        let plain: String = part[2..].split_inclusive('\n').filter(|line| !line.ends_with(": ~\n")).collect();
        prop_assert_eq!(&once, &text(&merged(BASE, &[&base, &part, &plain]).unwrap()));
        prop_assert_eq!(&once, &text(&merged(&once, &[&once]).unwrap()));
    }

    #[test]
    fn the_order_of_disjoint_parts_changes_no_meaning(a in source("a"), b in source("b")) {
        let [one, other] = [[&*a, &*b], [&*b, &*a]].map(|parts| tree(&text(&merged(BASE, &parts).unwrap())));
        prop_assert!(is_same(&one, &other));
    }

    #[test]
    fn each_setting_has_the_origin_at_which_it_was_written(a in source("a"), b in source("b")) {
        for (line, origin) in lines(&merged(&a, &[&b]).unwrap()) {
            let written = if &*origin.source == "base" { &a } else { &b }.lines().nth(origin.line - 1);
            if let Some((key, _)) = line.split_once(':').filter(|_| !line.starts_with("   ")) {
                prop_assert!(written.is_some_and(|it| it.starts_with(key)), "{line} from {origin}");
            }
        }
    }
}
