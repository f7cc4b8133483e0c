//! Computes fleet gauges when metrics are scraped.
//!
//! Counting the agents takes a scan. Only one runs at a time, and its values are reused for nine times as long as it
//! took, up to a minute. If a scan takes long, the scrape returns the previous counts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::agents::{AgentState, ConfigState};
use ampora_api_types::change_requests::ChangeRequestState;
use ampora_api_types::rollouts::RolloutState;
use ampora_base::observability::names;
use ampora_fleet::records::{AgentRecord, ConfigStatus, Transport};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::REQUEST_OPEN_MS;
use ampora_ids::NodeId;
use ampora_index::state::{config_condition, is_stranded, runs_expired_part};
use ampora_rollouts::phase;
use ampora_time::{BootTime, DeadlineTime};

use crate::Api;
use crate::http::approval::state_name;
use crate::http::backend::RaftStatus;
use crate::http::backend::{SubsystemHealth, SubsystemState};
use crate::http::blocking::blocking;
use crate::resources::agents::response::AgentPresenter;
use crate::resources::backup_age::BackupAge;
use crate::resources::{incidents, notifications};

/// The time for which a scrape waits for the counts. Prometheus gives up after ten seconds by default.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The maximum time for which the counts are reused.
const REUSE_MS_MAX: u64 = 60_000;

/// Counting the agents should take at most `1 / TIME_DIVISOR` of the elapsed time.
const TIME_DIVISOR: u64 = 10;

/// Limits how often the agents are counted. Holds the earliest time of the next scan.
#[derive(Debug, Default)]
struct Sampler(Arc<tokio::sync::Mutex<BootTime>>);

/// The totals from one scan of the fleet.
#[derive(Debug, Default)]
struct GaugeCounts {
    connected: u32,
    stale: u32,
    disconnected: u32,
    left: u32,
    unhealthy: u32,
    blocked_groups: u32,
    expiring_certificates: u32,
    websocket_sessions: u32,
    http_sessions: u32,
    /// Indexed by [`ConfigState`]. Like `unhealthy` and `config_not_applied`, it omits disconnected agents.
    by_config_state: [u32; ConfigState::ALL.len()],
    config_not_applied: u32,
}

/// Updates all sampled gauges, and returns the text of `/metrics`. It lacks the figures of the fleet if they may be stale.
pub(crate) async fn scrape(api: &Api) -> String {
    if tokio::time::timeout(WAIT_MAX, sample_agents(api.clone())).await.is_err() {
        tracing::debug!("a scrape has the previous counts of agents");
    }
    update_gauges(api);
    let text = api.backend.metrics();
    let health = api.backend.health();
    if health.started && health.raft.state == SubsystemState::Ok { text } else { without_fleet_gauges(&text) }
}

/// Removes the samples of [`names::FLEET_GAUGES`]. The recorder cannot delete a series.
fn without_fleet_gauges(text: &str) -> String {
    let is_of_fleet =
        |line: &str| line.split(['{', ' ']).next().is_some_and(|name| names::FLEET_GAUGES.contains(&name));
    text.split_inclusive('\n').filter(|line| !is_of_fleet(line)).collect()
}

/// Counts the agents, unless that was done too recently. A scan that has begun goes on if the future is dropped.
async fn sample_agents(api: Api) {
    let mut next_at = Arc::clone(&api.state::<Sampler>().0).lock_owned().await;
    let began_at = api.backend.now().boot_time;
    if began_at < *next_at {
        return;
    }
    let scan = blocking(move || {
        set_agent_gauges(&count_fleet(&api));
        let ended_at = api.backend.now().boot_time;
        *next_at = ended_at + (ended_at.ms_since(began_at) * (TIME_DIVISOR - 1)).min(REUSE_MS_MAX);
    });
    if let Err(problem) = scan.await {
        tracing::error!(?problem, "cannot count the agents");
    }
}

