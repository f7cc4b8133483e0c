//! Checks the uses of secrets in files and revisions. No message reveals a value.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::problem::{ProblemDetail, ROOT_POINTER};
use ampora_collector::composition::{Composition, CompositionError, SecretForm};
use ampora_collector::parts::Origin;
use ampora_collector::secrets::HostProblem;
use ampora_collector::template::{Place, Template, ValueKind};
use ampora_fleet::records::{Group, RevisionSpecRef, Secret, SecretValue, UsedSecrets};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_rollouts::impact::Impact;

use crate::effect::Comparison;
use crate::groups::revision_ref;
use crate::{ChangeContext, ChangeError};

/// The maximum number of warnings about one change.
pub(crate) const WARNINGS_MAX: usize = 20;

/// Returns the values of a team's secrets to which a version refers: those of `kept` where possible, and else the
/// current ones.
///
/// # Errors
/// Fails if a secret without a default does not exist, or if its value is lost.
pub(crate) fn resolve(
    fleet: &Fleet,
    team: Option<&Arc<str>>,
    version: &RevisionSpecRef,
    filled: &Template,
    kept: Option<&RevisionSpecRef>,
) -> Result<UsedSecrets, ChangeError> {
    let mut used = UsedSecrets::new();
    for reference in filled.references().iter().filter(|reference| reference.kind == ValueKind::Secret) {
        let name = &reference.name;
        let secret = fleet.secret(team, &reference.name);
        let problem = match secret {
            None if !reference.has_default => "does not exist",
            Some(secret) if fleet.is_lost(secret) => "was lost with its key, and must be set again",
            Some(_) | None => {
                let kept = kept.filter(|spec| spec.uses_secret(name)).map(|spec| spec.secret(name));
                let kept = kept.filter(|value| value.map_or(reference.has_default, |id| fleet.may_keep_value(id)));
                used.insert(name.as_str().into(), kept.unwrap_or(secret.map(|secret| secret.value)));
                continue;
            }
        };
        let Place { line, .. } = reference.place;
        let detail =
            format!("{} in {} uses the secret {name}, which {problem}", reference.place, revision_ref(version));
        return Err(ChangeError::SecretMissing { errors: vec![at_line(line, &detail)], detail });
    }
    Ok(used)
}

fn at_line(line: usize, detail: &str) -> ProblemDetail {
    ProblemDetail { line: Some(line as u64), detail: detail.to_owned(), ..ProblemDetail::default() }
}

/// The values that a revision uses, each with its text if this node can read it.
#[derive(Clone, Default)]
pub(crate) struct SecretValues(Vec<(Arc<SecretValue>, Option<Arc<str>>)>);

/// The labels in the endpoints that get a secret, and warnings about values that lack the form which their settings
/// expect.
type Findings = (Vec<(String, Origin)>, Vec<String>);

impl SecretValues {
    pub(crate) fn of(context: &ChangeContext<'_>, fleet: &Fleet, spec: &RevisionSpecRef) -> Self {
        let ids: BTreeSet<_> = spec.secret_values().collect();
        let values = ids.into_iter().filter_map(|id| fleet.secret_value(id));
        Self(values.map(|value| (Arc::clone(value), context.secrets.open(value))).collect())
    }

    /// Checks that the files send each secret only to its allowed hosts, and that its value can be filled in. Unless
    /// `is_complete` is set, a missing endpoint is accepted.
    pub(crate) fn check(&self, files: &Composition, is_complete: bool) -> Result<Findings, ChangeError> {
        let find = |name: &str| self.0.iter().find(|(value, _)| *value.secret == *name);
        let value = |name: &str| find(name).map(|(value, _)| value);
        match files.check_hosts(|name| value(name).map_or(&[], |value| &value.hosts)) {
            Err(CompositionError::Host(_, error)) if !is_complete && error.problem == HostProblem::NoEndpoint => {}
            Err(CompositionError::Host(origin, error)) => {
                let detail = format!("{origin}: {error}");
                return Err(ChangeError::SecretHost { errors: vec![at_line(origin.line, &detail)], detail });
            }
            other => other.map_err(|error| ChangeError::invalid(ROOT_POINTER, error))?,
        }
        let placeholder =
            |value: &Arc<SecretValue>| if value.has_brace { "{" } else { "x" }.repeat(value.sealed.bytes.len());
        let filled = files.fill(|kind, name| match kind {
            ValueKind::Secret => value(name).map(placeholder),
            ValueKind::Label | ValueKind::Variable => Some(String::new()),
        });
        filled.map_err(|error| ChangeError::invalid(ROOT_POINTER, error))?;
        let form_warnings = files.secret_forms().filter_map(|SecretForm { name, form, origin }| {
            let flaw = form.flaw(find(name)?.1.as_ref()?)?;
            Some(format!("the value of the secret {name} {flaw}, so collectors probably cannot use it on {origin}"))
        });
        Ok((files.endpoint_labels().map(|(key, origin)| (key.to_owned(), origin)).collect(), form_warnings.collect()))
    }
}

