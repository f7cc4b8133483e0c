//! `PutKeyring`: introduces the first secrets key, or replaces the key.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::KeyId;
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Keyring, Sealed};
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::{DATA_KEYS_MAX, KEY_BYTES_MAX};
use crate::state::{Fleet, limit_reached};

/// Replaces the secrets key. The values stay as they are; those whose data key is left out are lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutKeyring {
    /// The secrets key that the proposer has seen. The proposal is rejected if the cluster has another one.
    pub replaces: Option<KeyId>,
    /// The new secrets key.
    pub key: KeyId,
    /// The data keys, encrypted with `key`. The last one is new; of the others, those that nothing needs are dropped.
    pub data_keys: Vec<(KeyId, Sealed)>,
}

impl Command for PutKeyring {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if fleet.keyring.key != self.replaces || self.replaces == Some(self.key) {
            return Err(Rejection::ChangeOutdated);
        }
        let newest = self.data_keys.last().map(|(id, _)| *id);
        let keys_without = |left_out: BTreeSet<_>| -> Vec<_> {
            let needed: BTreeSet<_> = fleet.sealed(&left_out).map(|sealed| sealed.key).chain(newest).collect();
            self.data_keys.iter().filter(|(id, _)| needed.contains(id)).cloned().collect()
        };
        let mut data_keys = keys_without(BTreeSet::new());
        if data_keys.len() > DATA_KEYS_MAX {
            // Values that are kept only to redact them from reports must not prevent a rotation.
            data_keys = keys_without(fleet.unused_values());
        }
        if data_keys.len() > DATA_KEYS_MAX {
            return Err(limit_reached("keys whose values are still in use", DATA_KEYS_MAX));
        } else if data_keys.iter().any(|(_, sealed)| sealed.bytes.len() > KEY_BYTES_MAX) {
            return Err(Rejection::TooLarge("data key".into()));
        }
        let keyring = Keyring { key: Some(self.key), data_keys, since: cx.wall_time, ..Keyring::default() };
        fleet.store_keyring(cx, keyring);
        for group in fleet.groups.values().filter(|group| group.assigned.iter().any(|spec| fleet.is_revoked(spec))) {
            cx.effect(Effect::GroupChanged { name: Arc::clone(&group.name) });
        }
        let lost = fleet.secrets(None).filter(|secret| fleet.is_lost(secret)).count();
        let before = self.replaces.map_or(Json::Null, |key| Json::object([("key", Json::text(key))]));
        let after = Json::object([("key", Json::text(self.key)), ("lost_secrets", Json::text(lost))]);
        let action =
            if self.replaces.is_some() { AuditAction::SecretsKeyRotate } else { AuditAction::SecretsKeyCreate };
        cx.audit(action, &self.key, before, after);
        Ok(())
    }
}
