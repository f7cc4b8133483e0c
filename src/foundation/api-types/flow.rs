//! `/flow`: the data that collectors receive, send and lose, as their own metrics tell it, and their own logs.
//!
//! Rates are items per second. An item is a span, a metric point or a log record.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

use crate::OrOther;
use crate::groups::RevisionRef;
use crate::regions::MissingRegion;

endpoints! {
    /// Show where the data of the fleet goes, and where it is lost
    SHOW_FLOW = GET "/api/v1/flow" query(FlowQuery) -> FleetFlow;
    /// Show the data that an agent receives, sends and loses
    SHOW_AGENT_FLOW = GET "/api/v1/agents/{uid}/flow" -> AgentFlow;
    /// Start or end the stream of a collector's own log
    STREAM_AGENT_LOGS = POST "/api/v1/agents/{uid}/logs" query(LogStreamQuery) body(NewLogStream) -> LogStream;
    /// Read the stream of a collector's own log
    SHOW_AGENT_LOGS = GET "/api/v1/agents/{uid}/logs" query(AgentLogsQuery) -> AgentLogs;
}

closed_enum! {
    /// A kind of data.
    Signal {
        Traces = "traces",
        Metrics = "metrics",
        Logs = "logs",
    }
}

closed_enum! {
    /// Whether a group's `flow`, `volume` or `samples` is on.
    Switch {
        On = "on",
        Off = "off",
    }
}

#[expect(clippy::derivable_impls, reason = "the macro takes no attribute")]
impl Default for Switch {
    fn default() -> Self {
        Self::Off
    }
}

closed_enum! {
    /// Whether the data of an agent arrives. These are also the values of the filter key `flow`.
    FlowState {
        /// The agent receives data and loses none.
        Flowing = "flowing",
        /// The agent reports its metrics, but receives no data.
        Idle = "idle",
        /// The agent refuses data, or does not deliver it.
        Losing = "losing",
        /// No loss is known, but an exporter counts items as sent without confirming their delivery.
        CannotBeJudged = "cannot_be_judged",
        /// The agent's metrics should arrive, but do not.
        NotReporting = "not_reporting",
        /// The agent is not asked for its metrics.
        Off = "off",
    }
}

closed_enum! {
    /// The likely cause of the state `not_reporting`.
    NotReportingCause {
        /// The agent is disconnected.
        Disconnected = "disconnected",
        /// The agent does not have the capability `ReportsOwnMetrics`.
        OwnMetricsUnsupported = "own_metrics_unsupported",
        /// The first rates take up to two minutes after a collector starts or joins a node.
        Starting = "starting",
        /// The configuration has its own `readers`, which replace the one that Ampora offers.
        OwnReaders = "own_readers",
        /// The configuration switches the collector's metrics off.
        MetricsOff = "metrics_off",
        /// The collector cannot reach the offered address, or does not trust its certificate.
        Unreachable = "unreachable",
        /// The collector has reported before, and has missed three reports.
        Stopped = "stopped",
    }
}

/// The rates of one signal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Rates {
    /// Items that receivers took in.
    pub accepted: f64,
    /// Items that receivers turned away. Their senders may retry.
    pub refused: f64,
    /// Items that processors dropped on purpose, without the copies that another pipeline may deliver.
    pub filtered: f64,
    /// Items that exporters delivered. An item counts once for each exporter.
    pub sent: f64,
    /// Items that exporters gave up, or had no room for.
    pub failed: f64,
    /// Items that exporters count as sent without confirming their delivery. They are not in `sent`. A series and the
    /// figures of the data gate leave them out.
    pub unconfirmed: f64,
    /// The fill level of the fullest queue, from 0 to 1. Null if no queue is known.
    pub queue_share: Option<f64>,
}

/// The rates of each signal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SignalRates {
    pub traces: Rates,
    pub metrics: Rates,
    pub logs: Rates,
}

impl SignalRates {
    /// Collects the rates that `rates` returns for each signal.
    pub fn from_fn(mut rates: impl FnMut(Signal) -> Rates) -> Self {
        Self { traces: rates(Signal::Traces), metrics: rates(Signal::Metrics), logs: rates(Signal::Logs) }
    }

    /// Returns the rates of one signal.
    pub fn of(&self, signal: Signal) -> &Rates {
        match signal {
            Signal::Traces => &self.traces,
            Signal::Metrics => &self.metrics,
            Signal::Logs => &self.logs,
        }
    }
}

