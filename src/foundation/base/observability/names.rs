//! Declares every metric: its type, name, help text and first series.
//!
//! `zero` exports a series with the value 0 from the start, for each combination of the values of its labels. A rate
//! over a counter would otherwise miss the first increment. If neither `zero` nor the help text names a metric's
//! labels, its comment does.

use strum::VariantNames;

use super::event_stream::ResyncReason;
use super::exports::ExportOutcome;
use super::frames::{MessageKind, RejectReason};
use super::history::DropReason;
use super::peers::PeerRejection;
use crate::tasks::TaskName;

/// The declaration of a metric.
pub(super) struct Metric {
    pub(super) kind: Kind,
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    /// The labels of the series that start at 0, or `None` if no series exists before its first value.
    pub(super) zero: Option<&'static [LabelValues]>,
}

/// The name of a label, and its values.
pub(super) type LabelValues = (&'static str, &'static [&'static str]);

/// The type of a metric. A histogram has the upper bounds of its buckets.
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram(&'static [f64]),
}

/// Declares a constant with the name of each metric, and the list `ALL`.
macro_rules! declare {
    (@option) => { None };
    (@option $value:expr) => { Some($value) };
    ($(
        $(#[$note:meta])*
        $constant:ident: $kind:ident $(($buckets:ident))? = $name:literal, $help:literal
        $(, zero($($label:ident: $values:expr),*))?;
    )*) => {
        $(
            #[doc = concat!($help, ".\n")]
            $(#[$note])*
            pub const $constant: &str = $name;
        )*

        pub(super) const ALL: &[Metric] = &[$(Metric {
            kind: Kind::$kind $(($buckets))?,
            name: $constant,
            help: $help,
            zero: declare!(@option $(&[$((stringify!($label), $values)),*])?),
        }),*];
    };
}

/// Buckets from 50 µs (a heartbeat) to 10 s (a timeout), about three per power of ten.
const SECONDS_BUCKETS: &[f64] =
    &[0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

/// Buckets for the time until a dispatch is sent. The target is 50 ms; a disconnected agent takes
/// much longer.
const DISPATCH_BUCKETS: &[f64] =
    &[0.002_5, 0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0, 300.0, 900.0, 3600.0];

/// Buckets for the time until a configuration is applied, from 10 ms to an hour.
const APPLY_BUCKETS: &[f64] = &[0.01, 0.1, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0];

/// The gauges that are read from the replicated state. A node exports them only while its copy of the fleet is current, because frozen
/// figures would win in `max()`.
pub const FLEET_GAUGES: &[&str] = &[
    AGENTS,
    AGENTS_CONFIG,
    AGENTS_CONFIG_NOT_APPLIED,
    AGENTS_UNHEALTHY,
    ACTIVE_SESSIONS,
    BACKUP_AGE,
    CERTIFICATES_EXPIRING,
    CHANGE_REQUESTS,
    CHANGE_REQUEST_AGE,
    GROUPS_BLOCKED,
    INCIDENTS,
    NOTIFICATIONS_DROPPED,
    NOTIFICATIONS_WAITING,
    NOTIFICATION_DELAY,
    ROLLOUTS,
];

declare! {
    // Connections and messages of agents
    ACTIVE_SESSIONS: Gauge = "ampora_opamp_active_sessions",
        "Sessions that this node owns, by transport";
    CONNECTIONS: Gauge = "ampora_opamp_connections",
        "Open agent connections on this node; a gateway has one for all its agents", zero();
    MAX_CONNECTIONS: Gauge = "ampora_opamp_max_connections",
        "Maximum number of agent connections on this node";
    ACCEPT_ERRORS: Counter = "ampora_opamp_accept_errors_total",
        "Failures to accept an agent connection", zero();
    SOCKETS_CLOSED: Counter = "ampora_opamp_sockets_closed_total",
        "WebSockets of agents that have closed, by reason";
    FRAMES_RECEIVED: Counter = "ampora_opamp_frames_received_total",
        "Messages received from agents, by kind", zero(kind: MessageKind::VARIANTS);
    FRAMES_REJECTED: Counter = "ampora_opamp_frames_rejected_total",
        "Messages and connections refused, by reason", zero(reason: RejectReason::VARIANTS);
    FRAME_DURATION: Histogram(SECONDS_BUCKETS) = "ampora_opamp_frame_duration_seconds",
        "Time from a received message to its reply", zero();
    /// Label: `agent_type`. The number of distinct label values is limited.
    APPLY_DURATION: Histogram(APPLY_BUCKETS) = "ampora_opamp_apply_duration_seconds",
        "Time from the offer of a configuration to the agent's APPLIED";
    REPORT_LAG: Gauge = "ampora_opamp_report_lag_seconds",
        "Delay of the oldest report that waits to be written to the log";
    BODIES_DROPPED: Counter = "ampora_reported_bodies_dropped_total",
        "Reported bodies that were dropped, by reason", zero(reason: &["rate", "disk"]);
    /// Label: `reason` (`oversize`, `unreadable`).
    OFFERS_DISCARDED: Counter = "ampora_opamp_offers_discarded_total",
        "Offers that were left out of a message, by reason";
    FULL_STATES_ASKED: Counter = "ampora_opamp_full_states_asked_total",
        "Agents that were asked for their full state", zero();
    FULL_STATES_DEFERRED: Counter = "ampora_opamp_full_states_deferred_total",
        "Requests for full state that were deferred because the budget was exhausted", zero();
    FULL_STATE_BYTES: Counter = "ampora_opamp_full_state_bytes_total",
        "Bytes of full state received on request", zero();

    // Packages
    /// Label: `state` (`active`, `waiting`).
    PACKAGE_DOWNLOADS: Gauge = "ampora_package_downloads",
        "Agents of this node that need a package, by whether it is their turn";
    PACKAGE_BYTES_SENT: Counter = "ampora_package_sent_bytes_total",
        "Bytes of packages sent to hosts", zero();
    /// Label: `outcome` (`served`, `auth`, `unknown`, `overload`, `unavailable`, `malformed`).
    PACKAGE_REQUESTS: Counter = "ampora_package_requests_total",
        "Requests of hosts for the file of a package, by outcome";
    PACKAGE_FILES_MISSING: Gauge = "ampora_package_files_missing",
        "Files of packages that this node does not have";

    // Dispatches, ownership and leases
    DISPATCH_LOCAL: Counter = "ampora_dispatch_local_total",
        "Deliveries accepted on the node that owns the session", zero();
    DISPATCH_FORWARDED: Counter = "ampora_dispatch_forwarded_total",
        "Deliveries accepted on a node that does not own the session", zero();
    DISPATCH_NO_SESSION: Counter = "ampora_dispatch_no_session_total",
        "Deliveries accepted while no node owned the session", zero();
    DISPATCH_ENVELOPE_AGE: Histogram(DISPATCH_BUCKETS) = "ampora_dispatch_envelope_age_seconds",
        "Time from the acceptance of a dispatch to its sending";
    OWNERSHIP_ACQUIRES: Counter = "ampora_session_ownership_acquires_total",
        "Claims of session ownership, by outcome";
    /// Label: `outcome` (`improved`, `unchanged`, `missing`).
    REBALANCED: Counter = "ampora_opamp_rebalanced_total",
        "Agents that were asked to reconnect, by whether they reached a node with fewer agents";
    /// Label: `outcome` (`answered`, `claimed`, `refused`).
    POLLS_FORWARDED: Counter = "ampora_opamp_polls_forwarded_total",
        "Polls of agents whose session another node owns, by outcome";
    LEADER_LEASE_ACQUISITIONS: Counter = "ampora_leader_lease_acquisitions_total",
        "Named leases that this node acquired, by lease";
    /// The legacy name of the counter above. Its label for the lease is `leader`.
    LEADER_LEASE_ACQUISITIONS_OLD: Counter = "leader_lease_acquisitions_total",
        "Named leases that this node acquired, by lease";
    /// Label: `lease`.
    LEADER_LEASE_HELD: Gauge = "ampora_leader_lease_held",
        "Whether this node holds the named lease";
    TASK_PANICS: Counter = "ampora_task_panics_total",
        "Panics that this node survived, by task", zero(task: TaskName::VARIANTS);

    // The fleet and its changes
    AGENTS: Gauge = "ampora_agents",
        "Agents known to the fleet, by state";
    AGENTS_UNDESCRIBED: Gauge = "ampora_agents_undescribed",
        "Agents connected to this node that have sent no description for 10 s and are not listed";
    /// Label: `state`, with the values of an agent's `config.state`.
    AGENTS_CONFIG: Gauge = "ampora_agents_config",
        "Agents that are not disconnected, by the state of their configuration";
    AGENTS_CONFIG_NOT_APPLIED: Gauge = "ampora_agents_config_not_applied",
        "Agents that are not disconnected, and are outdated or have last reported a failed configuration";
    AGENTS_UNHEALTHY: Gauge = "ampora_agents_unhealthy",
        "Agents that report themselves as unhealthy";
    GROUPS_BLOCKED: Gauge = "ampora_groups_blocked",
        "Groups whose assigned revision a gate has blocked";
    CHANGE_REQUESTS: Gauge = "ampora_change_requests",
        "Stored change requests, by state";
    CHANGE_REQUEST_AGE: Gauge = "ampora_change_request_age_seconds",
        "Age of the oldest open change request";
    INCIDENTS: Gauge = "ampora_incidents",
        "Open incidents, by kind and severity";
    ROLLOUTS: Gauge = "ampora_rollouts",
        "Stored rollouts, by state";
    /// Labels: `from`, `to`.
    ROLLOUT_TRANSITIONS: Counter = "ampora_rollout_state_transitions_total",
        "State changes of rollouts while this node drove them";
    /// Label: `gate`.
    ROLLOUT_GATE_FIRED: Counter = "ampora_rollout_gate_fired_total",
        "Rollouts that a gate paused or rolled back while this node drove them";
    FLOW_EXPORTS: Counter = "ampora_flow_exports_total",
        "Exports of collectors' own metrics, logs, counts and taps, by outcome", zero(outcome: ExportOutcome::VARIANTS);
    /// Labels: `group`, `signal`, `outcome` (`accepted`, `refused`, `filtered`, `sent`, `failed`).
    FLOW_ITEMS: Counter = "ampora_flow_items_total",
        "Items that the agents of this node handled, by group, signal and outcome";

    // Notifications
    NOTIFICATIONS_DELIVERED: Counter = "ampora_notifications_delivered_total",
        "Messages that a receiver has accepted from this node", zero();
    NOTIFICATION_FAILURES: Counter = "ampora_notification_failures_total",
        "Failed attempts of this node to send a message", zero();
    NOTIFICATIONS_WAITING: Gauge = "ampora_notifications_waiting",
        "Events that some notification has yet to deliver";
    NOTIFICATION_DELAY: Gauge = "ampora_notification_delay_seconds",
        "Age of the oldest event that waits for its delivery";
    NOTIFICATIONS_DROPPED: Gauge = "ampora_notifications_dropped",
        "Messages that the existing notifications have given up";

    // The node and its cluster
    /// Label: `subsystem`.
    HEALTH_STATE: Gauge = "ampora_health_state",
        "State of a subsystem of this node: 0 ok, 1 degraded, 2 failed";
    /// Label: `version`.
    BUILD_INFO: Gauge = "ampora_build_info",
        "Always 1; its labels name the build";
    /// Label: `cluster_id`.
    CLUSTER_INFO: Gauge = "ampora_cluster_info",
        "Always 1; its label names the cluster to which this node belongs";
    CLOCK_OFFSET: Gauge = "ampora_clock_offset_seconds",
        "How far the clock of this machine is ahead of cluster time";
    CLOCK_IN_DOUBT: Gauge = "ampora_clock_in_doubt",
        "1 while no majority agrees on the time, and for an hour after cluster time has jumped";
    RAFT_TERM: Gauge = "ampora_raft_term",
        "The Raft term of this node";
    RAFT_LEADER: Gauge = "ampora_raft_leader",
        "Whether this node is the leader";
    RAFT_LAST_LOG_INDEX: Gauge = "ampora_raft_last_log_index",
        "The index of the last entry in this node's log";
    RAFT_APPLIED_INDEX: Gauge = "ampora_raft_applied_index",
        "The index of the last entry that this node has applied";
    RAFT_REPLICATION_LAG: Gauge = "ampora_raft_replication_lag",
        "Entries that a peer is behind, by peer";
    RAFT_APPEND_DURATION: Histogram(SECONDS_BUCKETS) = "ampora_raft_append_duration_seconds",
        "Time from an append to its durable flush";
    RAFT_PROPOSE_DURATION: Histogram(SECONDS_BUCKETS) = "ampora_raft_propose_duration_seconds",
        "Time from a proposal to its outcome";
    PEER_REFUSED: Counter = "ampora_peer_refused_total",
        "Connections and messages between nodes that were refused, by reason", zero(reason: PeerRejection::VARIANTS);
    /// Label: `region`.
    REGION_REACHABLE: Gauge = "ampora_region_reachable",
        "1 if this node's last contact with a region succeeded, 0 if it failed, NaN after the region was removed";
    /// Labels: `region`, `outcome` (`ok`, `refused`, `unreachable`, `timeout`, `invalid`, `busy`).
    REGION_REQUEST_DURATION: Histogram(SECONDS_BUCKETS) = "ampora_region_request_duration_seconds",
        "Duration of requests to other regions";
    BACKUP_AGE: Gauge = "ampora_backup_age_seconds",
        "Age of the last scheduled backup, or of the fleet if there is none";
    BACKUP_AGE_MAX: Gauge = "ampora_backup_max_age_seconds",
        "Age at which the last backup counts as old";
    BACKUP_FAILURES: Counter = "ampora_backup_failures_total",
        "Scheduled backups that failed on this node", zero();

    // Listeners and credentials
    /// Labels: `listener` (`opamp`, `admin`, `metrics`, `peer`), `reason` (`silent`, `overloaded`, `unread`).
    CONNECTIONS_CUT: Counter = "ampora_connections_cut_total",
        "Connections that the server closed to protect its resources, by listener and reason";
    TLS_EXPIRATION: Gauge = "ampora_tls_certificate_expiration_timestamp_seconds",
        "Unix time at which the certificate in use expires, by listener";
    /// Labels: `listener`, `outcome` (`reloaded`, `refused`).
    TLS_RELOADS: Counter = "ampora_tls_reloads_total",
        "Certificate reloads, by listener and outcome";
    TLS_HANDSHAKE_FAILURES: Counter = "ampora_tls_handshake_failures_total",
        "Failed TLS handshakes, by listener";
    CREDENTIAL_REQUESTS: Counter = "ampora_agent_credential_requests_total",
        "Requests for the credential of an agent, by kind and outcome",
        zero(kind: &["secret", "certificate"], outcome: &["issued", "refused", "deferred"]);
    CERTIFICATES_EXPIRING: Gauge = "ampora_agent_certificates_expiring",
        "Connected agents whose certificate is overdue for renewal";
    /// Label: `reason` (`token`, `role`, `host`, `attempts`, `overload`).
    ADMIN_REFUSED: Counter = "ampora_admin_refused_total",
        "Requests that the admin listener refused, by reason";
    ISSUER_FAILURES: Counter = "ampora_issuer_failures_total",
        "Sign-ins and JWTs that failed because their issuer did not answer", zero();

    // History and the event stream
    HISTORY_SPOOL_BYTES: Gauge = "ampora_history_spool_bytes",
        "Disk space used by the events in this node's spool";
    HISTORY_LAG: Gauge = "ampora_history_lag_seconds",
        "Age of the oldest event that has not reached history";
    HISTORY_WRITTEN: Counter = "ampora_history_written_total",
        "Events that this node has written to Postgres, or to its local history without Postgres", zero();
    HISTORY_DROPPED: Counter = "ampora_history_dropped_total",
        "History events dropped, by reason", zero(reason: DropReason::VARIANTS);
    /// Labels: `query`, `target` (`primary`, `replica`, `embedded`).
    DB_QUERY_DURATION: Histogram(SECONDS_BUCKETS) = "ampora_db_query_duration_seconds",
        "Duration of history queries, by query and target";
    /// Label: `state` (`idle`, `used`, `waiting`).
    DB_POOL: Gauge = "ampora_db_pool_connections",
        "Connections to Postgres, by state; `waiting` counts callers that wait for one";
    LIVE_EVENTS: Counter = "ampora_live_bus_events_total",
        "Events that were published, or delivered to a subscriber",
        zero(event_type: &["agent.changed"], direction: &["published", "delivered"]);
    LIVE_COALESCED: Counter = "ampora_live_bus_coalesced_total",
        "Changes that were merged into another event", zero();
    LIVE_RESYNCS: Counter = "ampora_live_bus_resyncs_total",
        "Times that a subscriber had to read its lists again", zero(reason: ResyncReason::VARIANTS);
    LIVE_DROPPED: Counter = "ampora_live_bus_dropped_total",
        "Always 0: a subscriber that misses events gets a resync", zero();
    LIVE_SUBSCRIBERS: Gauge = "ampora_live_bus_subscribers",
        "Open event streams", zero();
}
