//! `Change`: the only proposal with which operators alter what agents run, or which group they are in.
//!
//! The edits of a change take effect together or not at all. They are applied to a copy of the fleet, which replaces
//! the fleet only if all of them succeed. `edit_group` alters the groups, and `roll_out` then starts and ends the
//! rollouts that follow from that. See `docs/adr/2026-12-26-changes.md`.

mod edit_group;
mod edit_secret;
mod invited;
mod parts;
mod renew_secret;
mod request;
mod roll_out;
mod set_labels;
pub(crate) mod stage_edits;
mod steer;
mod teams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_flow::Signal;
pub use edit_secret::PutSecret;
pub use request::{Arrival, Assign, Change, Edit, ExpectedResourceVersion, PutGroup, Rendered, RevisionOptions, Start};
pub use set_labels::SetLabels;
pub use steer::RolloutCommand;

use self::roll_out::Intent;
use super::audit::{AuditedChange, ChangeComment, Json};
use super::context::{Context, check_length};
use super::limits::{AUDITED_VIOLATIONS_MAX, DETAIL_BYTES_MAX, EDITS_MAX, GROUPS_MAX, KEY_BYTES_MAX};
use super::{Fleet, limit_reached};
use crate::outcome::{Changed, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, ExpectedDrop, Explanation, Group, Variables};

/// The working state while one change is applied.
struct ChangeState<'a> {
    change: &'a Change,
    /// The fleet before the change.
    before: &'a Fleet,
    /// The groups whose rollouts may have to start or end, by name.
    intents: BTreeMap<Arc<str>, Intent>,
    arrivals: BTreeMap<&'a str, &'a Arrival>,
    /// The secrets that each group has yet to renew.
    renewals: BTreeMap<&'a str, Vec<&'a Arc<str>>>,
    explanation: Explanation,
    /// See [`Edit::NoteViolations`].
    violations: Vec<&'a [(Arc<str>, Arc<str>)]>,
}

impl<'a> ChangeState<'a> {
    /// Collects the edits that only annotate other edits, such as arrivals and the comment.
    fn new(change: &'a Change, before: &'a Fleet, edits: &[&'a Edit]) -> Result<Self, Rejection> {
        let mut arrivals = BTreeMap::new();
        let mut explanation = Explanation::default();
        let mut violations = Vec::new();
        for edit in edits {
            if let Edit::Arrive(arrival) = edit {
                arrivals.insert(&*arrival.group, arrival);
            } else if let Edit::Explain(given) = edit {
                check_length(&given.comment, DETAIL_BYTES_MAX, "comment")?;
                check_length(given.commit.as_deref().unwrap_or_default(), KEY_BYTES_MAX, "commit")?;
                explanation = given.clone();
            } else if let Edit::NoteViolations(broken_policies) = edit {
                if broken_policies.len() > AUDITED_VIOLATIONS_MAX {
                    return Err(limit_reached("violations in one edit", AUDITED_VIOLATIONS_MAX));
                }
                violations.push(broken_policies.as_slice());
                let mut names = broken_policies.iter().flat_map(|(group, policy)| [group, policy]);
                names.try_for_each(|name| check_length(name, KEY_BYTES_MAX, "name"))?;
            }
        }
        let renewals = renew_secret::by_group(edits);
        let intents = BTreeMap::new();
        Ok(Self { change, before, intents, arrivals, renewals, explanation, violations })
    }
}

impl Command for Change {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = Changed;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Changed, Rejection> {
        let mut copy_cx = cx.clone();
        let (mut copy, changed) = fleet.try_change(&mut copy_cx, self)?;
        if !cx.is_dry_run {
            copy.enforce_approval(&mut copy_cx, self, fleet)?;
            copy.close_lapsed_requests(&mut copy_cx);
        }
        *fleet = copy;
        *cx = copy_cx;
        Ok(changed)
    }
}

impl Fleet {
    /// Returns a copy of the fleet with a change applied, whether it needs approval or not. `cx` must be a copy too.
    pub(super) fn try_change(&self, cx: &mut Context<'_>, change: &Change) -> Result<(Self, Changed), Rejection> {
        if change.basis.is_some_and(|basis| basis < self.meta.last_change) {
            return Err(Rejection::ChangeOutdated);
        }
        let mut copy = self.clone();
        let changed = copy.perform_change(cx, change, self)?;
        copy.append_audit_record(cx);
        Ok((copy, changed))
    }

