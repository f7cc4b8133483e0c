//! Changes the uid of an agent (conformance requirement C-068). The session continues under the new uid.

use std::sync::Arc;

use ampora_ids::InstanceUid;

use super::Owner;
use crate::effect::Effect;
use crate::outcome::OpOutcome;
use crate::records::{Delivery, DeliveryError, DeliveryState};
use crate::state::Fleet;
use crate::state::agents::forgotten::REMEMBER_ROWS;
use crate::state::context::Context;
use crate::state::limits::RENAME_ROWS;

/// The minimum number of rows that a rename changes: the agent's record under the old and the new uid.
const RECORD_ROWS: usize = 2;

/// The additional rows for an enrolled agent: its enrollment under the old and the new uid.
const ENROLLMENT_ROWS: usize = 2;

const _: () = assert!(RENAME_ROWS == RECORD_ROWS + ENROLLMENT_ROWS + REMEMBER_ROWS);

impl Fleet {
    /// Moves an agent's record, session and queued deliveries from the uid `from` to the uid `to`.
    ///
    /// Sent deliveries keep the old uid, because the node that sent them still refers to them by that uid.
    ///
    /// Returns `TooLarge` if the rename needs more rows than the entry has left.
    pub(super) fn rename(
        &mut self,
        cx: &mut Context<'_>,
        owner: Owner,
        from: InstanceUid,
        to: InstanceUid,
    ) -> OpOutcome {
        let Some(agent) = self.agents.get(&from) else {
            return OpOutcome::NotOwner;
        };
        // A credential is bound to its uid.
        let has_credential = [from, to].iter().any(|uid| self.credentials.get(uid).is_some());
        if !owner.owns(agent) || self.agents.get(&to).is_some() || has_credential {
            return OpOutcome::NotOwner;
        }
        let mut agent = (**agent).clone();
        let enrollment_rows = self.enrollments.get(&from).map_or(0, |_| ENROLLMENT_ROWS);
        let Some(spare_rows) = cx.rows_left().checked_sub(RECORD_ROWS + enrollment_rows + REMEMBER_ROWS) else {
            return OpOutcome::TooLarge;
        };
        // Three rows are budgeted per delivery: its old row, its new row and, if it cannot be moved, its dispatch.
        let max_deliveries = spare_rows / 3;
        let queued: Vec<_> = self.queued_dispatches(from).take(max_deliveries + 1).collect();
        if queued.len() > max_deliveries {
            return OpOutcome::TooLarge;
        }
        for dispatch in queued {
            if self.delivery(dispatch, to).is_none() {
                self.rename_delivery(cx, (dispatch, from), to);
            } else if let Some(delivery) = self.delivery(dispatch, from) {
                // The dispatch already has a delivery for the new uid, so this one cannot be moved.
                let state = DeliveryState::Failed(DeliveryError::AgentForgotten);
                let finished_at = Some(cx.wall_time);
                let delivery = Delivery { state, finished_at, ..(**delivery).clone() };
                self.put_delivery(cx, delivery);
            }
        }
        // The agent that asks for a new uid may be an impostor, so the real agent's labels and protection are kept
        // under the old uid.
        self.remember_agent(cx, from);
        if let Some(enrollment) = self.take_enrollment(cx, from) {
            let mut enrollment = Arc::unwrap_or_clone(enrollment);
            enrollment.agent = to;
            self.put_enrollment(cx, enrollment);
        }
        self.remove_agent(cx, from);
        agent.uid = to;
        self.put_agent(cx, agent);
        for uid in [from, to] {
            cx.effect(Effect::AgentChanged { uid, may_change_desired: true });
        }
        OpOutcome::Done
    }
}
