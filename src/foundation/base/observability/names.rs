//! The names of all metrics.
//!
//! Each comment gives the metric's type and its labels. The values of a label follow it in parentheses.

/// Counter, `reason`: frames, bodies and connections that were refused.
pub const FRAMES_REJECTED: &str = "ampora_opamp_frames_rejected_total";
/// Counter, `reason` (`rate`, `disk`): bodies of reports that were not kept.
pub const BODIES_DROPPED: &str = "ampora_reported_bodies_dropped_total";
/// Counter, `reason`: WebSocket connections of agents that have closed.
pub const SOCKETS_CLOSED: &str = "ampora_opamp_sockets_closed_total";
/// Counter: failures of `accept`, such as no free file descriptor.
pub const ACCEPT_ERRORS: &str = "ampora_opamp_accept_errors_total";

/// Gauge, `transport`.
pub const ACTIVE_SESSIONS: &str = "ampora_opamp_active_sessions";
/// Gauge: the open connections that count toward [`MAX_SESSIONS`]. A gateway has one for all its agents.
pub const CONNECTIONS: &str = "ampora_opamp_connections";
/// Gauge: `opamp.max_connections`.
pub const MAX_SESSIONS: &str = "ampora_opamp_max_sessions";
/// Counter, `kind`.
pub const FRAMES_RECEIVED: &str = "ampora_opamp_frames_received_total";
/// Histogram.
pub const FRAME_DURATION: &str = "ampora_opamp_frame_duration_seconds";
/// Histogram, `agent_type`. The number of distinct label values is limited.
pub const APPLY_DURATION: &str = "ampora_opamp_apply_duration_seconds";
/// Counter.
pub const DISPATCH_LOCAL: &str = "ampora_dispatch_local_total";
/// Counter.
pub const DISPATCH_FORWARDED: &str = "ampora_dispatch_forwarded_total";
/// Counter.
pub const DISPATCH_NO_SESSION: &str = "ampora_dispatch_no_session_total";
/// Histogram: the time from accepting a dispatch to sending it.
pub const DISPATCH_ENVELOPE_AGE: &str = "ampora_dispatch_envelope_age_seconds";
/// Gauge: the delay in seconds of the oldest report that waits to be written to the log.
pub const REPORT_LAG: &str = "ampora_opamp_report_lag_seconds";
/// Counter, `outcome`.
pub const OWNERSHIP_ACQUIRES: &str = "ampora_session_ownership_acquires_total";
/// Counter, `outcome` (`answered`, `claimed`, `refused`): polls of agents whose session another node owns.
pub const POLLS_FORWARDED: &str = "ampora_opamp_polls_forwarded_total";
/// Counter, `leader`. The label holds the name of the lease.
pub const LEADER_LEASE_ACQUISITIONS: &str = "ampora_leader_lease_acquisitions_total";
/// The same counter under its legacy name.
pub const LEADER_LEASE_ACQUISITIONS_OLD: &str = "leader_lease_acquisitions_total";
/// Gauge, `leader`: 1 while this node holds the lease.
pub const LEADER_LEASE_HELD: &str = "ampora_leader_lease_held";
/// Gauge, `state`.
pub const AGENTS: &str = "ampora_agents";
/// Gauge: connected agents that have sent no description for 10 s. Other agent gauges exclude them.
pub const AGENTS_UNDESCRIBED: &str = "ampora_agents_undescribed";
/// Gauge, `status`.
pub const AGENTS_CONFIG: &str = "ampora_agents_config";
/// Gauge.
pub const AGENTS_UNHEALTHY: &str = "ampora_agents_unhealthy";
/// Gauge: versions that are quarantined, over all groups.
pub const CONFIG_QUARANTINED: &str = "ampora_config_quarantined";
/// Counter: messages that a receiver has accepted from this node.
pub const NOTIFICATIONS_DELIVERED: &str = "ampora_notifications_delivered_total";
/// Counter: failed attempts of this node to send a message.
pub const NOTIFICATION_FAILURES: &str = "ampora_notification_failures_total";
/// Gauge: events that some notification has yet to deliver.
pub const NOTIFICATIONS_WAITING: &str = "ampora_notifications_waiting";
/// Gauge: the age of the oldest of these events.
pub const NOTIFICATION_DELAY: &str = "ampora_notification_delay_seconds";
/// Gauge: messages that the existing notifications have given up.
pub const NOTIFICATIONS_DROPPED: &str = "ampora_notifications_dropped";
/// Gauge: stored change requests, by `state`.
pub const CHANGE_REQUESTS: &str = "ampora_change_requests";
/// Gauge: the age of the oldest open change request.
pub const CHANGE_REQUEST_AGE: &str = "ampora_change_request_age_seconds";
/// Gauge: stored rollouts, by `state`.
pub const ROLLOUTS: &str = "ampora_rollouts";
/// Counter: state changes of rollouts, by `from` and `to`.
pub const ROLLOUT_TRANSITIONS: &str = "ampora_rollout_state_transitions_total";
/// Counter: rollouts that a gate stopped, by `gate`.
pub const ROLLOUT_GATE_FIRED: &str = "ampora_rollout_gate_fired_total";
/// Counter, `outcome` (`used`, `overload`, `no_owner`, `unwanted`, `auth`, `oversize`, `malformed`): exports of
/// collectors' own metrics and logs.
pub const FLOW_EXPORTS: &str = "ampora_flow_exports_total";
/// Counter, `group`, `signal`, `outcome` (`accepted`, `refused`, `filtered`, `sent`, `failed`): the items of the agents
/// that this node owns.
pub const FLOW_ITEMS: &str = "ampora_flow_items_total";
/// Gauge, `region`.
pub const REGION_REACHABLE: &str = "ampora_region_reachable";
/// Histogram, `region`, `outcome` (`ok`, `refused`, `unreachable`, `timeout`, `invalid`, `busy`).
pub const REGION_REQUEST_DURATION: &str = "ampora_region_request_duration_seconds";
/// Gauge, `part`.
pub const HEALTH_STATE: &str = "ampora_health_state";
/// Gauge, `version`.
pub const BUILD_INFO: &str = "ampora_build_info";
/// Gauge.
pub const RAFT_TERM: &str = "ampora_raft_term";
/// Gauge.
pub const RAFT_LEADER: &str = "ampora_raft_leader";
/// Gauge.
pub const RAFT_LAST_LOG_INDEX: &str = "ampora_raft_last_log_index";
/// Gauge.
pub const RAFT_APPLIED_INDEX: &str = "ampora_raft_applied_index";
/// Gauge, `peer`.
pub const RAFT_REPLICATION_LAG: &str = "ampora_raft_replication_lag";
/// Histogram.
pub const RAFT_APPEND_DURATION: &str = "ampora_raft_append_duration_seconds";
/// Histogram.
pub const RAFT_PROPOSE_DURATION: &str = "ampora_raft_propose_duration_seconds";
/// Counter, `reason` (`oversize`, `unreadable`): offers that were left out of a message.
pub const OFFERS_DISCARDED: &str = "ampora_opamp_offers_discarded_total";
/// Counter: agents that were asked for their full state.
pub const FULL_STATES_ASKED: &str = "ampora_opamp_full_states_asked_total";
/// Counter: requests for full state deferred because the budget was exhausted.
pub const FULL_STATES_DEFERRED: &str = "ampora_opamp_full_states_deferred_total";
/// Counter: bytes of full state received on request.
pub const FULL_STATE_BYTES: &str = "ampora_opamp_full_state_bytes_total";
/// Counter, `listener` (`opamp`, `admin`, `metrics`, `peer`), `reason` (`silent`, `overloaded`, `unread`):
/// connections that the server closed to protect its resources.
pub const CONNECTIONS_CUT: &str = "ampora_connections_cut_total";
/// Gauge, `listener`: the Unix time at which the certificate in use expires.
pub const TLS_EXPIRY: &str = "ampora_tls_certificate_expiry_seconds";
/// Counter, `kind` (`secret`, `certificate`), `result` (`issued`, `refused`, `deferred`): requests for a credential.
pub const CREDENTIAL_REQUESTS: &str = "ampora_agent_credential_requests_total";
/// Gauge: connected agents whose certificate from the cluster has less than a quarter of its lifetime left.
pub const CERTIFICATES_EXPIRING: &str = "ampora_agent_certificates_expiring";
/// Counter, `listener`, `result` (`reloaded`, `refused`).
pub const TLS_RELOADS: &str = "ampora_tls_reloads_total";
/// Counter, `listener`: failed TLS handshakes.
pub const TLS_HANDSHAKE_FAILURES: &str = "ampora_tls_handshake_failures_total";
/// Counter, `reason` (`token`, `role`, `host`, `attempts`, `overload`): requests that the admin listener refused.
pub const ADMIN_REFUSED: &str = "ampora_admin_refused_total";
/// Counter: sign-ins and JWTs that the admin listener could not check, because their issuer did not answer.
pub const ISSUER_FAILURES: &str = "ampora_issuer_failures_total";
/// Counter, `reason`: refused peer connections and messages.
pub const PEER_REFUSED: &str = "ampora_peer_refused_total";
/// Gauge.
pub const HISTORY_SPOOL_BYTES: &str = "ampora_history_spool_bytes";
/// Gauge.
pub const HISTORY_LAG: &str = "ampora_history_lag_seconds";
/// Counter.
pub const HISTORY_WRITTEN: &str = "ampora_history_written_total";
/// Counter, `reason` (`queue_full`, `superseded`, `collapsed`, `spool_full`, `spool_failed`, `stopped`, `damaged`,
/// `set_back`, `overdue`).
pub const HISTORY_DROPPED: &str = "ampora_history_dropped_total";
/// Histogram, `query`, `target` (`primary`, `replica`, `embedded`).
pub const DB_QUERY_DURATION: &str = "ampora_db_query_duration_seconds";
/// Gauge, `state` (`idle`, `used`, `waiting`).
pub const DB_POOL: &str = "ampora_db_pool_connections";
/// Counter, `event_type`, `direction` (`published`, `delivered`).
pub const LIVE_EVENTS: &str = "ampora_live_bus_events_total";
/// Counter.
pub const LIVE_COALESCED: &str = "ampora_live_bus_coalesced_total";
/// Counter, `reason` (`expired`, `slow`, `restored`).
pub const LIVE_RESYNCS: &str = "ampora_live_bus_resyncs_total";
/// Counter: always 0, because a subscriber that misses events gets a `resync` event.
pub const LIVE_DROPPED: &str = "ampora_live_bus_dropped_total";
/// Gauge.
pub const LIVE_SUBSCRIBERS: &str = "ampora_live_bus_subscribers";
/// Gauge: seconds since the last scheduled backup.
pub const BACKUP_AGE: &str = "ampora_backup_age_seconds";
/// Gauge: the age at which a backup counts as old.
pub const BACKUP_AGE_MAX: &str = "ampora_backup_max_age_seconds";
/// Counter: scheduled backups that failed.
pub const BACKUP_FAILURES: &str = "ampora_backup_failures_total";