    /// Applies a change to this copy of the fleet `before`. After an error, the copy must be discarded.
    fn perform_change(&mut self, cx: &mut Context<'_>, change: &Change, before: &Self) -> Result<Changed, Rejection> {
        let mut edits: Vec<&Edit> = before.staged_edits_of(change)?.into_iter().chain(&change.edits).collect();
        // A team must not start or restart a rollout of another owner. Its agents enter a group without a team as if
        // their labels had changed.
        let is_foreign = |group: &Arc<Group>| cx.team.is_some() && group.team.as_ref() != cx.team;
        edits.retain(
            |edit| !matches!(edit, Edit::Arrive(arrival) if before.group(&arrival.group).is_some_and(is_foreign)),
        );
        if edits.len() > EDITS_MAX {
            return Err(limit_reached("edits in one change", EDITS_MAX));
        }
        let mut session = ChangeState::new(change, before, &edits)?;
        self.check_invited(change, &edits)?;
        self.note_renames(&mut session, &edits);
        let mut audited = Vec::new();
        for edit in &edits {
            self.edit(cx, &mut session, edit)?;
            audited.extend(cx.take_change().map(|(_, change)| change));
        }
        if self.groups.len() > GROUPS_MAX {
            return Err(limit_reached("groups", GROUPS_MAX));
        }
        let changed = self.changed_groups(before);
        for name in &changed {
            let renamed = session.intents.get(name).and_then(|intent| intent.renames.as_deref());
            self.update_revisions(cx, before, (name, renamed), &session.explanation);
        }
        self.roll_out(cx, &mut session)?;
        if !session.explanation.comment.is_empty() {
            let team = self.team_of_change(&session, &changed).or_else(|| cx.team.cloned());
            cx.comment = Some(ChangeComment { text: Arc::clone(&session.explanation.comment), team });
        }
        for change in audited {
            self.audit_edit(cx, before, change);
        }
        let is_effective = !self.changed_groups(before).is_empty()
            || !self.changed_configurations(before).is_empty()
            || !self.secrets.changed_since(&before.secrets).is_empty();
        if is_effective {
            self.meta_mut().last_change = cx.index;
            self.drop_unused_specs(cx, session.intents.len());
            self.drop_unused_values(cx, before);
            self.drop_old_rollouts(cx, session.intents.len());
        }
        if is_effective || change.staged.is_some() {
            self.staged_edits.clear(cx);
        }
        self.audit_change(cx, &session, &changed, is_effective)?;
        if let Some(Edit::Declare(declaration)) = edits.iter().find(|edit| matches!(edit, Edit::Declare(_))) {
            self.declare(cx, declaration)?;
        }
        Ok(self.summarize(before, &edits))
    }

    /// Returns the team that owns all groups which a change concerns, and that therefore sees its records.
    fn team_of_change(&self, session: &ChangeState<'_>, changed: &[Arc<str>]) -> Option<Arc<str>> {
        let names = changed.iter().chain(session.intents.keys());
        let mut teams = names.map(|name| self.group(name).or(session.before.group(name))?.team.as_ref());
        let first = teams.next()??;
        teams.all(|team| team == Some(first)).then(|| Arc::clone(first))
    }

    /// Appends the audit records that concern the whole change. `changed` are the groups that it has edited.
    fn audit_change(
        &mut self,
        cx: &mut Context<'_>,
        session: &ChangeState<'_>,
        changed: &[Arc<str>],
        is_effective: bool,
    ) -> Result<(), Rejection> {
        let ChangeState { change, before, .. } = *session;
        let team = self.team_of_change(session, changed);
        let has_records = self.audit() != before.audit();
        if has_records && session.explanation != Explanation::default() {
            let Explanation { comment, commit } = &session.explanation;
            let after = Json::object([("comment", Json::from(comment)), ("commit", Json::or_null(commit.as_ref()))]);
            self.audit_groups(cx, team.as_ref(), AuditAction::ChangeComment, changed, &after);
        }
        if has_records {
            for violations in &session.violations {
                let broken = violations.iter().map(|(group, policy)| Json::Text(format!("{group}: {policy}")));
                let after = Json::object([("policies", Json::List(broken.collect()))]);
                let groups: BTreeSet<_> = violations.iter().map(|(group, _)| Arc::clone(group)).collect();
                self.audit_groups(cx, team.as_ref(), AuditAction::ChangePolicies, &Vec::from_iter(groups), &after);
            }
        }
        if !is_effective {
            return Ok(());
        }
        let groups: Vec<_> = session.intents.keys().cloned().collect();
        self.audit_options(cx, team.as_ref(), &groups, change.expected_drop, change.is_one_way);
        for (name, intent) in &session.intents {
            let latest = self.group(name).and_then(|group| self.rollout(group.rollout?));
            let started = latest.filter(|latest| before.rollout(latest.id).is_none()).cloned();
            if let Some(started) = started
                && let Some(options) = self.options_for(intent, name, started.to.id)
            {
                let expected_drop = if change.expected_drop.is_some() { None } else { options.expected_drop };
                let group = std::slice::from_ref(name);
                self.audit_options(cx, started.to.team.as_ref(), group, expected_drop, options.is_one_way);
            }
        }
        if let Some(reason) = &change.skip_plan {
            check_length(reason, DETAIL_BYTES_MAX, "reason")?;
            let after = Json::object([("reason", Json::from(reason))]);
            self.audit_groups(cx, team.as_ref(), AuditAction::ChangeSkipPlan, &groups, &after);
        } else if self.audit() == before.audit() {
            // No edit has changed a record, but the change ends a plan.
            let after = Json::object([("replaces", Json::List(change.replaces.iter().map(Json::text).collect()))]);
            self.audit_groups(cx, None, AuditAction::RolloutReplace, &groups, &after);
        }
        Ok(())
    }

