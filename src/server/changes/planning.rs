//! Plans a change. Every request that alters what agents run takes these steps, whether it is a dry run or not.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::changes::Effect;
use ampora_fleet::outcome::{Changed, Rejection};
use ampora_fleet::proposal::{Change, Edit};
use ampora_fleet::records::{Explanation, Group};
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_proto::config::Files;
use ampora_raft::View;
use ampora_rollouts::impact::{Arrivals, Impact};
use futures_util::future::BoxFuture;

use crate::approval::{self, PendingRequest};
use crate::checks::{self, StageMatches};
use crate::content::VariableVisibility;
use crate::effect::Comparison;
use crate::members::GroupCounts;
use crate::render::Renderer;
use crate::scan::AgentScan;
use crate::{
    ChangeContext, ChangeError, RequestedChange, blocked_revisions, collectors, combinations, content, flow, hidden,
    policies, restarts, secrets, sources,
};

/// A change that has passed all checks.
pub struct Planned {
    /// The change to propose.
    pub change: Change,
    /// The files to stage before it.
    pub new_files: BTreeMap<ConfigHash, Files>,
    /// A copy of the fleet with the change applied.
    pub after: View,
    /// The outcome on that copy.
    pub outcome: Changed,
    /// The affected agents.
    pub impact: Impact,
    /// The counts of the group in `outcome`, if the change alters it. They are taken during planning, because a second
    /// scan of a large group would be slow while the rollout keeps the node busy.
    pub counts: Option<GroupCounts>,
    /// The effect, as the API reports it.
    pub effect: Effect,
    /// The change request to open; `None` if it needs no approval.
    pub(crate) draft: Option<PendingRequest>,
}

struct StagedViews {
    /// A view in which the new files are staged.
    staged: View,
    /// A view that also has the new versions.
    with_versions: View,
}

impl ChangeContext<'_> {
    /// Renders a change, tries it on a copy of `view`, computes its effect and checks it.
    ///
    /// # Errors
    /// Fails if the fleet would reject the change, or if the change does not pass a check.
    pub fn plan<'a>(&'a self, view: &'a View, request: RequestedChange) -> BoxFuture<'a, Result<Planned, ChangeError>> {
        Box::pin(self.plan_unboxed(view, request))
    }

    async fn plan_unboxed(&self, view: &View, mut request: RequestedChange) -> Result<Planned, ChangeError> {
        request.change.basis = request.needs_basis().then_some(view.applied_index);
        let StagedViews { staged, with_versions } = self.add_versions(view, &request)?;
        let mut renderer = Renderer::new(self, &with_versions.fleet, &request.new_files);
        for edit in &mut request.change.edits {
            renderer.render_edit(edit, &request.parts).await?;
            tokio::task::consume_budget().await;
        }
        let (after, outcome) = self.try_with_arrivals(&staged, &mut request.change).await?;
        let is_explained = request.explanation != Explanation::default();
        if is_explained && !request.change.edits.is_empty() {
            request.change.edits.push(Edit::Explain(request.explanation.clone()));
        }
        // A dry run must also fail if the change is too large for the Raft log.
        request.change.clone().split(0)?;

        let comparison = Comparison::new(&view.fleet, &after.fleet, &request.change);
        secrets::check_foreign_rollouts(&comparison)?;
        blocked_revisions::check(&comparison).await?;
        let (notes, foreseen) = combinations::check(self, &mut renderer, &request, &comparison).await?;
        let subject = outcome.group.as_ref().map(|group| &group.name).filter(|name| comparison.groups.contains(name));
        let subject = subject.and_then(|name| foreseen.group(name)).map(Arc::as_ref);
        let ImpactScan { impact, matches, counts } = compute_impact(&comparison, &foreseen, subject).await;
        checks::check_limits(&request, &impact)?;
        matches.check(&comparison)?;
        let mut effect = comparison.effect(self, &impact);
        effect.notes.extend(secrets::key_warning(self, &after.fleet, &impact));
        effect.notes.extend(secrets::warnings(self, &comparison));
        effect.notes.extend(notes);
        effect.notes.extend(collectors::notes(&mut renderer, &comparison).await);
        effect.notes.extend(flow::notes(self, &mut renderer, &comparison).await);
        effect.notes.extend(restarts::queue_notes(&view.fleet, &foreseen, &self.flow.statuses.stuck).await);
        effect.notes.extend(checks::check_files(self, &mut renderer, &request, &comparison, &impact).await?);
        // Another cluster must not learn the values of this one from a preview.
        let hides_values = self.hides_secrets || request.change.cluster.is_some();
        let values = if hides_values { VariableVisibility::Unknown } else { VariableVisibility::Named };
        let routes = approval::new_routes(&mut renderer, &comparison).await;
        let keeps_destinations =
            routes.iter().filter(|(_, new)| new.is_empty()).map(|(group, _)| Arc::clone(group)).collect();
        let mut change = Change { keeps_destinations, ..request.change.clone() };
        let reasons = after.fleet.approval_reasons(&view.fleet, &change);
        let is_reviewed = !reasons.is_empty() || after.fleet.policies(None).next().is_some();
        let switches = approval::switches(&comparison, &impact, is_reviewed);
        let additions =
            content::describe(self.bodies, &comparison, &switches, &request.new_files, values, &mut effect).await;
        effect.policies =
            policies::evaluate_change(self, &comparison, (&impact, &additions), &request.new_files).await?;
        if effect.policies.iter().any(|violation| violation.denies) {
            return Err(ChangeError::PolicyDenied(
                effect.policies.into_iter().filter(|violation| violation.denies).collect(),
            ));
        }
        change.edits.extend(policies::audit_edits(&effect.policies));
        sources::note_hand_edits(&comparison, &request, &mut effect);
        effect.approval = reasons.iter().map(approval::reason_body).collect();
        let comment = Arc::clone(&request.explanation.comment);
        let draft = if reasons.is_empty() {
            None
        } else {
            Some(PendingRequest::new(&comparison, &impact, &effect, &additions, &routes, comment).await)
        };
        let has_values =
            |edit: &Edit| matches!(edit, Edit::PutGroup(put) if !after.fleet.variables(&put.name).is_empty());
        if self.hides_secrets && change.edits.iter().any(has_values) {
            effect.notes.push(hidden::NOTE.to_owned());
        }
        let after = View { fleet: foreseen, ..after };
        let effect = effect.with_sentences();
        Ok(Planned { change, new_files: request.new_files, after, outcome, impact, counts, effect, draft })
    }

    /// Returns `true` if a change that was planned on `basis` need not be planned again for the view `latest`, because
    /// the changes in between affect only other teams. In `latest`, the new files must be staged.
    pub fn is_still_valid(&self, planned: &Planned, basis: &View, latest: &View) -> bool {
        if latest.fleet.meta().last_change <= basis.applied_index {
            return true;
        }
        // An edit that had no effect when it was planned may have one now.
        let Ok((retried, _)) = self.try_change(latest, &Change { basis: None, ..planned.change.clone() }) else {
            return false;
        };
        let mut teams = planned.after.fleet.teams_affected_since(&basis.fleet);
        teams.extend(retried.fleet.teams_affected_since(&latest.fleet));
        teams.extend(basis.fleet.scope().cloned().map(Some));
        teams.is_disjoint(&latest.fleet.teams_affected_since(&basis.fleet))
    }

    /// Adds the new files and versions of a request to copies of `view`.
    fn add_versions(&self, view: &View, request: &RequestedChange) -> Result<StagedViews, ChangeError> {
        let mut staged = view.clone();
        for (hash, files) in &request.new_files {
            self.stage(&mut staged, *hash, files)?;
        }
        let mut with_versions = staged.clone();
        for edit in &request.change.edits {
            if let Edit::CreateVersion(version) = edit {
                (with_versions, _) = self.apply_to_copy(&with_versions, &version.clone().into())?;
            }
        }
        Ok(StagedViews { staged, with_versions })
    }

    /// Applies a change to a copy of `view`. If it moves agents between groups, edits that record these moves
    /// (*arrivals*) are added to the change first.
    async fn try_with_arrivals(&self, view: &View, change: &mut Change) -> Result<(View, Changed), ChangeError> {
        let tried = self.try_change(view, change)?;
        let before = &view.fleet;
        let after = &tried.0.fleet;
        if !after.has_other_membership_than(before) {
            return Ok(tried);
        }
        let mut arrivals = Arrivals::default();
        let mut scan = AgentScan::of_change(before, after, None);
        while let Some(agents) = scan.next().await {
            for agent in agents {
                arrivals.add(before, after, agent);
            }
        }
        drop(scan);
        let own_edits = change.edits.len();
        change.edits.extend(arrivals.into_edits());
        if change.edits.len() == own_edits { Ok(tried) } else { self.try_change(view, change) }
    }

    fn try_change(&self, view: &View, change: &Change) -> Result<(View, Changed), ChangeError> {
        let tried = self.apply_to_copy(view, &change.clone().into());
        let (after, outcome) = tried.map_err(|error| name_group(&view.fleet, error))?;
        Ok((after, outcome.into_result()?))
    }
}