fn update_gauges(api: &Api) {
    let status = api.backend.status();
    let is_leader = status.leader == Some(status.node);
    metrics::gauge!(names::RAFT_TERM).set(to_gauge(status.term));
    metrics::gauge!(names::RAFT_LEADER).set(f64::from(u8::from(is_leader)));
    metrics::gauge!(names::RAFT_LAST_LOG_INDEX).set(to_gauge(status.last_log_index));
    metrics::gauge!(names::RAFT_APPLIED_INDEX).set(to_gauge(status.applied_index));
    set_replication_lag(&status);
    // A metric series cannot be deleted, so reset the lag of removed nodes. Otherwise, the last value would remain.
    for (peer, _) in api.backend.view().fleet.removed_peers() {
        metrics::gauge!(names::RAFT_REPLICATION_LAG, "peer" => peer.0.to_string()).set(0.0);
    }
    metrics::gauge!(names::BUILD_INFO, "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    set_cluster_gauges(api);
    metrics::gauge!(names::MAX_CONNECTIONS).set(f64::from(api.settings.max_connections));
    if let Some(backup) = BackupAge::of(api) {
        metrics::gauge!(names::BACKUP_AGE).set(backup.age);
        metrics::gauge!(names::BACKUP_AGE_MAX).set(backup.max);
    }
    let health = api.backend.health();
    for (subsystem, state) in
        [("raft", &health.raft), ("storage", &health.storage), ("history", &health.history), ("opamp", &health.opamp)]
    {
        metrics::gauge!(names::HEALTH_STATE, "subsystem" => subsystem).set(severity(state));
    }
    incidents::set_gauges(api);
    set_rollout_gauges(&api.backend.view().fleet);
    set_request_gauges(&api.backend.view().fleet, api.deadline_time());
    notifications::health::set_gauges(&api.backend.view().fleet, api.backend.now().fleet_time);
}

fn set_cluster_gauges(api: &Api) {
    let cluster_id = api.backend.view().fleet.meta().lineage;
    if cluster_id != 0 {
        metrics::gauge!(names::CLUSTER_INFO, "cluster_id" => format!("{cluster_id:032x}")).set(1.0);
    }
    let clock = api.backend.clock_status();
    let offset = Duration::from_millis(clock.machine_ahead_ms.unsigned_abs()).as_secs_f64();
    metrics::gauge!(names::CLOCK_OFFSET).set(if clock.machine_ahead_ms < 0 { -offset } else { offset });
    metrics::gauge!(names::CLOCK_IN_DOUBT).set(f64::from(u8::from(clock.is_in_doubt())));
}

fn set_rollout_gauges(fleet: &Fleet) {
    let mut counts = BTreeMap::from_iter(RolloutState::ALL.iter().map(|state| (state.clone(), 0_u32)));
    for record in fleet.rollouts(None) {
        *counts.entry(phase::state(record)).or_default() += 1;
    }
    for (state, count) in counts {
        metrics::gauge!(names::ROLLOUTS, "state" => state.to_string()).set(count);
    }
}

fn set_request_gauges(fleet: &Fleet, now: DeadlineTime) {
    for state in ChangeRequestState::ALL {
        let count = fleet.change_requests(None).filter(|request| state_name(request.ending(now)) == *state).count();
        metrics::gauge!(names::CHANGE_REQUESTS, "state" => state.to_string()).set(to_gauge(count as u64));
    }
    let age_ms =
        fleet.open_requests(now).next().map_or(0, |oldest| (now + REQUEST_OPEN_MS).ms_since(oldest.expires_at));
    metrics::gauge!(names::CHANGE_REQUEST_AGE).set(Duration::from_millis(age_ms));
}

/// Sets the replication lag gauges. Followers report zero, which clears the values from when they were the leader.
fn set_replication_lag(status: &RaftStatus) {
    let members = status.voters.iter().chain(&status.learners);
    for peer in members.filter(|peer| **peer != status.node) {
        let confirmed = status.matched.iter().find(|(node, _)| node == peer);
        let lag = confirmed.map_or(0, |(_, index)| status.last_log_index.saturating_sub(*index));
        metrics::gauge!(names::RAFT_REPLICATION_LAG, "peer" => peer.0.to_string()).set(to_gauge(lag));
    }
}

fn count_fleet(api: &Api) -> GaugeCounts {
    let local_node = api.backend.status().node;
    let view = api.backend.view();
    let presenter = AgentPresenter::new(api, &view);
    let fleet = &view.fleet;
    // Count only groups whose assigned revision is blocked. A withdrawn or replaced revision needs no attention.
    let blocked_groups = fleet.groups(None).filter(|group| fleet.blocked_assignment(group).is_some());
    let mut counts = GaugeCounts {
        blocked_groups: u32::try_from(blocked_groups.count()).unwrap_or(u32::MAX),
        ..GaugeCounts::default()
    };
    let soon = api.backend.now().wall_time + api.settings.certificate_lifetime_ms / 4;
    for record in fleet.agent_records(None) {
        count_agent(&mut counts, record, &presenter, fleet, local_node);
        let expires_at = fleet
            .credential(record.uid)
            .filter(|credential| credential.revoked_at.is_none())
            .and_then(|credential| credential.expires_at);
        // A host that is switched off renews its certificate when it starts.
        let is_expiring = expires_at.is_some_and(|at| at < soon) && fleet.valid_session(record).is_some();
        counts.expiring_certificates += u32::from(is_expiring);
    }
    counts
}

/// Adds one agent to `counts`. Its session counts only if `local_node` holds it.
fn count_agent(
    counts: &mut GaugeCounts,
    record: &AgentRecord,
    presenter: &AgentPresenter<'_>,
    fleet: &Fleet,
    local_node: NodeId,
) {
    let session = fleet.valid_session(record).filter(|session| session.node == local_node);
    match session.map(|session| session.transport) {
        Some(Transport::WebSocket) => counts.websocket_sessions += 1,
        Some(Transport::Http) => counts.http_sessions += 1,
        None => {}
    }
    if !record.is_described() {
        return;
    }
    let state = presenter.state(record);
    match state {
        AgentState::Connected => counts.connected += 1,
        AgentState::Stale => counts.stale += 1,
        AgentState::Disconnected if record.has_left() => counts.left += 1,
        AgentState::Disconnected => counts.disconnected += 1,
    }
    if state == AgentState::Disconnected {
        return;
    }
    if record.health.as_ref().is_some_and(|health| !health.healthy) {
        counts.unhealthy += 1;
    }
    let desired = fleet.desired(record);
    let reason = config_condition(record, &desired, state);
    let keeps_withdrawn = is_stranded(record, &desired, fleet) || runs_expired_part(record, &desired);
    counts.by_config_state[reason.state(keeps_withdrawn) as usize] += 1;
    // An agent with nothing to roll back to is not outdated, but its last report is a failure.
    counts.config_not_applied += u32::from(reason.is_outdated() || record.config.status == ConfigStatus::Failed);
}

fn set_agent_gauges(counts: &GaugeCounts) {
    for (state, count) in [
        ("connected", counts.connected),
        ("stale", counts.stale),
        ("disconnected", counts.disconnected),
        ("left", counts.left),
    ] {
        metrics::gauge!(names::AGENTS, "state" => state).set(f64::from(count));
    }
    for (transport, count) in [("websocket", counts.websocket_sessions), ("http", counts.http_sessions)] {
        metrics::gauge!(names::ACTIVE_SESSIONS, "transport" => transport).set(f64::from(count));
    }
    for (state, count) in ConfigState::ALL.iter().zip(counts.by_config_state) {
        metrics::gauge!(names::AGENTS_CONFIG, "state" => state.as_str()).set(f64::from(count));
    }
    metrics::gauge!(names::AGENTS_CONFIG_NOT_APPLIED).set(f64::from(counts.config_not_applied));
    metrics::gauge!(names::CERTIFICATES_EXPIRING).set(f64::from(counts.expiring_certificates));
    metrics::gauge!(names::AGENTS_UNHEALTHY).set(f64::from(counts.unhealthy));
    metrics::gauge!(names::GROUPS_BLOCKED).set(f64::from(counts.blocked_groups));
}

/// Returns the gauge value for the health of a subsystem.
fn severity(subsystem: &SubsystemHealth) -> f64 {
    match subsystem.state {
        SubsystemState::Ok => 0.0,
        SubsystemState::Degraded => 1.0,
        SubsystemState::Failed => 2.0,
    }
}

/// Converts an index or term to a gauge value. Both stay far below 2^53, so no precision is lost.
#[expect(clippy::cast_precision_loss, reason = "gauges are floats, and these numbers stay below 2^53")]
fn to_gauge(number: u64) -> f64 {
    number as f64
}

#[cfg(test)]
mod tests {
    use ampora_fleet::records::ReleaseReason;
    use metrics_exporter_prometheus::PrometheusBuilder;
    use serde_json::json;

    use super::*;
    use crate::testing::TestApp;

    #[tokio::test]
    async fn agents_are_counted_by_the_state_of_their_configuration() {
        let app = TestApp::new();
        let [applied, failed, _applying, lost] = [1, 2, 3, 4].map(|number| app.add_agent(number, &[("env", "prod")]));
        app.add_agent(5, &[]);
        let version = app.upload_version("edge", "a: 1\n").await;
        let group = json!({"selector": "env=prod", "configuration": {"name": "edge"}, "plan": "all-at-once"});
        app.set_group("prod", group).await;
        let hash = version["hash"].as_str().unwrap();
        app.report_config(applied, hash, ConfigStatus::Applied, "");
        app.report_config(failed, hash, ConfigStatus::Failed, "unknown exporter");
        app.release(lost, ReleaseReason::Lost);

        let recorder = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, || set_agent_gauges(&count_fleet(&app.api)));
        let text = recorder.handle().render();
        for (state, count) in [("failed", 1), ("blocked", 0), ("updating", 1), ("up_to_date", 1), ("unmanaged", 1)] {
            assert!(text.contains(&format!("ampora_agents_config{{state=\"{state}\"}} {count}\n")), "{state}: {text}");
        }
        assert!(text.contains("ampora_agents_config_not_applied 2\n"), "{text}");
    }

    #[tokio::test]
    async fn a_scrape_does_not_wait_for_a_long_scan() {
        let app = TestApp::new();
        let _long_scan = Arc::clone(&app.api.state::<Sampler>().0).lock_owned().await;
        let scrape = app.request(http::Method::GET, "/metrics").send();
        assert_eq!(tokio::time::timeout(10 * WAIT_MAX, scrape).await.unwrap().status, 200);
    }
}
