//! Starts a rollout for an operator of another cluster, within the limits set by that cluster's invitation.
//!
//! The version is stored in the configuration `CLUSTER.NAME`, where `CLUSTER` is the name of the calling cluster.
//! Without this prefix, the version could become the newest one of a local configuration with the same name, and so
//! reach groups that the invitation does not cover.

use std::sync::Arc;

use ampora_api_types::between_regions::ExportedRollout;
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::data_gate::ExpectedDrop;
use ampora_api_types::groups::Assignment;
use ampora_api_types::problem::ROOT_POINTER;
use ampora_changes::files::validate_files;
use ampora_changes::members::visit_members;
use ampora_changes::names::{parse_selector, validate_name};
use ampora_changes::rollouts::plan::to_edit;
use ampora_changes::versions::{file_metadata, hash_files, is_stored, synopsis};
use ampora_changes::{ChangeContext, OnMissing, Planned, RequestedChange};
use ampora_fleet::proposal::{Assign, CreateVersion, Edit, PutGroup};
use ampora_fleet::records::{Gate, GateAction, Gates, StagedPlan};
use ampora_fleet::state::Fleet;
use ampora_proto::config::{self, Files};
use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::start::start_response;
use crate::Api;
use crate::http::auth::grant::InvitedCluster;
use crate::http::backend::View;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::run_change::{NotApplied, Plannable, run_change, stage_files};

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
) -> Result<Response, NotApplied> {
    let ExportedRollout { rollout, team, hash, files } = write.json()?;
    let query = query.with_max_affected(rollout.max_affected);
    let query = query.with_plan_overrides(rollout.skip_plan.clone(), rollout.replaces.clone());
    let query = query.with_skip_approval(rollout.skip_approval.clone()).with_one_way(rollout.one_way);
    if query.max_affected.is_none() && !query.is_dry_run() {
        let detail = "a rollout in another region needs max_affected";
        return Err(Problem::at(Code::ValidationFailed, "/max_affected", detail).into());
    }
    let query = query.with_max_affected(invited.invitation.max_affected.map(|max| max as usize));
    let start = to_edit(&rollout, api.backend.now().wall_time)?;
    check_plan(&start, &query, rollout.allow_missing)?;
    let Assignment { name, version } = rollout.configuration;
    let comment = format!("{name}@{} of {}", version.unwrap_or_default(), invited.name);
    let name = format!("{}.{name}", invited.name);
    let configuration = validate_name(&name, ROOT_POINTER).map_err(|_| {
        Problem::at(Code::ValidationFailed, "/configuration/name", format!("the name {name} is too long"))
    })?;
    let mut import =
        Import { invited, query, start, expected_drop: rollout.expected_drop, configuration, hash, new_version: None };
    let Some(encoded) = files else {
        return Ok(start_response(&api, run_change(&api, &write, &import, import.query.is_dry_run()).await?).await?);
    };
    api.backend.read_barrier().await?;
    let (version, files) = import.read_version(&api.backend.view().fleet, &encoded, comment, team).await?;
    import.new_version = Some((version.clone(), files.clone()));
    let tried = run_change(&api, &write, &import, true).await?;
    if !import.query.is_dry_run() {
        stage_files(&api, &write, version.hash, &files).await?;
        write.submit_audited_step(&api, version.into()).await?;
    }
    Ok(start_response(&api, tried).await?)
}

/// The request of an invited cluster for a rollout.
struct Import {
    invited: InvitedCluster,
    query: ChangeQuery,
    /// The edit that starts the rollout. It still names the version as the calling cluster does.
    start: PutGroup,
    expected_drop: Option<ExpectedDrop>,
    /// The name of the configuration in this cluster.
    configuration: Arc<str>,
    /// The SHA-256 of the files, in hexadecimal.
    hash: String,
    /// The version to create, if the request has files.
    new_version: Option<(CreateVersion, Files)>,
}

impl Import {
    /// Decodes and validates the files of the request.
    async fn read_version(
        &self,
        fleet: &Fleet,
        encoded: &str,
        comment: String,
        team: Option<String>,
    ) -> Result<(CreateVersion, Files), Problem> {
        check_destination(fleet, &self.invited.name, &self.configuration)?;
        let files = STANDARD.decode(encoded).ok().and_then(|bytes| config::decode_files(bytes.into()).ok());
        let files = files.filter(|files| hex::encode(config::hash(files)) == self.hash);
        let files =
            files.ok_or_else(|| Problem::at(Code::ValidationFailed, "/files", "the files do not have this hash"))?;
        validate_files(&files, false).await?;
        let version = CreateVersion {
            configuration: Arc::clone(&self.configuration),
            hash: hash_files(fleet, &files),
            files: file_metadata(&files),
            synopsis: synopsis(&files).await?,
            comment: comment.into(),
            after: None,
            team: team.map(Arc::from),
        };
        Ok((version, files))
    }

    /// Returns the number of the stored version with the hash of the request.
    fn stored_version(&self, fleet: &Fleet) -> Result<u32, Problem> {
        let name = &self.configuration;
        let own_hash = hex::FromHex::from_hex(&self.hash).ok().map(|digest| fleet.meta().hash_key.config_hash(digest));
        let mut versions = fleet.configuration(name).into_iter().flat_map(|stored| &stored.versions);
        let number = versions.rfind(|version| Some(version.hash) == own_hash).map(|version| version.number);
        number.ok_or_else(|| Problem::new(Code::VersionNotFound, format_args!("{name} has no version with this hash")))
    }
}

