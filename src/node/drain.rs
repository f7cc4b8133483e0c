//! Graceful shutdown: hands over leadership and leases, then closes listeners and sessions. The
//! node remains a member.
//!
//! `node.drain_seconds` limits the drain, and a second signal ends it immediately.

use std::sync::Arc;
use std::time::Duration;

use ampora_agents::ownership::transitions;
use ampora_agents::server::AgentServer;
use ampora_agents::sessions::agent::POLLS;
use ampora_base::config::Config;
use ampora_cluster::origin;
use ampora_fleet::proposal::{DrainNode, LeaveNode};
use ampora_fleet::records::{ReleaseReason, Transport};
use ampora_raft::{Consensus, MemberStep};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::backend::NodeBackend;
use super::run::NodeTasks;

/// The share of the drain time that is allowed for closing sockets. The remainder is for the last writes to the Raft
/// log.
const SOCKET_TIME_SHARE: f64 = 0.8;

/// The time limit for exporting the last events to Postgres.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between checks of whether this node was removed from its cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The reason why a node stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShutdownReason {
    /// The process received SIGTERM or SIGINT.
    Signal,
    /// The node has joined another cluster.
    Moved,
    /// The node was removed from its cluster.
    Removed,
    /// The node's replicated state differs from the leader's.
    Diverged,
}

/// Waits for SIGTERM, SIGINT or another reason to stop, then drains the node.
pub(super) async fn wait_and_drain(
    config: &Config,
    server: &Arc<AgentServer>,
    backend: &Arc<NodeBackend>,
    tasks: NodeTasks,
    removal_notice: impl Future<Output = ()>,
    mut signals: Signals,
) -> ShutdownReason {
    let _stop_export = tasks.export.stopping().drop_guard();
    notify_systemd(&[sd_notify::NotifyState::Ready]);
    let (reason, signal_name) = tokio::select! {
        signal_name = signals.wait() => (ShutdownReason::Signal, signal_name),
        () = backend.wait_for_move() => (ShutdownReason::Moved, "none: the node joins another cluster"),
        () = removal_notice => (ShutdownReason::Removed, "none: the node was removed from its cluster"),
        () = wait_for_divergence(&server.node.consensus) => (ShutdownReason::Diverged, "none: the node rebuilds its state from the leader"),
        () = wait_for_removal(server) => (ShutdownReason::Removed, "none: the node was removed from its cluster"),
    };
    notify_systemd(&[sd_notify::NotifyState::Stopping]);
    tracing::info!(signal = signal_name, drain_seconds = config.node.drain.as_secs(), "stopping");
    backend.set_draining();
    tokio::select! {
        () = drain(config.node.drain, server, tasks, reason) => {}
        signal_name = signals.wait() => {
            tracing::warn!(signal = signal_name, "stopping at once: a second signal came");
        }
    }
    reason
}

/// Waits until the replicated state records that this node was removed.
async fn wait_for_removal(server: &AgentServer) {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    loop {
        tick.tick().await;
        if server.node.consensus.view().fleet.is_removed(server.node.id) {
            tracing::error!("this node was removed from its cluster: it stops serving");
            return;
        }
    }
}

/// Waits until this node's replicated state differs from the leader's at the same log index.
pub(super) async fn wait_for_divergence(consensus: &Consensus) {
    let index = consensus.wait_for_divergence().await;
    tracing::error!(
        index,
        "the fleet of this node differs from the leader's at the same index of the log: it \
         stops serving and rebuilds its state from the leader"
    );
}

