//! Validates the edit of a group.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::num::NonZeroU16;
use std::sync::Arc;

use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{self as rest, RevisionRef};
use ampora_api_types::rollout_plans::GroupPlan;
use ampora_api_types::rollouts;
use ampora_collector::variables;
use ampora_fleet::proposal::{Assign, ExpectedResourceVersion, PutGroup};
use ampora_fleet::records::{PlanPreset, RevisionSpecRef, RolloutPlan, Variables};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::SILENCE_AFTER_SECONDS_MAX;
use ampora_redact::REPLACEMENT;

use crate::ChangeError;
use crate::approval::parse_approval;
use crate::names::parse_group_selector;
use crate::rollouts::plan::to_plan;

/// Converts a request into an edit of the group `name`, which must have `resource_version` if that is given.
///
/// The parts are left to [`DeclaredParts`](crate::parts::DeclaredParts), and the collector to [`crate::collectors::set`].
///
/// # Errors
/// Fails if the variables, the selector, the plan, the approval or the silence are not valid.
pub fn to_edit(
    fleet: &Fleet,
    request: rest::PutGroup,
    name: Arc<str>,
    resource_version: Option<ExpectedResourceVersion>,
) -> Result<PutGroup, ChangeError> {
    request.variables.as_ref().map_or(Ok(()), validate_variables)?;
    let selector = request.selector.map(|text| parse_group_selector(&text, "/selector")).transpose()?;
    let assign = match request.configuration {
        None => Assign::Keep,
        Some(None) => Assign::Nothing,
        Some(Some(version)) => Assign::version(version.name, version.version),
    };
    let (plan_preset, plan) = match request.plan.map(Option::unwrap_or_default) {
        None => (None, None),
        Some(GroupPlan::Preset(preset)) => (Some(to_preset(&preset)?), Some(None)),
        Some(GroupPlan::Staged(plan)) => {
            let plan = Arc::new(to_plan(&plan).map_err(|error| error.within("/plan"))?);
            // The preset is hidden behind the stages, but it is an input of a source's digest. It is reset, so that
            // equal plans have equal digests, unless that would be the only change of the plan.
            let is_unchanged = fleet.group(&name).is_some_and(|group| group.plan.as_ref() == Some(&plan));
            ((!is_unchanged).then_some(PlanPreset::SlowStart), Some(Some(plan)))
        }
    };
    let approval = request.approval.as_ref().map(parse_approval).transpose()?;
    let priority = request.priority;
    let variables = request.variables;
    let has_volume = request.volume == Some(Switch::On);
    let flow = request.flow.map(|switch| switch == Switch::On).or(has_volume.then_some(true));
    if has_volume && flow == Some(false) {
        return Err(ChangeError::invalid("/volume", "volume needs flow, so that must be on too"));
    }
    if request.silence_after_seconds.is_some_and(|seconds| seconds > SILENCE_AFTER_SECONDS_MAX) {
        let detail = format!("silence_after_seconds is at most {SILENCE_AFTER_SECONDS_MAX}");
        return Err(ChangeError::invalid("/silence_after_seconds", detail));
    }
    let addresses = request.addresses.map(|addresses| normalize_addresses(addresses, "/addresses")).transpose()?;
    Ok(PutGroup {
        name,
        team: request.team,
        admitted_teams: request.admitted_teams.map(|teams| Vec::from_iter(BTreeSet::from_iter(teams))),
        resource_version,
        selector,
        priority,
        plan_preset,
        plan,
        approval,
        variables,
        flow,
        volume: request.volume.map(|switch| switch == Switch::On),
        samples: request.samples.map(|switch| switch == Switch::On),
        silence_after_seconds: request.silence_after_seconds,
        collector: None,
        addresses,
        assign,
        temporary: None,
        start: None,
        revision_options: None,
    })
}

fn to_preset(preset: &rest::PlanPreset) -> Result<PlanPreset, ChangeError> {
    match preset {
        rest::PlanPreset::SlowStart => Ok(PlanPreset::SlowStart),
        rest::PlanPreset::AllAtOnce => Ok(PlanPreset::AllAtOnce),
        rest::PlanPreset::Other(_) => {
            Err(ChangeError::invalid("/plan", "a plan must be slow-start, all-at-once or an object with stages"))
        }
    }
}

