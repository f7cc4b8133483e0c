//! `/enrollment-tokens`: manages the credentials of agents. A secret is returned only on creation.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::enrollment_tokens::{
    self as rest, CREATE_ENROLLMENT_TOKEN, DELETE_ENROLLMENT_TOKEN, EnrollmentTokenList, EnrollmentTokenState,
    LIST_ENROLLMENT_TOKENS, NewEnrollmentToken, RevokeQuery,
};
use ampora_base::access::secrets;
use ampora_fleet::proposal::{CreateEnrollmentToken, DeleteEnrollmentToken, RevokeAgents};
use ampora_fleet::records::{
    EnrollmentToken, FORGET_AFTER_LABEL, FORGET_AFTER_SECONDS, Role, TEAM_LABEL, forget_after_seconds,
};
use ampora_fleet::state::limits::{
    REVOCATIONS_STEP, SERVER_LABEL_KEY_BYTES_MAX, SERVER_LABEL_VALUE_BYTES_MAX, SERVER_LABELS_BYTES_MAX,
    SERVER_LABELS_MAX, TOKEN_USES_MAX,
};
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::json;

use crate::Api;
use crate::http::auth::generate_secret;
use crate::http::backend::{Now, View};
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, OPERATOR, Route};
use crate::resources::agents::credential::require_authentication;
use crate::resources::tokens::{TokenExpiry, validate_token_name};

/// Labels as they are stored: pairs of key and value, sorted by key.
type Labels = Vec<(Arc<str>, Arc<str>)>;

/// Maximum lifetime of a token created with the role operator: 24 hours. Longer lifetimes need the role admin.
pub(super) const OPERATOR_TTL_SECONDS_MAX: u64 = 86_400;

