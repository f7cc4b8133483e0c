//! Records in the replicated log when an agent of this node stops sending heartbeats, and when it resumes.
//!
//! Heartbeats never reach the replicated log. Without this record, only the owner would know that an agent is stale.

use std::sync::Arc;
use std::time::Duration;

use ampora_cluster::origin;
use ampora_fleet::proposal::{NoteSilence, SilenceNote};
use ampora_fleet::records::Silence;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::OPS_MAX;
use ampora_ids::InstanceUid;
use tokio_util::sync::CancellationToken;

use super::Sessions;
use super::registry::{Presence, pause_after_scan};

/// The interval between checks of the agents that are already recorded as silent.
const TICK: Duration = Duration::from_millis(250);
/// The number of times that all agents are checked during one heartbeat window, unless they are very many.
const SWEEPS_PER_WINDOW: u64 = 20;

/// Checks for silent agents periodically until `stop` is cancelled.
pub async fn drive(sessions: Arc<Sessions>, stop: CancellationToken) {
    let sweep_interval = Duration::from_millis(sessions.node.settings.heartbeat_window_ms / SWEEPS_PER_WINDOW);
    let work = async {
        let mut pause = TICK;
        let mut until_sweep = Duration::ZERO;
        loop {
            tokio::time::sleep(pause).await;
            until_sweep = until_sweep.saturating_sub(pause);
            propose_changes(&sessions, until_sweep.is_zero()).await;
            if until_sweep.is_zero() {
                until_sweep = pause_after_scan(sweep_interval, sessions.registry.count());
            }
            pause = pause_after_scan(TICK, sessions.node.consensus.view().fleet.silences().count());
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Proposes a note for each agent whose recorded silence differs from what this node observes. Failed proposals are
/// repeated by a later call.
async fn propose_changes(sessions: &Sessions, check_all_agents: bool) {
    let view = sessions.node.consensus.view();
    let fleet = &view.fleet;
    if !sessions.node.liveness.may_act(sessions.node.clock.boot_time()) {
        return;
    }
    let is_leader = sessions.node.consensus.status().leader == Some(sessions.node.id);
    let mut uids: Vec<_> = fleet.silences().map(|(uid, _)| uid).collect();
    if check_all_agents {
        let now = sessions.node.clock.boot_time();
        let window_ms = sessions.node.settings.heartbeat_window_ms;
        let silent = sessions.registry.find(|state| Presence::of(state, now, window_ms).is_silent(window_ms)).await;
        uids.extend(silent.iter().map(|agent| agent.uid).filter(|uid| fleet.recorded_silence(*uid).is_none()));
    }
    let mut notes = Vec::new();
    for uids in uids.chunks(OPS_MAX) {
        notes.extend(uids.iter().filter_map(|uid| Some((*uid, note_to_propose(sessions, fleet, *uid, is_leader)?))));
        tokio::task::yield_now().await;
    }
    for notes in notes.chunks(OPS_MAX) {
        let proposal = NoteSilence { notes: notes.to_vec() };
        if let Err(error) = sessions.node.consensus.propose(origin::of_node(sessions.node.id), proposal).await {
            tracing::debug!(%error, "cannot report silent agents");
            return;
        }
    }
}

/// Returns the note that this node has to propose for an agent. If a silent agent's session has ended, the leader
/// proposes the note that clears the silence.
fn note_to_propose(sessions: &Sessions, fleet: &Fleet, uid: InstanceUid, is_leader: bool) -> Option<SilenceNote> {
    let window_ms = sessions.node.settings.heartbeat_window_ms;
    let presence = sessions.presence(uid).filter(|presence| presence.connected);
    let silent_presence = presence.filter(|presence| presence.is_silent(window_ms));
    let recorded = fleet.recorded_silence(uid);
    if silent_presence.is_none() && recorded.is_none() {
        return None;
    }
    let session = fleet.agent_record(uid).and_then(|record| fleet.valid_session(record));
    if let Some(outdated) = recorded.filter(|recorded| session.is_none_or(|session| session.fence != recorded.fence)) {
        return is_leader.then_some(SilenceNote::Ended(outdated.fence));
    }
    // A disconnected agent stays recorded as silent until its session is released.
    let fence = session.filter(|session| session.node == sessions.node.id && presence.is_some())?.fence;
    let observed = silent_presence.map(|presence| Silence {
        fence,
        since: presence.seen_at,
        is_long: presence.silent_ms >= window_ms.saturating_mul(2),
    });
    (observed != recorded).then(|| observed.map_or(SilenceNote::Ended(fence), SilenceNote::Silent))
}