/// Stops the tasks of the node in order, each within a part of `time_limit`.
async fn drain(time_limit: Duration, server: &AgentServer, tasks: NodeTasks, reason: ShutdownReason) {
    // A removed node is treated like a standalone node, because it cannot propose anything.
    let has_no_peers = server.node.liveness.is_alone() || reason == ShutdownReason::Removed;
    tasks.singletons.stop();
    if !has_no_peers && tokio::time::timeout(time_limit / 4, hand_over(server)).await.is_err() {
        tracing::warn!("leadership and leases could not be handed over in time");
    }
    tasks.opamp.stop();
    let began_at = server.node.clock.boot_time();
    let socket_time = time_limit.mul_f64(SOCKET_TIME_SHARE);
    if !tasks.opamp.finished(socket_time).await {
        tracing::warn!(left = tasks.opamp.running_count(), "sockets did not close in time");
    }
    // Polling agents have no socket to close, so their sessions are ended here.
    for uid in server.sessions.registry.uids() {
        if server.sessions.registry.transport(uid) == Some(Transport::Http)
            && let Some(agent) = server.sessions.registry.get(uid)
        {
            transitions::leave(&server.owner, &agent, POLLS, ReleaseReason::Drained);
        }
    }
    tasks.admin.stop();
    tasks.background.stop();
    let step_time = time_limit.saturating_sub(socket_time) / 2;
    tasks.admin.finished(step_time).await;
    tasks.batches.stop();
    if !tasks.batches.finished(step_time).await {
        tracing::warn!("the last sessions could not be released in time");
    }
    // No more agent events can occur.
    server.reports.history.close();
    // The history gets half of `step_time`, plus half of any time that closing the sockets did not use.
    let used = Duration::from_millis(server.node.clock.boot_time().ms_since(began_at));
    let unused = socket_time.saturating_sub(used);
    let writing_history = tokio::time::timeout((step_time + unused) / 2, async {
        server.reports.history.wait_for_writer().await;
        tasks.export.finished(EXPORT_TIMEOUT).await
    });
    let leaving = async { has_no_peers || tokio::time::timeout(step_time / 2, leave(server)).await.is_ok() };
    let (history_result, has_left) = tokio::join!(writing_history, leaving);
    if history_result != Ok(true) {
        tracing::warn!("the last history events could not be written in time");
    }
    if !has_left {
        tracing::warn!("the shutdown of this node could not be recorded in the cluster");
    }
}

/// Releases the leases of singleton tasks and transfers leadership. Sessions stay valid until they are closed.
async fn hand_over(server: &AgentServer) {
    let node = server.node.id;
    let epoch = server.node.liveness.epoch();
    let drain = DrainNode { node, epoch };
    let origin = origin::of_node(node);
    if let Err(error) = server.node.consensus.propose(origin, drain).await {
        tracing::warn!(%error, "the leases of this node were not released");
    }
    if server.node.consensus.status().leader == Some(node)
        && let Err(error) = server.node.consensus.change_membership(MemberStep::TransferLeadership(None)).await
    {
        tracing::warn!(%error, "leadership was not handed over");
    }
}

/// Ends this node's registration (its epoch), so that peers need not wait for its liveness lease to expire.
async fn leave(server: &AgentServer) {
    let node = server.node.id;
    let epoch = server.node.liveness.epoch();
    let leave = LeaveNode { node, epoch };
    let origin = origin::of_node(node);
    if let Err(error) = server.node.consensus.propose(origin, leave).await {
        tracing::warn!(%error, "the shutdown of this node could not be recorded in the cluster");
    }
}

/// The signals that stop the node. SIGHUP is handled elsewhere.
pub(super) struct Signals {
    terminate: Option<Signal>,
    interrupt: Option<Signal>,
}

impl Signals {
    /// Installs the handlers. Signals that arrive before they are awaited are not lost.
    pub(super) fn listen() -> Self {
        let listen =
            |kind| signal(kind).inspect_err(|error| tracing::error!(%error, "cannot listen for a signal")).ok();
        Self { terminate: listen(SignalKind::terminate()), interrupt: listen(SignalKind::interrupt()) }
    }

    /// Waits for a signal and returns its name.
    async fn wait(&mut self) -> &'static str {
        tokio::select! {
            () = next_signal(&mut self.terminate) => "SIGTERM",
            () = next_signal(&mut self.interrupt) => "SIGINT",
        }
    }
}

async fn next_signal(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => {
            signal.recv().await;
        }
        None => std::future::pending().await,
    }
}

/// Notifies systemd if `NOTIFY_SOCKET` is set.
fn notify_systemd(states: &[sd_notify::NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::debug!(%error, "systemd could not be notified");
    }
}
