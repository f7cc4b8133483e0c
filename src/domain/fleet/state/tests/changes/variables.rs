//! Tests revisions with variables: what identifies them, when values return, and when they are forgotten.

use super::*;
use crate::proposal::Rendered;
use crate::records::Variables;
use crate::state::limits::VARIABLES_BYTES_MAX;

fn values(site: u8) -> Variables {
    Variables::from([("site".into(), site.to_string().into())])
}

/// Assigns a version that uses the variable `site`. Its files are rendered to `hash(10 * site + version)`.
fn render(version: u8, site: u8) -> PutGroup {
    let rendered = Rendered::with_variables(hash(version), values(site), hash(10 * site + version));
    let assign = Assign::Version {
        configuration: "edge".into(),
        version: Some(version.into()),
        rendered: Some(rendered.into()),
    };
    PutGroup { variables: Some(values(site)), assign, ..put(0) }
}

/// Returns a log in which all agents run version 1 with `site` set to 1.
fn rendered_log() -> Log {
    let mut log = Log::settled();
    log.put(render(1, 1)).unwrap();
    (1..=4).for_each(|n| log.follow_offer(n));
    log.step(Step::End);
    log
}

#[test]
fn an_outdated_rendering_and_large_variables_are_rejected() {
    let mut log = Log::settled();
    let mut outdated = render(1, 1);
    if let Assign::Version { version, .. } = &mut outdated.assign {
        *version = None;
    }
    assert_eq!(log.put(outdated), Err(Rejection::ChangeOutdated));
    let variables = Some([("a".into(), "x".repeat(VARIABLES_BYTES_MAX).into())].into());
    assert!(matches!(log.put(PutGroup { variables, ..put(1) }), Err(Rejection::TooLarge(_))));
}

#[test]
fn neither_the_outcome_nor_the_audit_record_holds_values() {
    let mut log = Log::settled();
    let variables: Variables = [("site".into(), "secret".into())].into();
    let applied = log.apply_change(Edit::PutGroup(PutGroup { variables: Some(variables.clone()), ..put(1) }));
    assert!(!format!("{applied:?}").contains("secret"), "{applied:?}");
    assert!(audit_records(&applied)[0].after.contains("site"));
    assert_eq!(log.group().variables, variables);
}

#[test]
fn a_rollback_restores_the_values_of_the_earlier_revision() {
    let mut log = rendered_log();
    log.put(render(2, 2)).unwrap();
    log.step(Step::End);
    log.change(roll_back(None)).unwrap();
    assert_eq!((&log.group().variables, log.group().settled.as_ref().unwrap().hash), (&values(1), hash(11)));
}

#[test]
fn cancelling_keeps_values_unless_they_were_all_that_the_rollout_changed() {
    for (scheduled, edit, expected) in [
        (put(2), PutGroup { variables: Some(values(2)), ..put(2) }, 2),
        (render(2, 1), render(2, 2), 2),
        (render(1, 2), render(1, 2), 1),
    ] {
        let mut log = rendered_log();
        log.put(PutGroup { start: Some(Start { plan: Some(scheduled_plan()) }), ..scheduled }).unwrap();
        log.put(edit).unwrap();
        log.steer(RolloutCommand::Cancel).unwrap();
        assert_eq!((&log.group().variables, log.group().next()), (&values(expected), None));
        assert!(log.group().withdrawn.is_some() && log.group().previous.is_some());
    }
}

#[test]
fn a_revision_is_forgotten_once_no_group_rollout_or_agent_needs_it() {
    let mut log = rendered_log();
    let is_stored = |log: &Log, site: u8| log.fleet.spec_with_hash(hash(10 * site + 1)).is_some();
    for site in 2..=5 {
        log.put(render(1, site)).unwrap();
        (2..=4).for_each(|n| log.follow_offer(n));
        log.step(Step::End);
    }
    log.put(PutGroup { priority: Some(1), ..render(1, 5) }).unwrap();
    assert_eq!([1, 2, 3, 4, 5].map(|site| is_stored(&log, site)), [true, false, false, true, true]);
}
