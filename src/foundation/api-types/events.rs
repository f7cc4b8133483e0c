//! `/events`: the changes of the whole cluster, as server-sent events.

use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

endpoints! {
    /// Follow the changes of the whole cluster
    STREAM_EVENTS = GET "/api/v1/events" query(EventsQuery);
}

closed_enum! {
    /// The kind of an event.
    LiveKind {
        AgentConnected = "agent.connected",
        AgentDisconnected = "agent.disconnected",
        AgentChanged = "agent.changed",
        AgentForgotten = "agent.forgotten",
        ConfigurationCreated = "configuration.created",
        ConfigurationDeleted = "configuration.deleted",
        GroupChanged = "group.changed",
        GroupDeleted = "group.deleted",
        RolloutChanged = "rollout.changed",
        ChangeRequestChanged = "change_request.changed",
        DispatchChanged = "dispatch.changed",
        DeliveryChanged = "delivery.changed",
        NodeChanged = "node.changed",
        LeaderChanged = "leader.changed",
        RegionChanged = "region.changed",
        SummaryChanged = "summary.changed",
        /// The client may have missed events, and must read the current state again.
        Resync = "resync",
    }
}

/// The query of `GET /events`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// Comma-separated event kinds, or prefixes that end with `*`. Defaults to all kinds. `resync` is always sent.
    #[param(example = "agent.*,rollout.changed")]
    pub kinds: Option<String>,
    /// Limits agent events to matching agents. An agent that stops matching is sent once more, with `"matches": false`.
    #[param(format = "ampora-selector", max_length = 4096, example = "state=unhealthy")]
    pub filter: Option<String>,
    /// Limits agent events to these instance uids: at most 200, separated by commas.
    pub uids: Option<String>,
    /// Adds `delivery.changed` for the dispatch with this id.
    pub dispatch: Option<u64>,
    /// Continues after the event with this ID, which any node may have issued. The header `Last-Event-ID` takes
    /// precedence.
    pub after: Option<String>,
}
