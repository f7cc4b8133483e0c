//! Tests which changes by operators write an audit record, and what the record contains.

use ampora_time::{DeadlineTime, FleetTime, WallTime};

use super::labels::set_labels;
use super::*;
use crate::outcome::Rejection;
use crate::proposal::{ForgetAgent, Initialize, NoteRead, PutToken, RawBody, TrimAudit};
use crate::records::{AuditHead, AuditRecord, AuditSubject, Role, Token};
use crate::rows::{Row, RowKey};
use crate::state::LoadError;
use crate::state::limits::{AUDIT_RECORDS_MAX, TEXT_BYTES_MAX};

/// Returns the audit record of an entry.
fn written_record(applied: &Applied) -> Option<Arc<AuditRecord>> {
    applied.puts.iter().find_map(|put| match put {
        (RowKey::Audit(seq), Some(Row::Audit(record))) => {
            assert_eq!(*seq, record.seq);
            Some(Arc::clone(record))
        }
        _ => None,
    })
}

fn apply_as_operator(log: &mut Log, proposal: Proposal) -> Applied {
    log.apply(proposal.by_operator("192.0.2.7".into()))
}

fn put_group(priority: i32) -> Proposal {
    Proposal::from(Edit::PutGroup(PutGroup {
        name: "edge".into(),
        selector: Some(selector("env=prod")),
        priority: Some(priority),
        assign: Assign::Nothing,
        ..PutGroup::default()
    }))
}

#[test]
fn a_record_contains_actor_address_action_and_both_states() {
    let mut log = Log { fleet_time: FleetTime::from_ms(9), ..Log::default() };
    let created = written_record(&apply_as_operator(&mut log, put_group(5))).unwrap();
    let changed = written_record(&apply_as_operator(&mut log, put_group(6))).unwrap();
    let group_json = |priority: i32, resource_version: u64| {
        format!(
            "{{\"addresses\":[],\"assignment\":null,\"flow\":false,\"plan\":\"slow-start\",\
             \"priority\":{priority},\"resource_version\":{resource_version},\"selector\":\"env=prod\"}}"
        )
    };
    let mut expected = AuditRecord {
        seq: 2,
        index: 2,
        at: WallTime::from_ms(1_000_009),
        deadline_time: DeadlineTime::from_ms(9),
        actor: "somebody".into(),
        from: "192.0.2.7".into(),
        request_id: "request".into(),
        action: "group.put".into(),
        target: "edge".into(),
        before: group_json(5, 1).into(),
        after: group_json(6, 2).into(),
        previous: created.hash,
        hash: [0; 32],
        team: None,
        subject: AuditSubject::group(&"edge".into()),
    };
    expected.hash = expected.digest();
    assert_eq!(*changed, expected);
    assert_eq!((created.seq, created.previous, &*created.before), (1, [0; 32], "null"));
    let head = AuditHead { last: 2, hash: changed.hash, first: 1 };
    assert_eq!(*log.fleet.audit(), head);
}

#[test]
fn setting_labels_and_removing_agents_leave_a_record() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    let proposal = set_labels(1, &[("team", "core"), ("env", "x\"y")]);
    let applied = apply_as_operator(&mut log, proposal.clone());
    let audit_record = written_record(&applied).unwrap();
    assert_eq!((&*audit_record.action, &*audit_record.target), ("agent.label", &*uid(1).to_string()));
    assert_eq!((&*audit_record.before, &*audit_record.after), ("[]", "[\"env=x\\\"y\",\"team=core\"]"));
    assert_eq!(written_record(&apply_as_operator(&mut log, proposal)), None, "nothing changed");
    log.create_restart(Target::Agent(uid(1)));
    let forget = Proposal::ForgetAgent(ForgetAgent { agent: uid(1), fence: None });
    let refused = apply_as_operator(&mut log, forget.clone());
    assert!(matches!(refused.outcome, Outcome::Rejected(_)));
    assert_eq!(written_record(&refused), None);
    // Registering the node again ends the agent's session, so the agent can now be removed.
    log.register(NODE);
    let audit_record = written_record(&apply_as_operator(&mut log, forget)).unwrap();
    assert_eq!((&*audit_record.action, &*audit_record.after), ("agent.forget", "null"));
    let before = "{\"agent_type\":\"\",\"labels\":[\"env=x\\\"y\",\"team=core\"],\"name\":\"web-1\",\"queued\":1}";
    assert_eq!(&*audit_record.before, before);
}

