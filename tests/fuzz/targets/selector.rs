//! Fuzz target: parses arbitrary text as a selector and applies it to arbitrary agents.
//!
//! The first line is the selector. Each further line adds something to the agent: `name=…`, `type=…`, `version=…`, a
//! server label (`s:KEY=…`), an array (`a:KEY=…`), or a reported label.

use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, DescriptionFields, LabelFields, Profile};
use ampora_fleet::selector::{EncodedNode, Expr, SOURCE_BYTES_MAX, Selector};
use ampora_ids::{InstanceUid, NodeId};
use ampora_time::WallTime;

/// Panics if a guarantee is violated.
pub(crate) fn check(bytes: &[u8]) {
    let text = valid_utf8_prefix(bytes);
    let mut lines = text.split('\n');
    let source = lines.next().unwrap_or_default();
    let agent = parse_agent(lines);
    let selector = match Selector::parse(source) {
        Ok(selector) => selector,
        Err(error) => {
            assert!(error.offset <= source.len(), "{error} in {source:?}");
            assert!(source.is_char_boundary(error.offset), "{error} in {source:?}");
            return;
        }
    };
    assert_eq!(&*selector.source, source);
    let is_match = selector.matches(&agent);

    let nodes = Vec::<EncodedNode>::from(selector.expr().clone());
    assert_eq!(Expr::try_from(nodes).as_ref(), Ok(selector.expr()), "{source:?}");

    let printed = selector.expr().to_string();
    if printed.len() > SOURCE_BYTES_MAX {
        return;
    }
    let reparsed = Selector::parse(&printed).expect("a printed selector can be parsed");
    assert_eq!(reparsed.expr(), selector.expr(), "{source:?} is printed {printed:?}");
    assert_eq!(reparsed.expr().to_string(), printed);
    assert_eq!(reparsed.matches(&agent), is_match);
    if let Ok(negated) = Selector::parse(&format!("!({source})")) {
        let is_inverted = negated.matches(&agent) != is_match;
        // a truncated description may lack the label, and then neither the selector nor its negation matches
        assert!(is_inverted || agent.description.is_truncated() && !is_match);
    }
}

fn parse_agent<'a>(lines: impl Iterator<Item = &'a str>) -> AgentRecord {
    let mut description = DescriptionFields::default();
    let mut server_labels: Vec<(Arc<str>, Arc<str>)> = Vec::new();
    for line in lines {
        let (key, value) = line.split_once('=').unwrap_or((line, ""));
        match (key, key.split_once(':')) {
            ("name", _) => description.name = value.into(),
            ("type", _) => description.agent_type = value.into(),
            ("version", _) => description.agent_version = value.into(),
            ("cut", _) => description.truncated = true,
            (_, Some(("s", key))) => server_labels.push((key.into(), value.into())),
            (_, Some(("a", key))) => description.labels.push(label(key, value, false)),
            (_, _) => description.labels.push(label(key, value, true)),
        }
    }
    if description.name.is_empty() {
        description.name = "agent".into();
    }
    AgentRecord {
        uid: InstanceUid::from_u128(1),
        description: Arc::new(description.pack()),
        profile: Arc::new(Profile { server_labels, ..Profile::default() }),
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

fn label<'a>(key: &'a str, value: &'a str, scalar: bool) -> LabelFields<'a> {
    LabelFields { key: key.into(), value: value.into(), scalar }
}

/// Returns the longest valid UTF-8 prefix.
fn valid_utf8_prefix(bytes: &[u8]) -> &str {
    let valid = match std::str::from_utf8(bytes) {
        Ok(text) => return text,
        Err(error) => error.valid_up_to(),
    };
    std::str::from_utf8(&bytes[..valid]).expect("the prefix is valid")
}
