//! Parsing, evaluation, limits and encoding of selectors.

use ampora_ids::{InstanceUid, NodeId};
use ampora_time::WallTime;
use proptest::prelude::*;

use super::*;
use crate::records::{DescriptionFields, LabelFields, Profile};
use crate::state::sizes::encoded_bytes;

/// Returns the record of an agent with these reported labels and server labels.
fn agent(reported: &[(&str, &str)], server: &[(&str, &str)]) -> AgentRecord {
    let label = |(key, value): &(&str, &str)| LabelFields {
        key: key.to_string().into(),
        value: value.to_string().into(),
        scalar: true,
    };
    let description = DescriptionFields {
        name: "web-1".into(),
        agent_type: "collector".into(),
        agent_version: "0.150.0".into(),
        labels: reported.iter().map(label).collect(),
        truncated: false,
    }
    .pack();
    AgentRecord {
        uid: InstanceUid::from_u128(7),
        description: Arc::new(description),
        profile: Arc::new(Profile {
            server_labels: server.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
            ..Profile::default()
        }),
        capabilities: 0,
        health: None,
        config: Arc::default(),
        rollout_history: Arc::default(),
        effective: None,
        body_node: NodeId(1),
        session: None,
        released: None,
        first_seen: WallTime::ZERO,
        last_change: WallTime::ZERO,
        first_seen_fleet: Default::default(),
    }
}

fn selects(text: &str, agent: &AgentRecord) -> bool {
    match Selector::parse(text) {
        Ok(selector) => selector.matches(agent),
        Err(error) => panic!("{text}: {error}"),
    }
}

#[test]
fn comparisons_match_as_documented() {
    let agent = agent(&[("env", "prod"), ("empty", "")], &[("team", "core")]);
    for matching in [
        "*",
        "env",
        "env=prod",
        "env==prod",
        "env = \"prod\"",
        "env!=dev",
        "absent!=x",
        "env in (dev, prod)",
        "env notin (dev)",
        "absent notin (a,b)",
        "!absent",
        "!!env",
        "!(env=dev)",
        "empty=\"\"",
        "env=prod, team=core",
        "env=prod && team=core",
        "env=dev || team=core",
        "env=prod || env=dev && team=none",
        "(env=dev || env=prod), team=core",
        "name=web-1",
        "agent_type=collector",
        "agent_version=~0.150.*",
        "name=~'web-?'",
    ] {
        assert!(selects(matching, &agent), "{matching}");
    }
    for not_matching in [
        "!env",
        "env=dev",
        "env=PROD",
        "absent",
        "absent=x",
        "absent in (x)",
        "absent=~'*'",
        "env notin (prod)",
        "env=prod, team=none",
        "name=~'web-'",
        "name=~'?web-1'",
        "env='prod '",
    ] {
        assert!(!selects(not_matching, &agent), "{not_matching}");
    }
}

#[test]
fn versions_are_ordered_as_semantic_versions() {
    let ascending = [
        "0.9.0",
        "v0.99.0",
        "0.100.0-2",
        "0.100.0-alpha",
        "0.100.0-rc.2",
        "0.100.0-rc.10",
        "0.100.0-rc.10.1",
        "0.100.0+build-7",
        "0.100.0.1",
        "0.100.1",
        "1.0.0",
    ];
    for (left, version) in ascending.iter().enumerate() {
        let agent = agent(&[("v", version)], &[]);
        for (right, bound) in ascending.iter().enumerate() {
            let found = ["<", "<=", ">", ">="].map(|sign| selects(&format!("v{sign}{bound}"), &agent));
            assert_eq!(found, [left < right, left <= right, left > right, left >= right], "{version} and {bound}");
        }
    }
}

#[test]
fn a_short_bound_stands_for_every_version_that_begins_with_it() {
    for version in ["0.160", "0.160.0-rc.1", "0.160.0", "v0.160.7"] {
        let agent = agent(&[("v", version)], &[]);
        assert!(selects("v>=0.160, v <= v0.160, v>0.159, v<0.161, v<1, v<=0, v>='0'", &agent), "{version}");
        assert!(!selects("v<0.160 || v>0.160 || v>0", &agent), "{version}");
    }
    assert!(selects("v>=2.4.0, v<=2.4.0, agent_version<0.160", &agent(&[("v", "2.4")], &[])));
}

#[test]
fn a_value_that_is_no_version_is_neither_older_nor_newer() {
    let too_long = format!("1.0.0-{}", "a".repeat(128));
    for value in ["", "latest", "v", "1.", "1.x", "1.2.3.4.5", "1.0.0-", "-1", "+1", "18446744073709551616", &too_long]
    {
        let agent = agent(&[("v", value)], &[]);
        assert!(!selects("v<5 || v>=5 || absent<5 || absent>=5", &agent), "{value}");
        assert!(selects("!(v>=5)", &agent), "{value}");
    }
}

