//! `/secrets-key`: creates, exports and rotates the key that encrypts secrets.

use std::sync::Arc;

use ampora_api_types::secrets::{
    EXPORT_SECRETS_KEY, ExportedKey, ROTATE_SECRETS_KEY, RotateKey, SHOW_SECRETS_KEY, SecretsKey,
};
use ampora_base::tasks::heavy;
use ampora_changes::ChangeError;
use ampora_fleet::proposal::{NoteKeyExport, PutKeyring};
use ampora_fleet::state::Fleet;
use ampora_secrets::{MissingKey, NewKeyError};
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use serde_json::json;

use crate::Api;
use crate::http::backend::View;
use crate::http::extract::WriteRequest;
use crate::http::problem::{Code, Problem};
use crate::http::route::{ADMIN, Route, VIEWER};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_SECRETS_KEY, VIEWER, show).returns(200, "The state of the key"),
        Route::write(EXPORT_SECRETS_KEY, ADMIN, export)
            .description("Backups do not contain the key, so keep it apart from them. Each export is audited.")
            .returns(200, "The key")
            .errors(&[Code::SecretsKeyFile, Code::SecretsKeyMissing]),
        Route::write(ROTATE_SECRETS_KEY, ADMIN, rotate)
            .description(
                "The new key is a random one, or the first line of `secrets.key_file`. The cluster switches once every \
                 running node has it. Agents are not affected.",
            )
            .example(json!({"discard_values": false}))
            .returns(200, "The state of the new key")
            .errors(&[Code::SecretsKeyFile, Code::SecretsKeyMissing]),
    ]
}

async fn show(State(api): State<Api>) -> Json<SecretsKey> {
    let fleet = api.backend.view().fleet;
    let vault = api.backend.vault();
    let keyring = fleet.keyring();
    Json(SecretsKey {
        id: keyring.key.map(|id| id.to_string()),
        since: keyring.key.map(|_| rfc3339(keyring.since)),
        managed: vault.is_managed(),
        exported: keyring.is_exported,
        missing: vault.missing_key(&fleet).is_some(),
    })
}

async fn export(State(api): State<Api>, write: WriteRequest) -> Result<Json<ExportedKey>, Problem> {
    if !api.backend.vault().is_managed() {
        return Err(Problem::new(Code::SecretsKeyFile, "the key is in secrets.key_file, and never leaves the node"));
    }
    let id = ensure_secrets_key(&api, &write).await?.fleet.keyring().key;
    let key = id.and_then(|id| api.backend.vault().share(id)).ok_or(ChangeError::from(MissingKey))?;
    // A repeated request gets the key again, so it needs an audit record of its own.
    write.submit_audited_step(&api, NoteKeyExport { key: key.id() }.into()).await?;
    Ok(Json(ExportedKey { id: key.id().to_string(), key: key.to_text() }))
}

async fn rotate(State(api): State<Api>, write: WriteRequest) -> Result<Json<SecretsKey>, Problem> {
    let RotateKey { discard_values } = write.json()?;
    api.backend.read_barrier().await?;
    let fleet = api.backend.view().fleet;
    if write.earlier_outcome(&fleet)?.is_none() {
        if api.backend.vault().missing_key(&fleet).is_some() && !discard_values {
            return Err(ChangeError::from(MissingKey).into());
        }
        write.propose(&api, prepare(&api, fleet).await?).await?;
    }
    Ok(show(State(api)).await)
}

/// Prepares a request whose body holds a value to encrypt. Returns a current view in which the cluster has a secrets
/// key.
pub(crate) async fn prepare_to_encrypt(api: &Api, write: &mut WriteRequest) -> Result<View, Problem> {
    let view = ensure_secrets_key(api, write).await?;
    // The digest of the request enters the Raft log and backups, where it would confirm a guess of the value.
    if let Some(idempotency) = &mut write.origin.idempotency {
        let keyed = api.decrypted_secrets().digest(view.fleet.keyring(), &idempotency.digest);
        idempotency.digest = keyed.map_err(ChangeError::from)?;
    }
    Ok(view)
}

/// Returns a current view in which the cluster has a secrets key.
pub(crate) async fn ensure_secrets_key(api: &Api, write: &WriteRequest) -> Result<View, Problem> {
    api.backend.read_barrier().await?;
    let view = api.backend.view();
    if view.fleet.keyring().key.is_some() {
        return Ok(view);
    }
    let created = write.submit_audited_step(api, prepare(api, view.fleet).await?.into()).await;
    // Another request may have been first.
    let view = api.backend.view();
    if view.fleet.keyring().key.is_some() { Ok(view) } else { created.map(|()| view) }
}

/// Chooses the next key, and brings it to the other members.
async fn prepare(api: &Api, fleet: Fleet) -> Result<PutKeyring, Problem> {
    let vault = Arc::clone(api.backend.vault());
    let keyring = heavy(move || vault.new_keyring(&fleet)).await;
    let keyring = keyring.map_err(|_| Problem::new(Code::Internal, "no key could be created"))?.map_err(|error| {
        if let NewKeyError::File(cause) = &error {
            tracing::error!(error = %cause, "the file of the secrets key cannot be used");
            return Problem::new(
                Code::SecretsKeyFile,
                "the file of the secrets key cannot be used: see the node's log",
            );
        }
        Problem::new(Code::SecretsKeyFile, error)
    })?;
    api.backend.distribute_key(keyring.key).await.map_err(|nodes| {
        let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
        let detail = format!("the new secrets key has not reached these nodes: {}", nodes.join(", "));
        Problem::new(Code::SecretsKeyMissing, detail)
    })?;
    Ok(keyring)
}