pub(super) const RESOURCE: Resource = Resource {
    tag: "enrollment-tokens",
    text: "Credentials for agents.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::TOKEN_ID],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_ENROLLMENT_TOKENS, ADMIN, list).returns(200, "A page of results"),
        Route::write(CREATE_ENROLLMENT_TOKEN, OPERATOR, create)
            .description(
                "The secret is returned only in this response. `max_uses` counts distinct agents. Expiry only \
                 prevents new enrollments. A token that lasts more than 24 hours needs the role `admin`.",
            )
            .example(json!({"name": "factory", "max_uses": 100, "ttl_seconds": 86400, "labels": {"env": "prod"}}))
            .returns(201, "The token"),
        Route::write(DELETE_ENROLLMENT_TOKEN, ADMIN, delete)
            .description(
                "Immediately disconnects the agents that connect with the token. Those that have exchanged it keep \
                 their credentials, unless `with_agents` is set.",
            )
            .returns(204, "The token was revoked")
            .errors(&[Code::AgentsOpen, Code::TokenNotFound]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<EnrollmentTokenList> {
    let view = api.backend.view();
    let now = api.backend.now();
    let tokens = view.fleet.enrollment_tokens(after.as_deref());
    page.respond(view.applied_index, tokens, |token| token.id.as_bytes(), |token| to_body(&view, now, token))
}

async fn create(State(api): State<Api>, reader: ReadRequest, write: WriteRequest) -> Result<Response, Problem> {
    let form: NewEnrollmentToken = write.json()?;
    let is_short_lived = form.ttl_seconds.is_some_and(|seconds| seconds <= OPERATOR_TTL_SECONDS_MAX);
    if reader.caller.role < Role::Admin && !is_short_lived {
        return Err(Problem::at(
            Code::Forbidden,
            "/ttl_seconds",
            "an enrollment token that lasts more than 24 hours needs the role admin",
        ));
    }
    let now = api.backend.now();
    let expiry = TokenExpiry::of(form.ttl_seconds, &api.backend.view(), now)?;
    if form.max_uses.is_some_and(|max_uses| !(1..=TOKEN_USES_MAX).contains(&max_uses)) {
        return Err(Problem::at(
            Code::ValidationFailed,
            "/max_uses",
            format_args!("max_uses must be from 1 to {TOKEN_USES_MAX}; omit it to allow any number of agents"),
        ));
    }
    let (secret, id) = generate_secret(&api);
    let token = EnrollmentToken {
        id: id.clone(),
        name: validate_token_name(&form.name)?,
        hash: secrets::hash(&secret),
        max_uses: form.max_uses,
        exchange_only: form.exchange_only,
        exchanges: 0,
        expires_at: expiry.deadline_time,
        expires_at_wall: expiry.wall_time,
        labels: validate_labels(form.labels.unwrap_or_default(), form.team.as_ref(), form.forget_after_seconds)?,
        created_at: now.wall_time,
        created_by: write.origin.actor.clone(),
    };
    let proposal = CreateEnrollmentToken { token };
    let created = write.propose(&api, proposal).await?;
    let mut body = to_body(&api.backend.view(), now, &created);
    // The IDs differ if the request was retried. It then returns the original token, whose secret is not stored.
    if created.id == id {
        body.token = Some(secret);
    }
    Ok((StatusCode::CREATED, Json(body)).into_response())
}

async fn delete(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<RevokeQuery>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    let id = Arc::<str>::from(id);
    let with_agents = query.with_agents.unwrap_or_default();
    if with_agents {
        require_authentication(&api)?;
    }
    let deleted = write.propose(&api, DeleteEnrollmentToken { id: id.clone() }).await;
    if !with_agents || deleted.as_ref().is_err_and(|problem| problem.code() != Code::TokenNotFound) {
        return deleted.map(|()| StatusCode::NO_CONTENT);
    }
    // After the deletion, no agent can exchange the token for a credential, so this list is complete.
    api.backend.read_barrier().await?;
    let fleet = api.backend.view().fleet;
    let exchanged = fleet
        .credentials()
        .filter(|credential| credential.source.token() == Some(&id) && credential.revoked_at.is_none());
    let agents: Vec<_> = exchanged.map(|credential| credential.agent).collect();
    if agents.is_empty() {
        deleted?;
    }
    for step in agents.chunks(REVOCATIONS_STEP) {
        write.submit_audited_step(&api, RevokeAgents { agents: step.to_vec() }.into()).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Validates the server labels of a token or rule, and returns them sorted by key. `team` and `forget_after` are stored
/// as labels too, and are included.
pub(super) fn validate_labels(
    mut requested: BTreeMap<String, String>,
    team: Option<&Arc<str>>,
    forget_after: Option<u64>,
) -> Result<Labels, Problem> {
    requested.extend(forget_after.map(|seconds| (FORGET_AFTER_LABEL.to_owned(), seconds.to_string())));
    if let Some(text) = requested.get(FORGET_AFTER_LABEL)
        && !text.parse().is_ok_and(|seconds| FORGET_AFTER_SECONDS.contains(&seconds))
    {
        let detail = "the time after which agents are forgotten must be from a minute to ten years";
        return Err(Problem::at(Code::ValidationFailed, "/forget_after_seconds", detail));
    }
    if let Some(team) = team
        && requested.insert(TEAM_LABEL.to_owned(), team.to_string()).is_some_and(|other| *other != **team)
    {
        let detail = format_args!("the label {TEAM_LABEL} names another team");
        return Err(Problem::at(Code::ValidationFailed, "/team", detail));
    }
    let bytes: usize = requested.iter().map(|(key, value)| key.len() + value.len()).sum();
    if requested.len() > SERVER_LABELS_MAX || bytes > SERVER_LABELS_BYTES_MAX {
        return Err(Problem::at(
            Code::ValidationFailed,
            "/labels",
            format_args!(
                "there may be at most {SERVER_LABELS_MAX} labels of {SERVER_LABELS_BYTES_MAX} \
                 bytes in total"
            ),
        ));
    }
    let is_valid_text = |text: &str, max: usize| text.len() <= max && !text.chars().any(char::is_control);
    let is_invalid_label = |(key, value): &(&String, &String)| {
        key.is_empty()
            || !is_valid_text(key, SERVER_LABEL_KEY_BYTES_MAX)
            || !is_valid_text(value, SERVER_LABEL_VALUE_BYTES_MAX)
    };
    if requested.iter().any(|label| is_invalid_label(&label)) {
        return Err(Problem::at(
            Code::ValidationFailed,
            "/labels",
            format_args!(
                "a label must have a key of 1 to {SERVER_LABEL_KEY_BYTES_MAX} bytes and a value of \
                 up to {SERVER_LABEL_VALUE_BYTES_MAX} bytes, without control characters"
            ),
        ));
    }
    Ok(requested.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
}

fn to_body(view: &View, now: Now, token: &EnrollmentToken) -> rest::EnrollmentToken {
    let used = view.fleet.used_count(token);
    let state = if token.expires_at.is_some_and(|at| at <= now.deadline_time(&view.fleet)) {
        EnrollmentTokenState::Expired
    } else if token.max_uses.is_some_and(|max_uses| used >= max_uses) {
        EnrollmentTokenState::Spent
    } else {
        EnrollmentTokenState::Active
    };
    rest::EnrollmentToken {
        created_at: rfc3339(token.created_at),
        created_by: token.created_by.clone(),
        exchange_only: token.exchange_only,
        expires_at: token.expires_at_wall.map(rfc3339),
        forget_after_seconds: forget_after_seconds(&token.labels),
        id: token.id.clone(),
        labels: token.labels.iter().filter(|(key, _)| **key != *FORGET_AFTER_LABEL).cloned().collect(),
        name: token.name.clone(),
        state,
        team: token.team().cloned(),
        token: None,
        used,
        max_uses: token.max_uses,
    }
}
