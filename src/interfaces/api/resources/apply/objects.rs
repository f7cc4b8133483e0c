//! Plans the teams, policies, role bindings, enrollment rules and notifications of a declared state. Each object is a
//! separate proposal, which is tried on a copy of the fleet first.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::apply::{ApplyResult, PlannedAction, PlannedChange, PlannedKind};
use ampora_api_types::problem::ROOT_POINTER;
use ampora_changes::ChangeContext;
use ampora_changes::apply::{objects_outside, planned_deletion, planned_put};
use ampora_changes::names::validate_name;
use ampora_changes::sources::ListedObject;
use ampora_fleet::proposal::{
    Claim, DeleteEnrollmentRule, DeleteNotification, DeletePolicy, DeleteRoleBinding, DeleteTeam, Edit, Proposal,
    PutEnrollmentRule, PutPolicy, PutRoleBinding, PutTeam,
};
use ampora_fleet::records::{Object, ObjectKind, Role};

use super::Declared;
use crate::Api;
use crate::http::backend::View;
use crate::http::problem::{Code, Problem};
use crate::resources::{enrollment_rules, notifications, policies, role_bindings};

/// The kinds of this module, in an order in which an object refers only to earlier ones.
const KINDS: [ObjectKind; 5] = [
    ObjectKind::Team,
    ObjectKind::Policy,
    ObjectKind::RoleBinding,
    ObjectKind::EnrollmentRule,
    ObjectKind::Notification,
];

/// Whether objects are written before the groups, or after them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Before,
    After,
}

/// Collects the proposals of one phase, and tries each on a copy of the fleet.
pub(super) struct Steps<'a> {
    pub(super) api: &'a Api,
    pub(super) declared: &'a Declared,
    pub(super) context: &'a ChangeContext<'a>,
    /// The copy of the fleet with the proposals so far.
    pub(super) view: View,
    pub(super) proposals: Vec<Proposal>,
    pub(super) result: &'a mut ApplyResult,
}