#[test]
fn a_server_label_hides_a_reported_one() {
    let agent = agent(&[("env", "prod"), ("zone", "a")], &[("env", "dev")]);
    assert!(selects("env=dev", &agent));
    assert!(!selects("env=prod", &agent));
    assert!(selects("reported.env=prod, server.env=dev", &agent));
    assert!(selects("zone=a, !server.zone, reported.zone", &agent));
}

#[test]
fn arrays_count_as_absent_and_field_names_refer_to_fields() {
    let mut agent = agent(&[("name", "label"), ("list", "[1]")], &[]);
    let mut description = agent.description.unpack();
    description.labels[1].scalar = false;
    agent.description = Arc::new(description.pack());
    assert!(selects("name=web-1, reported.name=label", &agent));
    assert!(selects("!list, !reported.list", &agent));
}

#[test]
fn every_label_can_be_selected() {
    let keys = [
        "ec2.tag.aws:autoscaling:groupName",
        "user@host",
        "name",
        "server.address",
        "reported.by",
        "in",
        "a b",
        "a=b,c",
        "*",
        "(\\'\"",
        "größe",
        "",
    ];
    let labels = keys.map(|key| (key, "v 1"));
    let agent = agent(&labels, &[]);
    for key in keys {
        let quoted = key.replace('\\', "\\\\").replace('"', "\\\"");
        for text in [format!("\"{quoted}\"=\"v 1\""), format!("reported.\"{quoted}\" in ('v 1')")] {
            assert!(selects(&text, &agent), "{text}");
            let printed = Selector::parse(&text).map(|selector| selector.expr().to_string());
            assert!(selects(&printed.unwrap(), &agent), "{text}");
        }
    }
    assert!(selects("ec2.tag.aws:autoscaling:groupName='v 1'", &agent));
    assert!(!selects("name='v 1'", &agent), "`name` is the field, not the label");
}

#[test]
fn a_label_that_may_have_been_cut_is_unknown() {
    let mut agent = agent(&[("env", "prod"), ("list", "[1]")], &[("team", "core")]);
    let mut description = agent.description.unpack();
    description.labels[1].scalar = false;
    description.labels.push(LabelFields::cut("long".into()));
    description.truncated = true;
    agent.description = Arc::new(description.pack());
    for matching in [
        "*",
        "env=prod",
        "env!=dev",
        "env notin (dev)",
        "!list",
        "!server.legacy",
        "server.legacy!=x",
        "team=core, !server.env",
        "legacy || env",
        "!(legacy && !env)",
    ] {
        assert!(selects(matching, &agent), "{matching}");
    }
    for not_matching in [
        "!legacy",
        "!long",
        "legacy!=x",
        "legacy notin (x)",
        "!reported.legacy",
        "!(legacy=x)",
        "!!legacy",
        "legacy || !legacy",
        "env=prod, !legacy",
        "!(legacy && env)",
        "env=dev || legacy!=x",
    ] {
        assert!(!selects(not_matching, &agent), "{not_matching}");
    }
}

#[test]
fn a_match_depends_on_reports_unless_server_labels_decide_it() {
    let server_labels = [(Arc::from("env"), Arc::from("prod"))];
    let depends = |text: &str, server_labels: &[_]| {
        let selector = Selector::parse(text).unwrap();
        selector.depends_on_reports(server_labels)
    };
    for text in ["env=prod", "env!=dev", "!legacy", "name=~'web*'", "env=dev || zone=a"] {
        assert!(depends(text, &[]), "{text}");
    }
    for text in ["*", "server.env=prod", "server.env=prod, zone=a", "!server.env"] {
        assert!(!depends(text, &[]), "{text}");
    }
    assert!(!depends("env=prod", &server_labels) && !depends("env=dev, zone=a", &server_labels));
    assert!(depends("server.env=prod, zone=a", &server_labels) && depends("reported.env=prod", &server_labels));
}

#[test]
fn an_agent_without_a_description_never_matches() {
    let mut agent = agent(&[], &[("team", "core")]);
    assert!(selects("*", &agent));
    agent.description = Arc::default();
    for text in ["*", "env!=prod", "!legacy", "team=core", "!(env=prod)"] {
        assert!(!selects(text, &agent), "{text}");
    }
}

