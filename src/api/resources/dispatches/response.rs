//! The API representation of dispatches and deliveries.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{Action, Bulk, Delivery, Dispatch, DispatchState, Selection, StopReason, Target};
use ampora_view::names::{delivery_error, delivery_state};
use ampora_view::redact;
use serde::Serialize;
use utoipa::ToSchema;

use super::recipients::{SkippedAgents, skipped_by_reason};
use crate::http::backend::View;
use crate::http::paging::{self, PageRequest};

/// A page of dispatches, newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DispatchList {
    pub(super) applied_index: u64,
    pub(super) r#continue: Option<String>,
    pub(super) items: Vec<DispatchSummary>,
}

/// A dispatch without its deliveries.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DispatchSummary {
    action: DispatchAction,
    counts: DeliveryCountsBody,
    created_at: String,
    /// The name of the creator's token.
    created_by: Arc<str>,
    /// Whether deliveries are still being created for matching agents.
    expanding: bool,
    expires_at: String,
    finished_at: Option<String>,
    #[schema(example = "17")]
    id: String,
    /// `active` or `done`.
    state: &'static str,
    target: DispatchTarget,
    /// The progress of a bulk action: a dispatch for `agents` or `filter`, or a restart in batches.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    progress: Option<DispatchProgress>,
    /// The number of agents that a bulk action could reach when it was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    eligible: Option<u32>,
    /// The targeted agents that the bulk action skipped, by reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    skipped: Option<Vec<SkippedAgents>>,
}

/// A dispatch with a page of its deliveries, in uid order.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Dispatch)]
pub(crate) struct DispatchBody {
    action: DispatchAction,
    applied_index: u64,
    r#continue: Option<String>,
    counts: DeliveryCountsBody,
    created_at: String,
    /// The name of the creator's token.
    created_by: Arc<str>,
    deliveries: Vec<DeliveryBody>,
    /// Whether deliveries are still being created for matching agents.
    expanding: bool,
    expires_at: String,
    finished_at: Option<String>,
    #[schema(example = "17")]
    id: String,
    /// `active` or `done`.
    state: &'static str,
    target: DispatchTarget,
    /// The progress of a bulk action: a dispatch for `agents` or `filter`, or a restart in batches.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    progress: Option<DispatchProgress>,
    /// The number of agents that a bulk action could reach when it was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    eligible: Option<u32>,
    /// The targeted agents that the bulk action skipped, by reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    skipped: Option<Vec<SkippedAgents>>,
}

/// The action of a dispatch. Exactly one field is set.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct DispatchAction {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    custom_message: Option<CustomMessageBody>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    push_config: Option<EmptyObject>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    restart: Option<EmptyObject>,
}

/// An empty object.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Empty)]
pub(crate) struct EmptyObject {}

/// A custom message without its data.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CustomMessage)]
pub(crate) struct CustomMessageBody {
    capability: Arc<str>,
    r#type: Arc<str>,
}

/// The target of a dispatch. Exactly one field is set.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct DispatchTarget {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = "uuid", nullable = false)]
    agent: Option<InstanceUid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    selector: Option<Arc<str>>,
    /// The number of distinct UIDs in the `agents` list of the request. Each agent that was not skipped has a delivery.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    listed: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    filter: Option<Arc<str>>,
    /// The number of uids that were excluded from `filter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    excepted: Option<u32>,
}

/// The progress of a bulk action.
#[derive(Debug, Serialize, ToSchema)]
struct DispatchProgress {
    /// The number of the current batch, or 0 before the first. Null if the action has no batches.
    batch: Option<u32>,
    stopped: Option<DispatchStop>,
    /// Up to 1 000 agents that were not healthy after their restart. Covers only finished batches.
    #[schema(value_type = Vec<String>)]
    unhealthy: Vec<InstanceUid>,
}

/// Why the remaining deliveries were cancelled: by an operator, because too many agents were unhealthy after their
/// restart, or because the request was interrupted before anything was sent.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum DispatchStop {
    Cancelled,
    Unhealthy,
    Incomplete,
}

impl DispatchProgress {
    fn of(bulk: &Bulk) -> Self {
        Self {
            batch: bulk.in_batches.then_some(bulk.progress.batch),
            stopped: bulk.progress.stopped.map(|reason| match reason {
                StopReason::Cancelled => DispatchStop::Cancelled,
                StopReason::Unhealthy => DispatchStop::Unhealthy,
                StopReason::Incomplete => DispatchStop::Incomplete,
            }),
            unhealthy: bulk.progress.unhealthy.clone(),
        }
    }
}

/// The number of deliveries in each state.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = DeliveryCounts)]
pub(crate) struct DeliveryCountsBody {
    cancelled: u32,
    expired: u32,
    failed: u32,
    queued: u32,
    sent: u32,
    succeeded: u32,
}

