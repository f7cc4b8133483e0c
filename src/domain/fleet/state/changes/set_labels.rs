//! Replaces the labels that operators gave an agent. This may change the agent's group.
//!
//! Labels of the enrollment token are always kept, because they identify the team or system that the agent belongs to.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_ids::InstanceUid;
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::records::{AgentRecord, AuditAction, TEAM_LABEL};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{
    SERVER_LABEL_KEY_BYTES_MAX, SERVER_LABEL_VALUE_BYTES_MAX, SERVER_LABELS_BYTES_MAX, SERVER_LABELS_MAX,
};
use crate::state::sizes::record_bytes;
use crate::state::teams::reset_history_if_team_changed;
use crate::state::tokens::create_enrollment_token::labels_fit;

/// Replaces the labels that operators gave an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLabels {
    pub agent: InstanceUid,
    /// The complete new set of labels. If a key is repeated, its last value is used. Limits are
    /// [`crate::state::limits::SERVER_LABELS_MAX`] and related constants.
    ///
    /// Without [`TEAM_LABEL`], the agent keeps its team. An empty value takes it out of its team.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
}

impl SetLabels {
    pub(super) fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let mut labels = validated_labels(self)?;
        let stored = fleet.agent(self.agent).cloned().ok_or(Rejection::UnknownAgent(self.agent))?;
        let team = match labels.remove(TEAM_LABEL) {
            None => stored.team().cloned(),
            Some(named) if named.is_empty() && cx.team.is_some() => return Err(Rejection::OutsideTeam),
            Some(named) if named.is_empty() => None,
            Some(named) => fleet.owner_of_new(cx, Some(&named))?,
        };
        labels.extend(team.map(|team| (TEAM_LABEL.into(), team)));
        labels.extend(fleet.token_labels(self.agent).iter().cloned());
        let labels: Vec<_> = labels.into_iter().collect();
        if !labels_fit(&labels) {
            return Err(Rejection::TooLarge("labels with those of the enrollment token".into()));
        }
        if stored.profile.server_labels == labels {
            return Ok(());
        }
        let mut agent = (*stored).clone();
        Arc::make_mut(&mut agent.profile).server_labels = labels;
        // A node leaves space for these labels when it stores a report, but `apply` does not rely on that.
        if record_bytes(&agent) > AgentRecord::BYTES_MAX {
            return Err(Rejection::TooLarge("record".into()));
        }
        // If the agent changes its team, the audit record names both teams, so neither team may see it.
        let [before, after] =
            [&stored.profile.server_labels, &agent.profile.server_labels].map(|labels| Json::labels(labels));
        cx.audit_in(
            agent.team().filter(|team| stored.team() == Some(*team)),
            AuditAction::AgentLabel,
            &self.agent,
            before,
            after,
        );
        cx.audit_subject(fleet.agent_subject(self.agent));
        reset_history_if_team_changed(cx, &stored, &mut agent);
        fleet.cancel_foreign_deliveries(cx, &agent)?;
        fleet.note_own_move(&stored, &mut agent);
        agent.last_change = cx.wall_time;
        fleet.put_agent(cx, agent);
        cx.effect(Effect::AgentChanged { uid: self.agent, may_change_desired: true });
        Ok(())
    }
}

/// Checks the limits. Returns the labels sorted by key, without duplicates.
fn validated_labels(proposal: &SetLabels) -> Result<BTreeMap<Arc<str>, Arc<str>>, Rejection> {
    if proposal.labels.len() > SERVER_LABELS_MAX {
        return Err(Rejection::TooLarge("number of labels".into()));
    }
    let mut bytes = 0;
    for (key, value) in &proposal.labels {
        check_length(key, SERVER_LABEL_KEY_BYTES_MAX, "key of a label")?;
        check_length(value, SERVER_LABEL_VALUE_BYTES_MAX, "value of a label")?;
        bytes += key.len() + value.len();
    }
    if bytes > SERVER_LABELS_BYTES_MAX {
        return Err(Rejection::TooLarge("labels".into()));
    }
    Ok(proposal.labels.iter().cloned().collect())
}