#[test]
fn patterns_match_whole_values() {
    let agent = agent(&[("v", "aXbXc"), ("u", "äöü"), ("s", "a*b")], &[]);
    for matching in ["a*c", "*", "a*X*c", "?X?X?", "*c", "a*", "aXbXc", "**X**"] {
        assert!(selects(&format!("v=~\"{matching}\""), &agent), "{matching}");
    }
    for not_matching in ["a", "a*b", "?", "", "*d", "b*", "aXbXc?"] {
        assert!(!selects(&format!("v=~\"{not_matching}\""), &agent), "{not_matching}");
    }
    assert!(selects("u=~\"??ü\", s=\"a*b\", s=a*b", &agent));
    assert!(!selects("v=a*c", &agent), "`=` does not support patterns");
}

#[test]
fn errors_contain_the_offset() {
    for (text, offset, message) in [
        ("", 0, "empty"),
        ("   ", 0, "empty"),
        ("env=", 4, "a value"),
        ("env=prod team", 9, "expected `,`"),
        ("env prod", 4, "after the key"),
        ("env=prod)", 8, "closes nothing"),
        ("(env=prod", 9, "`)`"),
        ("v<latest", 2, "a version"),
        ("v >= 0.1*", 5, "a version"),
        ("v<", 2, "a version"),
        ("v=>1", 2, "a value"),
        ("env in prod", 7, "`(`"),
        ("env in (a b)", 10, "`)`"),
        ("env=\"prod", 4, "never closed"),
        ("env & b", 4, "`&&`"),
        ("env | b", 4, "`||`"),
        ("env=prod, \u{e4}=b", 10, "in quotes"),
        ("a=b, c || d", 3, "two ways"),
        ("!a=b", 1, "parentheses"),
        ("\"a\" \"b\"", 4, "after the key"),
        ("reported. \"a\"", 10, "after the key"),
        ("a,", 2, "before the end"),
        ("a*=b", 1, "in quotes"),
        ("a=b, \"c=d", 5, "never closed"),
    ] {
        let error = Selector::parse(text).expect_err(text);
        assert_eq!(error.offset, offset, "{text}: {error}");
        assert!(error.message.contains(message), "{text}: {error}");
    }
}

#[test]
fn exceeded_limits_are_reported_with_the_offset() {
    let parse = |text: &str| Selector::parse(text).map(drop).map_err(|e| e.message);
    let repeated = |count: usize, term: &str| vec![term; count].join("&&");
    assert_eq!(parse(&repeated(TERMS_MAX, "a")), Ok(()));
    assert_eq!(parse(&repeated(TERMS_MAX + 1, "a")), Err("a selector has at most 64 comparisons".into()));
    assert_eq!(parse(&repeated(TERMS_MAX + 1, "*")), Err("a selector has at most 64 comparisons".into()), "`*` counts");
    let values = |count: usize| format!("a in ({})", vec!["b"; count].join(","));
    assert_eq!(parse(&values(VALUES_MAX)), Ok(()));
    assert_eq!(parse(&values(VALUES_MAX + 1)), Err("a list has at most 256 values".into()));
    let pattern = |bytes: usize| format!("a=~{}", "b".repeat(bytes));
    assert_eq!(parse(&pattern(PATTERN_BYTES_MAX)), Ok(()));
    assert_eq!(parse(&pattern(PATTERN_BYTES_MAX + 1)), Err("a pattern has at most 128 bytes".into()));
    assert_eq!(parse(&"a".repeat(SOURCE_BYTES_MAX + 1)), Err("a selector has at most 4096 bytes".into()));
    let nested = |depth: usize| format!("{}a{}", "(".repeat(depth), ")".repeat(depth));
    assert_eq!(parse(&nested(14)), Ok(()));
    assert_eq!(parse(&nested(DEPTH_MAX)), Err("nested too deeply".into()));
    assert_eq!(parse(&format!("{}a", "!".repeat(DEPTH_MAX))), Err("nested too deeply".into()));
}

fn word() -> impl Strategy<Value = String> {
    "[a-z][a-z0-9./_:@+-]{0,6}"
}

fn term() -> impl Strategy<Value = String> {
    let key = prop_oneof![
        word(),
        word().prop_map(|key| format!("reported.{key}")),
        word().prop_map(|key| format!("server.{key}")),
        Just("name".to_owned()),
        "\"[a-z* .:'é]{0,6}\"",
        "(reported|server)\\.\"[a-z ]{0,3}\"",
    ];
    let value = prop_oneof![word(), Just("\"a \\\" b\"".to_owned())];
    let values = prop::collection::vec(value.clone(), 1..4).prop_map(|v| v.join(","));
    let bound = "[<>]=?v?[0-9]{1,3}(\\.[0-9]){0,3}(-rc\\.1)?";
    (key, value, values, bound, 0..9).prop_map(|(key, value, values, bound, kind)| match kind {
        0 => key,
        1 => format!("{key}={value}"),
        2 => format!("{key}!={value}"),
        3 => format!("{key} in ({values})"),
        4 => format!("{key} notin ({values})"),
        5 => format!("{key} =~ {value}"),
        6 => "*".to_owned(),
        7 => format!("{key}{bound}"),
        _ => format!("!{key}"),
    })
}

