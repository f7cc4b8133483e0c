//! `/secrets`: stores values that no response contains.

pub(super) mod key;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::secrets::{
    self as rest, ChangedSecrets, DELETE_SECRET, LIST_SECRETS, PUT_SECRET, PUT_SECRETS, SHOW_SECRET, SecretList,
    SecretQuery, SecretUser,
};
use ampora_changes::names::validate_name;
use ampora_changes::secrets::SecretRequest;
use ampora_changes::{ChangeContext, Planned, RequestedChange};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::Edit;
use ampora_fleet::records::Secret;
use ampora_fleet::state::Fleet;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{OPERATOR, Route, VIEWER};
use crate::http::run_change::{ChangeOutcome, NotApplied, Plannable, run_change};

pub(super) const RESOURCE: Resource = Resource {
    tag: "secrets",
    text: "Values that agents get and no response contains.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[key::routes],
    parameters: &[PathParameter::NAME],
};

/// The errors of a request that stores secrets.
const PUT_ERRORS: &[Code] = &[
    Code::InvalidParameter,
    Code::RolloutOpen,
    Code::SecretHost,
    Code::SecretsKeyMissing,
    Code::StageEmpty,
    Code::TooManyAffected,
    Code::ValidationFailed,
    Code::RevisionBlocked,
];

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
            .errors(PUT_ERRORS),
        Route::change(PUT_SECRETS, put_several)
            .description(
                "Each group gets one revision with all new values, so no agent gets only some of them, and a rollback \
                 restores all. Values that a group has only tried one by one are tried again together.",
            )
            .example(json!({"secrets": {"user": {"value": "an example user"}, "key": {"value": "an example key"}}}))
            .returns(200, "The secrets, or a preview with `dry_run`")
            .with_approval()
            .errors(PUT_ERRORS),
        Route::write(DELETE_SECRET, OPERATOR, delete)
            .description("No value of the secret is offered again.")
            .returns(204, "The resource was deleted")
            .errors(&[Code::SecretInUse, Code::SecretNotFound]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<SecretList> {
    let view = api.backend.view();
    let key = |secret: &&Arc<Secret>| Secret::key(secret.team.as_ref(), &secret.name).as_bytes().to_vec();
    let secrets = view.fleet.secrets(after.as_deref());
    let mut users = users(&view.fleet);
    page.respond(view.applied_index, secrets, key, |secret| to_body(&view.fleet, secret, &mut users))
}

async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<SecretQuery>,
) -> Result<Json<rest::Secret>, Problem> {
    find(&api.backend.view().fleet, query.team.as_ref(), &name).map(Json)
}

pub(crate) struct SecretReport {
    /// Whether the request creates a secret.
    is_new: bool,
}

impl Plannable for SecretRequest {
    type Report = SecretReport;

    async fn plan(&self, context: &ChangeContext<'_>, view: &View) -> Result<(Planned, SecretReport), Problem> {
        let planned = SecretRequest::plan(self, context, view).await?;
        let is_new = planned.after.fleet.secrets(None).count() > view.fleet.secrets(None).count();
        Ok((planned, SecretReport { is_new }))
    }
}

async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<(StatusCode, Json<rest::Secret>), NotApplied> {
    let name = validate_name(&name, "/path/name")?;
    let is_dry_run = query.is_dry_run();
    let request = SecretRequest::one(name, parse(&write, "the body")?, query)?;
    let StoreOutcome { changed, is_new } = store(&api, write, &request, is_dry_run).await?;
    let ChangedSecrets { mut items, dry_run, effect } = changed;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, Json(rest::Secret { dry_run, effect: Some(effect), ..items.remove(0) })))
}

async fn put_several(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Json<ChangedSecrets>, NotApplied> {
    let is_dry_run = query.is_dry_run();
    let request = SecretRequest::several(parse(&write, "the body needs the map secrets, in which each name")?, query)?;
    Ok(Json(store(&api, write, &request, is_dry_run).await?.changed))
}

/// Parses a body that holds secret values. The parser's message may quote a value, so it is replaced with a list of the
/// allowed fields. `subject` begins that sentence.
fn parse<T: DeserializeOwned>(write: &WriteRequest, subject: &str) -> Result<T, Problem> {
    write.json().map_err(|problem| {
        let detail = format!("{subject} can have the texts value and team, the list hosts and the flag revoke_old");
        if problem.code() == Code::ValidationFailed { Problem::new(Code::ValidationFailed, detail) } else { problem }
    })
}

struct StoreOutcome {
    /// One item for each secret of the request.
    changed: ChangedSecrets,
    /// Whether the request has created a secret.
    is_new: bool,
}

/// Runs a request.
async fn store(
    api: &Api,
    mut write: WriteRequest,
    request: &SecretRequest,
    is_dry_run: bool,
) -> Result<StoreOutcome, NotApplied> {
    if !is_dry_run {
        key::prepare_to_encrypt(api, &mut write).await?;
    }
    let (view, effect, is_new) = match run_change(api, &write, request, is_dry_run).await? {
        ChangeOutcome::DryRun(planned, _) => (planned.after, planned.effect, false),
        ChangeOutcome::Applied(applied) => {
            (api.backend.view(), applied.effect, applied.report.is_some_and(|report| report.is_new))
        }
    };
    let items = request.names().map(|(team, name)| find(&view.fleet, team, name)).collect::<Result<_, _>>()?;
    Ok(StoreOutcome { changed: ChangedSecrets { items, dry_run: is_dry_run.then_some(true), effect }, is_new })
}

async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(SecretQuery { team }): QueryParams<SecretQuery>,
    write: WriteRequest,
) -> Result<StatusCode, NotApplied> {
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
    for (group, spec) in fleet.specs_in_use() {
        let is_offered = fleet.blocked_revision(group, spec.id).is_none();
        for (name, value) in spec.secrets() {
            let offered = if is_offered { value.and_then(|id| fleet.secret_value(id)) } else { None };
            let version = offered.map(|stored| stored.version);
            users.entry((spec.team.as_ref(), name)).or_default().entry(group).or_default().extend(version);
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
        updated_at: rfc3339(secret.changed_at),
        updated_by: Arc::clone(&secret.changed_by),
        used_by: users.into_iter().map(user).collect(),
        team: secret.team.clone(),
        dry_run: None,
        effect: None,
    }
}