impl Plannable for Import {
    type Report = ();

    async fn plan(&self, context: &ChangeContext<'_>, view: &View) -> Result<(Planned, ()), Problem> {
        let fleet = &view.fleet;
        check_group(fleet, &self.invited, &self.start).await?;
        let standing_plan = fleet.group(&self.start.name).and_then(|group| group.plan.as_ref());
        if self.expected_drop.is_some() && standing_plan.is_some_and(|plan| plan.gates.requires_data) {
            let detail = "the group's plan has `require_data`, so only a local operator can declare a drop";
            return Err(Problem::at(Code::RegionForbidden, "/expected_drop", detail));
        }
        let mut request = RequestedChange::new(Vec::new(), &self.query)?.expecting(self.expected_drop)?;
        request.change.cluster = Some(Arc::clone(&self.invited.name));
        request.safeguards.on_missing = OnMissing::Refuse;
        let number = if let Some((version, files)) = &self.new_version {
            request.change.edits.push(Edit::CreateVersion(version.clone()));
            request.new_files.extend((!is_stored(fleet, version.hash)).then(|| (version.hash, files.clone())));
            None
        } else {
            Some(self.stored_version(fleet)?)
        };
        let assign = Assign::version(Arc::clone(&self.configuration), number);
        request.change.edits.push(Edit::PutGroup(PutGroup { assign, ..self.start.clone() }));
        let planned = context.plan(view, request).await?;
        // The remote operator may also have an account in this cluster, and could then approve their own change.
        if let Some(reason) = planned.effect.approval.first() {
            let detail = format!("{}, and only a local operator can request approval", reason.text);
            return Err(Problem::at(Code::RegionForbidden, "/group", detail));
        }
        Ok((planned, ()))
    }
}

/// Refuses a plan that weakens the checks of this cluster, and selectors that would reveal redacted labels.
fn check_plan(start: &PutGroup, query: &ChangeQuery, allow_missing: bool) -> Result<(), Problem> {
    if query.skip_plan.is_some() || query.skip_approval.is_some() {
        let detail = "another cluster cannot skip a plan or an approval";
        return Err(Problem::at(Code::RegionForbidden, "/skip_plan", detail));
    }
    if allow_missing {
        return Err(Problem::at(
            Code::RegionForbidden,
            "/allow_missing",
            "another cluster cannot skip the check of components",
        ));
    }
    if query.is_one_way() || own_plan(start).is_some_and(|plan| plan.on_gate == GateAction::Pause) {
        return Err(Problem::at(
            Code::RegionForbidden,
            if query.is_one_way() { "/one_way" } else { "/on_gate" },
            "a rollout of another cluster must roll back by itself, because the link may be cut",
        ));
    }
    let Some(plan) = own_plan(start) else {
        return Ok(());
    };
    let gates = plan.gates;
    let defaults = Gates::default();
    if gates.min_agents < defaults.min_agents
        || Gate::COUNTING.iter().any(|gate| gates.percent.get(*gate) > defaults.percent.get(*gate))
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
        .any(|selector| ampora_redact::is_sensitive_selector(&selector.source))
    {
        return Err(Problem::at(
            Code::RegionForbidden,
            "/stages",
            "another cluster cannot select by a label whose name suggests a secret",
        ));
    }
    Ok(())
}

fn own_plan(start: &PutGroup) -> Option<&StagedPlan> {
    start.start.as_ref()?.plan.as_deref()
}

/// Checks that the rollout follows the group's standing plan, and checks all members against the invitation's
/// `selector` and `max_affected`. A member that is not affected now may connect, or begin to accept configuration.
async fn check_group(
    fleet: &Fleet,
    InvitedCluster { name, invitation }: &InvitedCluster,
    start: &PutGroup,
) -> Result<(), Problem> {
    let group = &start.name;
    let stored = fleet.existing_group(group)?;
    if stored.plan.is_some() && own_plan(start).is_some() {
        let detail = format!("group {group} has a plan, which another cluster must follow: omit the stages");
        return Err(Problem::at(Code::RegionForbidden, "/stages", detail));
    }
    let selector = invitation.selector.as_deref().map(|text| parse_selector(text, "/selector")).transpose()?;
    let mut members = 0_u32;
    let mut matching = 0_u32;
    visit_members(fleet, group, |agent| {
        members += 1;
        matching += u32::from(selector.as_ref().is_some_and(|selector| selector.matches(agent)));
    })
    .await;
    // `max(1)` also rejects an empty group, because its future members might not match the selector.
    if let Some(selector) = selector
        && matching < members.max(1)
    {
        let detail = format!(
            "{name} may change only agents with `{}`, which {matching} of {members} in group {group} match",
            ampora_redact::text(&selector.source)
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
    let prefix = format!("{cluster}.");
    let stored_count =
        fleet.configurations(Some(&prefix)).take_while(|existing| existing.name.starts_with(&prefix)).count();
    let detail = match fleet.configuration(name) {
        Some(existing) if !existing.is_imported_from(cluster) => {
            format!("{name} has versions of local operators")
        }
        None if stored_count >= CONFIGURATIONS_MAX => {
            format!("{cluster} may store {CONFIGURATIONS_MAX} configurations")
        }
        Some(_) | None => return Ok(()),
    };
    Err(Problem::at(Code::RegionForbidden, "/configuration/name", detail))
}