fn selector_text() -> impl Strategy<Value = String> {
    term().prop_recursive(12, 60, 4, |inner| {
        let operand_lists = prop::collection::vec(inner.clone(), 1..4);
        prop_oneof![
            (operand_lists, 0..3_usize).prop_map(|(operands, kind)| {
                let separator = ["||", "&&", ","][kind];
                format!("({})", operands.join(separator))
            }),
            inner.prop_map(|operand| format!("!({operand})")),
        ]
    })
}

fn encode(expr: &Expr) -> Vec<EncodedNode> {
    expr.clone().into()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_printed_tree_parses_to_the_same_tree(text in selector_text()) {
        let Ok(selector) = Selector::parse(&text) else { return Ok(()) };
        let printed = selector.expr().to_string();
        let again = Selector::parse(&printed).map(|again| again.expr().clone());
        prop_assert_eq!(again.as_ref(), Ok(selector.expr()));
    }

    #[test]
    fn every_parsed_selector_can_be_encoded_and_decoded(text in selector_text()) {
        let Ok(selector) = Selector::parse(&text) else { return Ok(()) };
        prop_assert!(encoded_bytes(&selector) <= crate::state::limits::SELECTOR_BYTES_MAX);
        let decoded = Expr::try_from(encode(selector.expr()));
        prop_assert_eq!(decoded.as_ref(), Ok(selector.expr()));
    }

    #[test]
    fn the_error_offset_lies_within_any_text(text in any::<String>()) {
        if let Err(error) = Selector::parse(&text) {
            prop_assert!(error.offset <= text.len());
        }
    }

    #[test]
    fn random_symbols_parse_or_fail_at_a_valid_offset(text in "[a-c1<>!=~&|(),*?\"' in]{0,60}") {
        match Selector::parse(&text) {
            Ok(selector) => {
                let decoded = Expr::try_from(encode(selector.expr()));
                prop_assert_eq!(decoded.as_ref(), Ok(selector.expr()));
                selector.matches(&agent(&[("a", "b")], &[]));
            }
            Err(error) => prop_assert!(error.offset <= text.len()),
        }
    }
}

#[test]
fn the_largest_selectors_fit_into_a_log_entry() {
    let stars = vec!["*"; SOURCE_BYTES_MAX / 2].join(",");
    // This selector would exceed the limits of an encoded tree.
    assert_eq!(Selector::parse(&stars).unwrap_err().message, "a selector has at most 64 comparisons");
    let values = vec!["b"; VALUES_MAX].join(",");
    let lists = vec![format!("a in({values})"); 7].join(",");
    let negations = vec![format!("{}a", "!".repeat(29)); TERMS_MAX].join(",");
    for text in [lists, negations] {
        let selector = Selector::parse(&text).unwrap();
        assert!(encoded_bytes(&selector) <= crate::state::limits::SELECTOR_BYTES_MAX);
        let decoded = Expr::try_from(encode(selector.expr()));
        assert_eq!(decoded.as_ref(), Ok(selector.expr()));
    }
}

#[test]
fn encoded_trees_that_the_parser_cannot_produce_are_rejected() {
    let term = |test| EncodedNode::Term(Term { key: Key::Label("a".into()), test });
    let everyone = || EncodedNode::Everyone;
    let deep = std::iter::repeat_n(EncodedNode::Not, DEPTH_MAX).chain([everyone()]);
    for encoded in [
        vec![],
        vec![EncodedNode::Not],
        vec![EncodedNode::And(2), everyone()],
        vec![EncodedNode::And(1), everyone()],
        vec![EncodedNode::Or(u32::MAX), everyone()],
        vec![everyone(), everyone()],
        vec![term(Test::In(vec![]))],
        vec![term(Test::Like("b".repeat(PATTERN_BYTES_MAX + 1).into()))],
        vec![term(Test::Version(Relation::Below, "latest".into()))],
        deep.collect(),
        [EncodedNode::And(100)].into_iter().chain(std::iter::repeat_n(everyone(), 100)).collect(),
    ] {
        assert_eq!(Expr::try_from(encoded), Err(InvalidTree));
    }
}
