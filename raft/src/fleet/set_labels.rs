//! `SetLabels`: replaces the labels that operators gave an agent. This may change the agent's group.
//!
//! Labels of the enrollment token are always kept, because they identify the team or system that the agent belongs to.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Fleet;
use super::audit::Json;
use super::context::{Context, check_length};
use super::create_token::labels_fit;
use super::limits::{
    SERVER_LABEL_KEY_BYTES_MAX, SERVER_LABEL_VALUE_BYTES_MAX, SERVER_LABELS_BYTES_MAX,
    SERVER_LABELS_MAX,
};
use super::sizes::record_bytes;
use crate::effect::Effect;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::SetLabels;
use crate::records::AgentRecord;

impl Fleet {
    pub(super) fn set_labels(
        &mut self,
        cx: &mut Context<'_>,
        proposal: &SetLabels,
    ) -> Result<Outcome, Rejection> {
        let mut labels = validated_labels(proposal)?;
        labels.extend(self.token_labels(proposal.agent).iter().cloned());
        let labels: Vec<_> = labels.into_iter().collect();
        if !labels_fit(&labels) {
            return Err(Rejection::TooLarge(
                "labels with those of the enrollment token".into(),
            ));
        }
        let stored = self.agent(proposal.agent);
        let stored = stored.ok_or(Rejection::UnknownAgent(proposal.agent))?;
        if stored.server_labels == labels {
            return Ok(Outcome::Done);
        }
        let mut agent = (**stored).clone();
        agent.server_labels = labels;
        // This only happens if an older version of Ampora stored a report without leaving space for these labels.
        if record_bytes(&agent) > AgentRecord::BYTES_MAX {
            return Err(Rejection::TooLarge("record".into()));
        }
        cx.audit(
            "agent.label",
            &proposal.agent,
            Json::labels(&stored.server_labels),
            Json::labels(&agent.server_labels),
        );
        agent.last_change_ms = cx.wall_ms;
        self.put_agent(cx, agent);
        cx.effect(Effect::AgentChanged {
            uid: proposal.agent,
            may_change_group: true,
        });
        Ok(Outcome::Done)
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
