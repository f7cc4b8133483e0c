//! Prepares the request for a change that needs approval. The fleet decides which changes do; see
//! [`Fleet::approval_reasons`](ampora_fleet::state::Fleet::approval_reasons).

mod consequences;
mod edits;
mod label_hosts;
mod routes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::change_requests::{self as rest, Description};
use ampora_api_types::changes::{Effect, GroupDiff};
use ampora_fleet::proposal::Change;
use ampora_fleet::records::{Approval, ApprovalCause, ApprovalReason, ChangeSummary, RevisionSpecRef};
use ampora_fleet::state::limits::{DESCRIPTION_BYTES_MAX, DETAIL_BYTES_MAX};
use ampora_raft::View;
use ampora_rollouts::impact::{Impact, PartSet, Switch};
use ampora_text::truncate_bytes;
use futures_util::future::BoxFuture;
use serde_json::json;

pub(crate) use self::routes::{NewRoutes, new_routes};
use crate::content::{Additions, VariableVisibility, describe};
use crate::effect::Comparison;
use crate::planning::compute_impact;
use crate::policies::evaluate_change;
use crate::render::Renderer;
use crate::{ChangeContext, ChangeError, Planned};

/// The request for a change, before it is proposed.
pub(crate) struct PendingRequest {
    title: String,
    comment: Arc<str>,
    /// The description, still without the effect.
    description: Description,
    /// A keyed digest of the values that the change gives secrets.
    pub(crate) secret: Option<[u8; 32]>,
}

impl PendingRequest {
    pub(crate) async fn new(
        comparison: &Comparison<'_>,
        impact: &Impact,
        effect: &Effect,
        additions: &Additions,
        routes: &NewRoutes,
        comment: Arc<str>,
    ) -> Self {
        let groups = edits::rollouts(comparison, impact).await;
        let edits = edits::of(comparison);
        let label_hosts = label_hosts::of(comparison, additions, routes).await;
        let (title, consequences) = consequences::of(comparison, effect, additions, routes, &label_hosts);
        let description = Description { consequences, groups, edits, ..Description::default() };
        Self { title, comment, description, secret: None }
    }
}

impl ChangeContext<'_> {
    /// Describes an open request to someone who may approve it: as it would turn out now, and with the values of
    /// variables.
    ///
    /// The context must have the origin of the requester, and `stored` is the description that all readers get.
    ///
    /// # Errors
    /// Fails if the change is no longer possible.
    pub fn review<'a>(
        &'a self,
        view: &'a View,
        change: &'a Change,
        stored: &'a Effect,
    ) -> BoxFuture<'a, Result<Description, ChangeError>> {
        Box::pin(async move {
            let (after, _) = self.apply_to_copy(view, &change.clone().into())?;
            let comparison = Comparison::new(&view.fleet, &after.fleet, change);
            let no_files = BTreeMap::new();
            let impact = compute_impact(&comparison, &after.fleet, None).await.impact;
            let mut effect = Effect {
                approval: stored.approval.clone(),
                replays: stored.replays.clone(),
                validations: stored.validations.clone(),
                ..comparison.effect(self, &impact)
            };
            let mut renderer = Renderer::new(self, &after.fleet, &no_files);
            let routes = new_routes(&mut renderer, &comparison).await;
            let switches = switches(&comparison, &impact, true);
            let additions =
                describe(self.bodies, &comparison, &switches, &no_files, VariableVisibility::Shown, &mut effect).await;
            effect.policies = evaluate_change(self, &comparison, (&impact, &additions), &no_files).await?;
            // The warnings of the checks depend on nothing that can change while the request is open.
            let warnings: Vec<_> = stored.notes.iter().filter(|note| !effect.notes.contains(note)).cloned().collect();
            effect.notes.extend(warnings);
            let draft = PendingRequest::new(&comparison, &impact, &effect, &additions, &routes, Arc::default()).await;
            Ok(Description { effect, ..draft.description })
        })
    }
}

impl Planned {
    /// Returns the fingerprint of [`Self::summary`], without the cost of encoding the description.
    pub fn request_fingerprint(&self) -> Option<[u8; 32]> {
        let draft = self.draft.as_ref()?;
        self.change.skip_approval.is_none().then(|| self.change.fingerprint(draft.secret))
    }

    /// Returns the summary with which the change has to be requested; `None` if it may be made at once. `named` are
    /// the people whom the requester's JWT names.
    pub fn summary(&self, named: Vec<Arc<str>>) -> Option<ChangeSummary> {
        let PendingRequest { title, comment, description, .. } = self.draft.as_ref()?;
        Some(ChangeSummary {
            fingerprint: self.request_fingerprint()?,
            title: truncate_bytes(title, DETAIL_BYTES_MAX).into(),
            comment: Arc::clone(comment),
            description: encode(Description { effect: self.effect.clone(), named, ..description.clone() }).into(),
        })
    }
}

