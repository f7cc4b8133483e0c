//! Writes values in the forms in which collectors repeat them, and checks that none survives.

use std::cell::Cell;

use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;

use super::*;

const REFERENCE: &str = "${ampora:secret.token}";

thread_local! {
    /// The steps that searches have taken on this thread.
    pub(super) static STEPS: Cell<usize> = const { Cell::new(0) };
}

fn id(number: usize) -> ValueId {
    ValueId((number as u128).to_le_bytes())
}

/// Numbers the values from 0.
fn scrubber_of(values: &[(&str, &str)]) -> Scrubber {
    let values = values.iter().enumerate().map(|(number, (name, value))| (id(number), *name, *value));
    Scrubber::empty(0x1234_5678_9abc_def1).with_values(values)
}

fn scrubbed(value: &str, text: &str) -> String {
    let scrubber = scrubber_of(&[("token", value), ("other", "an unrelated value")]);
    scrubber
        .scrub(&mut Search::default(), text.as_bytes(), 0, |_| true)
        .map_or_else(|| text.to_owned(), |bytes| String::from_utf8(bytes).unwrap())
}

fn json(text: &str) -> String {
    serde_json::to_string(text).unwrap().replace('<', "\\u003c")
}

#[test]
fn a_value_becomes_its_reference_and_the_rest_stays() {
    let text = "a: Bearer pa$$word$$\nb: 'pa$word$'\nc: password\n";
    assert_eq!(scrubbed("pa$word$", text), format!("a: Bearer {REFERENCE}\nb: '{REFERENCE}'\nc: password\n"));
}

#[test]
fn a_value_of_several_lines_is_found_in_a_block() {
    let text = "key: |\n    -----BEGIN-----\n    MIIE+vQ\n    -----END-----\nnext: 1\n";
    assert_eq!(
        scrubbed("-----BEGIN-----\nMIIE+vQ\n-----END-----\n", text),
        format!("key: |\n    {REFERENCE}\nnext: 1\n")
    );
}

#[test]
fn a_value_is_found_in_a_host_name() {
    assert_eq!(scrubbed("Tenant-A7", "tenant-a7.example:443"), format!("{REFERENCE}.example:443"));
}

#[test]
fn a_value_that_the_collector_has_split_into_a_list_is_found() {
    let value = "id=7,user=lilac,pass=a-long-password";
    for (text, expected) in [
        ("origins:\n  - id=7\n  - user=lilac\n  - pass=a-long-password\nnext: 1", "origins:\n  - %\nnext: 1"),
        ("cannot use [id=7 user=lilac pass=a-long-password]", "cannot use [%]"),
        ("id=7 is known, but \"pass=a-long-password\" is not", "id=7 is known, but \"%\" is not"),
    ] {
        assert_eq!(scrubbed(value, text), expected.replace('%', REFERENCE));
    }
    let as_label =
        scrubber_of(&[("token", value)]).scrub(&mut Search::default(), b"pass=a-long-password", 16, |_| true);
    assert_eq!(as_label, None);
}

#[test]
fn overlapping_values_leave_nothing_of_either() {
    let scrubber = scrubber_of(&[("a", "12345678"), ("b", "345678abcd")]);
    assert_eq!(
        scrubber.scrub(&mut Search::default(), b"<12345678abcd>", 0, |_| true).unwrap(),
        b"<${ampora:secret.a}>"
    );
    let only_second = scrubber.scrub(&mut Search::default(), b"<12345678abcd>", 0, |it| it == id(1));
    assert_eq!(only_second.unwrap(), b"<12${ampora:secret.b}>");
    assert_eq!(scrubber.scrub(&mut Search::default(), b"<12345678>", 9, |_| true), None);
}

