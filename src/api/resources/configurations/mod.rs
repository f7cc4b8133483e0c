//! `/configurations`: manages named lists of immutable versions.
//!
//! A version can be larger than one entry of the Raft log. Its encoded files are therefore first *staged*: written to
//! the log in several parts. A final proposal then creates the version from those parts. Staging is idempotent and has
//! no visible effect, so only the final proposal carries the idempotency key.

pub(crate) mod check;
mod delete;
mod diff;
mod draft;
mod missing;
pub(crate) mod placeholders;
pub(crate) mod response;
mod secret_variables;
mod spec;
#[cfg(test)]
mod tests;
pub(crate) mod upload;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::variables;
use ampora_live::index::AgentIndex;
use ampora_proto::config::{self, Files};
use ampora_raft::ids::ConfigHash;
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{CreateVersion, NoteVersionRead, Proposal, StageBody};
use ampora_raft::records::{Configuration, FileMeta, Rendering, Role, Version};
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::{StatusCode, header};
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

pub(crate) use self::delete::delete;
pub(crate) use self::diff::diff;
pub(crate) use self::draft::check_draft;
pub use self::draft::check_files;
pub(crate) use self::missing::require_components;
use self::response::{
    ConfigurationHead, ConfigurationList, ConfigurationSummary, ConfigurationUser, CreatedVersion, VersionBody,
    VersionWithFiles,
};
pub(crate) use self::spec::operations;
use self::upload::Upload;
use crate::Api;
use crate::http::auth;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::paging::{ListKind, PageRequest, take};
use crate::http::precondition;
use crate::http::problem::{Code, Problem};
use crate::http::reject::{outcome_error, read_error, validate_name};
use crate::resources::groups::name_contains;

/// Size of a staged part: the 256 KiB entry limit minus a margin for metadata.
const PART_BYTES: usize = 240 * 1024;

/// Pagination parameters for the versions of a configuration.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct VersionListQuery {
    limit: Option<String>,
    r#continue: Option<String>,
}

/// The query of `GET /configurations`.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConfigurationListQuery {
    /// A case-insensitive substring of the name.
    #[param(example = "edge")]
    text: Option<String>,
    limit: Option<String>,
    r#continue: Option<String>,
}