/// Returns a description as JSON. If it is too large, the rollouts of groups without an approval reason are left out,
/// and then the diffs that tell an approver least. The edits always stay.
fn encode(mut description: Description) -> String {
    // The sentences are made again when the request is read.
    description.effect.sentences.clear();
    if json!(description).to_string().len() > DESCRIPTION_BYTES_MAX {
        let Description { groups, effect: Effect { starts, approval, notes, .. }, .. } = &mut description;
        let count = groups.len();
        let demands_approval = |name: &Arc<str>| approval.iter().any(|reason| reason.group == *name);
        groups.retain(|group| demands_approval(&group.name));
        starts.retain(|started| demands_approval(&started.group));
        notes.extend((groups.len() < count).then(|| format!("only {} of {count} rollouts are listed", groups.len())));
    }
    let Effect { diffs, approval, .. } = &description.effect;
    let mut seen = BTreeSet::new();
    let importance = |(index, diff): (usize, &GroupDiff)| {
        let is_needed = approval.iter().any(|reason| reason.group == diff.group) && seen.insert(diff.text.clone());
        (is_needed, Reverse(diff.text.len()), index)
    };
    let mut candidates: Vec<_> = diffs.iter().enumerate().map(importance).collect();
    candidates.sort_unstable();
    let mut text = json!(description).to_string();
    for (.., index) in candidates {
        if text.len() <= DESCRIPTION_BYTES_MAX {
            break;
        }
        let diff = &mut description.effect.diffs[index];
        "# this diff is left out, because the change is too large\n".clone_into(&mut diff.text);
        description.effect.notes.push(format!("the diff of {} is too large to be shown", diff.group));
        text = json!(description).to_string();
    }
    text
}

/// Returns the switches to describe, each with its number of agents.
///
/// With `is_reviewed`, the result includes new revisions that no agent gets yet, because approvers and policies must
/// see those too.
pub(crate) fn switches(comparison: &Comparison<'_>, impact: &Impact, is_reviewed: bool) -> BTreeMap<Switch, usize> {
    let mut switches = impact.switches.clone();
    if !is_reviewed {
        return switches;
    }
    for name in &comparison.groups {
        // A new group is compared with the one from which most of its agents come.
        let arrivals = impact.moved.iter().filter(|((_, to), _)| to.as_ref() == Some(name));
        let source = arrivals.max_by_key(|(_, agents)| **agents).and_then(|((from, _), _)| from.as_ref());
        let old = comparison.before.group(name).or_else(|| comparison.before.group(source?));
        let [from, to] = [old, comparison.after.group(name)].map(|group| group?.assigned.as_ref());
        if let Some(new) = to.filter(|new| from.is_none_or(|old| old.id != new.id)) {
            let all = |spec: Option<&RevisionSpecRef>| {
                spec.iter().flat_map(|spec| spec.parts()).map(|_| true).collect::<PartSet>()
            };
            let group = Some(Arc::clone(name));
            let parts = [all(from), all(to)];
            switches.entry(Switch { group, from: from.map(|spec| spec.id), to: new.id, parts }).or_default();
        }
    }
    switches
}

/// Puts an approval reason into words.
pub(crate) fn reason_body(ApprovalReason { group, cause }: &ApprovalReason) -> rest::ApprovalReason {
    use rest::ApprovalCause as Name;
    let (cause, text) = match cause {
        ApprovalCause::Weakening => (Name::Weakening, format!("{group} is deleted, or demands less approval")),
        ApprovalCause::Members => (Name::Members, format!("agents may enter or leave {group}, now or later")),
        ApprovalCause::Labels => (Name::Labels, format!("the labels may alter the files of an agent of {group}")),
        ApprovalCause::Secret => {
            (Name::Secret, format!("{group} gets another secret, or another value or host of one"))
        }
        ApprovalCause::Destination => (Name::Destination, format!("{group} may send data to a new place")),
        ApprovalCause::Collector => (Name::Collector, format!("{group} gets another collector")),
        ApprovalCause::Edit => (Name::Edit, format!("this change of {group} needs approval")),
    };
    rest::ApprovalReason { group: Arc::clone(group), cause, text }
}

/// Converts a group's `approval` setting to its form in the API.
pub fn approval_name(approval: Approval) -> rest::Approval {
    match approval {
        Approval::None => rest::Approval::None,
        Approval::Destinations => rest::Approval::Destinations,
        Approval::Always => rest::Approval::Always,
    }
}

pub(crate) fn parse_approval(name: &rest::Approval) -> Result<Approval, ChangeError> {
    let known = [Approval::None, Approval::Destinations, Approval::Always];
    known
        .into_iter()
        .find(|approval| approval_name(*approval) == *name)
        .ok_or_else(|| ChangeError::invalid("/approval", "approval must be none, destinations or always"))
}

/// Checks the comment on a request or on its decision, and redacts it, because every viewer reads it.
///
/// # Errors
/// Fails if the comment is too long.
pub fn parse_comment(text: Option<&str>) -> Result<Arc<str>, ChangeError> {
    let text = text.unwrap_or_default().trim();
    if text.len() > DETAIL_BYTES_MAX {
        return Err(ChangeError::invalid("/comment", format!("a comment can have {DETAIL_BYTES_MAX} bytes")));
    }
    let text = ampora_redact::text(text);
    Ok(truncate_bytes(&text, DETAIL_BYTES_MAX).into())
}
