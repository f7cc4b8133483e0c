//! Tests that a template redacts a similar text exactly as a parse of that text does.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::string::string_regex;

use crate::{ParsedConfig, body};

/// Fragments of a document, in which `@` stands for a value.
const FRAGMENTS: [&str; 24] = [
    "a: @\n",
    "a: @\r\n",
    "a: @ # token=c\n",
    "a:\n  @\n",
    "a: @\n  more\n",
    "a: !!str @\n",
    "a: &x @\npassword: *x\n",
    "a: &y\n  b: @\nheaders: *y\n",
    "a: [b,\n  @\n  ]\n",
    "a: |\n  token: @\n  @\n",
    "a: \"b\n  @\n  c\"\n",
    "@: b\n",
    "? @\n: b\n",
    "# a: @\n",
    "password: @\n",
    "secret:\n  type: @\n  b: @\n",
    "headers:\n  b: @\n",
    "headers:\n- name: @\n  value: @\n",
    "env:\n- name: @\n  value: @\n",
    "env:\n- value: @\n  key: @\n",
    "b:\n  key: @\n  action: @\n",
    "args:\n- @\n- @\n",
    "processors:\n  b:\n  - key: @\n    value: @\n",
    "tls: |\n  -----BEGIN PRIVATE KEY-----\n  @\n  -----END PRIVATE KEY-----\n",
];

const TRICKY: [&str; 22] = [
    "",
    "null",
    "true",
    "masked",
    "[REDACTED]",
    "${env:A}",
    "--password",
    "-u",
    "API_TOKEN",
    "headers",
    "Bearer abc",
    "a token=b",
    "a --password b",
    "pg://a:b@c/d",
    "a:b@c",
    "ghp_0123456789abcdef",
    "a: b",
    "a #b",
    "|",
    "*x",
    "[",
    "---",
];

fn value() -> impl Strategy<Value = String> {
    // A literal as a strategy would be compiled for every value.
    let matching = |pattern| string_regex(pattern).unwrap();
    let bare = prop_oneof![
        6 => matching("[a-c0-9][a-c0-9./-]{0,6}"),
        2 => select(&TRICKY[..]).prop_map(str::to_owned),
        1 => matching("[a +,./:=@_-]{1,6}"),
        1 => matching("[ -~é\t\r]{0,4}"),
    ];
    (bare, select(&["", "", "", "'", "\""][..])).prop_map(|(bare, quote)| format!("{quote}{bare}{quote}"))
}

fn fill<'a>(layout: &str, mut values: impl Iterator<Item = &'a String>) -> String {
    let fill_one =
        |part: &str| part.strip_suffix('@').map_or(part.to_owned(), |head| head.to_owned() + values.next().unwrap());
    layout.split_inclusive('@').map(fill_one).collect()
}

/// Redacts `new` with the template of `old`, which has as many lines.
fn redacted_like(old: &str, new: &str) -> Option<String> {
    let mut start = 0;
    let changed = old.split('\n').zip(new.split('\n')).filter_map(|(old, new)| {
        let line = start..start + old.len();
        start = line.end + 1;
        (old != new).then_some((line, new.as_bytes()))
    });
    ParsedConfig::new(old.as_bytes()).redacted_with(changed)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn a_template_gives_the_result_of_a_parse(
        fragments in proptest::collection::vec(select(&FRAGMENTS[..]), 1..4),
        values in proptest::collection::vec((value(), proptest::option::weighted(0.4, value())), 7),
    ) {
        let old = fill(&fragments.concat(), values.iter().map(|(old, _)| old));
        let new = fill(&fragments.concat(), values.iter().map(|(old, new)| new.as_ref().unwrap_or(old)));
        prop_assert_eq!(ParsedConfig::new(old.as_bytes()).redacted(), body(old.as_bytes()));
        if let Some(redacted) = redacted_like(&old, &new) {
            prop_assert_eq!(redacted, body(new.as_bytes()), "{:?} became {:?}", old, new);
        }
    }
}

#[test]
fn no_tricky_value_in_any_place_changes_the_result() {
    for layout in FRAGMENTS {
        let plain = vec!["b1".to_owned(); layout.matches('@').count()];
        for (place, tricky) in (0..plain.len()).flat_map(|place| TRICKY.map(|tricky| (place, tricky))) {
            let mut values = plain.clone();
            values[place] = tricky.to_owned();
            let (first, second) = (fill(layout, plain.iter()), fill(layout, values.iter()));
            for (old, new) in [(&first, &second), (&second, &first)] {
                let is_right = redacted_like(old, new).is_none_or(|redacted| redacted == body(new.as_bytes()));
                assert!(is_right, "{old:?} became {new:?}");
            }
        }
    }
}

#[test]
fn the_values_that_differ_between_supervisors_need_no_parse() {
    let config = |number: u32| {
        format!(
            "password: hunter2\nopamp:\n  instance_uid: 0189-{number}\n  ppid: {number}\n  host: \"web-{number}\"\n  \
             endpoint: ws://127.0.0.1:{number}/v1/opamp\nheaders:\n- name: a\n  value: Bearer c{number}\n"
        )
    };
    assert_eq!(redacted_like(&config(7), &config(4_711)), Some(body(config(4_711).as_bytes())));
}
