//! Prevents callers with the viewer role from guessing redacted values. Selectors are matched against unredacted
//! records, so the set of matching agents could reveal secrets.
//!
//! A glob such as `url=~'*:a*'` would reveal a password character by character, even though the
//! name of the label is harmless.

use ampora_api_types::groups::PutGroup;
use ampora_api_types::rollout_plans::{GroupPlan, NewStage};
use ampora_changes::names::parse_selector;
use ampora_fleet::records::{AgentRecord, Role};
use ampora_fleet::selector::{Expr, Field, Key, Term, Test};
use ampora_fleet::state::Fleet;

use crate::Api;
use crate::http::problem::{Code, Problem};
use crate::resources::agents::authorize_selector;

/// The number of records that are checked before the task yields to the runtime.
const RECORDS_PER_YIELD: usize = 64;

/// Checks that a caller may use a selector. `pointer` is the selector's location in the request.
///
/// # Errors
///
/// Returns 403 if a viewer names a sensitive label, or compares a key whose value is redacted for any
/// agent with a pattern or a version. Returns 422 if a viewer's selector is invalid.
pub(crate) async fn authorize(fleet: &Fleet, selector: Option<&str>, role: Role, pointer: &str) -> Result<(), Problem> {
    authorize_selector(selector, role)?;
    if role != Role::Viewer {
        return Ok(());
    }
    let Some(text) = selector else {
        return Ok(());
    };
    let selector = parse_selector(text, pointer)?;
    let keys = pattern_keys(selector.expr());
    if keys.is_empty() {
        return Ok(());
    }
    let mut after = None;
    loop {
        let records: Vec<_> = fleet.agents(after).take(RECORDS_PER_YIELD).collect();
        let Some(last) = records.last() else {
            return Ok(());
        };
        if records.iter().any(|record| keys.iter().any(|key| is_redacted(record, key))) {
            let detail = "comparing redacted values with a pattern or a version requires the operator role";
            return Err(Problem::at(Code::Forbidden, pointer, detail));
        }
        after = Some(last.uid);
        tokio::task::yield_now().await;
    }
}

/// Checks the selectors of a change. A viewer may not state one that is redacted, because a dry run would tell whether
/// it equals the stored one. Each selector is given with its location in the request.
///
/// # Errors
///
/// Returns 403 for such a selector, and fails like [`authorize`].
pub(crate) async fn authorize_change_selectors(
    api: &Api,
    selectors: Vec<(String, &str)>,
    role: Role,
) -> Result<(), Problem> {
    if role > Role::Viewer {
        return Ok(());
    }
    let fleet = api.backend.view().fleet;
    for (pointer, text) in selectors {
        if *ampora_redact::selector(&text.into()) != *text {
            let detail = "a selector that may hold a secret requires the operator role";
            return Err(Problem::at(Code::Forbidden, pointer, detail));
        }
        authorize(&fleet, Some(text), role, &pointer).await?;
    }
    Ok(())
}

/// Returns the selectors of the group at `pointer` in a request, for [`authorize_change_selectors`].
pub(crate) fn group_selectors<'a>(group: &'a PutGroup, pointer: &str) -> Vec<(String, &'a str)> {
    let stages = match &group.plan {
        Some(Some(GroupPlan::Staged(plan))) => plan.stages.as_slice(),
        Some(Some(GroupPlan::Preset(_)) | None) | None => &[],
    };
    let mut selectors = stage_selectors(stages, &format!("{pointer}/plan"));
    selectors.extend(group.selector.as_deref().map(|text| (format!("{pointer}/selector"), text)));
    let of_parts =
        group.parts.iter().flatten().enumerate().filter_map(|(at, part)| Some((at, part.selector.as_deref()?)));
    selectors.extend(of_parts.map(|(index, text)| (format!("{pointer}/parts/{index}/selector"), text)));
    selectors
}

/// Returns the selectors of the plan at `pointer` in a request, for [`authorize_change_selectors`].
pub(crate) fn stage_selectors<'a>(stages: &'a [NewStage], pointer: &str) -> Vec<(String, &'a str)> {
    let selectors = stages.iter().enumerate().filter_map(|(index, stage)| Some((index, stage.selector.as_deref()?)));
    selectors.map(|(index, text)| (format!("{pointer}/stages/{index}/selector"), text)).collect()
}

/// Returns the keys that an expression compares with `=~` or by version. Both let a caller narrow a value down step by
/// step.
fn pattern_keys(expr: &Expr) -> Vec<&Key> {
    match expr {
        Expr::Term(Term { key, test: Test::Like(_) | Test::Version(..) }) => vec![key],
        Expr::Everyone | Expr::Term(_) => Vec::new(),
        Expr::Not(child) => pattern_keys(child),
        Expr::And(children) | Expr::Or(children) => children.iter().flat_map(pattern_keys).collect(),
    }
}

/// Returns whether the value of `key` is redacted when a viewer reads this agent.
fn is_redacted(record: &AgentRecord, key: &Key) -> bool {
    let description = &record.description;
    match key {
        Key::Field(Field::Name) => ampora_redact::hides_part_of(description.name()),
        Key::Field(Field::AgentType) => ampora_redact::hides_part_of(description.agent_type()),
        Key::Field(Field::AgentVersion) => ampora_redact::hides_part_of(description.agent_version()),
        Key::Label(name) | Key::Reported(name) | Key::Server(name) => {
            let reported = description.labels().map(|label| (label.key, label.value));
            let server_labels = record.profile.server_labels.iter().map(|(key, value)| (&**key, &**value));
            reported
                .chain(server_labels)
                .any(|(key, value)| *key == **name && ampora_redact::labelled(key, value) != value)
        }
    }
}