#[test]
fn the_work_follows_the_report_whatever_is_stored() {
    // The values repeat themselves, contain each other, are equal, or differ only at an end.
    let lengths = (8..200).chain([8; 200]).chain([4_000, 16_383, 16_384]);
    let mut values: Vec<_> = lengths.map(|length| "a".repeat(length)).collect();
    values.extend((1..20).flat_map(|n| ["a".repeat(100 * n) + "b", "b".to_owned() + &"a".repeat(100 * n)]));
    let scrubber = scrubber_of(&Vec::from_iter(values.iter().map(|value| ("token", value.as_str()))));
    for (text_bytes, is_sought) in [(1 << 17, true), (1 << 17, false), (16, false)] {
        let (mut search, text, questions) = (Search::default(), "a".repeat(text_bytes), Cell::new(0));
        STEPS.set(0);
        for _ in 0..(1 << 17) / text_bytes {
            let scrubbed = scrubber.scrub(&mut search, text.as_bytes(), 0, |_| {
                questions.set(questions.get() + 1);
                is_sought
            });
            assert_eq!(scrubbed, is_sought.then(|| REFERENCE.into()));
        }
        assert!(STEPS.get() <= 40 << 17, "{} steps", STEPS.get());
        assert!(search.places <= 2 && questions.get() <= values.len(), "{} places, {questions:?}", search.places);
    }
}

#[test]
fn references_cannot_make_a_report_much_longer() {
    let text = "12345678 ".repeat(10 * PLACES_MAX);
    let scrubbed = scrubbed("12345678", &text);
    assert!(scrubbed.len() < text.len() && !scrubbed.contains('1'), "{} bytes", scrubbed.len());
}

#[test]
fn a_change_of_the_values_keeps_the_patterns_of_the_others() {
    let before = scrubber_of(&[("a", "kept value"), ("b", "removed value")]);
    let after = before.with_values([(id(0), "a", "kept value"), (id(2), "c", "added value")].into_iter());
    assert!(Arc::ptr_eq(&before.exact.patterns[0], &after.exact.patterns[1]));
    let scrubbed = after.scrub(&mut Search::default(), b"kept value, removed value, added value", 0, |_| true);
    assert_eq!(scrubbed.unwrap(), b"${ampora:secret.a}, removed value, ${ampora:secret.c}");
}

proptest! {
    #[test]
    fn the_search_finds_what_a_comparison_at_each_position_finds(
        values in proptest::collection::vec(("(aaa|aab){2}[ab]{0,14}", any::<bool>()), 1..12),
        pieces in proptest::collection::vec((0..12_usize, 0..24_usize), 0..12),
    ) {
        let scrubber = scrubber_of(&Vec::from_iter(values.iter().map(|(value, _)| ("token", value.as_str()))));
        let piece = |(index, length): &(usize, usize)| values[index % values.len()].0.bytes().take(*length);
        let text: Vec<_> = pieces.iter().flat_map(piece).collect();
        let [mut expected, mut found] = [(); 2].map(|()| BTreeSet::new());
        for (value, _) in values.iter().filter(|(_, is_sought)| *is_sought) {
            let starts = (0..text.len()).filter(|start| text[*start..].starts_with(value.as_bytes()));
            expected.extend(starts.flat_map(|start| start..start + value.len()));
        }
        let is_sought = |value: ValueId| values[usize::from(value.0[0])].1;
        let places = scrubber.places(&mut Search::default(), Form::Exact, &text, 0, &is_sought);
        found.extend(places.into_iter().flat_map(|(range, _)| range));
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn no_form_of_a_value_survives(middle in r#"[a-fnux0-9 "'\\$%+<&:#{\n\té😀]{0,16}"#, user in "[a-z]{0,3}") {
        let value = format!("QQQQ{middle}ZZZZ");
        let forms = [
            value.clone(),
            json(&value),
            json(&json(&value.replace('$', "$$"))),
            format!("'{}'", value.replace('\'', "''")),
            json(&value).replace('😀', "\\U0001F600").replace('é', "\\xE9"),
            value.replace('\n', "\n      "),
            utf8_percent_encode(&value, NON_ALPHANUMERIC).to_string().replace("%20", "+"),
        ];
        for form in forms {
            let result = scrubbed(&value, &format!("error: {form}."));
            prop_assert!(result.contains(REFERENCE) && !result.contains(['Q', 'Z']), "{form} became {result}");
        }
        let basic = STANDARD.encode(format!("{user}:{value}"));
        prop_assert!(scrubbed(&value, &basic).len() <= REFERENCE.len() + 10);
        prop_assert!(scrubbed(&value, &basic).contains(REFERENCE));
    }

    #[test]
    fn any_bytes_can_be_scrubbed(text in proptest::collection::vec(proptest::sample::select(&b"\\%uUx0aF\xff"[..]), 0..40)) {
        scrubber_of(&[("token", "aaFF00aa")]).scrub(&mut Search::default(), &text, 0, |_| true);
    }
}
