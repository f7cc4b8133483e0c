//! The Prometheus recorder behind `/metrics`, with the units, help texts and buckets of all
//! metrics. Gauges that reflect current state are set by the caller just before each scrape.

use std::time::Duration;

use metrics::{Unit, describe_counter, describe_gauge, describe_histogram};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use metrics_process::Collector;

use super::{dispatches, exports, frames, history, live, names, peers, regions, rollouts};

/// The interval at which histogram samples are aggregated. Otherwise they accumulate until the next
/// scrape.
pub const UPKEEP_PERIOD: Duration = Duration::from_secs(5);

/// Buckets from 50 µs (a heartbeat) to 10 s (a timeout), about three per power of ten.
const SECONDS_BUCKETS: [f64; 16] =
    [0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

/// Buckets for the time until a dispatch is sent. The target is 50 ms; a disconnected agent takes
/// much longer.
const DISPATCH_BUCKETS: [f64; 16] =
    [0.002_5, 0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0, 300.0, 900.0, 3600.0];

/// Buckets for the time until a configuration is applied, from 10 ms to an hour.
const APPLY_BUCKETS: [f64; 12] = [0.01, 0.1, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0];

/// The metrics of this process.
#[derive(Clone, Debug)]
pub struct Metrics {
    handle: PrometheusHandle,
    process: Collector,
}

impl Metrics {
    /// Installs the recorder for the whole process.
    ///
    /// # Errors
    /// Fails when another recorder is installed.
    pub fn install() -> Result<Self, BuildError> {
        let handle = PrometheusBuilder::new()
            .set_buckets_for_metric(Matcher::Full(names::APPLY_DURATION.to_owned()), &APPLY_BUCKETS)?
            .set_buckets_for_metric(Matcher::Full(names::DISPATCH_ENVELOPE_AGE.to_owned()), &DISPATCH_BUCKETS)?
            .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS_BUCKETS)?
            .install_recorder()?;
        describe_opamp();
        describe_leases();
        describe_fleet();
        describe_backups();
        describe_notifications();
        describe_approval();
        describe_limits();
        describe_raft();
        describe_tls();
        describe_identity();
        describe_peers();
        frames::register();
        exports::register();
        peers::register();
        dispatches::register();
        live::register();
        regions::register();
        rollouts::register();
        history::register();
        for name in [
            names::BACKUP_FAILURES,
            names::ACCEPT_ERRORS,
            names::ISSUER_FAILURES,
            names::NOTIFICATIONS_DELIVERED,
            names::NOTIFICATION_FAILURES,
            names::FULL_STATES_ASKED,
            names::FULL_STATES_DEFERRED,
            names::FULL_STATE_BYTES,
        ] {
            metrics::counter!(name).absolute(0);
        }
        for reason in ["rate", "disk"] {
            metrics::counter!(names::BODIES_DROPPED, "reason" => reason).absolute(0);
        }
        for kind in ["secret", "certificate"] {
            for result in ["issued", "refused", "deferred"] {
                metrics::counter!(names::CREDENTIAL_REQUESTS, "kind" => kind, "result" => result).absolute(0);
            }
        }
        metrics::gauge!(names::CONNECTIONS).set(0.0);
        let process = Collector::default();
        process.describe();
        Ok(Self { handle, process })
    }

    /// Aggregates histogram samples. Call it every [`UPKEEP_PERIOD`].
    pub fn run_upkeep(&self) {
        self.handle.run_upkeep();
    }

    /// Renders the response body of `/metrics`.
    pub fn render(&self) -> String {
        self.process.collect();
        self.handle.render()
    }
}

fn describe_backups() {
    describe_gauge!(
        names::BACKUP_AGE,
        Unit::Seconds,
        "Age of the last scheduled backup, or of the fleet if there is none"
    );
    describe_gauge!(names::BACKUP_AGE_MAX, Unit::Seconds, "Age at which the last backup counts as old");
    describe_counter!(names::BACKUP_FAILURES, "Scheduled backups that failed on this node");
}

fn describe_limits() {
    describe_counter!(names::BODIES_DROPPED, "Reported bodies that were dropped, by reason");
    describe_counter!(names::FULL_STATES_ASKED, "Agents that were asked for their full state");
    describe_counter!(
        names::FULL_STATES_DEFERRED,
        "Requests for full state that were deferred because the budget was exhausted"
    );
    describe_counter!(names::FULL_STATE_BYTES, "Bytes of full state received on request");
    describe_counter!(
        names::CONNECTIONS_CUT,
        "Connections that the server closed to protect its resources, by listener and reason"
    );
}

