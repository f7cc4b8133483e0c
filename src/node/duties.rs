//! Starts the background tasks: the tasks that run on every node, and the duties. A duty is a task that runs only on
//! the node that holds its lease.

use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow;
use ampora_agents::identity::revocation;
use ampora_agents::node::{LocalNode, wall_time};
use ampora_agents::offers::delivery;
use ampora_agents::ownership::{reconcile, renewal, timers};
use ampora_agents::reports::{batches, body_nodes, sweep};
use ampora_agents::server::AgentServer;
use ampora_agents::sessions::silence;
use ampora_base::config::Config;
use ampora_base::tasks::Tasks;
use ampora_duties::backup::BackupDuty;
use ampora_duties::leases::{self, LeaseGuard};
use ampora_duties::retention::exported::ExportProgress;
use ampora_duties::retention::{audit, fleet, postgres, tokens};
use ampora_duties::{deliveries, export, incidents, notifications, rollout, samples};
use ampora_history::postgres::PostgresHandle;
use ampora_notifications::Sender;
use ampora_storage::store::Store;
use tokio::runtime::Handle;

use super::history::HistoryParts;

/// Starts all background tasks. Returns the task group that contains the duties, because a drain stops that group
/// first.
pub(super) fn start(
    config: &Config,
    server: &Arc<AgentServer>,
    history: &HistoryParts,
    background: &Tasks,
    opamp_runtime: &Handle,
    raft_runtime: &Handle,
) -> Tasks {
    background.spawn(reconcile::drive(server.owner.clone(), background.stopping()));
    background.spawn(timers::drive(server.owner.clone(), background.stopping()));
    background.spawn(silence::drive(server.sessions.clone(), background.stopping()));
    background.spawn(revocation::drive(server.identities.clone(), background.stopping()));
    background.spawn(body_nodes::drive(server.reports.clone(), background.stopping()));
    background.spawn(sweep::drive(server.reports.clone(), background.stopping()));
    background.spawn(delivery::drive_deliveries(server.offers.clone(), background.stopping()));
    background.spawn(delivery::drive_marks(server.offers.clone(), background.stopping()));
    background.spawn(wall_time::drive(server.node.clone(), background.stopping()));
    if let Some(packages) = server.offers.package_store.get() {
        background.spawn(packages.clone().drive(background.stopping()));
    }
    // These tasks stop last, because the node must keep its liveness lease until its last proposals are committed.
    let final_tasks = &server.node.tasks;
    final_tasks.spawn_on(raft_runtime, renewal::drive(server.owner.clone(), Handle::current(), final_tasks.stopping()));
    // This task takes turns with the sockets, so the busier they are, the larger and cheaper its batches become.
    final_tasks.spawn_on(opamp_runtime, batches::drive(server.reports.clone(), final_tasks.stopping()));
    // The drain waits for this task, which saves the series of the data flow when it stops.
    final_tasks.spawn(flow::drive(server.flow.clone(), config.node.data_dir.clone(), final_tasks.stopping()));
    server.node.changes.check_all();
    let duties = background.child_group();
    let export_progress = ExportProgress::new(config.postgres.url.is_some());
    start_cluster_duties(config, server, &export_progress, &duties);
    if let Some(database) = &history.postgres {
        start_postgres_duties(config, &server.node, database, &export_progress, &duties);
    }
    duties
}

/// Starts the tasks that read through the API: the choice of taps, and the search for alerts. The drain waits for
/// that search, because it saves a file.
pub(super) fn start_watching(config: &Config, server: &AgentServer, api: ampora_api::Api) {
    let (tasks, data_dir) = (&server.node.tasks, config.node.data_dir.clone());
    tasks.spawn(samples::watch(server.flow.clone(), api.clone(), tasks.stopping()));
    let index: incidents::IndexSource = Box::new(move || Box::pin(api.clone().index_for_alerts()));
    tasks.spawn(incidents::watch(server.flow.clone(), index, data_dir, tasks.stopping()));
}

/// Starts the `backup` duty if backups are scheduled.
pub(super) fn start_backups(config: &Config, server: &Arc<AgentServer>, store: &Store, duties: &Tasks) {
    if config.backup.age_max().is_none() {
        return;
    }
    let duty = Arc::new(BackupDuty {
        settings: config.backup.clone(),
        data_dir: config.node.data_dir.clone(),
        rows: store.rows(),
    });
    duties.spawn(leases::hold(
        server.node.clone(),
        leases::BACKUP,
        config.dispatch.leader_lease,
        duties.stopping(),
        move |lease| duty.clone().perform(lease),
    ));
}

/// Starts the duties that every cluster needs: rollouts, notifications, deliveries and retention.
fn start_cluster_duties(config: &Config, server: &Arc<AgentServer>, export_progress: &ExportProgress, duties: &Tasks) {
    rollout::register_metrics();
    let lock_delay = config.dispatch.leader_lease;
    let (node, flow) = (&server.node, server.flow.clone());
    let roll_out = move |lease| rollout::perform(lease, flow.clone());
    duties.spawn(leases::hold(node.clone(), leases::ROLLOUT, lock_delay, duties.stopping(), roll_out));
    // A repeated message is harmless, so the next holder need not wait. It may have to report the loss of the last one.
    let (sender, flow) = (Sender::new(config), server.flow.clone());
    let notify = move |lease| notifications::perform(lease, sender.clone(), flow.clone());
    duties.spawn(leases::hold(node.clone(), leases::NOTIFICATIONS, Duration::ZERO, duties.stopping(), notify));
    duties.spawn(leases::hold(node.clone(), leases::DELIVERIES, lock_delay, duties.stopping(), deliveries::perform));
    let rules = fleet::RetentionRules::new(config.agents.forget_after, config.dispatch.ownership_ttl);
    let audit_days = config.audit.retention_days;
    let (history, export_progress) = (server.reports.history.clone(), export_progress.clone());
    let retain = move |lease: LeaseGuard| {
        let (history, export_progress) = (history.clone(), export_progress.clone());
        async move {
            tokio::join!(
                fleet::perform(lease.clone(), history, rules, export_progress.clone()),
                audit::perform(lease.clone(), audit_days, export_progress),
                tokens::perform(lease),
            );
        }
    };
    duties.spawn(leases::hold(node.clone(), leases::RETENTION, lock_delay, duties.stopping(), retain));
}

/// Starts the duties of a cluster that stores history in Postgres.
fn start_postgres_duties(
    config: &Config,
    node: &Arc<LocalNode>,
    database: &PostgresHandle,
    export_progress: &ExportProgress,
    duties: &Tasks,
) {
    let lock_delay = config.dispatch.leader_lease;
    let export_database = database.clone();
    let export = move |lease| export::perform(lease, export_database.clone());
    duties.spawn(leases::hold(node.clone(), leases::HISTORY_EXPORT, lock_delay, duties.stopping(), export));
    let days = postgres::RetentionDays { history: config.history.retention_days, audit: config.audit.retention_days };
    let retention_database = database.clone();
    let retention = move |lease| postgres::perform(lease, retention_database.clone(), days);
    duties.spawn(leases::hold(node.clone(), leases::HISTORY_RETENTION, lock_delay, duties.stopping(), retention));
    duties.spawn(export_progress.clone().poll_cursors(node.consensus.clone(), database.clone(), duties.stopping()));
}
