//! `NoteLosses`: announces that groups lose data, or have ceased to.
//!
//! The rates behind a loss never enter the log. The fleet remembers what it has announced, so that the next holder of
//! the duty neither repeats a loss nor misses its end.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{GroupLoss, NoticeKind, Subject};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{ADDRESS_BYTES_MAX, GROUPS_MAX, KEY_BYTES_MAX, LOSS_DESTINATIONS_MAX, LOSSES_STEP};

/// Announces losses of data and their ends. Repeating the proposal announces nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteLosses {
    /// At most [`LOSSES_STEP`] groups, each with its loss, or with `None` if that has ended. The agents without a group
    /// have the empty name.
    pub groups: Vec<(Arc<str>, Option<GroupLoss>)>,
}

impl Command for NoteLosses {
    const PROPOSER: ProposerKind = ProposerKind::System;
    const LEVEL: u16 = 1;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let is_too_large = |(group, loss): &(Arc<str>, Option<GroupLoss>)| {
            let mut destinations = loss.iter().flat_map(|loss| &loss.destinations).enumerate();
            group.len() > KEY_BYTES_MAX
                || loss.iter().flat_map(|loss| &loss.team).any(|team| team.len() > KEY_BYTES_MAX)
                || destinations.any(|(index, name)| index >= LOSS_DESTINATIONS_MAX || name.len() > ADDRESS_BYTES_MAX)
        };
        if self.groups.len() > LOSSES_STEP || self.groups.iter().any(is_too_large) {
            return Err(Rejection::TooLarge("losses of data".into()));
        }
        for (group, loss) in &self.groups {
            let known = fleet.announced_losses.get(group).map(|known| GroupLoss::clone(known));
            let (kind, loss) = match (known, loss) {
                (Some(known), None) => {
                    fleet.announced_losses.remove(cx, group);
                    (NoticeKind::DataLossEnded, known)
                }
                (None, Some(_)) if fleet.announced_losses.len() > GROUPS_MAX => continue,
                (known, Some(loss)) if known.as_ref() != Some(loss) => {
                    fleet.announced_losses.put(cx, Arc::clone(group), loss.clone());
                    (NoticeKind::DataLoss, loss.clone())
                }
                (Some(_) | None, Some(_)) | (None, None) => continue,
            };
            let group = (!group.is_empty()).then(|| Arc::clone(group));
            fleet.announce(cx, kind, loss.team.clone(), group, Subject::Loss(loss));
        }
        Ok(())
    }
}