fn describe_opamp() {
    describe_gauge!(names::ACTIVE_SESSIONS, "Sessions that this node owns, by transport");
    describe_gauge!(names::CONNECTIONS, "Open agent connections on this node; a gateway has one for all its agents");
    describe_gauge!(names::MAX_SESSIONS, "Maximum number of agent connections on this node");
    describe_counter!(names::FRAMES_RECEIVED, "Messages received from agents, by kind");
    describe_counter!(names::FRAMES_REJECTED, "Messages and connections refused, by reason");
    describe_histogram!(names::FRAME_DURATION, Unit::Seconds, "Time from a received message to its reply");
    describe_histogram!(
        names::APPLY_DURATION,
        Unit::Seconds,
        "Time from the offer of a configuration to the agent's APPLIED"
    );
    describe_counter!(names::DISPATCH_LOCAL, "Deliveries accepted on the node that owns the session");
    describe_counter!(names::DISPATCH_FORWARDED, "Deliveries accepted on a node that does not own the session");
    describe_counter!(names::DISPATCH_NO_SESSION, "Deliveries accepted while no node owned the session");
    describe_histogram!(
        names::DISPATCH_ENVELOPE_AGE,
        Unit::Seconds,
        "Time from the acceptance of a dispatch to its sending"
    );
    describe_gauge!(names::REPORT_LAG, Unit::Seconds, "Delay of the oldest report that waits to be written to the log");
    describe_counter!(names::SOCKETS_CLOSED, "WebSockets of agents that have closed, by reason");
    describe_counter!(names::ACCEPT_ERRORS, "Failures to accept an agent connection");
    describe_counter!(names::OFFERS_DISCARDED, "Offers that were left out of a message, by reason");
    describe_counter!(names::OWNERSHIP_ACQUIRES, "Claims of session ownership, by outcome");
}

fn describe_leases() {
    describe_counter!(names::POLLS_FORWARDED, "Polls of agents whose session another node owns, by outcome");
    for name in [names::LEADER_LEASE_ACQUISITIONS, names::LEADER_LEASE_ACQUISITIONS_OLD] {
        describe_counter!(name, "Named leases that this node acquired, by lease");
    }
    describe_gauge!(names::LEADER_LEASE_HELD, "Whether this node holds the named lease");
}

fn describe_fleet() {
    describe_gauge!(names::AGENTS, "Agents known to the fleet, by state");
    describe_gauge!(
        names::AGENTS_UNDESCRIBED,
        "Agents connected to this node that have sent no description for 10 s and are not listed"
    );
    describe_gauge!(names::AGENTS_CONFIG, "Agents by the state of their remote configuration, each counted once");
    describe_gauge!(names::AGENTS_UNHEALTHY, "Agents that report themselves as unhealthy");
    describe_gauge!(
        names::CONFIG_QUARANTINED,
        "Configuration versions that failed on too many agents of a group and are not offered there"
    );
    describe_gauge!(names::HEALTH_STATE, "State of a part of this node: 0 ok, 1 degraded, 2 failed");
    describe_gauge!(names::BUILD_INFO, "Always 1; its labels name the build");
}

fn describe_notifications() {
    describe_counter!(names::NOTIFICATIONS_DELIVERED, "Messages that a receiver has accepted from this node");
    describe_counter!(names::NOTIFICATION_FAILURES, "Failed attempts of this node to send a message");
    describe_gauge!(names::NOTIFICATIONS_WAITING, "Events that some notification has yet to deliver");
    describe_gauge!(names::NOTIFICATION_DELAY, Unit::Seconds, "Age of the oldest event that waits for its delivery");
    describe_gauge!(names::NOTIFICATIONS_DROPPED, "Messages that the existing notifications have given up");
}

fn describe_approval() {
    describe_gauge!(names::CHANGE_REQUESTS, "Stored change requests, by state");
    describe_gauge!(names::CHANGE_REQUEST_AGE, Unit::Seconds, "Age of the oldest open change request");
}

fn describe_raft() {
    describe_gauge!(names::RAFT_TERM, "The Raft term of this node");
    describe_gauge!(names::RAFT_LEADER, "Whether this node is the leader");
    describe_gauge!(names::RAFT_LAST_LOG_INDEX, "The index of the last entry in this node's log");
    describe_gauge!(names::RAFT_APPLIED_INDEX, "The index of the last entry that this node has applied");
    describe_gauge!(names::RAFT_REPLICATION_LAG, "Entries that a peer is behind, by peer");
    describe_histogram!(names::RAFT_APPEND_DURATION, Unit::Seconds, "Time from an append to its durable flush");
    describe_histogram!(names::RAFT_PROPOSE_DURATION, Unit::Seconds, "Time from a proposal to its outcome");
}

fn describe_tls() {
    describe_gauge!(names::TLS_EXPIRY, Unit::Seconds, "Unix time at which the certificate in use expires, by listener");
    describe_counter!(names::TLS_RELOADS, "Certificate reloads, by listener and result");
    describe_counter!(names::TLS_HANDSHAKE_FAILURES, "Failed TLS handshakes, by listener");
}

fn describe_identity() {
    describe_counter!(names::CREDENTIAL_REQUESTS, "Requests for the credential of an agent, by kind and result");
    describe_gauge!(names::CERTIFICATES_EXPIRING, "Connected agents whose certificate is overdue for renewal");
    describe_counter!(names::ISSUER_FAILURES, "Sign-ins and JWTs that failed because their issuer did not answer");
}

fn describe_peers() {
    describe_counter!(names::PEER_REFUSED, "Connections and messages between nodes that were refused, by reason");
    describe_counter!(names::ADMIN_REFUSED, "Requests that the admin listener refused, by reason");
}
