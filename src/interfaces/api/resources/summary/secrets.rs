//! The warnings about secrets and their key that a summary lists.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::incidents::IncidentSeverity;
use ampora_api_types::summary::{Warning, WarningCode};
use ampora_changes::secrets::outdated_secrets;
use ampora_fleet::records::RevisionSpecRef;
use ampora_fleet::state::Fleet;
use ampora_secrets::Vault;

use super::warnings::warning;

/// The maximum number of secrets or groups that a warning names.
const NAMED_MAX: usize = 10;

/// Lists the warnings. There are none without secrets and notifications.
pub(super) fn warnings(fleet: &Fleet, vault: &Vault) -> Vec<Warning> {
    let keyring = fleet.keyring();
    let error = |code, text| Warning { severity: IncidentSeverity::Error, ..warning(code, text, keyring.since) };
    if fleet.secrets(None).next().is_none() && fleet.notifications(None).next().is_none() {
        return Vec::new();
    } else if vault.missing_key(fleet).is_some() {
        let urls = fleet.notifications(None).next().map(|_| "the URLs of notifications".to_owned());
        let unreadable = names(urls.into_iter().chain(fleet.secrets(None).map(|secret| secret.display_name())));
        let text = format!("This node lacks the secrets key, and cannot read {unreadable}");
        return vec![error(WarningCode::SecretsKeyMissing, text)];
    }
    let lost = names(fleet.secrets(None).filter(|secret| fleet.is_lost(secret)).map(|secret| secret.display_name()));
    let lost =
        (!lost.is_empty()).then(|| error(WarningCode::SecretsLost, format!("These secrets must be set again: {lost}")));
    let unexported = (vault.is_managed() && !keyring.is_exported && fleet.scope().is_none()).then(|| {
        let text = "The secrets key has not been exported, and no backup contains it".to_owned();
        warning(WarningCode::SecretsKeyNotExported, text, keyring.since)
    });
    lost.into_iter().chain(of_revoked_values(fleet)).chain(of_outdated_values(fleet)).chain(unexported).collect()
}

/// Returns a warning if a revoked value is still used by a group, or by a team that a rollout has left out. The
/// severity is `error` unless running rollouts will replace all such values.
fn of_revoked_values(fleet: &Fleet) -> Option<Warning> {
    let revoked = |spec: Option<&RevisionSpecRef>| -> Vec<_> {
        let values = spec.into_iter().flat_map(RevisionSpecRef::secret_values).filter_map(|id| fleet.secret_value(id));
        values.filter(|value| value.is_revoked).map(|value| (&*value.secret, value.team.as_ref())).collect()
    };
    let mut groups = Vec::new();
    let mut secrets = BTreeSet::new();
    let mut is_stuck = false;
    for group in fleet.groups(None) {
        let [settled, target] = [group.settled.as_ref(), fleet.target_spec(group)].map(revoked);
        let of_teams = fleet.teams_left_out(group).flat_map(|stop| revoked(fleet.spec_kept_by(stop)));
        let stuck: Vec<_> = target.into_iter().chain(of_teams).collect();
        is_stuck |= !stuck.is_empty();
        groups.extend((!settled.is_empty() || !stuck.is_empty()).then_some(&group.name));
        secrets.extend(settled.into_iter().chain(stuck));
    }
    let stored = secrets.iter().filter_map(|(name, team)| fleet.secret(*team, name));
    let since = stored.map(|secret| secret.changed_at).min()?;
    let (severity, remedy) = if is_stuck {
        (IncidentSeverity::Error, "their group has a revision that works with another value")
    } else {
        (IncidentSeverity::Warning, "a rollout reaches them")
    };
    let secrets = names(secrets.into_iter().map(|(name, _)| name.to_owned()));
    let text = format!("Agents keep a revoked value of {secrets}");
    let message = Some(format!("New agents get nothing until {remedy}.").into());
    let groups = groups.into_iter().take(NAMED_MAX).map(Arc::clone).collect();
    Some(Warning { severity, message, groups, ..warning(WarningCode::SecretsRevoked, text, since) })
}

/// Returns a warning if a rollback has left groups with an earlier value, which its issuer may soon invalidate.
fn of_outdated_values(fleet: &Fleet) -> Option<Warning> {
    let uses = fleet.groups(None).flat_map(|group| outdated_secrets(fleet, group).map(|secret| (&group.name, secret)));
    let (groups, secrets): (BTreeSet<_>, Vec<_>) = uses.unzip();
    let since = secrets.iter().map(|secret| secret.changed_at).min()?;
    let secrets: BTreeSet<_> = secrets.iter().map(|secret| secret.display_name()).collect();
    let text = format!("Agents have returned to an earlier value of {}", names(secrets.into_iter()));
    let message = Some("Their next version brings the current value again. If that is wrong, store another.".into());
    let groups = groups.into_iter().take(NAMED_MAX).map(Arc::clone).collect();
    Some(Warning { message, groups, ..warning(WarningCode::SecretsOutdated, text, since) })
}

fn names(mut all: impl Iterator<Item = String>) -> String {
    let named = all.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match all.count() {
        0 => named,
        others => format!("{named} and {others} more"),
    }
}
