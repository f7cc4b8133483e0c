//! Converts the sample of every kind of row that the golden tests of version 0.4.0 had. `tests/system` restores a real backup.
//!
//! The sample of an incident had a made-up code, which was replaced by `data_loss`.

use ampora_fleet::records::{
    AgentPackages, Bulk, BulkProgress, Dispatch, Enrollment, ErrorClass, PackageState, ReaderRules, RevisionSpecRef,
    RolloutFailure, RolloutState, Selection, Target,
};

use super::*;
use crate::codec;

/// Returns the sample rows, each with its name, which begins with that of its table.
fn samples() -> Vec<(&'static str, Row)> {
    let sample = |line: &'static str| {
        let (name, envelope) = line.split_once(' ').unwrap();
        (name, decode_row(&hex::decode(envelope).unwrap()).unwrap_or_else(|error| panic!("{name}: {error}")))
    };
    include_str!("rows.txt").lines().map(sample).collect()
}

fn sample(name: &str) -> Row {
    samples().into_iter().find(|(own, _)| *own == name).unwrap().1
}

#[test]
fn every_kind_of_row_is_read_and_can_be_stored_again() {
    for (name, row) in samples() {
        let stored = codec::encode(EnvelopeKind::Row, &row).unwrap();
        assert_eq!(codec::decode::<Row>(EnvelopeKind::Row, &stored).unwrap(), row, "{name}");
    }
}

#[test]
fn a_revision_gets_no_reader_in_its_files() {
    let mut rules = Vec::new();
    for (_, row) in samples() {
        if let Row::RevisionSpec(spec) = row {
            rules.push(spec.reader_rules);
        }
    }
    rules.dedup();
    assert_eq!(rules, [ReaderRules::First]);
}

#[test]
fn an_empty_token_id_becomes_no_token() {
    let Row::Enrollment(enrollment) = sample("enrollments.0") else { panic!() };
    assert_eq!(enrollment.token.as_deref(), Some("id"));
    // A tuple has the old layout of a struct.
    let old = codec::to_bytes(&(enrollment.agent, "", &enrollment.labels, enrollment.enrolled_at)).unwrap();
    assert_eq!(decode_body::<Enrollment>(&old).unwrap(), Enrollment { token: None, ..Enrollment::clone(&enrollment) });
}

