//! Finds the reasons why a change of an agent's server labels needs approval, whether an operator or an enrollment
//! makes it.
//!
//! The description of an agent cannot be trusted to tell which labels are harmless: an impostor that can use the
//! agent's uid for a moment can report another description. For a *protected* agent, one that is or was in a group that
//! demands approval, the labels are therefore checked against every description that it could have.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::reasons::approval_reason;
use crate::proposal::{Assign, Edit, PutGroup};
use crate::records::{
    AgentRecord, Approval, ApprovalCause, ApprovalReason, ChangeRequest, Group, Labels, LayerSource, Membership, Part,
    RevisionSpecRef, TemporaryPart, team_in, value_in,
};
use crate::selector::Selector;
use crate::state::Fleet;

/// The server labels of an agent before and after a change.
#[derive(Clone, Copy)]
struct Relabeling<'a> {
    old: &'a Labels,
    new: &'a Labels,
}

impl Relabeling<'_> {
    fn may_start_matching(self, selector: &Selector) -> bool {
        selector.may_become(true, self.old, self.new)
    }

    fn may_stop_matching(self, selector: &Selector) -> bool {
        selector.may_become(false, self.old, self.new)
    }

    fn alters_source(self, source: &LayerSource) -> bool {
        source.labels.iter().any(|used| value_in(self.old, &used.key) != value_in(self.new, &used.key))
    }

    fn alters_part(self, part: &Part) -> bool {
        let selector = part.selector.as_ref();
        let may_apply = selector.is_none_or(|selector| selector.may_match(self.new));
        selector.is_some_and(|selector| self.may_start_matching(selector) || self.may_stop_matching(selector))
            || may_apply && self.alters_source(&part.source)
    }

    fn alters_spec(self, spec: &RevisionSpecRef) -> bool {
        self.alters_source(&spec.base()) || spec.parts().iter().any(|part| self.alters_part(part))
    }

    /// Returns `true` if the labels matter to the files that an edit assigns.
    fn alters_edit(self, fleet: &Fleet, edit: &Edit) -> bool {
        let (name, assign, temporary) = if let Edit::PutGroup(PutGroup { name, assign, temporary, .. }) = edit {
            (name, assign, temporary.as_deref().unwrap_or_default())
        } else if let Edit::RollBackGroup { name, to: Some(assign), .. } = edit {
            (name, assign, &[][..])
        } else {
            return false;
        };
        if let Assign::Revision(number) = assign
            && fleet.revision(name, *number).is_some_and(|revision| self.alters_spec(&revision.spec.reference))
        {
            return true;
        }
        let rendered = if let Assign::Version { rendered, .. } = assign { rendered.as_deref() } else { None };
        let mut parts =
            rendered.iter().flat_map(|recipe| &recipe.parts).chain(temporary.iter().map(|temporary| &temporary.part));
        rendered.is_some_and(|recipe| self.alters_source(&recipe.base)) || parts.any(|part| self.alters_part(part))
    }
}

impl AgentRecord {
    /// Returns `true` if the description may come from an impostor, and this group may select the real agent.
    pub fn may_return_to(&self, group: &Group) -> bool {
        self.rollout_history.was_protected
            && group.admits(self.team())
            && group.selector.may_match(&self.profile.server_labels)
    }
}

impl Fleet {
    /// Returns `true` if an agent is in a group that demands approval, or if an impostor's description may have moved
    /// it out of one.
    pub(in crate::state) fn is_protected(&self, agent: &AgentRecord) -> bool {
        let is_member = || self.group_of(agent).is_some_and(|group| group.approval != Approval::None);
        agent.rollout_history.was_protected || is_member()
    }

    /// Returns the reasons why an agent needs approval to have the server labels of `new`.
    pub(in crate::state) fn approval_reasons_for_labels(
        &self,
        old: &AgentRecord,
        new: &AgentRecord,
    ) -> Vec<ApprovalReason> {
        let mut found = self.reasons_for_present_description(old, new);
        if self.is_protected(old) {
            found.extend(self.reasons_for_any_description(old, &new.profile.server_labels));
        }
        // The approver of an open request is shown what it does with the present labels.
        for request in self.change_requests.values() {
            if let Some(cause) = self.effect_on_request(request, old, new) {
                found.extend(request.groups.iter().filter_map(|name| approval_reason(self.group(name)?, cause)));
            }
        }
        // Each group names one cause. The loss of a member weighs most, because it ends all protection.
        found.sort_by_key(|reason| reason.cause != ApprovalCause::Members);
        let mut groups = BTreeSet::new();
        found.retain(|reason| groups.insert(Arc::clone(&reason.group)));
        found
    }

    /// Returns a reason to approve any change of an agent's server labels, if an open request that changes selectors
    /// waits for the approval of the agent's group.
    pub(super) fn approval_reason_for_any_label(&self, old: &AgentRecord, new: &AgentRecord) -> Option<ApprovalReason> {
        let group = self.group_of(old)?;
        if old.profile.server_labels == new.profile.server_labels {
            return None;
        }
        let mut undecided = self.change_requests.values().filter(|request| request.decision.is_none());
        let is_awaited =
            undecided.any(|request| request.preconditions.alters_membership && request.groups.contains(&group.name));
        if is_awaited { approval_reason(group, ApprovalCause::Members) } else { None }
    }

