//! The invariant `terminal_once`: a delivery (one agent's share of a dispatch) reaches exactly one final state,
//! and an agent receives a restart or message at most once.
//!
//! In the log, no delivery leaves a final state or returns to the queue. Each custom message has unique content, so
//! the check detects duplicates at the agent, and messages that arrive before their delivery was marked as sent. A
//! restart command of OpAMP has no content. Restarts are therefore counted and compared with the number of deliveries
//! that were marked as sent.

use std::collections::{BTreeMap, BTreeSet};

use ampora_fleet::records::{DeliveryState, DispatchAction};
use ampora_fleet::rows::Row;
use ampora_ids::InstanceUid;

use super::{Instruction, RowChange};
use crate::trace::Trace;

/// Deliveries that were marked as sent, and requests that agents received.
#[derive(Debug, Default)]
pub(super) struct Check {
    restarts_marked: BTreeMap<InstanceUid, u64>,
    restarts_received: BTreeMap<InstanceUid, u64>,
    messages_marked: BTreeSet<(InstanceUid, Vec<u8>)>,
    messages_received: BTreeSet<(InstanceUid, Vec<u8>)>,
}

fn is_final(state: &DeliveryState) -> bool {
    match state {
        DeliveryState::Held | DeliveryState::Queued | DeliveryState::Sent => false,
        DeliveryState::Succeeded | DeliveryState::Failed(_) | DeliveryState::Expired | DeliveryState::Cancelled => true,
    }
}

impl Check {
    pub(super) fn on_row_changed(&mut self, changed: &RowChange<'_>) {
        let Some(Row::Delivery(after)) = &changed.after else {
            return;
        };
        let before = match &changed.before {
            Some(Row::Delivery(before)) => Some(&before.state),
            Some(_) | None => None,
        };
        let is_invalid_transition = before.is_some_and(|before| {
            is_final(before) && *before != after.state || *before == DeliveryState::Sent && after.state.is_pending()
        });
        if is_invalid_transition {
            changed.trace.violation(
                "terminal_once",
                format_args!(
                    "delivery {} of {} went from {before:?} to {:?}",
                    after.dispatch, after.agent, after.state
                ),
            );
        }
        if after.state == DeliveryState::Sent && before != Some(&DeliveryState::Sent) {
            let dispatch = changed.fleet_before.dispatch(after.dispatch);
            match dispatch.map(|dispatch| &dispatch.action) {
                Some(DispatchAction::Restart) => {
                    *self.restarts_marked.entry(after.agent).or_default() += 1;
                }
                Some(DispatchAction::CustomMessage { data, .. }) => {
                    self.messages_marked.insert((after.agent, data.clone()));
                }
                Some(DispatchAction::PushConfig) | None => {}
            }
        }
    }

    pub(super) fn on_received(&mut self, trace: &Trace, uid: InstanceUid, instruction: &Instruction) {
        match instruction {
            Instruction::Offer(_) => {}
            Instruction::Restart => {
                let received = self.restarts_received.entry(uid).or_default();
                *received += 1;
                let marked = self.restarts_marked.get(&uid).copied().unwrap_or(0);
                if *received > marked {
                    trace.violation(
                        "terminal_once",
                        format_args!("{uid} was restarted {received} times, {marked} were marked"),
                    );
                }
            }
            Instruction::Message(data) => {
                let key = (uid, data.clone());
                let text = String::from_utf8_lossy(data);
                if !self.messages_marked.contains(&key) {
                    trace
                        .violation("terminal_once", format_args!("{uid} received {text} before it was marked as sent"));
                }
                if !self.messages_received.insert(key) {
                    trace.violation("terminal_once", format_args!("{uid} received {text} twice"));
                }
            }
        }
    }
}
