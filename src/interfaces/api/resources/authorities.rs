//! `/authorities`: shows, rotates and imports the authority that signs the certificates of agents.

use ampora_api_types::authorities::{
    Authority, AuthorityList, AuthorityState, CREATE_AUTHORITY, LIST_AUTHORITIES, NewAuthority,
};
use ampora_api_types::problem::ROOT_POINTER;
use ampora_base::tasks::heavy;
use ampora_changes::ChangeError;
use ampora_credentials::{AuthorityError, Signer, x509};
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use super::secrets::key;
use crate::Api;
use crate::http::extract::WriteRequest;
use crate::http::problem::{Code, Problem};
use crate::http::resource::Resource;
use crate::http::route::{ADMIN, Route, VIEWER};

pub(super) const RESOURCE: Resource = Resource {
    tag: "authorities",
    text: "The certificate authorities that sign the certificates of agents.",
    routes_open_to_teams: &[],
    routes_denied_to_teams: &[routes],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_AUTHORITIES, VIEWER, list).returns(200, "All authorities"),
        Route::write(CREATE_AUTHORITY, ADMIN, create)
            .description(
                "The new authority signs from now on, and the key of the previous one is deleted. Existing \
                 certificates stay valid, and each host gets a new one with its next renewal.",
            )
            .example(json!({}))
            .returns(201, "All authorities")
            .errors(&[Code::LimitReached, Code::SecretsKeyFile, Code::SecretsKeyMissing, Code::ValidationFailed]),
    ]
}

async fn list(State(api): State<Api>) -> Json<AuthorityList> {
    // The fleet is the whole replicated state, not only the agents.
    let fleet = api.backend.view().fleet;
    let items = fleet.authorities().map(|authority| Authority {
        number: authority.number,
        state: match authority.key {
            Some(_) if Signer::open(authority, &fleet, api.backend.vault()).is_ok() => AuthorityState::Signing,
            Some(_) => AuthorityState::KeyMissing,
            None => AuthorityState::Retired,
        },
        subject: x509::subject(&authority.certificate),
        fingerprint: x509::fingerprint(&authority.certificate),
        certificate: x509::to_pem(&authority.certificate),
        imported: authority.is_imported,
        created_at: rfc3339(authority.created_at),
        expires_at: rfc3339(authority.expires_at),
    });
    Json(AuthorityList { items: items.collect() })
}

async fn create(State(api): State<Api>, write: WriteRequest) -> Result<(StatusCode, Json<AuthorityList>), Problem> {
    let now = api.backend.now();
    let imported = match write.json()? {
        NewAuthority { certificate: Some(certificate), key: Some(key) } => Some((certificate, key)),
        NewAuthority { certificate: None, key: None } => None,
        NewAuthority { .. } => {
            return Err(Problem::at(Code::ValidationFailed, ROOT_POINTER, "an import needs `certificate` and `key`"));
        }
    };
    let is_imported = imported.is_some();
    let signer = heavy(move || match imported {
        Some((certificate, key)) => Signer::import(&certificate, &key, now.wall_time),
        None => Signer::generate(now.wall_time),
    });
    let signer =
        signer.await.map_err(|_| Problem::new(Code::Internal, "no authority could be created"))?.map_err(|error| {
            let pointer =
                if matches!(error, AuthorityError::Key | AuthorityError::Mismatch) { "/key" } else { "/certificate" };
            Problem::at(Code::ValidationFailed, pointer, error)
        })?;
    let fleet = key::ensure_secrets_key(&api, &write).await?.fleet;
    let proposal = signer.to_proposal(is_imported, &fleet, api.backend.vault()).map_err(ChangeError::from)?;
    write.propose(&api, proposal).await?;
    Ok((StatusCode::CREATED, list(State(api)).await))
}

#[cfg(test)]
mod tests {
    use http::Method;
    use serde_json::{Value, json};

    use crate::testing::TestApp;

    #[tokio::test]
    async fn a_rotation_replaces_an_unused_authority_and_a_wrong_import_changes_nothing() {
        let app = TestApp::new();
        let post =
            async |body: Value| app.request(Method::POST, "/api/v1/authorities").role("admin").json(&body).send().await;
        assert_eq!(app.get("/authorities").await.ok(200)["items"], json!([]));
        post(json!({})).await.ok(201);
        let rotated = post(json!({})).await.ok(201);
        let [only] = rotated["items"].as_array().unwrap().as_slice() else { panic!("{rotated}") };
        assert_eq!((&only["number"], &only["state"]), (&json!(2), &json!("signing")));

        post(json!({"certificate": only["certificate"]})).await.problem(422, "validation_failed");
        post(json!({"certificate": only["certificate"], "key": "none"})).await.problem(422, "validation_failed");
        assert_eq!(app.get("/authorities").await.ok(200), rotated);
    }
}