/// Rates over time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FlowSeries {
    /// The length of the period of each point.
    pub step_seconds: u32,
    /// The points, oldest first. A period without reports has no point, and is a gap rather than a zero.
    pub points: Vec<FlowPoint>,
    /// The changes of revision within the series, oldest first.
    pub markers: Vec<RevisionMarker>,
}

/// The mean rates of one period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FlowPoint {
    /// The beginning of the period.
    pub at: String,
    pub signals: SignalRates,
    /// The resident memory of the collector, or the mean of several collectors. Null if it is not known.
    pub memory_bytes: Option<u64>,
    /// The processor time per second of the collector, or the mean of several collectors. Null if it is not known.
    pub cpu_cores: Option<f64>,
}

/// The time at which an agent or a group began to run another revision.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RevisionMarker {
    pub at: String,
    pub group: Arc<str>,
    pub from: Option<RevisionRef>,
    pub to: RevisionRef,
    /// The id of the rollout that made the change.
    pub rollout: String,
}

/// The data of one agent, from its last two reports.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentFlow {
    #[schema(value_type = FlowState)]
    pub state: OrOther<FlowState>,
    /// One sentence that explains the state. Null if the state is `flowing`.
    pub reason: Option<String>,
    /// The likely cause of the state `not_reporting`.
    #[schema(value_type = Option<NotReportingCause>)]
    pub cause: Option<OrOther<NotReportingCause>>,
    /// The time since which the agent has been losing data.
    pub losing_since: Option<String>,
    /// The time at which the last report arrived. The figures stay when reports stop, so they may be old.
    pub at: Option<String>,
    /// The time between two reports.
    pub interval_seconds: Option<f64>,
    /// Null until a report has arrived.
    pub signals: Option<SignalRates>,
    pub receivers: Vec<ReceiverFlow>,
    /// The processors that count their items. `batch` does not.
    pub processors: Vec<ProcessorFlow>,
    pub exporters: Vec<ExporterFlow>,
    pub memory_bytes: Option<u64>,
    pub cpu_cores: Option<f64>,
    /// The last hour, or the time since the agent's current owner took it over if that is shorter.
    pub series: FlowSeries,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// The rates of a receiver for one signal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReceiverFlow {
    pub id: Arc<str>,
    pub signal: Signal,
    pub accepted: f64,
    pub refused: f64,
}

/// The rates of a processor for one signal, summed over the pipelines that use it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorFlow {
    pub id: Arc<str>,
    pub signal: Signal,
    pub incoming: f64,
    pub outgoing: f64,
    pub filtered: f64,
}

/// The rates of an exporter for one signal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ExporterFlow {
    pub id: Arc<str>,
    pub signal: Signal,
    /// `HOST:PORT`, from the metrics or else from the configuration. Null if neither names a host.
    pub destination: Option<Arc<str>>,
    pub sent: f64,
    pub failed: f64,
    /// Items that exporters count as sent without confirming their delivery. They are not in `sent`.
    pub unconfirmed: f64,
    /// The fill level of the queue, from 0 to 1.
    pub queue_share: Option<f64>,
    /// Whether the exporter fails, or its queue grows while it sends too little.
    pub losing: bool,
}

/// The query of `GET /flow`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct FlowQuery {
    /// The agents to sum, as in `GET /agents`. With a filter other than `group=NAME`, rates are always current, and the
    /// series is the sum of at most 10 000 agents over at most an hour; it is empty for more agents.
    #[param(format = "ampora-selector", max_length = 4096, example = "group=edge")]
    pub filter: Option<String>,
    /// Lists only the destinations and edges of this signal.
    #[param(inline)]
    pub signal: Option<Signal>,
    /// The start of the series, at most 7 days ago: an RFC 3339 time, or an age such as `24h`. Rates are then means
    /// over the series. By default, rates are current and the series covers an hour.
    #[param(format = "ampora-time-or-age", example = "24h")]
    pub since: Option<String>,
    /// The end of the series, in the same form. It needs `since`, and defaults to now.
    #[param(format = "ampora-time-or-age")]
    pub until: Option<String>,
}