impl Steps<'_> {
    /// Adds the proposals of a phase, and last the one that marks what the source owns.
    pub(super) async fn add(&mut self, phase: Phase) -> Result<(), Problem> {
        let state = &self.declared.state;
        let fleet = self.view.fleet.clone();
        let names = [
            Vec::from_iter(state.teams.keys()),
            Vec::from_iter(state.policies.keys()),
            Vec::from_iter(state.role_bindings.keys()),
            Vec::from_iter(state.enrollment_rules.keys()),
            Vec::from_iter(state.notifications.keys()),
        ];
        let listed: Vec<_> = KINDS
            .into_iter()
            .zip(names)
            .flat_map(|(kind, names)| names.into_iter().map(move |name| kind.named(&**name)))
            .collect();
        let source = self.declared.source.as_ref();
        let outside = objects_outside(state.scope.as_ref(), &fleet, source);
        let is_listed =
            |object: &Object| !KINDS.contains(&object.kind) || listed.contains(object) || outside.contains(object);
        if state.prune
            && let Some(source) = source
        {
            for object in source.unlisted(&fleet, is_listed) {
                // A team can be deleted only after everything that it owns.
                if (object.kind == ObjectKind::Team) == (phase == Phase::After) {
                    self.delete(object)?;
                }
            }
        }
        for object in listed.iter().filter(|object| self.declared.phase_of(object.kind) == phase) {
            let field = if object.kind == ObjectKind::Policy {
                "policies".to_owned()
            } else {
                format!("{}s", object.kind.as_str())
            };
            self.put(object).await.map_err(|problem| problem.within(&format!("/{field}/{}", object.name)))?;
        }
        let claims = listed
            .into_iter()
            .map(|object| ListedObject { object, claim: Claim::Matches, is_written: false })
            .collect();
        let declaration = source.map(|source| source.declare(&self.view.fleet, &KINDS, claims, &outside));
        if let Some(declaration) = declaration.filter(|declaration| !declaration.claims.is_empty()) {
            self.try_proposal(Edit::Declare(declaration).into())?;
        }
        Ok(())
    }

    /// Applies a proposal to the copy, and keeps it if it changes anything. Returns whether it does.
    fn try_proposal(&mut self, proposal: Proposal) -> Result<bool, Problem> {
        // Every change by an operator adds an audit record, so a new record shows that the proposal had an effect.
        let (after, _) = self.context.apply_to_copy(&self.view, &proposal.clone().by_operator("".into()))?;
        let is_effective = after.fleet.audit() != self.view.fleet.audit();
        if is_effective {
            self.view = View { applied_index: after.applied_index + 1, ..after };
            self.proposals.push(proposal);
        }
        Ok(is_effective)
    }

    async fn put(&mut self, object: &Object) -> Result<(), Problem> {
        let api = self.api;
        let state = &self.declared.state;
        let fleet = &self.view.fleet;
        let key = &*object.name;
        let name = validate_name(key, ROOT_POINTER)?;
        if fleet.scope().is_none() && fleet.is_deleted_grant(object) {
            self.result
                .held
                .push(format!("{object}, which was deleted by hand; remove its file, or create it again by hand"));
            return Ok(());
        }
        let exists = fleet.declared_digest(None, object).is_some();
        let proposal = if object.kind == ObjectKind::Team
            && let Some(team) = state.teams.get(key)
        {
            Some(PutTeam { name, description: Some(team.description.clone().unwrap_or_default()) }.into())
        } else if object.kind == ObjectKind::Policy
            && let Some(policy) = state.policies.get(key)
        {
            Some(PutPolicy { policy: policies::validate(name, policy.clone()).await? }.into())
        } else if object.kind == ObjectKind::RoleBinding
            && let Some(binding) = state.role_bindings.get(key)
        {
            let binding = role_bindings::validate(name, binding.clone(), api.settings.relying_party.as_ref())?;
            Some(PutRoleBinding { binding }.into())
        } else if object.kind == ObjectKind::EnrollmentRule
            && let Some(rule) = state.enrollment_rules.get(key)
        {
            Some(PutEnrollmentRule { rule: enrollment_rules::validate(fleet, name, rule.clone())? }.into())
        } else {
            let mut body = state.notifications.get(key).cloned().unwrap_or_default();
            if exists && self.declared.role < Role::Admin {
                // Otherwise, `unchanged` in the answer would confirm a guess of the URL or the signing secret.
                body.url = None;
                body.signing_secret = None;
            } else if !exists && body.url.is_none() {
                self.result.warnings.push(format!("the notification {key} is left out, because it has no URL yet"));
                return Ok(());
            }
            notifications::declare(api, fleet, name, body)?.map(Proposal::from)
        };
        if proposal.map_or(Ok(true), |proposal| self.try_proposal(proposal))? {
            self.result.changes.push(planned_put(object.kind.as_str().into(), &object.name, exists.into()));
        } else {
            self.result.unchanged += 1;
        }
        Ok(())
    }

    fn delete(&mut self, object: &Object) -> Result<(), Problem> {
        let name = Arc::clone(&object.name);
        let proposal = match object.kind {
            ObjectKind::Team => DeleteTeam { name }.into(),
            ObjectKind::Policy => DeletePolicy { name }.into(),
            ObjectKind::RoleBinding => DeleteRoleBinding { name, is_pruned: true }.into(),
            ObjectKind::EnrollmentRule => DeleteEnrollmentRule { name, is_pruned: true }.into(),
            ObjectKind::Notification => DeleteNotification { name }.into(),
            ObjectKind::Configuration | ObjectKind::Group => return Ok(()),
        };
        match self.try_proposal(proposal) {
            Err(problem) if problem.code() == Code::TeamInUse => {
                self.result.warnings.push(format!("the {object} is kept: {}", problem.detail()));
            }
            tried => {
                tried?;
                self.result.changes.push(planned_deletion(object.kind.as_str().into(), &object.name, 1));
            }
        }
        Ok(())
    }
}

/// Returns `true` if only an administrator may make a change.
pub(super) fn needs_admin(change: &PlannedChange) -> bool {
    KINDS.iter().any(|kind| kind.as_str() == change.kind.as_str())
}

/// Returns the names of the policies that some changes save.
pub(super) fn saved_policies(changes: &[PlannedChange]) -> BTreeSet<&Arc<str>> {
    let saved =
        changes.iter().filter(|change| change.kind == PlannedKind::Policy && change.action != PlannedAction::Delete);
    saved.map(|change| &change.name).collect()
}
