//! Validates, prepares and previews the start of a rollout.

pub mod plan;
pub mod preview;

use std::collections::BTreeMap;

use ampora_proto::config::Files;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::ConfigHash;
use ampora_raft::proposal::{Proposal, PutGroup, StartRollout};
use ampora_raft::records::StagedPlan;
use ampora_view::confirmed::takes_part;

use crate::members::visit_members;
use crate::render::{GroupChange, PreparedChange};
use crate::{Bodies, ChangeError};

/// Checks the plan against the group's members, renders the version, and adds the rendering to `start`. `new_files`
/// holds the files that are not stored yet.
///
/// # Errors
/// Fails if the plan is not valid or has an empty stage, or like [`GroupChange::prepare`].
pub async fn prepare(
    bodies: &dyn Bodies,
    fleet: &Fleet,
    start: &mut StartRollout,
    new_files: &BTreeMap<ConfigHash, Files>,
) -> Result<PreparedChange, ChangeError> {
    if let Some(plan) = &start.plan {
        check_stages_have_members(fleet, start, plan).await?;
        plan.check()?;
    }
    let change = GroupChange { group: start.group_change(), variables: None };
    let prepared = change.prepare(bodies, fleet, new_files).await?;
    if let Proposal::PutGroup(PutGroup { rendered: Some(rendered), .. }) = &prepared.proposal {
        start.rendered.clone_from(rendered);
    }
    Ok(prepared)
}

/// Fails if the group exists and a stage's selector matches none of its members that can run the version.
async fn check_stages_have_members(fleet: &Fleet, start: &StartRollout, plan: &StagedPlan) -> Result<(), ChangeError> {
    let group = &*start.group;
    let stages = plan.stages.iter().enumerate();
    let mut unmatched: Vec<_> = stages.filter_map(|(index, stage)| Some((index, stage.selector()?))).collect();
    if unmatched.is_empty() || fleet.group(group).is_none() {
        return Ok(());
    }
    // This node may not have received the version yet.
    let version = fleet.version_to_assign(&start.group_change()).ok().flatten();
    visit_members(fleet, group, |agent| {
        if version.as_ref().is_none_or(|version| takes_part(agent, version)) {
            unmatched.retain(|(_, selector)| !selector.matches(agent));
        }
    })
    .await;
    unmatched
        .first()
        .map_or(Ok(()), |(index, _)| Err(ChangeError::StageEmpty { index: *index, group: group.to_owned() }))
}
