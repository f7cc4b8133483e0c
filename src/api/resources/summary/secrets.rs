//! The problems of secrets and their key that a summary lists.

use ampora_raft::fleet::Fleet;
use ampora_rest::summary::{Concern, ConcernCode, ConcernSeverity};
use ampora_secrets::Vault;

use super::attention::warning;

/// The maximum number of secrets that a problem names.
const NAMED_MAX: usize = 10;

/// Lists the problems. There are none without secrets.
pub(super) fn concerns(fleet: &Fleet, vault: &Vault) -> Vec<Concern> {
    let keyring = fleet.keyring();
    let error = |code, text| Concern { severity: ConcernSeverity::Error, ..warning(code, text, keyring.since) };
    if fleet.secrets(None).next().is_none() {
        return Vec::new();
    } else if vault.missing_key(fleet).is_some() {
        let text = format!(
            "This node lacks the secrets key, and cannot read {}",
            names(fleet.secrets(None).map(|it| &*it.name))
        );
        return vec![error(ConcernCode::SecretsKeyMissing, text)];
    }
    let lost = names(fleet.secrets(None).filter(|secret| fleet.is_lost(secret)).map(|secret| &*secret.name));
    let lost =
        (!lost.is_empty()).then(|| error(ConcernCode::SecretsLost, format!("These secrets must be set again: {lost}")));
    let unexported = (vault.is_managed() && !keyring.is_exported).then(|| {
        let text = "The secrets key has not been exported, and no backup contains it".to_owned();
        warning(ConcernCode::SecretsKeyNotExported, text, keyring.since)
    });
    lost.into_iter().chain(unexported).collect()
}

fn names<'a>(mut all: impl Iterator<Item = &'a str>) -> String {
    let named = all.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match all.count() {
        0 => named,
        others => format!("{named} and {others} more"),
    }
}
