//! Tests the labels that operators give to agents: precedence over reported labels, limits, and changes of uid.

use super::*;
use crate::outcome::Rejection;
use crate::records::AgentRecord;
use crate::state::limits::{SERVER_LABELS_BYTES_MAX, SERVER_LABELS_MAX};
use crate::state::sizes::record_bytes;

pub(super) fn set_labels(n: u64, labels: &[(&str, &str)]) -> Proposal {
    let owned = labels.iter().map(|(key, value)| (Arc::from(*key), Arc::from(*value)));
    Edit::SetLabels(SetLabels { agent: uid(n), labels: owned.collect() }).into()
}

#[test]
fn labels_are_sorted_and_affect_groups_and_survive_a_change_of_uid() {
    let mut log = Log::with_node();
    log.add_agent(1, "dev");
    log.put_group("prod", 0, "env=prod", Assign::Nothing);
    log.put_group("reported", 0, "reported.env=dev, !server.zone", Assign::Nothing);
    let group = |log: &Log, n| {
        let agent = log.fleet.agent_record(uid(n)).unwrap();
        log.fleet.desired(agent).group.map(|group| group.name.to_string())
    };
    assert_eq!(group(&log, 1).as_deref(), Some("reported"));
    let server_labels = [("zone", "a"), ("env", "dev"), ("env", "prod")];
    let applied = log.apply(set_labels(1, &server_labels));
    applied.outcome.check().unwrap();
    assert_eq!(applied.effects.len(), 1, "the effect reports a possible change of group");
    let stored = log.fleet.agent_record(uid(1)).unwrap().profile.server_labels.clone();
    let pair = |key: &str, value: &str| (Arc::from(key), Arc::from(value));
    assert_eq!(stored, [pair("env", "prod"), pair("zone", "a")]);
    assert_eq!(group(&log, 1).as_deref(), Some("prod"), "a server label overrides the reported label");
    assert_eq!(log.apply(set_labels(1, &server_labels)).effects, [], "nothing changed");
    let rename = SessionOp::Rename { from: uid(1), to: uid(2) };
    assert_eq!(log.apply_batch(vec![rename]), [OpOutcome::Done]);
    assert_eq!(log.fleet.agent_record(uid(2)).unwrap().profile.server_labels, stored);
    log.outcome(set_labels(2, &[])).check().unwrap();
    assert_eq!(group(&log, 2).as_deref(), Some("reported"));
    let unknown = log.outcome(set_labels(1, &[]));
    assert_eq!(unknown, Outcome::Rejected(Rejection::UnknownAgent(uid(1))));
}

#[test]
fn the_number_and_size_of_labels_are_limited() {
    let mut log = Log::with_node();
    log.add_agent(1, "dev");
    let many: Vec<_> = (0..=SERVER_LABELS_MAX).map(|n| n.to_string()).collect();
    let many: Vec<_> = many.iter().map(|key| (key.as_str(), "")).collect();
    log.outcome(set_labels(1, &many[1..])).check().unwrap();
    let (long_key, long_value) = ("k".repeat(65), "v".repeat(129));
    let value = "v".repeat(SERVER_LABELS_BYTES_MAX / 4 - 1);
    let full = ["a", "b", "c", "d"].map(|key| (key, value.as_str()));
    log.outcome(set_labels(1, &full)).check().unwrap();
    let one_byte_over: Vec<_> = full.into_iter().chain([("e", "")]).collect();
    let invalid = [&many[..], &[(&long_key, "")], &[("k", &long_value)], &one_byte_over];
    let before = log.fleet.agent_record(uid(1)).cloned();
    for server_labels in invalid {
        let refused = log.outcome(set_labels(1, server_labels));
        assert!(matches!(refused, Outcome::Rejected(Rejection::TooLarge(_))), "{server_labels:?}");
    }
    assert_eq!(log.fleet.agent_record(uid(1)), before.as_ref());
}

#[test]
fn labels_count_towards_the_size_of_the_record() {
    let mut log = Log::with_node();
    log.add_agent(1, "dev");
    let mut update = env_update("dev");
    let label = |n: usize, bytes: usize| LabelFields {
        key: n.to_string().into(),
        value: "x".repeat(bytes).into(),
        scalar: true,
    };
    let base_bytes = record_bytes(log.fleet.agent_record(uid(1)).unwrap());
    // Two large reported labels fill the record almost to its size limit.
    update.description = Some(Arc::new(
        DescriptionFields {
            labels: vec![label(1, 1_000), label(2, AgentRecord::BYTES_MAX - base_bytes - 1_030)],
            ..web_description().unpack()
        }
        .pack(),
    ));
    assert_eq!(log.apply_batch(vec![report(1, update)]), [OpOutcome::Done]);
    let refused = log.outcome(set_labels(1, &[("zone", "somewhere"), ("team", "somebody-else")]));
    assert!(matches!(refused, Outcome::Rejected(Rejection::TooLarge(_))), "{refused:?}");
}
