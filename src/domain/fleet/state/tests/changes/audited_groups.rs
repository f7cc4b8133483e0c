//! Tests that the audit records of a change name all its groups, however many there are.

use super::*;
use crate::proposal::{Answer, DecideRequest, RequestChange};
use crate::records::{Approval, ChangeSummary, ExpectedDrop, Explanation, PersonName};
use crate::state::limits::AUDITED_VIOLATIONS_MAX;

const GROUP_COUNT: usize = 40;

/// Returns a log with many groups that are assigned version 1.
fn many_groups(approval: Approval) -> Log {
    let mut log = Log { is_checked: false, ..Log::settled() };
    let edit = |name: &Arc<str>| Edit::PutGroup(PutGroup { approval: Some(approval), ..create(name, "env=none", 1) });
    log.change(change_of(long_names(GROUP_COUNT).iter().map(edit))).unwrap();
    log
}

/// Returns the change that assigns version 2 to all these groups.
fn wide_change() -> Change {
    change_of(long_names(GROUP_COUNT).into_iter().map(|name| Edit::PutGroup(PutGroup { name, ..put(2) })))
}

/// Returns the records of an action, after checking that their subjects name each group once.
fn records_of_all_groups<'a>(applied: &'a Applied, action: &str) -> Vec<&'a AuditRecord> {
    let mut records = audit_records(applied);
    records.retain(|record| *record.action == *action);
    let mut named: Vec<_> = records.iter().flat_map(|record| record.subject.groups.clone()).collect();
    named.sort();
    assert_eq!(named, long_names(GROUP_COUNT), "{action}: {:?}", applied.outcome);
    records
}

fn assert_targets_name_all_groups(applied: &Applied, action: &str) {
    for record in records_of_all_groups(applied, action) {
        assert_eq!(&*record.target, record.subject.groups.join(", "), "{action}");
    }
}

#[test]
fn a_skipped_plan_or_approval_names_every_group() {
    let change = Change { skip_plan: Some("outage".into()), skip_approval: Some("fire".into()), ..wide_change() };
    let applied = many_groups(Approval::Always).apply_change(change);
    assert_targets_name_all_groups(&applied, "change.skip_plan");
    assert_targets_name_all_groups(&applied, "change.skip_approval");
}

#[test]
fn a_comment_and_an_expected_drop_name_every_group() {
    let mut change = wide_change();
    change.edits.push(Edit::Explain(Explanation { comment: "why".into(), commit: None }));
    change.expected_drop = Some(ExpectedDrop { logs: 50, ..ExpectedDrop::default() });
    let applied = many_groups(Approval::None).apply_change(change);
    assert_targets_name_all_groups(&applied, "change.comment");
    assert_targets_name_all_groups(&applied, "change.expected_drop");
    for record in records_of_all_groups(&applied, "group.put") {
        assert_eq!(record.subject.comment.as_ref().map(|comment| &*comment.text), Some("why"));
    }
}

#[test]
fn violations_name_every_group_with_its_policy() {
    let policy: Arc<str> = "p".repeat(63).into();
    let violations: Vec<_> = long_names(GROUP_COUNT).into_iter().map(|group| (group, policy.clone())).collect();
    let mut change = wide_change();
    change.edits.extend(violations.chunks(AUDITED_VIOLATIONS_MAX).map(|chunk| Edit::NoteViolations(chunk.to_vec())));
    let applied = many_groups(Approval::None).apply_change(change);
    assert_targets_name_all_groups(&applied, "change.policies");
    for record in records_of_all_groups(&applied, "change.policies") {
        for group in &record.subject.groups {
            assert!(record.after.contains(&format!("{group}: {policy}")), "{}", record.after);
        }
    }
}

#[test]
fn the_steps_of_a_change_request_name_every_group() {
    let mut log = many_groups(Approval::Always);
    let change = wide_change();
    let summary = ChangeSummary { fingerprint: change.fingerprint(None), ..ChangeSummary::default() };
    let request = RequestChange { change, summary, person: PersonName::parse("mara"), token: "mara".into() };
    let opened = log.apply(Proposal::from(request).by_operator("".into()));
    let id = log.fleet.change_requests(None).next().unwrap().id;
    let answer = Answer::Approve(PersonName::parse("jonas").unwrap());
    let approved = log.apply(Proposal::from(DecideRequest { id, answer, comment: "".into() }).by_operator("".into()));
    for (applied, action) in [(opened, "change_request.open"), (approved, "change_request.approve")] {
        for record in records_of_all_groups(&applied, action) {
            assert_eq!(record.subject.change_request, Some(id));
            assert!(record.after.contains(&record.subject.groups.join(", ")), "{}", record.after);
        }
    }
}
