//! Records which task is running, so that the panic hook can name it and decide whether the node must stop.

use std::panic::{AssertUnwindSafe, catch_unwind};

tokio::task_local! {
    pub(super) static SCOPE: PanicScope;
}

/// A task whose panic the node survives. The names are the values of the label `task` in metrics and logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum TaskName {
    Backup,
    /// Drops the backups that wait for a download once they have expired.
    BackupSweep,
    /// Copies the large reports (*bodies*) of agents to the node that serves those agents.
    BodyCollection,
    /// Deletes the stored reports that no agent record refers to.
    BodySweep,
    CertificateReload,
    CommitMark,
    /// Advances dispatches and their deliveries, on one node of the cluster.
    Deliveries,
    /// Hands queued deliveries to the agent sessions of this node.
    DeliveryHandover,
    /// Proposes changes of the state of deliveries to the Raft log.
    DeliveryMarks,
    EventPublisher,
    /// Polls how far the export to Postgres has advanced.
    ExportCursors,
    Flow,
    HistoryExport,
    /// Records lost events of agents in the replicated state.
    HistoryGaps,
    HistoryRetention,
    HistoryWriter,
    IncidentDetection,
    /// Tracks whether this node lags behind the committed Raft log.
    LagWatch,
    Membership,
    MemoryWatch,
    MetricsUpkeep,
    Notifications,
    PackageSync,
    PeerSync,
    PostgresWatch,
    QuorumWatch,
    /// Asks agents to reconnect while this node has more than its share of them.
    Rebalancing,
    /// Updates the desired configuration of this node's agents when the replicated state changes.
    Reconciler,
    /// Calls one region periodically, to detect outages.
    RegionContact,
    /// Starts contacting new regions and stops contacting removed ones.
    RegionSync,
    /// Finds the cluster members whose addresses have changed.
    Rendezvous,
    Retention,
    /// Disconnects the agents whose token or credential is no longer valid.
    Revocation,
    Rollout,
    Samples,
    SecretsKey,
    SessionTimers,
    /// Closes the sockets of agents while this node has no lease.
    Shedding,
    /// One connection, request or job.
    ShortLived,
    /// Records when an agent stops sending heartbeats, and when it resumes.
    Silence,
    /// Exports agent events from the history files of this node to Postgres.
    SpoolExport,
}

/// The node's reaction to a panic in the running code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PanicScope {
    /// The node must stop. The name is for the log.
    Critical(&'static str),
    /// The panic is reported, and the node keeps running.
    Recoverable(TaskName),
}

impl PanicScope {
    /// Returns `None` in a thread or task that was not started through [`super::Tasks`].
    pub fn current() -> Option<Self> {
        SCOPE.try_with(|scope| *scope).ok()
    }
}

/// Runs `work` so that a panic in it stops the node, whichever task calls this function.
pub fn critical<T>(name: &'static str, work: impl FnOnce() -> T) -> T {
    SCOPE.sync_scope(PanicScope::Critical(name), work)
}

/// Runs `work` so that a panic in it is reported, but spares the calling task. Returns `None` after a panic. The caller
/// must then discard whatever `work` may have changed in part.
pub fn isolate<T>(name: TaskName, work: impl FnOnce() -> T) -> Option<T> {
    SCOPE.sync_scope(PanicScope::Recoverable(name), || catch_unwind(AssertUnwindSafe(work)).ok())
}
