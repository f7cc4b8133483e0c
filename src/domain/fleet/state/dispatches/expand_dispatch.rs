//! `ExpandDispatch`: creates deliveries for the next agents that match the selector of a dispatch.
//!
//! A dispatch, such as a restart of agents, has one delivery per agent.

use ampora_ids::{DispatchId, InstanceUid};
use serde::{Deserialize, Serialize};

use super::create_dispatch::{new_delivery, supports_action};
use crate::outcome::{ChangedDeliveries, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{DeliveryError, DeliveryState, Dispatch, DispatchAction, DispatchState};
use crate::state::context::Context;
use crate::state::limits::{DELIVERIES_MAX, DELIVERIES_PER_ENTRY_MAX, EXPAND_SCAN_MAX};
use crate::state::{Fleet, limit_reached};

/// Creates the next deliveries of a dispatch with a selector.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpandDispatch {
    pub dispatch: DispatchId,
    /// The cursor that the proposer read. If it changed, another proposal expanded the dispatch first.
    pub cursor: Option<InstanceUid>,
}

impl Command for ExpandDispatch {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ChangedDeliveries;

    /// Creates the next deliveries of a dispatch, unless its cursor has moved away from `cursor`.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<ChangedDeliveries, Rejection> {
        let Self { dispatch: id, cursor: expected_cursor } = *self;
        let dispatch = fleet.dispatches.get(&id).ok_or(Rejection::UnknownDispatch(id))?;
        if dispatch.state != (DispatchState::Expanding { cursor: expected_cursor })
            || dispatch.target.selector().is_none()
        {
            return Err(Rejection::CursorMoved);
        }
        let dispatch = dispatch.clone();
        let mut capacity = fleet.make_room_for_deliveries(cx)?;
        if dispatch.action == DispatchAction::PushConfig {
            // Each push may also change the row of its agent. One more row is needed for the dispatch.
            capacity = capacity.min(cx.rows_left().saturating_sub(1) / 2);
        }
        let step = fleet.find_matching_agents(&dispatch, expected_cursor, capacity);
        for MatchingAgent { uid, is_capable } in &step.matching {
            let state = if !is_capable {
                DeliveryState::Failed(DeliveryError::LacksCapability)
            } else if dispatch.target.bulk().is_some() {
                DeliveryState::Held
            } else {
                DeliveryState::Queued
            };
            let delivery = new_delivery(cx, id, *uid, state);
            fleet.put_delivery(cx, delivery);
        }
        fleet.change_dispatch(cx, id, |dispatch| {
            dispatch.state =
                if step.more { DispatchState::Expanding { cursor: step.cursor } } else { DispatchState::Active };
        });
        Ok(changed_deliveries(step.matching.len(), step.more))
    }
}

struct MatchingAgent {
    uid: InstanceUid,
    /// Whether the agent has the capability that the dispatch needs.
    is_capable: bool,
}

/// The result of one step.
struct ExpansionStep {
    matching: Vec<MatchingAgent>,
    /// The last agent that was examined.
    cursor: Option<InstanceUid>,
    /// Whether there are more agents after the cursor.
    more: bool,
}

impl Fleet {
    /// Removes finished dispatches if necessary, and returns how many deliveries this entry may create.
    pub(in crate::state) fn make_room_for_deliveries(&mut self, cx: &mut Context<'_>) -> Result<usize, Rejection> {
        if self.deliveries.len() >= DELIVERIES_MAX && self.derived.finished.len() == 0 {
            return Err(limit_reached("deliveries", DELIVERIES_MAX));
        }
        self.retire_oldest_dispatches(cx);
        let free = DELIVERIES_MAX.saturating_sub(self.deliveries.len());
        Ok(free.min(DELIVERIES_PER_ENTRY_MAX))
    }

    fn find_matching_agents(&self, dispatch: &Dispatch, after: Option<InstanceUid>, capacity: usize) -> ExpansionStep {
        let selector = dispatch.target.selector();
        let mut step = ExpansionStep { matching: Vec::new(), cursor: after, more: false };
        for (examined, agent) in self.agents(after).enumerate() {
            if examined >= EXPAND_SCAN_MAX || step.matching.len() >= capacity {
                step.more = true;
                break;
            }
            step.cursor = Some(agent.uid);
            let is_selected = dispatch.may_reach(agent) && selector.is_some_and(|selector| selector.matches(agent));
            // An agent that changed its uid may already have a delivery after the cursor.
            if is_selected && self.delivery(dispatch.id, agent.uid).is_none() {
                let is_capable = supports_action(agent, &dispatch.action, dispatch.requires);
                step.matching.push(MatchingAgent { uid: agent.uid, is_capable });
            }
        }
        step
    }
}

/// The outcome of a step that changed `count` deliveries.
pub(in crate::state) fn changed_deliveries(count: usize, more: bool) -> ChangedDeliveries {
    let count = u16::try_from(count).unwrap_or(u16::MAX);
    ChangedDeliveries { taken: (0..count).collect(), more }
}