    /// Appends the audit records of the options that weaken the gates in some groups.
    fn audit_options(
        &mut self,
        cx: &mut Context<'_>,
        team: Option<&Arc<str>>,
        groups: &[Arc<str>],
        expected_drop: Option<ExpectedDrop>,
        is_one_way: bool,
    ) {
        if let Some(drop) = expected_drop {
            let percentages = Signal::ALL.map(|signal| (signal.name(), Json::from(u32::from(drop[signal]))));
            self.audit_groups(cx, team, AuditAction::ChangeExpectedDrop, groups, &Json::object(percentages));
        }
        if is_one_way {
            let after = Json::object([("one_way", Json::Bool(true))]);
            self.audit_groups(cx, team, AuditAction::ChangeOneWay, groups, &after);
        }
    }

    /// Appends the audit record of an edit. It shows a group in its state after the whole change, with any rollout that
    /// the change has started.
    fn audit_edit(&mut self, cx: &mut Context<'_>, before: &Self, change: AuditedChange) {
        let AuditedChange { team, action, target, before: old, mut after, mut subject } = change;
        if let (Some(group), Json::Object(fields)) = (self.groups.get(&target), &mut after)
            && fields.contains_key("assignment")
            && let Json::Object(current) = Json::from(&**group)
        {
            fields.extend(current);
            let started = group.rollout.filter(|id| before.rollout(*id).is_none());
            fields.extend(started.map(|id| ("rollout", Json::text(id))));
            subject.rollout = started;
            let old_spec = before.group(&target).and_then(|old| old.assigned.as_ref()).map(|spec| spec.id);
            let assigned = group.assigned.as_ref().filter(|spec| Some(spec.id) != old_spec || started.is_some());
            if let Some(revision) = assigned.and_then(|spec| self.revision_of(&target, spec.id)) {
                fields.insert("revision_name", Json::text(revision));
                subject.revision = Some(revision.name());
                // A renamed group inherits revisions that are new to its name only.
                let is_new = before.revision(&target, revision.number).is_none() && revision.created_at == cx.wall_time;
                subject.revision_created_by = is_new.then(|| Arc::clone(&revision.by));
            }
        }
        cx.audit_in(team.as_ref(), action, &target, old, after);
        cx.audit_subject(subject);
        self.append_audit_record(cx);
    }

    fn edit(&mut self, cx: &mut Context<'_>, session: &mut ChangeState<'_>, edit: &Edit) -> Result<(), Rejection> {
        match edit {
            Edit::CreateVersion(version) => version.create(self, cx).map(drop),
            Edit::PutGroup(put) => self.put_group(cx, session, put),
            Edit::DeleteGroup { name, resource_version } => self.delete_group(cx, session, name, *resource_version),
            Edit::RollBackGroup { name, resource_version, to } => {
                self.roll_back_group(cx, session, name, *resource_version, to.as_ref())
            }
            Edit::RetryGroup { name, resource_version } => self.retry_group(cx, session, name, *resource_version),
            Edit::SetLabels(labels) => labels.apply(self, cx),
            Edit::Steer { rollout, command } => self.steer(cx, session.change, *rollout, *command),
            Edit::PutSecret(put) => self.put_secret(cx, session.change, put),
            Edit::DeleteSecret { name, team } => self.delete_secret(cx, team.as_ref(), name),
            Edit::RenewSecret { group, .. } => self.renew_secret(cx, session, group),
            Edit::PauseAll => {
                self.pause_all(cx);
                Ok(())
            }
            Edit::Arrive(arrival) => {
                session.intents.entry(Arc::clone(&arrival.group)).or_default();
                Ok(())
            }
            Edit::Explain(_) | Edit::Declare(_) | Edit::NoteViolations(_) => Ok(()),
        }
    }

    /// Builds the outcome from the last edit that names a group or a rollout.
    fn summarize(&self, before: &Self, edits: &[&Edit]) -> Changed {
        let subject = edits.iter().rev().find_map(|edit| match edit {
            Edit::PutGroup(PutGroup { name, .. })
            | Edit::RollBackGroup { name, .. }
            | Edit::RetryGroup { name, .. } => {
                let group = self.groups.get(name)?;
                // The variables, also those of temporary parts, may be secret, and an outcome outlives its group under
                // an idempotency key.
                let redacted = Group { variables: Variables::new(), temporary: Vec::new(), ..(**group).clone() };
                let created = before.groups.get(name).is_none();
                Some(Changed { group: Some(Arc::new(redacted)), created, rollout: group.rollout })
            }
            Edit::Steer { rollout, .. } => Some(Changed { group: None, created: false, rollout: Some(*rollout) }),
            Edit::CreateVersion(_)
            | Edit::DeleteGroup { .. }
            | Edit::SetLabels(_)
            | Edit::PutSecret(_)
            | Edit::DeleteSecret { .. }
            | Edit::RenewSecret { .. }
            | Edit::PauseAll
            | Edit::Arrive(_)
            | Edit::Explain(_)
            | Edit::Declare(_)
            | Edit::NoteViolations(_) => None,
        });
        subject.unwrap_or(Changed { group: None, created: false, rollout: None })
    }
}
