//! Starts a rollout for an operator of another cluster, within the limits set by that cluster's invitation.
//!
//! The version is stored in the configuration `CLUSTER.NAME`, where `CLUSTER` is the name of the calling cluster.
//! Without this prefix, the version could become the newest one of a local configuration with the same name, and so
//! reach groups that the invitation does not cover.

use std::collections::BTreeMap;

use ampora_changes::Safeguards;
use ampora_changes::files::validate_files;
use ampora_changes::members::visit_members;
use ampora_changes::names::{parse_selector, validate_name};
use ampora_changes::rollouts::plan::to_proposal;
use ampora_changes::versions::{file_metadata, hash_files, is_stored, staging_proposals, synopsis};
use ampora_proto::config::{self, Files};
use ampora_raft::fleet::Fleet;
use ampora_raft::outcome::Rejection;
use ampora_raft::proposal::{CreateVersion, Proposal, StartRollout};
use ampora_raft::records::{Gate, GateAction, Gates};
use ampora_rest::between_regions::ExportedRollout;
use ampora_rest::changes::ChangeQuery;
use ampora_view::redact;
use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::start::{RolloutStarter, created_response, preview_response};
use crate::Api;
use crate::http::auth::grant::InvitedCluster;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};

/// The maximum number of configurations that one invited cluster may store.
const CONFIGURATIONS_MAX: usize = 100;

/// `POST /region/v1/rollouts`.
///
/// A request with `files` only stores the version. A request without them starts the rollout of a stored version.
pub(crate) async fn import(
    State(api): State<Api>,
    invited: InvitedCluster,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let ExportedRollout { rollout, hash, files } = write.json()?;
    let query = query.with_max_affected(rollout.max_affected);
    if query.max_affected.is_none() && !query.is_dry_run() {
        return Err(Problem::at(
            Code::ValidationFailed,
            "/max_affected",
            "a rollout in another region needs max_affected",
        ));
    }
    api.backend.read_barrier().await?;
    let fleet = api.backend.view().fleet;
    if let Some(outcome) = write.earlier_outcome(&fleet)? {
        return created_response(&api, outcome);
    }
    let mut start = to_proposal(&rollout, api.backend.now().wall_time)?;
    check_plan(&start, rollout.allow_missing)?;
    check_members(&fleet, &invited, &start).await?;
    let comment = format!("{}@{} of {}", start.configuration, start.version.take().unwrap_or_default(), invited.name);
    let name = format!("{}.{}", invited.name, start.configuration);
    start.configuration = validate_name(&name, "").map_err(|_| {
        Problem::at(Code::ValidationFailed, "/configuration/name", format!("the name {name} is too long"))
    })?;
    let starter = RolloutStarter { api: &api, write: &write, safeguards: Safeguards { query, allow_missing: false } };
    if let Some(encoded) = files {
        check_destination(&fleet, &invited.name, &name)?;
        let files = STANDARD.decode(encoded).ok().and_then(|bytes| config::decode_files(bytes.into()).ok());
        let files = files.filter(|files| hex::encode(config::hash(files)) == hash);
        let files =
            files.ok_or_else(|| Problem::at(Code::ValidationFailed, "/files", "the files do not have this hash"))?;
        return store_version(&starter, start, files, &comment).await;
    }
    let own_hash = hex::FromHex::from_hex(&hash).ok().map(|digest| fleet.meta().hash_key.config_hash(digest));
    let version = fleet
        .configuration(&name)
        .and_then(|stored| stored.versions.iter().rfind(|version| Some(version.hash) == own_hash));
    let version = version
        .ok_or_else(|| Problem::new(Code::VersionNotFound, format_args!("{name} has no version with this hash")))?;
    start.version = Some(version.number);
    starter.run(start).await
}

/// Refuses a plan that weakens the checks of this cluster, and selectors that would reveal redacted labels.
fn check_plan(start: &StartRollout, allow_missing: bool) -> Result<(), Problem> {
    if allow_missing {
        return Err(Problem::at(
            Code::RegionForbidden,
            "/allow_missing",
            "another cluster cannot skip the check of components",
        ));
    }
    let Some(plan) = &start.plan else {
        return Ok(());
    };
    if plan.on_gate == GateAction::Pause {
        return Err(Problem::at(
            Code::RegionForbidden,
            "/on_gate",
            "a rollout of another cluster must roll back by itself, because the link may be cut",
        ));
    }
    let (gates, defaults) = (plan.gates, Gates::default());
    if gates.min_agents < defaults.min_agents
        || Gate::ALL.iter().any(|gate| gates.percent.get(*gate) > defaults.percent.get(*gate))
    {
        return Err(Problem::at(
            Code::RegionForbidden,
            "/gates",
            "another cluster can tighten the default gates, but not loosen them",
        ));
    }
    if plan
        .stages
        .iter()
        .filter_map(|stage| stage.selector())
        .any(|selector| redact::is_sensitive_selector(&selector.source))
    {
        return Err(Problem::at(
            Code::RegionForbidden,
            "/stages",
            "another cluster cannot select by a label whose name suggests a secret",
        ));
    }
    Ok(())
}

