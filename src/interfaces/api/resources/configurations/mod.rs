//! `/configurations`: manages named lists of immutable versions.

mod delete;
mod diff;
mod draft;
mod response;
mod rollout;
mod routes;
mod search;
pub(crate) mod secret_variables;
mod starters;
#[cfg(test)]
mod tests;
mod upload;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::configurations::{
    ConfigurationList, ConfigurationListQuery, ConfigurationSummary, ConfigurationUser, LIST_CONFIGURATIONS,
    SHOW_CONFIGURATION, UploadQuery, VersionQuery, VersionWithFiles,
};
use ampora_api_types::paging::PageQuery;
use ampora_base::tasks::heavy;
use ampora_changes::files::{reject_redacted, validate_files};
use ampora_changes::names::validate_name;
use ampora_changes::settings::escalate_for_groups_using;
use ampora_changes::sources;
use ampora_changes::versions::{
    Upload, file_metadata, find_configuration, find_version, hash_files, read_files, synopsis,
};
use ampora_collector::files::is_valid_after_merge;
use ampora_collector::variables;
use ampora_fleet::outcome::StoredVersion;
use ampora_fleet::proposal::{CreateVersion, NoteVersionRead};
use ampora_fleet::records::{Configuration, ObjectKind, RevisionSpec, Role, Version};
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_index::index::AgentIndex;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use serde::Serialize;

pub(crate) use self::delete::delete_configuration;
pub(crate) use self::response::configuration_summary;
use self::response::{configuration_body, created_version, version_body, with_files};
pub(super) use self::routes::RESOURCE;
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::paging::{PageRequest, name_contains};
use crate::http::problem::{Code, Problem};
use crate::http::reject::read_error;
use crate::http::run_change::{comment_required, stage_files};
use crate::http::{auth, precondition};