/// `GET /configurations`.
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ConfigurationListQuery>,
) -> Result<Json<ConfigurationList>, Problem> {
    let text = query.text.as_deref();
    let page = PageRequest::new(ListKind::Configurations, query.limit.as_deref(), &[text])?;
    let after = page
        .after(query.r#continue.as_deref())?
        .map(|key| String::from_utf8(key).map_err(|_| page.invalid_token()))
        .transpose()?;
    let index = api.index().await?;
    let found = index.fleet.configurations(after.as_deref());
    let found = found.filter(|item| name_contains(&item.name, text));
    let (items, next_token) = take(found, &page, |item| item.name.as_bytes());
    let mut groups = groups_by_configuration(&index);
    let items = items.into_iter().map(|item| {
        let used_by = groups.remove(&item.name).unwrap_or_default();
        ConfigurationSummary::of(item, used_by)
    });
    Ok(Json(ConfigurationList { applied_index: index.applied_index, r#continue: next_token, items: items.collect() }))
}

/// Maps each configuration name to the groups that use it.
pub(crate) fn groups_by_configuration(index: &AgentIndex) -> BTreeMap<Arc<str>, Vec<ConfigurationUser>> {
    let mut groups: BTreeMap<Arc<str>, Vec<ConfigurationUser>> = BTreeMap::new();
    for group in index.fleet.groups(None) {
        if let Some(version) = group.assigned() {
            let usage = ConfigurationUser {
                agents: index.count_members(&group.name),
                group: Arc::clone(&group.name),
                version: version.version,
            };
            let entry = groups.entry(Arc::clone(&version.configuration));
            entry.or_default().push(usage);
        }
    }
    groups
}

/// Returns the configuration `name` and the applied log index at which it was read, or 404.
pub(crate) fn find_configuration(api: &Api, name: &str) -> Result<(Arc<Configuration>, u64), Problem> {
    let view = api.backend.view();
    let found =
        view.fleet.configuration(name).cloned().ok_or_else(|| {
            Problem::new(Code::ConfigurationNotFound, format_args!("there is no configuration {name:?}"))
        })?;
    Ok((found, view.applied_index))
}

/// `GET /configurations/{name}`: the summary and a page of its versions, newest first.
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<VersionListQuery>,
) -> Result<Response, Problem> {
    let (configuration, applied_index) = find_configuration(&api, &name)?;
    let page = PageRequest::new(ListKind::Versions, query.limit.as_deref(), &[Some(&name)])?;
    let before = match page.after(query.r#continue.as_deref())? {
        None => u32::MAX,
        Some(key) => u32::from_be_bytes(key.try_into().map_err(|_| page.invalid_token())?),
    };
    let older = configuration.versions.iter().rev().filter(|version| version.number < before || before == u32::MAX);
    let (versions, next_token) = take(older, &page, |version| version.number.to_be_bytes());
    let versions = versions.into_iter().map(|version| VersionBody::of(&configuration.name, version)).collect();
    let body = ConfigurationHead::of(&configuration).with_versions(versions, next_token, applied_index);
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
pub(crate) async fn version(
    State(api): State<Api>,
    PathParams((name, number)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<RawQuery>,
    reader: ReadRequest,
) -> Result<Json<VersionWithFiles>, Problem> {
    let is_raw = query.authorize_raw(&reader)?;
    let (configuration, _) = find_configuration(&api, &name)?;
    let version = find_version(&configuration, &number, "/path/version")?;
    if is_raw {
        audit_raw_read(&api, &reader, &configuration, version, None).await?;
    }
    let mut files = read_files(&api, version.hash).await?;
    let mut metadata = VersionBody::of(&configuration.name, version);
    let rendering = query.find_rendering(&api, version)?;
    let body = heavy(move || {
        if let Some(mut rendering) = rendering {
            if !is_raw {
                secret_variables::mask(&files, &mut rendering.values);
            }
            if let Ok(rendered) = variables::render(&files, &rendering.values) {
                files = rendered;
                metadata.hash = rendering.hash.to_string();
            }
        }
        metadata.with_files(&files, is_raw)
    })
    .await;
    body.map(Json).map_err(|error| read_error(&error))
}

/// Query parameters for reading a version.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawQuery {
    /// Disables redaction. Requires the operator role, and creates an audit record first.
    raw: Option<bool>,
    /// The hash that a group or an agent reports for this version after the group's variables were substituted.
    ///
    /// If the group still stores those variable values, the response contains the substituted files and this `hash`.
    #[param(pattern = "^[0-9a-fA-F]{64}$")]
    hash: Option<String>,
}

impl RawQuery {
    /// Returns the variable values that produce the requested `hash` from `version`, if a group still stores them.
    fn find_rendering(&self, api: &Api, version: &Version) -> Result<Option<Rendering>, Problem> {
        let Some(text) = &self.hash else {
            return Ok(None);
        };
        let hash = hex::FromHex::from_hex(text).map_err(|_| {
            let detail = "the hash must have 64 hexadecimal digits";
            Problem::at(Code::InvalidParameter, "/query/hash", detail)
        })?;
        let view = api.backend.view();
        let mut renderings = view.fleet.renderings(ConfigHash(hash));
        Ok(renderings.find(|found| found.template == version.hash).cloned())
    }

    /// Returns whether unredacted content is requested.
    ///
    /// # Errors
    ///
    /// Returns 403 if a viewer requests it.
    fn authorize_raw(&self, reader: &ReadRequest) -> Result<bool, Problem> {
        authorize_raw(self.raw, reader)
    }
}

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
    let note = Proposal::NoteVersionRead(NoteVersionRead {
        configuration: Arc::clone(&configuration.name),
        version: version.number,
        compared_with,
    });
    let committed = reader.audit(api, note).await?;
    if committed.outcome == Outcome::Done { Ok(()) } else { Err(outcome_error(committed.outcome)) }
}

/// Looks up a version by its number or as `newest`.
pub(crate) fn find_version<'a>(
    configuration: &'a Configuration,
    text: &str,
    pointer: &str,
) -> Result<&'a Arc<Version>, Problem> {
    let wanted = match text {
        "newest" => configuration.newest,
        text => text.parse::<u32>().map_err(|_| {
            Problem::at(Code::InvalidParameter, pointer, "the version must be a positive number or newest")
        })?,
    };
    let mut versions = configuration.versions.iter();
    let found = versions.find(|version| version.number == wanted);
    found.ok_or_else(|| {
        let name = &configuration.name;
        Problem::new(Code::VersionNotFound, format_args!("there is no version {wanted} of configuration {name:?}"))
    })
}

/// Reads the unredacted files of a version.
pub(crate) async fn read_files(api: &Api, hash: ConfigHash) -> Result<Files, Problem> {
    let stored = api.backend.read_body(hash).await.map_err(|error| read_error(&error))?;
    stored.and_then(|bytes| config::decode_files(Bytes::from(bytes)).ok()).ok_or_else(|| {
        tracing::error!(config.hash = %hash, "the body of a version is incomplete");
        Problem::new(Code::Internal, "the stored body of this version is incomplete")
    })
}

/// Query parameters for uploading a version as raw YAML.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct CreateQuery {
    /// Allows files without content.
    allow_empty: Option<bool>,
    /// A description of the change, of at most 512 bytes.
    #[param(max_length = 512)]
    comment: Option<String>,
}

