//! The API representation of dispatches and deliveries.

use std::sync::Arc;

use ampora_api_types::dispatches::{
    self as rest, CustomMessage, DeliveryCounts, DispatchProgress, DispatchStopReason, DispatchSummary, DispatchTarget,
    Empty,
};
use ampora_fleet::records::{Bulk, Delivery, Dispatch, DispatchAction, DispatchState, Selection, StopReason, Target};
use ampora_fleet::state::Fleet;
use ampora_history::names::{delivery_error, delivery_state};
use ampora_ids::InstanceUid;
use ampora_time::timestamp::rfc3339;

use super::recipients::skipped_by_reason;
use crate::http::backend::View;
use crate::http::paging::PageRequest;
use crate::resources::agents::agent_name;

fn progress(bulk: &Bulk) -> DispatchProgress {
    DispatchProgress {
        batch: bulk.in_batches.then_some(bulk.progress.batch),
        stopped: bulk.progress.stopped.map(|reason| match reason {
            StopReason::Cancelled => DispatchStopReason::Cancelled,
            StopReason::Unhealthy => DispatchStopReason::Unhealthy,
            StopReason::Incomplete => DispatchStopReason::Incomplete,
        }),
        unhealthy: bulk.progress.unhealthy.clone(),
    }
}

pub(crate) fn summarize(fleet: &Fleet, dispatch: &Dispatch) -> DispatchSummary {
    let counts = dispatch.counts;
    let bulk = dispatch.target.bulk();
    let (state, ended_at) = match dispatch.state {
        DispatchState::Expanding { .. } | DispatchState::Active => (rest::DispatchState::Active, None),
        DispatchState::Done { finished_at, .. } => (rest::DispatchState::Done, Some(rfc3339(finished_at))),
    };
    DispatchSummary {
        action: action_body(&dispatch.action),
        counts: DeliveryCounts {
            cancelled: counts.cancelled,
            expired: counts.expired,
            failed: counts.failed,
            queued: counts.queued,
            sent: counts.sent,
            succeeded: counts.succeeded,
        },
        created_at: rfc3339(dispatch.created_at),
        created_by: dispatch.created_by.clone(),
        expanding: matches!(dispatch.state, DispatchState::Expanding { .. }),
        expires_at: rfc3339(dispatch.expires_at_wall),
        ended_at,
        id: dispatch.id.to_string(),
        state,
        target: target_body(fleet, &dispatch.target),
        progress: bulk.map(progress),
        eligible: bulk.map(|bulk| bulk.eligible),
        skipped: bulk.map(|bulk| skipped_by_reason(bulk.offline, bulk.incapable)),
    }
}

fn action_body(action: &DispatchAction) -> rest::DispatchAction {
    let empty = rest::DispatchAction::default();
    match action {
        DispatchAction::Restart => rest::DispatchAction { restart: Some(Empty {}), ..empty },
        DispatchAction::PushConfig => rest::DispatchAction { push_config: Some(Empty {}), ..empty },
        DispatchAction::CustomMessage { capability, message_type, .. } => rest::DispatchAction {
            custom_message: Some(CustomMessage {
                capability: ampora_redact::arc_str(capability),
                r#type: ampora_redact::arc_str(message_type),
            }),
            ..empty
        },
    }
}

fn target_body(fleet: &Fleet, target: &Target) -> DispatchTarget {
    let mut body = DispatchTarget {
        selector: target.selector().map(|selector| ampora_redact::selector(&selector.source)),
        ..DispatchTarget::default()
    };
    match target {
        Target::Agent(uid) => {
            body.agent = Some(*uid);
            body.agent_name = agent_name(fleet, *uid);
        }
        Target::Selector(_) => {}
        Target::Bulk(bulk) => match &bulk.selection {
            Selection::Selector(_) => {}
            // `listed` counts the uids in the request, including agents that were offline or lack the capability.
            Selection::Agents => body.listed = Some(bulk.eligible + bulk.offline + bulk.incapable),
            Selection::Filter { text, excluded_count } => {
                body.filter = Some(ampora_redact::selector(text));
                body.excepted = Some(*excluded_count);
            }
        },
    }
    body
}

/// Builds the representation of a dispatch with one page of its deliveries, starting after the agent `after`.
pub(super) fn describe_dispatch(
    view: &View,
    dispatch: &Arc<Dispatch>,
    page: &PageRequest,
    after: Option<InstanceUid>,
) -> rest::Dispatch {
    let deliveries = view.fleet.deliveries(dispatch.id, after);
    let (deliveries, next_token) = page.take(deliveries, |delivery| *delivery.agent.as_bytes());
    rest::Dispatch {
        summary: summarize(&view.fleet, dispatch),
        page: rest::DeliveryPage {
            applied_index: view.applied_index,
            r#continue: next_token,
            deliveries: deliveries.into_iter().map(|item| describe_delivery(view, item)).collect(),
        },
    }
}

pub(crate) fn describe_delivery(view: &View, delivery: &Delivery) -> rest::Delivery {
    let owner = delivery.sent_by.map(|(node, _, _)| node).or_else(|| {
        let record = view.fleet.agent(delivery.agent)?;
        let session = record.session?;
        view.fleet.session_valid(record).then_some(session.node)
    });
    rest::Delivery {
        agent: delivery.agent,
        agent_name: agent_name(&view.fleet, delivery.agent),
        error: delivery_error(&delivery.state),
        ended_at: delivery.finished_at.map(rfc3339),
        owner_node: owner.map(|node| node.0),
        queued_at: rfc3339(delivery.queued_at),
        sent_at: delivery.sent_at.map(rfc3339),
        state: delivery_state(&delivery.state).into(),
    }
}
