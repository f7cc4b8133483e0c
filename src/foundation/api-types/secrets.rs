//! `/secrets`: values that agents get and no response contains, and `/secrets-key`, which encrypts them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::changes::{ChangeQuery, Effect};
use crate::paging::PageQuery;

endpoints! {
    /// List secrets by name
    LIST_SECRETS = GET "/api/v1/secrets" query(PageQuery) -> SecretList;
    /// Get a secret, without its value
    SHOW_SECRET = GET "/api/v1/secrets/{name}" query(SecretQuery) -> Secret;
    /// Create a secret, or change its value or hosts
    PUT_SECRET = PUT "/api/v1/secrets/{name}" query(ChangeQuery) body(PutSecret) -> Secret;
    /// Create or change several secrets in one change
    PUT_SECRETS = POST "/api/v1/secrets" query(ChangeQuery) body(PutSecrets) -> ChangedSecrets;
    /// Delete a secret
    DELETE_SECRET = DELETE "/api/v1/secrets/{name}" query(SecretQuery);
    /// Get the state of the secrets key
    SHOW_SECRETS_KEY = GET "/api/v1/secrets-key" -> SecretsKey;
    /// Export the secrets key
    EXPORT_SECRETS_KEY = POST "/api/v1/secrets-key/export" -> ExportedKey;
    /// Switch to a new secrets key
    ROTATE_SECRETS_KEY = POST "/api/v1/secrets-key/rotate" body(RotateKey) -> SecretsKey;
}

/// The query that tells secrets of the same name apart.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct SecretQuery {
    /// The team of the secret. Defaults to the caller's.
    #[param(value_type = Option<String>)]
    pub team: Option<Arc<str>>,
}

/// A request to create or change a secret. Omitted fields are unchanged.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutSecret {
    /// From 8 to 16384 bytes. A new secret needs it, and so does a request that allows a further host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The only hosts to which a component that holds the secret may connect, each as `HOST` or `HOST:PORT`. An empty
    /// list allows all.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_items = 16)]
    pub hosts: Option<Vec<Arc<str>>>,
    /// Never offers an earlier value again, not even in a rollback.
    #[serde(default)]
    pub revoke_old: bool,
    /// The team of the secret. Defaults to the caller's. Each team has its own names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<Arc<str>>,
}

impl fmt::Debug for PutSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PutSecret").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

/// A request to create or change secrets together, such as a certificate and its key. Other secrets are unchanged.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutSecrets {
    /// From 1 to 100 secrets, by name. A secret with a `team` may also stand under `TEAM/NAME`.
    pub secrets: BTreeMap<String, PutSecret>,
}

/// The secrets of one change, without their values.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ChangedSecrets {
    pub items: Vec<Secret>,
    /// Set in the answer to a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub dry_run: Option<bool>,
    pub effect: Effect,
}

page!(SecretList of Secret: "A page of secrets, sorted by name.");

/// A secret, without its value.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Secret {
    pub name: Arc<str>,
    /// The number of the current value.
    pub version: u32,
    /// Empty if every host is allowed.
    pub hosts: Vec<Arc<str>>,
    /// Whether the value was lost with the secrets key, and has to be set again.
    pub lost: bool,
    pub created_at: String,
    pub updated_at: String,
    pub updated_by: Arc<str>,
    pub used_by: Vec<SecretUser>,
    /// Set in the answer to a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub dry_run: Option<bool>,
    /// Set in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub effect: Option<Effect>,
    /// The team that owns it. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
}

/// A group that runs a secret, or is rolling it out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretUser {
    pub group: Arc<str>,
    /// The numbers of the values that the group has fully rolled out or is rolling out, in ascending order.
    pub versions: Vec<u32>,
}

/// The state of the key that encrypts secrets.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SecretsKey {
    /// The public name of the key; null until the first secret is stored.
    pub id: Option<String>,
    pub since: Option<String>,
    /// Whether the nodes create and share the key. Otherwise this node reads it from `secrets.key_file`.
    pub managed: bool,
    /// Whether an administrator has exported it.
    pub exported: bool,
    /// Whether the answering node lacks it.
    pub missing: bool,
}

/// The secrets key.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ExportedKey {
    pub id: String,
    /// The key in Base64, as a line of a key file.
    pub key: String,
}

impl fmt::Debug for ExportedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExportedKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// A request to switch to a new secrets key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateKey {
    /// Allows the switch although the current key is missing. All values are then lost, and have to be set again.
    #[serde(default)]
    pub discard_values: bool,
}