/// The data of the fleet, or of the agents that match a filter.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FleetFlow {
    /// The time at which the newest report arrived. Null if none is known.
    pub at: Option<String>,
    pub agents: FlowAgents,
    /// The agents that do not report although they should, by likely cause, with the largest number first.
    pub silent: Vec<NotReportingAgents>,
    /// The rates from end to end. Items that pass from one group to another count once.
    pub signals: SignalRates,
    /// The groups that have members, by name.
    pub groups: Vec<GroupFlow>,
    /// The hosts outside the fleet, once for each signal, with problems first.
    pub destinations: Vec<DestinationFlow>,
    pub edges: Vec<FlowEdge>,
    /// The history of `signals`.
    pub series: FlowSeries,
    /// The names of the nodes whose agents are missing from the figures.
    pub missing_nodes: Vec<Arc<str>>,
    /// Only with the query parameter `region`: the regions whose data is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// Current numbers of agents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FlowAgents {
    pub total: usize,
    /// The agents in the states `flowing`, `idle`, `losing` and `cannot_be_judged`. Only these are in the rates.
    pub reporting: usize,
    pub losing: usize,
    pub cannot_be_judged: usize,
    /// The agents that are not asked for their metrics.
    pub off: usize,
}

/// Agents in the state `not_reporting` that have the same likely cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NotReportingAgents {
    #[schema(value_type = NotReportingCause)]
    pub cause: OrOther<NotReportingCause>,
    /// The cause and its remedy.
    pub text: String,
    pub agents: usize,
    /// At most 10 of their groups.
    pub groups: Vec<Arc<str>>,
}

/// The data of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GroupFlow {
    pub name: Arc<str>,
    pub flow: Switch,
    /// 0 if no other group sends to this one; otherwise one more than the highest tier that does.
    pub tier: u32,
    pub agents: FlowAgents,
    pub signals: SignalRates,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// The data of one signal that is sent to a host outside the fleet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DestinationFlow {
    /// `HOST:PORT`, or `(other)` for the destinations beyond the first 256.
    pub name: Arc<str>,
    pub signal: Signal,
    pub sent: f64,
    pub failed: f64,
    /// Items that exporters count as sent without confirming their delivery. They are not in `sent`.
    pub unconfirmed: f64,
    /// The agents that send to it now.
    pub agents: usize,
    /// Those of `agents` that lose data on the way to it.
    pub losing: usize,
    /// The time since which the first of them has been losing data.
    pub losing_since: Option<String>,
    pub fullest_queue: Option<FullestQueue>,
    /// The history of `sent`, with one value for each of `series.points`. Null is a gap. It is empty with a filter
    /// other than `group=NAME`.
    pub trend: Vec<Option<f64>>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// The fullest queue for a destination.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FullestQueue {
    /// The fill level, from 0 to 1.
    pub share: f64,
    #[schema(value_type = String, format = "uuid")]
    pub instance_uid: Uuid,
    /// The name of the agent.
    pub name: Arc<str>,
}

/// The data of one signal that a group sends to a destination or to another group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FlowEdge {
    /// The name of a group.
    pub from: Arc<str>,
    /// The name of a destination, or of a group if `to_group` is true.
    pub to: Arc<str>,
    pub to_group: bool,
    pub signal: Signal,
    pub sent: f64,
    pub failed: f64,
    /// Items that exporters count as sent without confirming their delivery. They are not in `sent`.
    pub unconfirmed: f64,
    /// The agents that lose data on this edge now.
    pub losing: usize,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// The query of `POST /agents/{uid}/logs`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct LogStreamQuery {
    /// Reports the effect without changing anything.
    pub dry_run: Option<bool>,
}

/// A request to stream a collector's own log. The start and the end of a stream each restart the collector.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLogStream {
    /// The stream ends after this time. 0 ends it now.
    #[schema(maximum = 3600)]
    pub seconds: u32,
}

/// The stream of a collector's own log after a request.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LogStream {
    /// The time at which the stream ends. Null if none is open.
    pub until: Option<String>,
    /// Whether the request restarts the collector now. Extending an open stream does not. The end of the stream, at
    /// `until`, restarts it again.
    pub restarts: bool,
    pub dry_run: bool,
}

/// The query of `GET /agents/{uid}/logs`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct AgentLogsQuery {
    /// Returns only the lines that have a higher `seq`.
    pub after: Option<u64>,
}

/// The newest lines of a collector's own log. They are kept in memory, and only while the stream is open.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentLogs {
    /// The time at which the stream ends. Null if none is open.
    pub until: Option<String>,
    /// The lines, oldest first.
    pub items: Vec<LogLine>,
    /// The number of older lines that made room for newer ones.
    pub dropped: u64,
}

/// A redacted line of a collector's own log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LogLine {
    /// A number that grows from line to line.
    pub seq: u64,
    /// The time by the collector's clock.
    pub at: String,
    /// `debug`, `info`, `warn` or `error`.
    pub level: Arc<str>,
    /// The ID of the component in brackets, the message, and the error that it reports.
    pub message: Arc<str>,
}
