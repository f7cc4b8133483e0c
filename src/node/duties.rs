//! Starts the background tasks: the tasks that run on every node, and the singleton tasks. A singleton task is a task
//! that runs only on the node that holds its lease.

use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow;
use ampora_agents::identity::revocation;
use ampora_agents::node::LocalNode;
use ampora_agents::offers::delivery;
use ampora_agents::ownership::{reconcile, renewal, shedding, timers};
use ampora_agents::reports::{batches, body_nodes, sweep};
use ampora_agents::server::AgentServer;
use ampora_agents::sessions::silence;
use ampora_base::config::Config;
use ampora_base::tasks::{TaskName, Tasks};
use ampora_duties::backup::BackupTask;
use ampora_duties::leases::{self, LeaseGuard};
use ampora_duties::retention::exported::ExportProgress;
use ampora_duties::retention::{audit, fleet, postgres, tokens};
use ampora_duties::{deliveries, export, incidents, latest_state, notifications, rebalancing, rollout, samples};
use ampora_history::postgres::PostgresHandle;
use ampora_notifications::Sender;
use ampora_storage::store::Store;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::history::HistoryParts;
use super::listeners::ListenerCertificates;
use super::test_panics;

/// Starts all background tasks. Returns the task group that contains the singleton tasks, because a drain stops that
/// group first.
pub(super) fn start(
    config: &Config,
    server: &Arc<AgentServer>,
    history: &HistoryParts,
    background: &Tasks,
    opamp_runtime: &Handle,
    raft_runtime: &Handle,
) -> Tasks {
    start_session_tasks(server, background);
    if let Some(packages) = server.offers.package_store.get() {
        let packages = packages.clone();
        background.spawn_restarting(TaskName::PackageSync, move |stop| packages.clone().drive(stop));
    }
    // These tasks stop last, because the node must keep its liveness lease until its last proposals are committed.
    let final_tasks = &server.node.tasks;
    let renewing = renewal::drive(server.owner.clone(), Handle::current(), final_tasks.stopping());
    final_tasks.spawn_critical_on(raft_runtime, "lease renewal", renewing);
    // This task shares a runtime with the sockets, so the busier they are, the larger and cheaper its batches become.
    let batching = batches::drive(server.reports.clone(), final_tasks.stopping());
    let batching = test_panics::on_trigger("panic-in-batches", batching);
    final_tasks.spawn_critical_on(opamp_runtime, "session batches", batching);
    // The drain waits for this task, which saves the series of the data flow when it stops.
    let flow = server.flow.clone();
    let data_dir = config.node.data_dir.clone();
    final_tasks.spawn_restarting(TaskName::Flow, move |stop| flow::drive(flow.clone(), data_dir.clone(), stop));
    let gaps = history.queue.gaps();
    let consensus = server.node.consensus.clone();
    final_tasks.spawn_restarting(TaskName::HistoryGaps, move |stop| gaps.clone().drive(consensus.clone(), stop));
    let singletons = background.child_group();
    let export_progress = ExportProgress::new(config.postgres.url.is_some());
    start_cluster_tasks(config, server, &export_progress, &singletons);
    if let Some(database) = &history.postgres {
        start_postgres_tasks(config, &server.node, database, &export_progress, &singletons);
    }
    singletons
}

/// Starts the tasks that maintain the sessions of this node's agents.
fn start_session_tasks(server: &Arc<AgentServer>, tasks: &Tasks) {
    // A task that restarts after a panic may have lost changes or timers, so the first three tasks begin with a check
    // of all agents.
    spawn_for(server, tasks, TaskName::Reconciler, |server, stop| {
        server.node.changes.check_all();
        reconcile::drive(server.owner.clone(), stop)
    });
    spawn_for(server, tasks, TaskName::SessionTimers, |server, stop| {
        server.node.changes.check_all();
        timers::drive(server.owner.clone(), stop)
    });
    spawn_for(server, tasks, TaskName::DeliveryHandover, |server, stop| {
        server.node.changes.check_all();
        delivery::drive_deliveries(server.offers.clone(), stop)
    });
    spawn_for(server, tasks, TaskName::DeliveryMarks, |server, stop| {
        delivery::drive_marks(server.offers.clone(), stop)
    });
    spawn_for(server, tasks, TaskName::Silence, |server, stop| silence::drive(server.sessions.clone(), stop));
    spawn_for(server, tasks, TaskName::Shedding, |server, stop| shedding::drive(server.sessions.clone(), stop));
    spawn_for(server, tasks, TaskName::Revocation, |server, stop| revocation::drive(server.identities.clone(), stop));
    spawn_for(server, tasks, TaskName::BodyCollection, |server, stop| body_nodes::drive(server.reports.clone(), stop));
    spawn_for(server, tasks, TaskName::BodySweep, |server, stop| sweep::drive(server.reports.clone(), stop));
}

/// Starts a restarting task that takes its state from `server`.
fn spawn_for<F>(
    server: &Arc<AgentServer>,
    tasks: &Tasks,
    name: TaskName,
    start: impl Fn(&AgentServer, CancellationToken) -> F + Send + 'static,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let server = Arc::clone(server);
    tasks.spawn_restarting(name, move |stop| start(&server, stop));
}