/// `POST /configurations/{name}/versions` and `PUT /configurations/{name}`: creates a version, unless the newest one
/// has the same content. `If-Match` specifies the expected newest version.
pub(crate) async fn create(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<CreateQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let name = validate_name(&name)?;
    let Upload { files, comment, allow_empty } = Upload::parse(&write, query.comment, query.allow_empty)?;
    let findings = check::validate_files(&files, allow_empty).await?;
    placeholders::reject_redacted(&api, &name, &files).await?;
    let current_newest = find_configuration(&api, &name).ok().map(|(existing, _)| existing.newest.into());
    let expected_newest = precondition::expected_revision(&write.headers, current_newest)?;
    let hash = ConfigHash(config::hash(&files));
    let stored = api.backend.view().fleet.body(&hash).cloned();
    // The body needs no staging if a version already refers to it.
    let is_stored = stored.is_some_and(|body| body.references > 0);
    if !is_stored {
        stage(&api, &write, hash, &files).await?;
    }
    let version = CreateVersion {
        configuration: Arc::clone(&name),
        hash,
        files: file_metadata(&files),
        comment: Arc::from(comment),
        // An out-of-range `If-Match` value never matches the newest version.
        after: expected_newest.map(|newest| u32::try_from(newest).unwrap_or(u32::MAX)),
    };
    let committed = write.propose(&api, Proposal::CreateVersion(version)).await?;
    let Outcome::Version { version, created } = committed.outcome else {
        return Err(outcome_error(committed.outcome));
    };
    let status = if created { StatusCode::CREATED } else { StatusCode::OK };
    let (configuration, _) = find_configuration(&api, &name)?;
    let body = CreatedVersion::of(&configuration, &version, findings);
    Ok(with_etag(status, body, configuration.newest))
}

/// Writes the encoded files to the log, one part per entry.
async fn stage(api: &Api, write: &WriteRequest, hash: ConfigHash, files: &Files) -> Result<(), Problem> {
    for proposal in staging_proposals(hash, files)? {
        let committed = api.backend.propose(write.step_origin(), proposal).await?;
        if committed.outcome != Outcome::Done {
            return Err(outcome_error(committed.outcome));
        }
    }
    Ok(())
}

/// Returns the proposals that stage the files.
pub(crate) fn staging_proposals(hash: ConfigHash, files: &Files) -> Result<Vec<Proposal>, Problem> {
    let encoded = config::encode_files(files);
    let count = encoded.len().div_ceil(PART_BYTES);
    let too_large = || Problem::new(Code::PayloadTooLarge, "the total size of the files is too large");
    let parts = u16::try_from(count).map_err(|_| too_large())?;
    let proposals = (0..parts).map(|part| {
        let start = usize::from(part) * PART_BYTES;
        Proposal::StageBody(StageBody {
            hash,
            part,
            parts,
            bytes: encoded.slice(start..encoded.len().min(start + PART_BYTES)),
        })
    });
    Ok(proposals.collect())
}

pub(crate) fn file_metadata(files: &Files) -> Vec<FileMeta> {
    files
        .iter()
        .map(|file| FileMeta {
            name: Arc::from(file.name.as_str()),
            content_type: Arc::from(file.content_type.as_str()),
            size: u32::try_from(file.body.len()).unwrap_or(u32::MAX),
        })
        .collect()
}
