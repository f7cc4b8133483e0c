//! Starts and controls rollouts in another cluster (a *region*). The region validates and runs the rollouts; see
//! `rollouts::import`.

use std::time::Duration;

use ampora_api_types::between_regions::{ExportedRollout, IMPORT_ROLLOUT, OPERATOR_HEADER};
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::endpoint::{self, IDEMPOTENCY_KEY};
use ampora_api_types::rollout_plans::NewRollout;
use ampora_api_types::rollouts::SHOW_ROLLOUT;
use ampora_changes::versions::{find_configuration, find_version, read_files};
use ampora_fleet::proposal::RegionStep;
use ampora_fleet::records::{Grant, Role};
use ampora_proto::config::{self, encode_files};
use ampora_regions::wire;
use axum::Json;
use axum::extract::{FromRequest, Request};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use serde_json::{Map, Value, json};
use url::form_urlencoded::byte_serialize;

use super::read::OBJECT_BYTES_MAX;
use super::region_proposal;
use super::remote::Remote;
use crate::Api;
use crate::http::auth::{self, grant};
use crate::http::extract::{TOKEN_SEPARATOR, WriteRequest};
use crate::http::problem::{Code, Problem};

/// The time limit for a write request, which may include the files of a version.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// Adds the operator, the request id and the idempotency key of `write` to a request.
pub(super) fn with_operator_headers(mut request: http::Request<Bytes>, write: &WriteRequest) -> http::Request<Bytes> {
    let origin = &write.origin;
    let operator: String = byte_serialize(origin.actor.as_bytes()).collect();
    let headers = [
        (OPERATOR_HEADER, Some(&*operator)),
        ("x-request-id", origin.request_id.split(TOKEN_SEPARATOR).next()),
        (IDEMPOTENCY_KEY, origin.idempotency.as_ref().map(|idempotency_key| &*idempotency_key.key)),
    ];
    for (name, value) in headers {
        if let Some(value) = value.and_then(|value| HeaderValue::from_str(value).ok()) {
            request.headers_mut().insert(name, value);
        }
    }
    request
}

/// Sends an operator's write request to a region. Returns the answer with the additional field `region`.
async fn post_to_region(
    api: &Api,
    remote: &Remote,
    write: &WriteRequest,
    request: endpoint::Request,
) -> Result<Map<String, Value>, Problem> {
    // The region treats the caller as an operator, even in a dry run.
    auth::authorize(&write.caller, Role::Operator)?;
    let region = &remote.link.name;
    if remote.grant == Grant::Read {
        return Err(grant::read_only_error(&api.own_region()));
    }
    let posting = async {
        let request = with_operator_headers(remote.request(&request)?, write);
        wire::parse::<Map<_, _>>(remote.link.call(request, WRITE_TIMEOUT, OBJECT_BYTES_MAX).await?.body())
    };
    match posting.await {
        Ok(mut object) => {
            object.insert("region".to_owned(), json!(region));
            Ok(object)
        }
        Err(error) if error.is_in_doubt() => Err(Problem::new(Code::OutcomeUnknown, format_args!("{region}: {error}"))),
        Err(error) => Err(remote.problem(api, &error)),
    }
}

/// Sends a command for a rollout. The command may be urgent, so it is sent even if the last contact failed.
pub(super) async fn send_rollout_command(
    api: &Api,
    remote: &Remote,
    target: &endpoint::Request,
    request: Request,
) -> Result<Response, Problem> {
    let write = WriteRequest::from_request(request, api).await?;
    let command = endpoint::Request { method: Method::POST, ..target.clone() };
    Ok(Json(post_to_region(api, remote, &write, command).await?).into_response())
}

/// Starts or previews a rollout in another region, using a version from this cluster.
///
/// The version's files are sent only if the region does not have them yet.
pub(crate) async fn start_rollout(
    api: &Api,
    region: &str,
    mut rollout: NewRollout,
    query: ChangeQuery,
    write: &WriteRequest,
) -> Result<Response, Problem> {
    let remote = api.remote(region)?;
    remote.check_reachable().map_err(|error| remote.to_missing_region(api, &error))?;
    let configuration = find_configuration(&api.backend.view().fleet, &rollout.configuration.name)?.clone();
    let version = find_version(&configuration, rollout.configuration.version)?;
    let number = version.number;
    rollout.configuration.version = Some(number);
    rollout.max_affected = query.max_affected;
    rollout.skip_plan = query.skip_plan.clone();
    rollout.replaces = query.replaces.clone();
    rollout.one_way = query.is_one_way();
    rollout.skip_approval.clone_from(&query.skip_approval);
    let files = read_files(api, version.hash).await?;
    let hash = hex::encode(config::hash(&files));
    let send = |files| {
        let team = configuration.team.as_deref().map(str::to_owned);
        let body = ExportedRollout { rollout: rollout.clone(), team, hash: hash.clone(), files };
        let comment = query.comment.clone();
        let commit = query.commit.clone();
        let query = ChangeQuery { dry_run: Some(query.is_dry_run()), comment, commit, ..ChangeQuery::default() };
        post_to_region(api, &remote, write, IMPORT_ROLLOUT.call().query(&query).body(&body).request)
    };
    let answer = match send(None).await {
        Err(problem) if problem.code() == Code::VersionNotFound => {
            let files = STANDARD.encode(encode_files(&files));
            let note = region_proposal(region, None, RegionStep::SendVersion(configuration.name.clone(), number));
            write.submit_audited_step(api, note.into()).await?;
            // A request with files only stores the version and previews the rollout. One without files starts it.
            let preview = send(Some(files)).await?;
            if query.is_dry_run() { preview } else { send(None).await? }
        }
        answer => answer?,
    };
    let id = answer.get("id").and_then(|id| id.as_str()?.parse::<u64>().ok());
    Ok(match id {
        Some(id) => {
            let location = SHOW_ROLLOUT.at([&id.to_string()]).request.with("region", Some(region)).target();
            (StatusCode::CREATED, [(header::LOCATION, location)], Json(answer)).into_response()
        }
        None => Json(answer).into_response(),
    })
}