    /// Returns the approval reasons of the groups from which the labels could take an agent, or in which they could
    /// alter its files, whatever the agent reports.
    fn reasons_for_any_description(&self, agent: &AgentRecord, new: &Labels) -> Vec<ApprovalReason> {
        let old = &agent.profile.server_labels;
        let labels = Relabeling { old, new };
        let team = team_in(old);
        let admitting: Vec<_> = self.groups.values().filter(|group| group.admits(team)).collect();
        let always_matching: Vec<_> =
            admitting.iter().filter(|candidate| candidate.selector.matches_by_server_labels(old)).collect();
        let newly_matching: Vec<_> =
            admitting.iter().filter(|candidate| labels.may_start_matching(&candidate.selector)).collect();
        let cause = |group: &Group| {
            let may_leave = team != team_in(new)
                || labels.may_stop_matching(&group.selector)
                || newly_matching.iter().any(|rival| rival.may_take_from(group));
            let alters_files = self.specs_without_approval(group, agent).any(|spec| labels.alters_spec(spec))
                || group.temporary.iter().any(|temporary| labels.alters_part(&temporary.part));
            may_leave.then_some(ApprovalCause::Members).or(alters_files.then_some(ApprovalCause::Labels))
        };
        let protected = admitting
            .iter()
            .filter(|candidate| candidate.approval != Approval::None && candidate.selector.may_match(old));
        let possible = protected.filter(|group| always_matching.iter().all(|other| !other.precedes(group)));
        possible.filter_map(|group| approval_reason(group, cause(group)?)).collect()
    }

    /// Iterates over the revisions that an agent can get in a group without approval: by a rollout, by going back, or
    /// by keeping what it has.
    fn specs_without_approval<'a>(
        &'a self,
        group: &'a Group,
        agent: &AgentRecord,
    ) -> impl Iterator<Item = &'a RevisionSpecRef> {
        let replaced = self.open_rollout(&group.name).and_then(|open| open.from.as_ref());
        let own = [agent.rollout_history.spec, agent.attempt().and_then(|attempt| attempt.rollback_target)];
        let own = own.into_iter().flatten().filter_map(|id| Some(&self.revision_spec(id)?.reference));
        // An agent whose description has moved it between groups never returns to a revision of another group.
        let has_strayed = agent.rollout_history.has_strayed;
        let own = own.filter(move |spec| !has_strayed || self.revision_of(&group.name, spec.id).is_some());
        self.running_specs(group).chain(&group.previous).chain(replaced).chain(own)
    }

    /// Returns how changing an agent's labels from those of `old` to those of `new` would alter the outcome of a
    /// request.
    fn effect_on_request(
        &self,
        request: &ChangeRequest,
        old: &AgentRecord,
        new: &AgentRecord,
    ) -> Option<ApprovalCause> {
        let change = request.change.as_ref()?;
        let preconditions = &request.preconditions;
        let labels = Relabeling { old: &old.profile.server_labels, new: &new.profile.server_labels };
        let selects = |membership: &Membership, agent: &AgentRecord| {
            let may_match =
                agent.rollout_history.was_protected && membership.selector.may_match(&agent.profile.server_labels);
            membership.admits(agent.team()) && (may_match || membership.selector.matches(agent))
        };
        let mut selecting = preconditions
            .memberships
            .iter()
            .filter(|membership| selects(membership, old) || selects(membership, new))
            .peekable();
        let is_selected = selecting.peek().is_some();
        if selecting.any(|membership| {
            labels.may_start_matching(&membership.selector) || labels.may_stop_matching(&membership.selector)
        }) {
            return Some(ApprovalCause::Members);
        }
        let groups = || preconditions.groups.iter().filter_map(|name| self.group(name));
        let may_get = |group: &Arc<Group>| {
            let is_own = |agent| self.group_of(agent).is_some_and(|own| own.name == group.name);
            is_own(old) || is_own(new) || old.may_return_to(group)
        };
        // An agent that the request moves may get the present files of another group.
        let alters_files = change.edits.iter().any(|edit| labels.alters_edit(self, edit))
            || is_selected && groups().flat_map(|group| group.specs()).any(|spec| labels.alters_spec(spec));
        (alters_files && (is_selected || groups().any(may_get))).then_some(ApprovalCause::Labels)
    }

    /// Returns the reasons why the change of an agent's labels needs approval, assuming that its description is true.
    fn reasons_for_present_description(&self, old: &AgentRecord, new: &AgentRecord) -> Vec<ApprovalReason> {
        let groups = [old, new].map(|agent| self.group_of(agent));
        match groups {
            [Some(group), Some(same)] if group.name == same.name => {
                let alters_part = |temporary: &Arc<TemporaryPart>| {
                    temporary.part.applies_to(old) != temporary.part.applies_to(new)
                        || temporary.part.source.labels.iter().any(|used| old.label(&used.key) != new.label(&used.key))
                };
                let mut specs = self.specs_without_approval(group, old);
                let alters_files =
                    specs.any(|spec| old.hash_of(spec) != new.hash_of(spec)) || group.temporary.iter().any(alters_part);
                if alters_files { Vec::from_iter(approval_reason(group, ApprovalCause::Labels)) } else { Vec::new() }
            }
            _ => groups
                .into_iter()
                .flatten()
                .filter_map(|group| approval_reason(group, ApprovalCause::Members))
                .collect(),
        }
    }
}
