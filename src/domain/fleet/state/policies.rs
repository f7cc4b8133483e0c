//! `PutPolicy` and `DeletePolicy`: store and remove policies, and announce that.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{DETAIL_BYTES_MAX, EXPRESSION_BYTES_MAX, KEY_BYTES_MAX, POLICIES_MAX, TEAM_POLICIES_MAX};
use super::teams::check_same_team;
use super::{Fleet, limit_reached};
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, NoticeKind, Policy, Subject};

/// Creates or replaces a policy. The proposer has checked its expressions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPolicy {
    /// The policy. Without a team, it gets that of the proposer. An existing policy must have that team.
    pub policy: Policy,
}

/// Removes a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletePolicy {
    pub name: Arc<str>,
}

impl Command for PutPolicy {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Policy { name, team, expression, message, groups, .. } = &self.policy;
        check_length(name, KEY_BYTES_MAX, "name of a policy")?;
        check_length(message, DETAIL_BYTES_MAX, "message")?;
        groups
            .iter()
            .chain([expression])
            .try_for_each(|text| check_length(text, EXPRESSION_BYTES_MAX, "expression"))?;
        let stored = fleet.policy(name).cloned();
        if let Some(stored) = &stored {
            check_same_team(cx, name, stored.team.as_ref(), team.as_ref())?;
        }
        let policy = Policy { team: fleet.owner_of_new(cx, team.as_ref())?, ..self.policy.clone() };
        let (what, max) = if policy.team.is_some() {
            ("policies of one team", TEAM_POLICIES_MAX)
        } else {
            ("policies", POLICIES_MAX)
        };
        if stored.is_none() && fleet.policies(None).filter(|other| other.team == policy.team).count() >= max {
            return Err(limit_reached(what, max));
        }
        if stored.as_deref() != Some(&policy) {
            let before = Json::or_null(stored.as_deref());
            let after = Json::from(&policy);
            cx.audit_in(policy.team.as_ref(), AuditAction::PolicyPut, name, before, after);
            fleet.publish_policy(cx, NoticeKind::PolicySaved, &policy);
            fleet.policies.put(cx, Arc::clone(name), policy);
        }
        Ok(())
    }
}

impl Command for DeletePolicy {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let name = &self.name;
        check_length(name, KEY_BYTES_MAX, "name of a policy")?;
        let policy = fleet.policies.remove(cx, name).ok_or_else(|| Rejection::UnknownPolicy(Arc::clone(name)))?;
        cx.audit_in(policy.team.as_ref(), AuditAction::PolicyDelete, name, Json::from(&*policy), Json::Null);
        fleet.publish_policy(cx, NoticeKind::PolicyDeleted, &policy);
        Ok(())
    }
}

impl Fleet {
    /// Returns the policy with this name. A team also sees the policies without a team.
    pub fn policy(&self, name: &str) -> Option<&Arc<Policy>> {
        self.policies.get(name)
    }

    /// Iterates over the policies whose names sort after `after`, or over all.
    pub fn policies(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Policy>> + use<'_> {
        self.policies.after(after.map(Arc::from))
    }

    /// Announces the change of a policy, and makes the changes that were planned without it outdated.
    fn publish_policy(&mut self, cx: &mut Context<'_>, kind: NoticeKind, policy: &Policy) {
        self.meta_mut().last_change = cx.index;
        let Policy { name, mode, message, .. } = policy.clone();
        let subject = Subject::Policy { name, mode, message, actor: Arc::clone(cx.actor) };
        self.announce(cx, kind, policy.team.clone(), None, subject);
    }
}

impl From<&Policy> for Json {
    fn from(policy: &Policy) -> Self {
        Self::object([
            ("expression", Self::from(&policy.expression)),
            ("groups", Self::or_null(policy.groups.as_ref())),
            ("message", Self::from(&policy.message)),
            ("mode", Self::from(policy.mode.as_str())),
        ])
        .with_team(policy.team.as_ref())
    }
}
