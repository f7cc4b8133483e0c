//! Writes values in the forms in which collectors repeat them, and checks that none survives.

use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;

use super::*;

const REFERENCE: &str = "${ampora:secret.token}";

/// Numbers the values from 0.
fn scrubber_of(values: &[(&str, &str)]) -> Scrubber {
    Scrubber::new((0..).zip(values).map(|(id, (name, value))| (ValueId([id; 16]), *name, *value)))
}

fn scrubbed(value: &str, text: &str) -> String {
    let scrubber = scrubber_of(&[("token", value), ("other", "an unrelated value")]);
    scrubber
        .scrub(text.as_bytes(), 0, |_| true)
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
    let as_label = scrubber_of(&[("token", value)]).scrub(b"pass=a-long-password", 16, |_| true);
    assert_eq!(as_label, None);
}

#[test]
fn overlapping_values_leave_nothing_of_either() {
    let scrubber = scrubber_of(&[("a", "12345678"), ("b", "345678abcd")]);
    assert_eq!(scrubber.scrub(b"<12345678abcd>", 0, |_| true).unwrap(), b"<${ampora:secret.a}>");
    let only_second = scrubber.scrub(b"<12345678abcd>", 0, |id| id == ValueId([1; 16]));
    assert_eq!(only_second.unwrap(), b"<12${ampora:secret.b}>");
    assert_eq!(scrubber.scrub(b"<12345678>", 9, |_| true), None);
}

proptest! {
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
        scrubber_of(&[("token", "aaFF00aa")]).scrub(&text, 0, |_| true);
    }
}