/// `GET /configurations`.
async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ConfigurationListQuery>,
) -> Result<Json<ConfigurationList>, Problem> {
    let text = query.text.as_deref();
    let contains = query.contains.as_deref();
    let page = PageRequest::new(LIST_CONFIGURATIONS.signature.path, query.limit.as_deref(), &[text, contains])?;
    let after: Option<String> = page.after(query.r#continue.as_deref())?;
    let index = api.index().await?;
    let found = index.fleet.configurations(after.as_deref());
    let found = found.filter(|item| name_contains(&item.name, text));
    let (items, next_token) = if let Some(wanted) = contains {
        let candidates = found.collect();
        search::page(&api, &index.fleet, candidates, wanted, &page).await?
    } else {
        page.take(found.map(|item| (item, Vec::new())), |(item, _)| item.name.to_string())
    };
    let mut groups = groups_by_configuration(&index);
    let items = items.into_iter().map(|(item, matches)| {
        let used_by = groups.remove(&item.name).unwrap_or_default();
        ConfigurationSummary { matches, ..configuration_summary(&index.fleet, item, used_by) }
    });
    Ok(Json(ConfigurationList { applied_index: index.applied_index, r#continue: next_token, items: items.collect() }))
}

/// Maps each configuration name to the groups that use it.
pub(crate) fn groups_by_configuration(index: &AgentIndex) -> BTreeMap<Arc<str>, Vec<ConfigurationUser>> {
    let mut groups: BTreeMap<Arc<str>, Vec<ConfigurationUser>> = BTreeMap::new();
    for group in index.fleet.groups(None) {
        let of_spec = group.assigned.iter().flat_map(|spec| spec.versions()).map(|used| (used.name, used.number));
        let temporary = group.temporary.iter().map(|temporary| (&temporary.part.configuration, temporary.part.version));
        for (position, (name, version)) in of_spec.chain(temporary).enumerate() {
            let users = groups.entry(Arc::clone(name)).or_default();
            if users.last().is_none_or(|last| last.group != group.name) {
                let agents = index.count_members(&group.name);
                let part = position > 0 || group.assigned.is_none();
                users.push(ConfigurationUser { agents, group: Arc::clone(&group.name), part, version });
            }
        }
    }
    groups
}

/// Returns `true` if a group merges a configuration with others, so that it need not be complete.
fn is_merged(fleet: &Fleet, name: &str) -> bool {
    let with_parts =
        fleet.groups(None).filter_map(|group| group.assigned.as_ref()).filter(|spec| !spec.parts().is_empty());
    with_parts.flat_map(|spec| spec.versions()).any(|used| **used.name == *name)
}

/// `GET /configurations/{name}`: the summary and a page of its versions, newest first.
async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<PageQuery>,
    reader: ReadRequest,
) -> Result<Response, Problem> {
    let view = api.backend.view();
    let configuration = find_configuration(&view.fleet, &name)?;
    let page = PageRequest::new(SHOW_CONFIGURATION.signature.path, query.limit.as_deref(), &[Some(&name)])?;
    let before = page.after(query.r#continue.as_deref())?.unwrap_or(u32::MAX);
    let older = configuration.versions.iter().rev().filter(|version| version.number < before || before == u32::MAX);
    let (versions, next_token) = page.take(older, |version| version.number.to_be_bytes());
    let role = reader.caller.role;
    let versions = versions.into_iter().map(|version| version_body(&configuration.name, version, role)).collect();
    let body = configuration_body(&view.fleet, configuration, versions, next_token, view.applied_index);
    Ok(with_etag(StatusCode::OK, body, configuration.newest))
}

/// Builds a response whose `ETag` is the number of the newest version.
fn with_etag<T: Serialize>(status: StatusCode, body: T, newest: u32) -> Response {
    let mut response = (status, Json(body)).into_response();
    if let Some(tag) = precondition::etag(newest.into()) {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response
}

/// `GET /configurations/{name}/versions/{n}`, where `n` is a number or `newest`.
async fn version(
    State(api): State<Api>,
    PathParams((name, number)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<VersionQuery>,
    reader: ReadRequest,
) -> Result<Json<VersionWithFiles>, Problem> {
    let is_raw = authorize_raw(query.raw, &reader)?;
    let configuration = find_configuration(&api.backend.view().fleet, &name)?.clone();
    let version = find_named_version(&configuration, &number, "/path/version")?;
    if is_raw {
        audit_raw_read(&api, &reader, &configuration, version, None).await?;
    }
    let mut files = read_files(&api, version.hash).await?;
    let mut metadata = version_body(&configuration.name, version, reader.caller.role);
    let spec = find_spec(&api, version, query.hash.as_deref())?;
    let fleet = api.backend.view().fleet;
    let body = heavy(move || {
        if let Some(mut spec) = spec {
            if !is_raw {
                secret_variables::mask(&files, &mut spec.variables);
            }
            if let Ok(rendered) = variables::render(&files, &spec.variables, spec.reference.base().rules) {
                files = rendered;
                metadata.hash = spec.reference.hash.to_string();
            }
        }
        with_files(&fleet, metadata, &files, is_raw)
    })
    .await;
    body.map(Json).map_err(|error| read_error(&error))
}

/// Returns the revision of `version` whose rendered files have the requested `hash`, if it is still stored.
fn find_spec(api: &Api, version: &Version, hash: Option<&str>) -> Result<Option<RevisionSpec>, Problem> {
    let Some(text) = hash else {
        return Ok(None);
    };
    let hash = hex::FromHex::from_hex(text).map_err(|_| {
        let detail = "the hash must have 64 hexadecimal digits";
        Problem::at(Code::InvalidParameter, "/query/hash", detail)
    })?;
    Ok(api.backend.view().fleet.rendering(version.hash, ConfigHash(hash)).map(|spec| (**spec).clone()))
}

/// Looks up a version by its number or as `newest`. `pointer` is the location of `text` in the request.
fn find_named_version<'a>(
    configuration: &'a Configuration,
    text: &str,
    pointer: &str,
) -> Result<&'a Arc<Version>, Problem> {
    let number = (text != "newest").then(|| text.parse()).transpose();
    let number = number
        .map_err(|_| Problem::at(Code::InvalidParameter, pointer, "the version must be a positive number or newest"))?;
    Ok(find_version(configuration, number)?)
}

/// Returns whether unredacted content is requested, or 403 if a viewer requests it.
fn authorize_raw(raw: Option<bool>, reader: &ReadRequest) -> Result<bool, Problem> {
    let is_raw = raw == Some(true);
    if is_raw {
        auth::authorize(&reader.caller, Role::Operator)?;
    }
    Ok(is_raw)
}

/// Commits the audit record of an unredacted read. Without a quorum, this fails and no secret is returned.
async fn audit_raw_read(
    api: &Api,
    reader: &ReadRequest,
    configuration: &Configuration,
    version: &Version,
    compared_with: Option<u32>,
) -> Result<(), Problem> {
    let note =
        NoteVersionRead { configuration: Arc::clone(&configuration.name), version: version.number, compared_with };
    reader.audit(api, note).await
}

/// `POST /configurations/{name}/versions` and `PUT /configurations/{name}`: creates a version, unless the newest one
/// has the same content. `If-Match` specifies the expected newest version.
async fn create(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<UploadQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let name = validate_name(&name, "/path/name")?;
    let (Upload { files, comment, allow_empty }, team) = upload::parse_upload(&write, query)?;
    let mut findings = validate_files(&files, allow_empty).await?;
    if is_merged(&api.backend.view().fleet, &name) {
        findings.retain(is_valid_after_merge);
    }
    escalate_for_groups_using(&api.backend.view().fleet, &name, None, &mut findings).await;
    reject_redacted(&api, &api.backend.view().fleet, &name, &files).await?;
    let current_newest = api.backend.view().fleet.configuration(&name).map(|existing| existing.newest.into());
    let expected_newest = precondition::expected_resource_version(&write.headers, current_newest)?;
    let fleet = api.backend.view().fleet;
    let object = ObjectKind::Configuration.named(Arc::clone(&name));
    let hash = hash_files(&fleet, &files);
    let is_newest = fleet
        .configuration(&name)
        .and_then(|configuration| configuration.versions.last())
        .is_some_and(|newest| newest.hash == hash);
    if comment.trim().is_empty()
        && !is_newest
        && let Some(warning) = sources::warning(&fleet, &object)
    {
        return Err(comment_required("/comment", &warning));
    }
    stage_files(&api, &write, hash, &files).await?;
    let version = CreateVersion {
        configuration: Arc::clone(&name),
        team,
        hash,
        files: file_metadata(&files),
        synopsis: synopsis(&files).await?,
        comment: Arc::from(comment),
        after: expected_newest,
    };
    let StoredVersion { version, created } = write.propose(&api, version).await?;
    let status = if created { StatusCode::CREATED } else { StatusCode::OK };
    let fleet = api.backend.view().fleet;
    let configuration = find_configuration(&fleet, &name)?;
    let body = created_version(&fleet, configuration, &version, findings);
    Ok(with_etag(status, body, configuration.newest))
}