/// The instruction for one agent.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Delivery)]
pub(crate) struct DeliveryBody {
    #[schema(value_type = String, format = "uuid")]
    agent: InstanceUid,
    /// A stable error code, optionally followed by a colon and the agent's message.
    error: Option<String>,
    finished_at: Option<String>,
    /// The node that sent the instruction or, if it has not been sent, the node that currently owns the agent.
    owner_node: Option<u64>,
    queued_at: String,
    sent_at: Option<String>,
    /// `queued`, `sent`, `succeeded`, `failed`, `expired` or `cancelled`.
    state: &'static str,
}

impl DispatchSummary {
    pub(crate) fn of(dispatch: &Dispatch) -> DispatchSummary {
        let counts = dispatch.counts;
        let bulk = dispatch.target.bulk();
        let (state, finished_at) = match dispatch.state {
            DispatchState::Expanding { .. } | DispatchState::Active => ("active", None),
            DispatchState::Done { finished_ms, .. } => ("done", Some(rfc3339(finished_ms))),
        };
        DispatchSummary {
            action: action_body(&dispatch.action),
            counts: DeliveryCountsBody {
                cancelled: counts.cancelled,
                expired: counts.expired,
                failed: counts.failed,
                queued: counts.queued,
                sent: counts.sent,
                succeeded: counts.succeeded,
            },
            created_at: rfc3339(dispatch.created_ms),
            created_by: dispatch.created_by.clone(),
            expanding: matches!(dispatch.state, DispatchState::Expanding { .. }),
            expires_at: rfc3339(dispatch.expires_wall_ms),
            finished_at,
            id: dispatch.id.to_string(),
            state,
            target: target_body(&dispatch.target),
            progress: bulk.map(DispatchProgress::of),
            eligible: bulk.map(|bulk| bulk.eligible),
            skipped: bulk.map(|bulk| skipped_by_reason(bulk.offline, bulk.incapable)),
        }
    }
}

fn action_body(action: &Action) -> DispatchAction {
    let empty = DispatchAction::default();
    match action {
        Action::Restart => DispatchAction { restart: Some(EmptyObject {}), ..empty },
        Action::PushConfig => DispatchAction { push_config: Some(EmptyObject {}), ..empty },
        Action::CustomMessage { capability, message_type, .. } => DispatchAction {
            custom_message: Some(CustomMessageBody {
                capability: redact::shared(capability),
                r#type: redact::shared(message_type),
            }),
            ..empty
        },
    }
}

fn target_body(target: &Target) -> DispatchTarget {
    let mut body = DispatchTarget {
        selector: target.selector().map(|selector| redact::selector(&selector.source)),
        ..DispatchTarget::default()
    };
    match target {
        Target::Agent(uid) => body.agent = Some(*uid),
        Target::Selector(_) => {}
        Target::Bulk(bulk) => match &bulk.selection {
            Selection::Selector(_) => {}
            Selection::Agents => body.listed = Some(bulk.eligible + bulk.offline + bulk.incapable),
            Selection::Filter { text, excepted } => {
                body.filter = Some(redact::selector(text));
                body.excepted = Some(*excepted);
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
) -> DispatchBody {
    let deliveries = view.fleet.deliveries(dispatch.id, after);
    let (deliveries, next_token) = paging::take(deliveries, page, |delivery| *delivery.agent.as_bytes());
    let summary = DispatchSummary::of(dispatch);
    DispatchBody {
        action: summary.action,
        applied_index: view.applied_index,
        r#continue: next_token,
        counts: summary.counts,
        created_at: summary.created_at,
        created_by: summary.created_by,
        deliveries: deliveries.into_iter().map(|item| describe_delivery(view, item)).collect(),
        expanding: summary.expanding,
        expires_at: summary.expires_at,
        finished_at: summary.finished_at,
        id: summary.id,
        state: summary.state,
        target: summary.target,
        progress: summary.progress,
        eligible: summary.eligible,
        skipped: summary.skipped,
    }
}

pub(crate) fn describe_delivery(view: &View, delivery: &Delivery) -> DeliveryBody {
    let owner = delivery.sent_by.map(|(node, _, _)| node).or_else(|| {
        let record = view.fleet.agent(delivery.agent)?;
        let session = record.session?;
        view.fleet.session_valid(record).then_some(session.node)
    });
    DeliveryBody {
        agent: delivery.agent,
        error: delivery_error(&delivery.state),
        finished_at: delivery.finished_ms.map(rfc3339),
        owner_node: owner.map(|node| node.0),
        queued_at: rfc3339(delivery.queued_ms),
        sent_at: delivery.sent_ms.map(rfc3339),
        state: delivery_state(&delivery.state),
    }
}