#[test]
fn a_filter_gets_the_present_names() {
    for (old, present) in [
        ("config=ended_part, state!=disconnected", r#"config_reason="expired_part_running" && state!="disconnected""#),
        ("config in (no_capability, drifted)", r#"config_reason in ("remote_config_unsupported","outdated")"#),
        ("config=failed, error='config=ended_part, a'", r#"config_reason="failed" && error="config=ended_part, a""#),
        ("state=unhealthy, config!=failed", r#"state="unhealthy" && config_reason!="failed""#),
        ("collector=failed || !(flow=no_telemetry)", r#"collector_state="failed" || !(flow="not_reporting")"#),
        ("collector=edge, reported.config=drifted", "collector=edge, reported.config=drifted"),
    ] {
        assert_eq!(&*filters::present_filter(old), present);
    }
}

#[test]
fn the_filter_of_a_dispatch_gets_the_present_names() {
    let with_filter = |text: &str| {
        let Row::Dispatch(dispatch) = sample("dispatches.0") else { panic!() };
        let bulk = Bulk {
            selection: Selection::Filter { text: text.into(), excluded_count: 0 },
            eligible: 1,
            offline: 0,
            incapable: 0,
            in_batches: false,
            progress: BulkProgress::default(),
        };
        Dispatch { target: Target::Bulk(Box::new(bulk)), ..Arc::unwrap_or_clone(dispatch) }
    };
    let mut dispatch = with_filter("config=failed");
    filters::update_dispatch(&mut dispatch);
    assert_eq!(dispatch, with_filter(r#"config_reason="failed""#));
}

#[test]
fn an_open_rollout_or_request_is_an_obstacle() {
    let Row::Rollout(mut rollout) = sample("rollouts.0") else { panic!() };
    Arc::make_mut(&mut rollout).state = RolloutState::Succeeded;
    assert_eq!(obstacle_in(&Row::Rollout(Arc::clone(&rollout))), None);
    Arc::make_mut(&mut rollout).state = RolloutState::Paused;
    let expected = format!("rollout {} of group {} is open", rollout.id, rollout.group);
    assert!(obstacle_in(&Row::Rollout(rollout)).unwrap().starts_with(&expected));

    let Row::ChangeRequest(mut request) = sample("change_requests.0") else { panic!() };
    Arc::make_mut(&mut request).decision = None;
    let expected = format!("change request {} is open", request.id);
    assert!(obstacle_in(&Row::ChangeRequest(request)).unwrap().starts_with(&expected));
}

#[test]
fn a_revision_whose_parts_had_the_old_rules_is_refused_by_name() {
    let Row::Revision(revision) = sample("revisions.0") else { panic!() };
    let with_part = |rules| {
        let reference: RevisionSpecRef = revision.spec.reference.clone();
        let base = reference.base().into_owned();
        let source = ampora_fleet::records::LayerSource { rules, ..base.clone() };
        let part = Part { configuration: "extra".into(), version: 1, source, selector: None, overrides: false };
        let mut revision = Arc::unwrap_or_clone(Arc::clone(&revision));
        revision.spec.reference =
            reference.with_files_and_parts(base, vec![part], ampora_fleet::records::HashKey::default());
        Row::Revision(Arc::new(revision))
    };
    assert_eq!(obstacle_in(&with_part(FileRules::Second)), None);

    let mut converter = Converter::default();
    converter.check(&with_part(FileRules::First));
    let refusal = converter.finish().unwrap_err().to_string();
    assert!(refusal.contains(&format!("{} revision {} has parts", revision.group, revision.number)), "{refusal}");

    // The group has been deleted, but an agent that is offline still has the revision.
    let Row::Revision(old) = with_part(FileRules::First) else { panic!() };
    let mut converter = Converter::default();
    converter.check(&Row::RevisionSpec(Arc::new(old.spec.clone())));
    assert!(converter.finish().is_ok());
    let Row::Agent(mut agent) = sample("agents.0") else { panic!() };
    Arc::make_mut(&mut Arc::make_mut(&mut agent).rollout_history).spec = Some(old.spec.reference.id);
    converter.check(&Row::Agent(Arc::clone(&agent)));
    let refusal = converter.finish().unwrap_err().to_string();
    assert!(refusal.contains(&format!("agent {}, and maybe others", agent.uid)), "{refusal}");
}

#[test]
fn the_error_of_a_failed_rollback_gets_its_present_kind() {
    let converted = |error: &str| layouts::with_renamed_error_kind(error.into());
    assert_eq!(&*converted("way_back_failed: no state"), "rollback_failed: no state");
    assert_eq!(&*converted("exited: way_back_failed: no state"), "exited: way_back_failed: no state");
}

#[test]
fn stored_errors_are_classified() {
    let crash = "Agent exited unexpectedly\nno route";
    let old = codec::to_bytes(&(crash, 3_u32, Vec::<InstanceUid>::new())).unwrap();
    assert_eq!(decode_body::<RolloutFailure>(&old).unwrap().error_class, ErrorClass::of(crash));

    // One package has failed, and its state has the tag 2.
    let states = vec![([6_u8; 32], 2_u32, "no_space: full")];
    let old = codec::to_bytes(&(Vec::<u8>::new(), 0_u32, 0_u32, (1_u64 << 32) + 1, states)).unwrap();
    assert_eq!(
        decode_body::<AgentPackages>(&old).unwrap().states,
        [([6_u8; 32], PackageState::failed("no_space: full"))]
    );
}

#[test]
fn a_notification_keeps_wanting_a_renamed_kind() {
    let Row::Notification(notification) = sample("notifications.0") else { panic!() };
    let mut notification = Arc::unwrap_or_clone(notification);
    notification.settings.kinds = vec!["change_request.emergency".into(), "change_request.*".into()];
    rename_notice_kinds(&mut notification);
    let kinds: Vec<&str> = notification.settings.kinds.iter().map(|pattern| &**pattern).collect();
    assert_eq!(kinds, ["change_request.skip_approval", "change_request.*"]);
}

#[test]
fn the_subject_of_a_promoted_rollout_has_the_present_name_of_its_action() {
    let Row::Audit(record) = sample("audit_records.0") else { panic!() };
    let subject = audit::subject_of(&AuditRecord { action: "rollout.advance".into(), ..Arc::unwrap_or_clone(record) });
    assert_eq!(subject.renamed_action.as_deref(), Some("rollout.promote"));
}

#[test]
fn the_subject_of_a_changed_group_has_the_present_names_of_its_fields() {
    let Row::Audit(record) = sample("audit_records.0") else { panic!() };
    assert!(record.subject.renamed_fields.is_empty());
    let after = r#"{"assignment":null,"revision":7,"telemetry":true}"#;
    let subject = audit::subject_of(&AuditRecord { after: after.into(), ..Arc::unwrap_or_clone(record) });
    let renamed: Vec<(&str, &str)> = subject.renamed_fields.iter().map(|(old, present)| (&**old, &**present)).collect();
    assert_eq!(
        renamed,
        [
            ("pace", "plan"),
            ("revision", "resource_version"),
            ("telemetry", "flow"),
            ("silence_seconds", "silence_after_seconds"),
            ("teams", "admitted_teams")
        ]
    );
}

#[test]
fn the_subject_has_the_present_name_of_an_action_on_a_backup_or_a_token() {
    let Row::Audit(record) = sample("audit_records.0") else { panic!() };
    for (old, present) in [
        ("snapshot.take", "backup.create"),
        ("snapshot.read", "backup.download"),
        ("token.delete", "token.revoke"),
        ("enrollment_token.delete", "enrollment_token.revoke"),
        ("join_token.delete", "join_token.revoke"),
    ] {
        let subject = audit::subject_of(&AuditRecord { action: old.into(), ..AuditRecord::clone(&record) });
        assert_eq!(subject.renamed_action.as_deref(), Some(present));
    }
}