/// Adds the name of the group to the rejections that concern one group, so that the error can point to it in the
/// request.
fn name_group(fleet: &Fleet, error: ChangeError) -> ChangeError {
    if let ChangeError::Rejected(Rejection::RevisionBlocked(group)) = &error {
        let group = Arc::clone(group);
        error.in_group(&group)
    } else if let ChangeError::Rejected(Rejection::RolloutOpen { rollout, .. }) = &error
        && let Some(open) = fleet.rollout(*rollout)
    {
        error.in_group(&open.group)
    } else {
        error
    }
}

/// The result of [`compute_impact`].
pub(crate) struct ImpactScan<'a> {
    pub(crate) impact: Impact,
    pub(crate) matches: StageMatches<'a>,
    /// The counts of the subject, if there is one.
    pub(crate) counts: Option<GroupCounts>,
}

/// Computes the impact of a change in one scan of the agents that it may affect.
///
/// In `after`, the offers that cannot be rendered are marked. Also counts the agents of `subject`, which must be one of
/// the changed groups.
pub(crate) async fn compute_impact<'a>(
    comparison: &Comparison<'a>,
    after: &Fleet,
    subject: Option<&Group>,
) -> ImpactScan<'a> {
    let before = comparison.before;
    let mut impact = Impact::default();
    let mut matches = StageMatches::new(comparison);
    if comparison.groups.is_empty() {
        for agent in after.changed_agents(before).into_iter().filter_map(|uid| after.agent(uid)) {
            impact.add(before, after, agent);
        }
        return ImpactScan { impact, matches, counts: None };
    }
    let mut counts = GroupCounts::default();
    let mut scan = AgentScan::of_change(before, after, None);
    while let Some(agents) = scan.next().await {
        for agent in agents {
            impact.add(before, after, agent);
            matches.add(after, agent);
            if let Some(group) = subject.filter(|group| group.selector.matches(agent)) {
                counts.add(after, group, agent);
            }
        }
    }
    ImpactScan { impact, matches, counts: subject.map(|_| counts) }
}