/// The input of the hash must not change, because auditors recompute the hashes to verify the chain.
#[test]
fn the_digest_of_a_record_never_changes() {
    let record = AuditRecord {
        seq: 3,
        index: 14,
        at: WallTime::from_ms(1_700_000_000_000),
        deadline_time: DeadlineTime::from_ms(159),
        actor: "ann".into(),
        from: "192.0.2.7".into(),
        request_id: "r-1".into(),
        action: "group.delete".into(),
        target: "édge".into(),
        before: "{\"priority\":5}".into(),
        after: "null".into(),
        previous: [7; 32],
        hash: [0; 32],
        team: None,
        subject: AuditSubject::group(&"édge".into()),
    };
    let digest = ampora_ids::BodyHash(record.digest());
    assert_eq!(digest.to_string(), "0e6e44814a471e4469fdfd05bf9c9c49072feb4f2c75f4c449094206cf7a175c");
}

#[test]
fn entries_without_effect_leave_no_record() {
    let mut log = Log::default();
    assert!(written_record(&apply_as_operator(&mut log, put_group(5))).is_some());
    assert_eq!(written_record(&apply_as_operator(&mut log, put_group(5))), None);
    let missing = delete_group("none").into();
    let refused = apply_as_operator(&mut log, missing);
    assert!(matches!(refused.outcome, Outcome::Rejected(_)));
    let proposal = put_group(6).by_operator("".into());
    let first = log.apply_entry(stamped(FleetTime::ZERO, Some(key("k", 1)), proposal.clone()));
    assert!(written_record(&first).is_some());
    let repeated = log.apply_entry(stamped(FleetTime::ZERO, Some(key("k", 1)), proposal.clone()));
    assert_eq!((repeated.outcome, repeated.puts.len()), (first.outcome, 0));
    let other = log.apply_entry(stamped(FleetTime::ZERO, Some(key("k", 2)), proposal));
    assert_eq!(other.outcome, Outcome::Rejected(Rejection::KeyReused));
    assert_eq!(log.fleet.audit().last, 2);
}

#[test]
fn system_proposals_are_not_audited_and_operators_cannot_make_them() {
    let mut log = Log::default();
    assert_eq!(written_record(&log.apply(put_group(5))), None);
    let not_allowed = Outcome::Rejected(Rejection::NotForOperators);
    let initialize = Proposal::Initialize(Initialize { lineage: 7, ..Initialize::default() });
    assert_eq!(apply_as_operator(&mut log, initialize).outcome, not_allowed);
    let nested = put_group(6).by_operator("a".into());
    assert_eq!(apply_as_operator(&mut log, nested).outcome, not_allowed);
    let long_address: Arc<str> = "x".repeat(TEXT_BYTES_MAX + 1).into();
    let refused = log.outcome(put_group(6).by_operator(long_address));
    assert_eq!(refused, Outcome::Rejected(Rejection::TooLarge("address".into())));
    assert_eq!(*log.fleet.audit(), AuditHead::default());
}