/// Checks that each address is `HOST` or `HOST:PORT`. Returns them in lower case, sorted and without duplicates.
pub(crate) fn normalize_addresses(addresses: Vec<Arc<str>>, pointer: &str) -> Result<Vec<Arc<str>>, ChangeError> {
    let is_valid = |address: &str| {
        let (host, port) = match address.rsplit_once(':') {
            Some(parts) if !address.ends_with(']') => parts,
            Some(_) | None => (address, "1"),
        };
        let is_name =
            !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        let ipv6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        // A port with a sign or a leading zero would never equal that of a destination.
        let is_port = port.parse::<NonZeroU16>().is_ok_and(|number| number.to_string() == port);
        (is_name || ipv6.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())) && is_port
    };
    if let Some(index) = addresses.iter().position(|address| !is_valid(address)) {
        let detail = "an address must be HOST or HOST:PORT, without a scheme or a path";
        return Err(ChangeError::invalid(format!("{pointer}/{index}"), detail));
    }
    let distinct: BTreeSet<Arc<str>> =
        addresses.into_iter().map(|address| address.to_ascii_lowercase().into()).collect();
    Ok(distinct.into_iter().collect())
}

/// Converts the setting `flow`, `volume` or `samples` to its form in the API.
pub fn switch_name(is_on: bool) -> Switch {
    if is_on { Switch::On } else { Switch::Off }
}

/// Parses `NAME` or `NAME@NUMBER`.
pub fn parse_version(text: &str) -> Option<Assign> {
    match text.split_once('@') {
        None => Some(Assign::version(text, None)),
        Some((name, number)) => Some(Assign::version(name, Some(number.parse().ok()?))),
    }
}

/// Checks the variables of a request.
///
/// Rejects the value `[REDACTED]`, which a client sends if it writes back a group that it has read as a viewer.
fn validate_variables(values: &Variables) -> Result<(), ChangeError> {
    if let Some((name, _)) = values.iter().find(|(_, value)| ***value == *REPLACEMENT) {
        let detail = format!(
            "the value of {name} is the redaction marker {REPLACEMENT}: read the group with an operator token to get the real value"
        );
        return Err(ChangeError::invalid("/variables", detail));
    }
    variables::validate(values).map_err(|error| ChangeError::invalid("/variables", error))
}

/// Returns the name of a preset in the API.
pub fn preset_name(preset: PlanPreset) -> rest::PlanPreset {
    match preset {
        PlanPreset::SlowStart => rest::PlanPreset::SlowStart,
        PlanPreset::AllAtOnce => rest::PlanPreset::AllAtOnce,
    }
}

/// Returns a revision as the API names it.
pub fn revision_ref(version: &RevisionSpecRef) -> RevisionRef {
    RevisionRef {
        collector: version.collector().map(|collector| collector.package.to_string()),
        hash: version.hash.to_string(),
        name: Arc::clone(&version.configuration),
        parts: version.parts().iter().map(|part| format!("{}@{}", part.configuration, part.version)).collect(),
        version: version.version,
        ..RevisionRef::default()
    }
}

/// Returns a revision of a group as the API names it, with its number.
pub fn group_revision(fleet: &Fleet, group: &str, spec: &RevisionSpecRef) -> RevisionRef {
    let revision = fleet.revision_of(group, spec.id);
    let (revision_number, revision_summary) =
        revision.map(|revision| (revision.number, Arc::clone(&revision.summary))).unzip();
    RevisionRef { revision_number, revision_summary, ..revision_ref(spec) }
}

/// Returns the name of a revision in a sentence about its group: `revision 7`, or its versions if it has no number.
pub fn revision_name(fleet: &Fleet, group: &str, spec: &RevisionSpecRef) -> String {
    group_revision(fleet, group, spec).short_name()
}

/// Returns the name of a rollout's plan in the API.
pub fn plan_name(plan: &RolloutPlan) -> rollouts::RolloutPlan {
    match plan {
        RolloutPlan::SlowStart => rollouts::RolloutPlan::SlowStart,
        RolloutPlan::AllAtOnce => rollouts::RolloutPlan::AllAtOnce,
        RolloutPlan::Staged(_) => rollouts::RolloutPlan::Staged,
    }
}