/// Checks all members of the group against the invitation's `selector` and `max_affected`. A member that does not
/// accept remote configuration may begin to do so at any time.
async fn check_members(
    fleet: &Fleet,
    InvitedCluster { name, invitation }: &InvitedCluster,
    start: &StartRollout,
) -> Result<(), Problem> {
    let group = &start.group;
    fleet.group(group).ok_or_else(|| Rejection::UnknownGroup(group.clone()))?;
    let selector = invitation.selector.as_deref().map(|text| parse_selector(text, "/selector")).transpose()?;
    let (mut members, mut matching) = (0_u32, 0_u32);
    visit_members(fleet, group, |agent| {
        members += 1;
        matching += u32::from(selector.as_ref().is_some_and(|selector| selector.matches(agent)));
    })
    .await;
    // `max(1)` also rejects an empty group, because its future members might not match the selector.
    if let Some(selector) = selector.filter(|_| matching < members.max(1)) {
        let detail = format!(
            "{name} may change only agents with `{}`, which {matching} of {members} in group {group} match",
            redact::text(&selector.source)
        );
        return Err(Problem::at(Code::RegionForbidden, "/group", detail));
    }
    match invitation.max_affected {
        Some(_) if members == 0 => {
            Err(Problem::at(Code::RegionForbidden, "/group", "the group is empty, so its size cannot be checked"))
        }
        Some(max) if members > max => Err(Problem::new(
            Code::TooManyAffected,
            format_args!("group {group} has {members} agents, and {name} may change {max}"),
        )),
        Some(_) | None => Ok(()),
    }
}

/// Checks that `cluster` may add a version to the configuration `name`.
///
/// If the configuration exists, all its versions must come from `cluster`. Otherwise, `cluster` must have stored fewer
/// than [`CONFIGURATIONS_MAX`] configurations.
fn check_destination(fleet: &Fleet, cluster: &str, name: &str) -> Result<(), Problem> {
    let (prefix, author_suffix) = (format!("{cluster}."), format!("@{cluster}"));
    let stored_count =
        fleet.configurations(Some(&prefix)).take_while(|existing| existing.name.starts_with(&prefix)).count();
    let detail = match fleet.configuration(name) {
        Some(existing) if !existing.versions.iter().all(|version| version.created_by.ends_with(&author_suffix)) => {
            format!("{name} has versions of local operators")
        }
        None if stored_count >= CONFIGURATIONS_MAX => {
            format!("{cluster} may store {CONFIGURATIONS_MAX} configurations")
        }
        Some(_) | None => return Ok(()),
    };
    Err(Problem::at(Code::RegionForbidden, "/configuration/name", detail))
}

/// Stores a version if its rollout passes all checks, and responds with a rollout preview. A dry run stores nothing.
async fn store_version(
    starter: &RolloutStarter<'_>,
    mut start: StartRollout,
    files: Files,
    comment: &str,
) -> Result<Response, Problem> {
    let RolloutStarter { api, write, safeguards } = *starter;
    validate_files(&files, false).await?;
    let mut view = api.backend.view();
    let hash = hash_files(&view.fleet, &files);
    let mut proposals = if is_stored(&view.fleet, hash) { Vec::new() } else { staging_proposals(hash, &files)? };
    proposals.push(Proposal::CreateVersion(CreateVersion {
        configuration: start.configuration.clone(),
        hash,
        files: file_metadata(&files),
        synopsis: synopsis(&files).await?,
        comment: comment.into(),
        after: None,
    }));
    for proposal in &proposals {
        (view, _) = api.change_context(write.step_origin()).apply_to_copy(&view, proposal)?;
    }
    let (_, dry_run) = starter.prepare(&view, &mut start, &BTreeMap::from([(hash, files)])).await?;
    let dry_run = dry_run.ok_or_else(|| Problem::new(Code::Internal, "the rollout was not tried"))?;
    if !safeguards.query.is_dry_run() {
        for proposal in proposals {
            write.submit_audited_step(api, proposal).await?;
        }
    }
    preview_response(dry_run).await
}
