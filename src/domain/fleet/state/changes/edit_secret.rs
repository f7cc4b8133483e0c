//! Applies the edits of secrets. A new value reaches agents only through the edits of groups that follow it.

use std::sync::Arc;

use ampora_ids::ValueId;
use serde::{Deserialize, Serialize};

use super::Change;
use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::records::{AuditAction, EncryptedValue, Keyring, Secret, SecretValue};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{
    ADDRESS_BYTES_MAX, ADDRESSES_MAX, KEY_BYTES_MAX, SECRET_BYTES_MAX, SECRET_VALUES_MAX, SECRETS_MAX,
};
use crate::state::{Fleet, limit_reached};

/// The bytes that encryption adds to a value.
const TAG_BYTES: usize = 16;

/// Creates or changes a secret. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutSecret {
    pub name: Arc<str>,
    /// Its team; `None` for that of the proposer.
    pub team: Option<Arc<str>>,
    /// A new value, encrypted with the newest data key. A new secret needs one.
    pub value: Option<EncryptedValue>,
    /// All hosts, at most [`ADDRESSES_MAX`]. The proposer checks that whoever adds one knows the value.
    pub hosts: Option<Vec<Arc<str>>>,
    /// Whether all earlier values are revoked.
    pub revokes_old: bool,
}

impl Fleet {
    pub(super) fn put_secret(
        &mut self,
        cx: &mut Context<'_>,
        change: &Change,
        put: &PutSecret,
    ) -> Result<(), Rejection> {
        let team = self.owner_of_new(cx, put.team.as_ref())?;
        let stored = self.secret(team.as_ref(), &put.name).cloned();
        self.check_secret_limits(put, stored.is_none())?;
        let current = stored.as_ref().and_then(|stored| self.secret_value(stored.value)).cloned();
        let hosts = put.hosts.as_ref().or(current.as_ref().map(|current| &current.hosts)).cloned().unwrap_or_default();
        let value = match (put.value.clone(), &current) {
            (Some(EncryptedValue { id, sealed, has_brace }), _) => {
                if Some(sealed.key) != self.keyring.newest_data_key() || self.secret_value(id).is_some() {
                    return Err(Rejection::ChangeOutdated);
                }
                self.store_keyring(cx, Keyring::clone(&self.keyring));
                let last = self
                    .secret_values()
                    .filter(|value| value.is_of(team.as_ref(), &put.name))
                    .map(|value| value.version)
                    .max();
                let secret = Arc::clone(&put.name);
                let version = last.unwrap_or(0).saturating_add(1);
                SecretValue {
                    id,
                    secret,
                    team: team.clone(),
                    version,
                    sealed,
                    has_brace,
                    hosts,
                    is_revoked: false,
                    is_replaced_by_hand: false,
                }
            }
            (None, Some(current)) => SecretValue { hosts, ..SecretValue::clone(current) },
            (None, None) => return Err(Rejection::UnknownSecret(Arc::clone(&put.name))),
        };
        let revoked =
            if put.revokes_old { self.revoke_values(cx, team.as_ref(), &put.name, Some(value.id)) } else { 0 };
        if revoked == 0 && current.as_deref() == Some(&value) {
            return Ok(());
        }
        if !change.is_from_apply
            && let Some(replaced) = current.as_ref().filter(|current| current.id != value.id)
            && let Some(replaced) = self.secret_values.get_mut(cx, &replaced.id)
        {
            replaced.is_replaced_by_hand = true;
        }
        let secret = Secret {
            name: Arc::clone(&put.name),
            team: team.clone(),
            value: value.id,
            created_at: stored.map_or(cx.wall_time, |stored| stored.created_at),
            changed_at: cx.wall_time,
            changed_by: Arc::clone(cx.actor),
        };
        let before = current.map_or(Json::Null, |current| describe(&current, 0));
        cx.audit_in(team.as_ref(), AuditAction::SecretPut, &put.name, before, describe(&value, revoked));
        self.secrets.put(cx, Secret::key(team.as_ref(), &put.name), secret);
        self.secret_values.put(cx, value.id, value);
        Ok(())
    }

    pub(super) fn delete_secret(
        &mut self,
        cx: &mut Context<'_>,
        team: Option<&Arc<str>>,
        name: &Arc<str>,
    ) -> Result<(), Rejection> {
        let owner = self.owner_of_new(cx, team)?;
        let team = owner.as_ref();
        let secret = self.secret(team, name).ok_or_else(|| Rejection::UnknownSecret(Arc::clone(name)))?;
        if let Some((group, _)) =
            self.specs_in_use().find(|(_, spec)| spec.team.as_ref() == team && spec.uses_secret(name))
        {
            return Err(Rejection::SecretInUse { secret: Arc::clone(name), group: Arc::clone(group) });
        }
        let before = self.secret_value(secret.value).map_or(Json::Null, |value| describe(value, 0));
        cx.audit_in(team, AuditAction::SecretDelete, name, before, Json::Null);
        self.revoke_values(cx, team, name, None);
        self.secrets.remove(cx, &Secret::key(team, name));
        Ok(())
    }

    /// Revokes all values of a secret but `kept`. Returns how many had not been revoked before.
    fn revoke_values(
        &mut self,
        cx: &mut Context<'_>,
        team: Option<&Arc<str>>,
        name: &str,
        kept: Option<ValueId>,
    ) -> usize {
        let old =
            self.secret_values().filter(|value| value.is_of(team, name) && Some(value.id) != kept && !value.is_revoked);
        let old: Vec<_> = old.map(|value| value.id).collect();
        if old.is_empty() {
            return 0;
        }
        for id in &old {
            if let Some(value) = self.secret_values.get_mut(cx, id) {
                value.is_revoked = true;
            }
        }
        for group in self.groups_using(team, name) {
            cx.effect(Effect::GroupChanged { name: Arc::clone(&group.name) });
        }
        old.len()
    }

    fn check_secret_limits(&self, put: &PutSecret, is_new: bool) -> Result<(), Rejection> {
        check_length(&put.name, KEY_BYTES_MAX, "name")?;
        let hosts = put.hosts.as_deref().unwrap_or_default();
        hosts.iter().try_for_each(|host| check_length(host, ADDRESS_BYTES_MAX, "host"))?;
        if hosts.len() > ADDRESSES_MAX {
            Err(limit_reached("hosts of a secret", ADDRESSES_MAX))
        } else if put.value.as_ref().is_some_and(|value| value.sealed.bytes.len() > SECRET_BYTES_MAX + TAG_BYTES) {
            Err(Rejection::TooLarge("value of a secret".into()))
        } else if self.secrets.len() >= SECRETS_MAX && is_new {
            Err(limit_reached("secrets", SECRETS_MAX))
        } else if self.secret_values.len() >= SECRET_VALUES_MAX && put.value.is_some() {
            Err(limit_reached("current and earlier values of secrets", SECRET_VALUES_MAX))
        } else {
            Ok(())
        }
    }
}

/// Describes the current value of a secret for the audit. `revoked` counts the values that the edit revokes.
fn describe(value: &SecretValue, revoked: usize) -> Json {
    let hosts = Json::List(value.hosts.iter().map(Json::from).collect());
    let mut json = Json::object([("version", Json::from(value.version)), ("hosts", hosts)]);
    if let Json::Object(fields) = &mut json {
        fields.extend((revoked > 0).then(|| ("revoked_values", Json::text(revoked))));
    }
    json.with_team(value.team.as_ref())
}
