//! `/secrets`: stores values that no response contains.

pub(super) mod key;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::secrets::{
    self as rest, DELETE_SECRET, LIST_SECRETS, PUT_SECRET, SHOW_SECRET, SecretList, SecretQuery, SecretUser,
};
use ampora_changes::names::validate_name;
use ampora_changes::secrets::SecretRequest;
use ampora_changes::{ChangeContext, Planned, RequestedChange};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::Edit;
use ampora_fleet::records::Secret;
use ampora_fleet::state::Fleet;
use ampora_secrets::Vault;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{OPERATOR, Route, VIEWER};
use crate::http::run_change::{NotMade, Plannable, Ran, run_change};

pub(super) const RESOURCE: Resource = Resource {
    tag: "secrets",
    text: "Values that agents get and no response contains.",
    team_routes: &[routes],
    routes: &[key::routes],
    parameters: &[PathParameter::NAME],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_SECRETS, VIEWER, list).returns(200, "A page of results"),
        Route::new(SHOW_SECRET, VIEWER, show).returns(200, "The secret").errors(&[Code::SecretNotFound]),
        Route::change(PUT_SECRET, put)
            .description(
                "A new value starts a rollout in every group that uses the secret. The same value changes nothing. A \
                 viewer's dry run takes every value for a new one.",
            )
            .example(json!({"value": "an example key", "hosts": ["otlp.example.com"]}))
            .returns(200, "The updated secret, or a preview with `dry_run`")
            .returns(201, "The new secret")
            .with_approval()
            .errors(&[
                Code::InvalidParameter,
                Code::RolloutOpen,
                Code::SecretHost,
                Code::SecretsKeyMissing,
                Code::StageEmpty,
                Code::TooManyAffected,
                Code::ValidationFailed,
                Code::VersionQuarantined,
            ]),
        Route::write(DELETE_SECRET, OPERATOR, delete)
            .description("No value of the secret is offered again.")
            .returns(204, "The resource was deleted")
            .errors(&[Code::SecretInUse, Code::SecretNotFound]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<SecretList> {
    let view = api.backend.view();
    let key = |secret: &&Arc<Secret>| Secret::key(secret.team.as_ref(), &secret.name).as_bytes().to_vec();
    let (secrets, mut users) = (view.fleet.secrets(after.as_deref()), users(&view.fleet));
    page.respond(view.applied_index, secrets, key, |secret| to_body(&view.fleet, secret, &mut users))
}

async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<SecretQuery>,
) -> Result<Json<rest::Secret>, Problem> {
    find(&api.backend.view().fleet, query.team.as_ref(), &name).map(Json)
}

/// A request for a secret, with the keys that encrypt it.
struct Put<'a>(SecretRequest, &'a Vault);

impl Plannable for Put<'_> {
    /// Whether the secret is new.
    type Report = bool;

    async fn plan(&self, context: &ChangeContext<'_>, view: &View) -> Result<(Planned, bool), Problem> {
        let planned = self.0.plan(context, view, self.1).await?;
        let is_new = planned.after.fleet.secrets(None).count() > view.fleet.secrets(None).count();
        Ok((planned, is_new))
    }
}

async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    mut write: WriteRequest,
) -> Result<(StatusCode, Json<rest::Secret>), NotMade> {
    let (name, is_dry_run) = (validate_name(&name, "/path/name")?, query.is_dry_run());
    let body: rest::PutSecret = write.json().map_err(|problem| {
        // The parser's message may quote the value.
        let detail = "the body can have the texts value and team, the list hosts and the flag revoke_old";
        if problem.code() == Code::ValidationFailed { Problem::new(Code::ValidationFailed, detail) } else { problem }
    })?;
    let team = body.team.clone();
    let request = Put(SecretRequest::new(Arc::clone(&name), body, query)?, api.backend.vault());
    if !is_dry_run {
        key::prepare_to_encrypt(&api, &mut write).await?;
    }
    Ok(match run_change(&api, &write, &request, is_dry_run).await? {
        Ran::Tried(planned, _) => {
            let secret = find(&planned.after.fleet, team.as_ref(), &name)?;
            (StatusCode::OK, Json(rest::Secret { dry_run: Some(true), effect: Some(planned.effect), ..secret }))
        }
        Ran::Made(made) => {
            let status = if made.report == Some(true) { StatusCode::CREATED } else { StatusCode::OK };
            (
                status,
                Json(rest::Secret {
                    effect: Some(made.effect),
                    ..find(&api.backend.view().fleet, team.as_ref(), &name)?
                }),
            )
        }
    })
}

async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(SecretQuery { team }): QueryParams<SecretQuery>,
    write: WriteRequest,
) -> Result<StatusCode, NotMade> {
    run_change(&api, &write, &RequestedChange::from(Edit::DeleteSecret { name: name.into(), team }), false).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find(fleet: &Fleet, team: Option<&Arc<str>>, name: &str) -> Result<rest::Secret, Problem> {
    let secret = fleet.secret(team.or(fleet.scope()), name);
    Ok(to_body(fleet, secret.ok_or_else(|| Rejection::UnknownSecret(name.into()))?, &mut users(fleet)))
}

/// For the team and the name of each secret, the groups that use it, with the versions that they offer.
type Users<'a> = BTreeMap<(Option<&'a Arc<str>>, &'a Arc<str>), BTreeMap<&'a Arc<str>, BTreeSet<u32>>>;

/// Finds the users of all secrets in one pass over the groups and the open rollouts.
fn users(fleet: &Fleet) -> Users<'_> {
    let mut users = Users::new();
    for (group, release) in fleet.releases_in_use() {
        let is_offered = fleet.quarantine(group, release.id).is_none();
        for (name, value) in release.secrets() {
            let version = value.filter(|_| is_offered).and_then(|id| fleet.secret_value(id)).map(|it| it.version);
            users.entry((release.team.as_ref(), name)).or_default().entry(group).or_default().extend(version);
        }
    }
    users
}

fn to_body<'a>(fleet: &Fleet, secret: &'a Secret, users: &mut Users<'a>) -> rest::Secret {
    let current = fleet.secret_value(secret.value);
    let users = users.remove(&(secret.team.as_ref(), &secret.name)).unwrap_or_default();
    let user = |(group, versions)| SecretUser { group: Arc::clone(group), versions: Vec::from_iter(versions) };
    rest::Secret {
        name: Arc::clone(&secret.name),
        version: current.map_or(0, |value| value.version),
        hosts: current.map(|value| value.hosts.clone()).unwrap_or_default(),
        lost: fleet.is_lost(secret),
        created_at: rfc3339(secret.created_at),
        changed_at: rfc3339(secret.changed_at),
        changed_by: Arc::clone(&secret.changed_by),
        used_by: users.into_iter().map(user).collect(),
        team: secret.team.clone(),
        dry_run: None,
        effect: None,
    }
}
