//! `/timeline`: changes, rollouts and incidents by the clock.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::agents::Coverage;
use crate::incidents::Incident;

endpoints! {
    /// List what happened, newest first
    LIST_TIMELINE = GET "/api/v1/timeline" query(TimelineQuery) -> Timeline;
}

named_enum! {
    /// The subject of an event in the timeline.
    EventKind {
        /// A person or a job has changed something, or has requested a change.
        Change = "change",
        /// A rollout was steered, has reached a stage, or has ended.
        Rollout = "rollout",
        /// An incident has begun or ended.
        Incident = "incident",
        /// Something was done to agents. With the parameter `agent`, also what that agent has reported.
        Agent = "agent",
        /// Nodes, backups and regions.
        Cluster = "cluster",
        /// Sign-ins and reads of unredacted data. They are listed only on request.
        Access = "access",
    }
}

named_enum! {
    /// How good or bad an event is.
    EventSeverity {
        /// Data or agents are harmed.
        Error = "error",
        /// Something did not go as intended.
        Warning = "warning",
        /// A rollout has moved on.
        Progress = "progress",
        /// An incident is over.
        Resolved = "resolved",
    }
}

/// A version of a configuration that was saved.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SavedVersion {
    /// The name of the configuration.
    pub name: Arc<str>,
    pub version: u32,
}

/// The query of `GET /timeline`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct TimelineQuery {
    /// The inclusive start time, in RFC 3339 format.
    #[param(format = DateTime, example = "2026-11-24T17:00:00Z")]
    pub since: Option<String>,
    /// The exclusive end time, in RFC 3339 format.
    #[param(format = DateTime, example = "2026-11-25T17:00:00Z")]
    pub until: Option<String>,
    /// Lists only the events of this group, which may have been deleted.
    #[param(example = "prod")]
    pub group: Option<String>,
    /// Lists only the events of the agent with this instance uid, and those of its present group.
    #[param(format = "uuid")]
    pub agent: Option<String>,
    /// A comma-separated list of kinds. Defaults to all but `access`.
    #[param(
        pattern = "^(change|rollout|incident|agent|cluster|access)(,(change|rollout|incident|agent|cluster|access))*$",
        example = "change,incident"
    )]
    pub kind: Option<String>,
    /// A case-insensitive text in `text`, `actor`, `group` or `comment`.
    #[param(example = "prod")]
    pub text: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// A page of the timeline, newest first.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Timeline {
    pub applied_index: u64,
    pub r#continue: Option<String>,
    pub items: Vec<TimelineEvent>,
    /// The gaps in the agent's reports. Omitted unless the page includes reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub coverage: Option<Coverage>,
}

/// Something that happened. An event never changes afterwards.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TimelineEvent {
    /// Unique within the timeline.
    pub id: String,
    /// The time at which it happened or began, not that at which it was noticed.
    pub at: String,
    pub kind: EventKind,
    /// The action of the audit record, such as `group.put`; `incident.opened` or `incident.closed`; or `agent.` and the
    /// kind of an event in the agent's history.
    pub action: Arc<str>,
    pub group: Option<Arc<str>>,
    /// The event as a sentence without the name in `actor`, such as `Created prod revision 7: added part cut`.
    pub text: String,
    /// The first part of `text`, which says what happened.
    pub title: String,
    /// The rest of `text`.
    pub detail: Option<String>,
    /// Null for an event that is neither good nor bad.
    pub severity: Option<EventSeverity>,
    /// The person or token that caused it.
    pub actor: Option<Arc<str>>,
    /// The comment or the reason that they gave.
    pub comment: Option<String>,
    /// The revision of `group` that it concerns.
    pub revision_number: Option<u32>,
    /// The id of the rollout that it concerns.
    pub rollout: Option<String>,
    /// The id of the change request that it concerns.
    pub change_request: Option<String>,
    /// The version that it has saved.
    pub version: Option<SavedVersion>,
    /// The incident that begins or ends, as it was then. It names at most 32 of its groups.
    pub incident: Option<Incident>,
}
