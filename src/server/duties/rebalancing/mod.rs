//! Asks agents to reconnect while this node has more than its share, so that a node that joins or returns gets its own.
//!
//! Every node does this for itself. The load balancer decides where an agent arrives. See
//! `docs/adr/2027-01-02-rebalancing.md`.

mod planner;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow;
use ampora_agents::node::LocalNode;
use ampora_agents::server::AgentServer;
use ampora_agents::sessions::wake::SocketWakeup;
use ampora_api_types::agents::{Condition, ConfigCondition};
use ampora_api_types::flow::FlowState;
use ampora_base::entropy;
use ampora_base::observability::names;
use ampora_base::tasks::heavy;
use ampora_fleet::records::ReleaseReason;
use ampora_ids::InstanceUid;
use ampora_index::index::{AgentIndex, IndexedAgent};
use ampora_rollouts::watch::is_being_judged;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::planner::{Loads, NodeLoad, Planner, ROUNDS_PER_MINUTE, Results};
use crate::incidents::IndexSource;

/// A round closes its sockets in the first half, and leaves the second for their agents to reconnect.
const HALF_ROUND: Duration = Duration::from_secs(30 / ROUNDS_PER_MINUTE as u64);

/// The number of half rounds after which an agent that has not reconnected counts as missing.
const RETURN_CHECKS_MAX: u32 = 12;

/// Rebalances until `stop` is cancelled. `percent_per_minute` is `opamp.rebalance_percent_per_minute`.
/// `is_certificate_valid` tells whether agents could connect to the listener again.
pub async fn drive(
    server: Arc<AgentServer>,
    index: IndexSource,
    percent_per_minute: u32,
    is_certificate_valid: impl Fn() -> bool,
    stop: CancellationToken,
) {
    let mut planner = Planner::new(server.node.id, percent_per_minute);
    let work = async {
        loop {
            if !is_certificate_valid() || run_round(&server, &index, &mut planner).await.is_none() {
                sleep(2 * HALF_ROUND).await;
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Asks some agents to reconnect, and waits for them. Returns `None` at once if there are none to ask.
async fn run_round(server: &Arc<AgentServer>, index: &IndexSource, planner: &mut Planner) -> Option<()> {
    let node = &server.node;
    let (index, _) = index().await?;
    let loads = loads_of(&index);
    let count = planner.next_step(&loads, node.clock.boot_time());
    if count == 0 {
        return None;
    }
    let choosing = heavy({
        let server = Arc::clone(server);
        move || choose(&server, &index, count)
    });
    let chosen = choosing.await.ok().filter(|chosen| !chosen.is_empty())?;
    let pause = HALF_ROUND.div_f64(chosen.len() as f64);
    let mut asked = Vec::new();
    for uid in chosen {
        // A rollout may have begun since the agent was chosen.
        if let Some(socket) = closable_socket(server, uid) {
            socket.rebalance();
            asked.push(uid);
        }
        sleep(pause).await;
    }
    let results = wait_for_return(node, &loads, &asked).await;
    report(results, planner.record(results, node.clock.boot_time()));
    Some(())
}

fn loads_of(index: &AgentIndex) -> Loads {
    let fleet = &index.fleet;
    let nodes = fleet.nodes().filter(|node| node.live && fleet.liveness(node.id).is_some_and(|lease| !lease.draining));
    Loads(nodes.map(|node| (node.id, NodeLoad { epoch: node.epoch, agents: index.count_owned(node.id) })).collect())
}

/// Chooses up to `count` agents at random, so that no group or site loses all of its connections at once.
fn choose(server: &AgentServer, index: &AgentIndex, count: usize) -> Vec<InstanceUid> {
    let factor = u128::from_ne_bytes(entropy::bytes()) | 1;
    let mut uids = server.sessions.registry.uids();
    uids.sort_unstable_by_key(|uid| uid.as_u128().wrapping_mul(factor));
    let may_move =
        |uid: &InstanceUid| index.agent(*uid).is_some_and(is_untroubled) && closable_socket(server, *uid).is_some();
    uids.into_iter().filter(may_move).take(count).collect()
}

/// Returns `false` if an incident may be about the agent, or if it is changing its files or its collector.
fn is_untroubled(agent: &IndexedAgent) -> bool {
    matches!(agent.condition, Condition::Healthy | Condition::Unknown)
        && !matches!(agent.config, ConfigCondition::Failed | ConfigCondition::Applying | ConfigCondition::Downloading)
        && agent.flow.state() != FlowState::Losing
}

/// Returns the socket of an agent, unless it must stay open, or some work depends on the agent staying at this node.
fn closable_socket(server: &AgentServer, uid: InstanceUid) -> Option<Arc<SocketWakeup>> {
    let fleet = &server.node.consensus.view().fleet;
    let now = server.node.consensus.fleet_time();
    let record = fleet.agent_record(uid)?;
    // A tap would move to another collector, which restarts both. The lines of a log stream are kept only by the owner.
    let is_in_use = record.tap().is_some()
        || fleet.log_stream(uid, now).is_some()
        || is_being_judged(fleet, record, flow::busy_ms(&server.flow, uid), now);
    if is_in_use || !server.node.may_act() {
        return None;
    }
    let agent = server.sessions.registry.get(uid)?;
    let state = agent.lock();
    if !state.ownership.is_owned() || !state.session.is_idle() {
        return None;
    }
    let socket = state.socket.clone()?;
    socket.can_rebalance(server.node.clock.boot_time(), server.node.clock.wall_time()).then_some(socket)
}

/// Waits until all agents have an owner again, for at most a minute.
async fn wait_for_return(node: &LocalNode, loads: &Loads, asked: &[InstanceUid]) -> Results {
    let mut results = Results::default();
    for _ in 0..RETURN_CHECKS_MAX {
        sleep(HALF_ROUND).await;
        let fleet = &node.consensus.view().fleet;
        // An agent that has come back and then left, such as a pod that was replaced, says nothing about the move.
        let records = asked.iter().filter_map(|uid| fleet.agent_record(*uid));
        let remaining = records.filter(|record| {
            record.session.is_some() || record.released().is_some_and(|end| end.reason == ReleaseReason::Drained)
        });
        results = loads.results(remaining.map(|record| fleet.valid_session(record).map(|session| session.node)));
        if results.missing == 0 {
            break;
        }
    }
    results
}

/// Counts the results of a round, and logs why an attempt is given up for `pause_ms`.
fn report(Results { improved, unchanged, missing }: Results, pause_ms: Option<u64>) {
    for (outcome, agents) in [("improved", improved), ("unchanged", unchanged), ("missing", missing)] {
        metrics::counter!(names::REBALANCED, "outcome" => outcome).increment(agents as u64);
    }
    let Some(minutes) = pause_ms.map(|ms| ms / 60_000) else { return };
    if missing > 0 {
        tracing::warn!(
            agents = missing,
            minutes,
            "rebalancing pauses, because agents that were asked to reconnect have not come back"
        );
    } else {
        tracing::info!(
            minutes,
            "rebalancing pauses, because agents do not reach the nodes that lack them; check that the load balancer has \
             all nodes and no sticky sessions, and that `ampora cluster capacity` shows no full node, or set \
             opamp.rebalance_percent_per_minute to 0"
        );
    }
}