/// Starts the tasks that read through the API: they choose the taps for samples, rebalance agents, and detect
/// incidents. The drain waits for incident detection, because it saves a file.
pub(super) fn start_api_tasks(
    config: &Config,
    server: &Arc<AgentServer>,
    api: ampora_api::Api,
    certificates: ListenerCertificates,
) {
    let tasks = &server.node.tasks;
    let samples_api = api.clone();
    spawn_for(server, tasks, TaskName::Samples, move |server, stop| {
        samples::watch(server.flow.clone(), samples_api.clone(), stop)
    });
    let percent_per_minute = config.opamp.rebalance_percent_per_minute;
    if percent_per_minute > 0 {
        let server = Arc::clone(server);
        let api = api.clone();
        tasks.spawn_restarting(TaskName::Rebalancing, move |stop| {
            let certificates = certificates.clone();
            let clock = Arc::clone(&server.node.clock);
            let is_valid = move || certificates.is_valid_for_agents(clock.wall_time());
            rebalancing::drive(Arc::clone(&server), index_source(api.clone()), percent_per_minute, is_valid, stop)
        });
    }
    let data_dir = config.node.data_dir.clone();
    spawn_for(server, tasks, TaskName::IncidentDetection, move |server, stop| {
        incidents::watch(server.flow.clone(), index_source(api.clone()), data_dir.clone(), stop)
    });
}

fn index_source(api: ampora_api::Api) -> incidents::IndexSource {
    Box::new(move || Box::pin(api.clone().index_for_alerts()))
}

/// Starts the `backup` task if backups are scheduled.
pub(super) fn start_backups(config: &Config, server: &Arc<AgentServer>, store: &Store, singletons: &Tasks) {
    if config.backup.age_max().is_none() {
        return;
    }
    let task = Arc::new(BackupTask {
        settings: config.backup.clone(),
        data_dir: config.node.data_dir.clone(),
        rows: store.rows(),
    });
    let back_up = move |lease| task.clone().perform(lease);
    leases::spawn(singletons, &server.node, TaskName::Backup, leases::BACKUP, config.dispatch.leader_lease, back_up);
}

/// Starts the singleton tasks that every cluster needs: rollouts, notifications, deliveries and retention.
fn start_cluster_tasks(
    config: &Config,
    server: &Arc<AgentServer>,
    export_progress: &ExportProgress,
    singletons: &Tasks,
) {
    rollout::register_metrics();
    let lock_delay = config.dispatch.leader_lease;
    let node = &server.node;
    let flow = server.flow.clone();
    let roll_out = move |lease| test_panics::on_trigger("panic-in-rollout", rollout::perform(lease, flow.clone()));
    leases::spawn(singletons, node, TaskName::Rollout, leases::ROLLOUT, lock_delay, roll_out);
    // A duplicate notification is harmless, so the next holder of this lease starts without a lock delay. It may have
    // to report that the previous holder is down.
    let sender = Sender::new(config);
    let flow = server.flow.clone();
    let notify = move |lease| notifications::perform(lease, sender.clone(), flow.clone());
    leases::spawn(singletons, node, TaskName::Notifications, leases::NOTIFICATIONS, Duration::ZERO, notify);
    leases::spawn(singletons, node, TaskName::Deliveries, leases::DELIVERIES, lock_delay, deliveries::perform);
    let rules = fleet::RetentionRules::new(config.agents.forget_after, config.dispatch.ownership_ttl);
    let audit_days = config.audit.retention_days;
    let history = server.reports.history.clone();
    let export_progress = export_progress.clone();
    let retain = move |lease: LeaseGuard| {
        let history = history.clone();
        let export_progress = export_progress.clone();
        async move {
            tokio::join!(
                fleet::perform(lease.clone(), history, rules, export_progress.clone()),
                audit::perform(lease.clone(), audit_days, export_progress),
                tokens::perform(lease),
            );
        }
    };
    leases::spawn(singletons, node, TaskName::Retention, leases::RETENTION, lock_delay, retain);
}

/// Starts the singleton tasks of a cluster that stores history in Postgres.
fn start_postgres_tasks(
    config: &Config,
    node: &Arc<LocalNode>,
    database: &PostgresHandle,
    export_progress: &ExportProgress,
    singletons: &Tasks,
) {
    let lock_delay = config.dispatch.leader_lease;
    let export_database = database.clone();
    let export = move |lease: LeaseGuard| {
        let database = export_database.clone();
        async move {
            tokio::join!(export::perform(lease.clone(), database.clone()), latest_state::perform(lease, database));
        }
    };
    leases::spawn(singletons, node, TaskName::HistoryExport, leases::HISTORY_EXPORT, lock_delay, export);
    let days = postgres::RetentionDays { history: config.history.retention_days, audit: config.audit.retention_days };
    let retention_database = database.clone();
    let retention = move |lease| postgres::perform(lease, retention_database.clone(), days);
    leases::spawn(singletons, node, TaskName::HistoryRetention, leases::HISTORY_RETENTION, lock_delay, retention);
    let export_progress = export_progress.clone();
    let consensus = node.consensus.clone();
    let database = database.clone();
    singletons.spawn_restarting(TaskName::ExportCursors, move |stop| {
        export_progress.clone().poll_cursors(consensus.clone(), database.clone(), stop)
    });
}