#[test]
fn records_contain_neither_token_hashes_nor_message_data() {
    let mut log = Log::default();
    let token = Token {
        id: "t".into(),
        name: "ann".into(),
        role: Role::Operator,
        hash: [0xab; 32],
        created_at: WallTime::from_ms(1),
        expires_at: Some(DeadlineTime::from_ms(2)),
        expires_at_wall: None,
        created_by: None,
        team: None,
        owner: None,
        creator: None,
    };
    let audit_record = written_record(&apply_as_operator(&mut log, Proposal::PutToken(PutToken { token }))).unwrap();
    let after = r#"{"expires_at_ms":2,"name":"ann","owner":null,"role":"operator"}"#;
    assert_eq!((&*audit_record.action, &*audit_record.after), ("token.put", after));
    let message = Proposal::CreateDispatch(CreateDispatch {
        action: DispatchAction::CustomMessage {
            capability: "c".into(),
            message_type: "t".into(),
            data: b"password".to_vec(),
        },
        target: Target::Selector(selector("*")),
        requires: 0,
        expires_in_ms: 5_000,
    });
    let audit_record = written_record(&apply_as_operator(&mut log, message)).unwrap();
    assert!(audit_record.after.contains(r#""data":{"bytes":8,"sha256":"5e884898"#), "{}", audit_record.after);
}

#[test]
fn the_oldest_record_is_removed_when_there_are_too_many() {
    let head = |first| AuditHead { last: AUDIT_RECORDS_MAX, hash: [1; 32], first };
    let load_fleet = |head| {
        let rows = [(RowKey::Meta, Row::Meta(Arc::default())), (RowKey::AuditHead, Row::AuditHead(Arc::new(head)))];
        Fleet::load(rows.into_iter())
    };
    let mut log = Log { fleet: load_fleet(head(1)).unwrap(), ..Log::default() };
    let applied = apply_as_operator(&mut log, put_group(5));
    assert!(applied.puts.contains(&(RowKey::Audit(1), None)));
    assert_eq!((log.fleet.audit().first, log.fleet.audit().last), (2, AUDIT_RECORDS_MAX + 1));
    for first in [0, AUDIT_RECORDS_MAX + 2] {
        let error = load_fleet(head(first)).unwrap_err();
        assert!(matches!(error, LoadError::Inconsistent { key: RowKey::AuditHead, .. }), "{error}");
    }
}

#[test]
fn old_records_are_removed_in_steps_and_the_chain_continues() {
    let mut log = Log::default();
    let trim = |first, count| Proposal::TrimAudit(TrimAudit { first, count });
    assert!(log.apply(trim(0, 9)).puts.is_empty());
    for priority in 0..300 {
        apply_as_operator(&mut log, put_group(priority));
    }
    let oldest_seq = |log: &Log| log.fleet.audit().first;
    let removals = |from: u64, to: u64| -> Vec<_> { (from..to).map(|seq| (RowKey::Audit(seq), None)).collect() };
    assert_eq!(log.apply(trim(1, 2)).puts, removals(1, 3));
    // A repeated proposal finds these records already removed and does nothing.
    assert!(log.apply(trim(1, 2)).puts.is_empty());
    // One entry removes at most 256 records, however many are requested.
    assert_eq!(log.apply(trim(3, u16::MAX)).puts, removals(3, 259));
    assert_eq!(log.apply(trim(259, 256)).puts, removals(259, 301));
    assert_eq!(oldest_seq(&log), 301);
    let head = log.fleet.audit().clone();
    let next = written_record(&apply_as_operator(&mut log, put_group(1))).unwrap();
    assert_eq!((next.seq, next.previous), (301, head.hash));
    assert_eq!(oldest_seq(&log), 301);
}

#[test]
fn reading_unredacted_data_writes_an_audit_record() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    let read = |n| {
        Proposal::NoteRead(NoteRead {
            agent: uid(n),
            body: RawBody::EffectiveConfig,
            hash: Some(ampora_ids::BodyHash([5; 32])),
        })
    };
    let audit_record = written_record(&apply_as_operator(&mut log, read(1))).unwrap();
    assert_eq!((&*audit_record.action, &*audit_record.target), ("agent.read_raw", &*uid(1).to_string()));
    let after = format!("{{\"body\":\"effective-config\",\"hash\":\"{}\"}}", "05".repeat(32));
    assert_eq!((&*audit_record.before, &*audit_record.after), ("null", &*after));
    let unknown = apply_as_operator(&mut log, read(2)).outcome;
    assert_eq!(unknown, Outcome::Rejected(Rejection::UnknownAgent(uid(2))));
}