/// Refuses a rollout of another cluster that gives a group a further secret. That cluster controls the group's agents, and
/// could read the value.
pub(crate) fn check_foreign_rollouts(comparison: &Comparison<'_>) -> Result<(), ChangeError> {
    for rollout in comparison.started.iter().filter(|rollout| rollout.cluster.is_some()) {
        let own = comparison.before.group(&rollout.group).into_iter();
        let own: Vec<_> = own.flat_map(|group| group.assigned.iter().chain(&group.settled)).collect();
        if let Some((name, _)) = rollout.to.secrets().find(|(name, _)| !own.iter().any(|spec| spec.uses_secret(name))) {
            let detail = format!("only a local operator can give the secret {name} to the group {}", rollout.group);
            return Err(ChangeError::SecretMissing { detail, errors: Vec::new() });
        }
    }
    Ok(())
}

/// Returns a warning if a change gives agents files with a secret, which this node cannot offer.
pub(crate) fn key_warning(context: &ChangeContext<'_>, fleet: &Fleet, impact: &Impact) -> Option<String> {
    let mut specs = impact.switches.keys().filter_map(|switch| fleet.revision_spec(switch.to));
    (context.lacks_secrets_key && specs.any(|spec| spec.reference.secret_values().next().is_some())).then(|| {
        "this node lacks the secrets key, so its agents get no files with a secret until it has the key".to_owned()
    })
}

/// Warns of the groups whose secrets an agent can get by claiming labels, if they get a rollout or another selector.
/// Also warns of rolled-back values that a group gets again.
pub(crate) fn warnings(context: &ChangeContext<'_>, comparison: &Comparison<'_>) -> Vec<String> {
    let Comparison { before, after, .. } = *comparison;
    let groups = comparison.groups.iter().filter_map(|name| after.group(name)).filter(|group| {
        let has_new_members = before
            .group(&group.name)
            .is_none_or(|old| (&old.selector, &old.admitted_teams) != (&group.selector, &group.admitted_teams));
        has_new_members || comparison.started.iter().any(|rollout| rollout.group == group.name)
    });
    let warnings: BTreeSet<_> = groups.filter_map(|group| exposure_warning(context, after, group)).collect();
    retried_values(comparison).into_iter().chain(warnings).take(WARNINGS_MAX).collect()
}

/// Warns of each current value that a rollback has taken from a group, and that the change brings back.
fn retried_values(comparison: &Comparison<'_>) -> Vec<String> {
    let before = comparison.before;
    let mut warnings = Vec::new();
    for rollout in &comparison.started {
        let Some(group) = before.group(&rollout.group) else { continue };
        let retried =
            outdated_secrets(before, group).filter(|secret| rollout.to.secret(&secret.name) == Some(secret.value));
        warnings.extend(retried.map(|secret| {
            format!(
                "{} also gets the value of the secret {} that was rolled back there: if it is wrong, store another first",
                group.name, secret.name
            )
        }));
    }
    warnings
}

/// Iterates over the secrets for which a group does not use the current value. Revoked earlier values do not count.
pub fn outdated_secrets<'a>(fleet: &'a Fleet, group: &'a Group) -> impl Iterator<Item = &'a Arc<Secret>> {
    let used: BTreeSet<_> = fleet.target_spec(group).into_iter().flat_map(RevisionSpecRef::secrets).collect();
    used.into_iter().filter_map(|(name, value)| {
        let secret = fleet.secret(group.team.as_ref(), name)?;
        value.is_none_or(|id| id != secret.value && fleet.may_offer_value(id)).then_some(secret)
    })
}

fn exposure_warning(context: &ChangeContext<'_>, fleet: &Fleet, group: &Group) -> Option<String> {
    let spec = fleet.target_spec(group)?;
    let name = &group.name;
    let (first, _) = spec.secrets().find(|(_, value)| value.is_some())?;
    if !context.agents_enroll {
        return Some(format!("opamp.auth is open, so any program that connects can get the secret {first}"));
    }
    let is_unverified = |selector: &Selector| {
        let mut accounts = fleet.accounts().filter(|account| group.admits(account.team())).peekable();
        let has_none = accounts.peek().is_none();
        has_none && selector.depends_on_reports(&[])
            || accounts.any(|account| selector.depends_on_reports(account.labels))
    };
    let parts = spec.parts().iter().filter(|part| part.selector.as_ref().is_some_and(is_unverified));
    let of_part = || parts.flat_map(|part| &part.source.secrets).find_map(|(name, value)| value.map(|_| name));
    let secret = if is_unverified(&group.selector) { first } else { of_part()? };
    Some(format!(
        "{name} selects by labels that agents report, so any enrolled agent can get the secret {secret}: use server.KEY"
    ))
}
