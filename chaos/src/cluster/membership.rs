//! Runs the production code that checks a restarting member, finds other members, and adds rebuilt members to the
//! cluster again.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::tasks::Tasks;
use ampora_cluster::identity::NodeIdentity;
use ampora_cluster::{RestartCheck, drive_members, origin, rebuild, rendezvous, run_restart_checks};
use ampora_fleet::proposal::{Proposal, PutPeer};
use ampora_fleet::records::Peer;
use ampora_fleet::state::Feature;
use ampora_ids::NodeId;
use ampora_raft::{BootstrapMode, Consensus};
use ampora_storage::flush::Flusher;
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use ampora_time::Clock;

use super::process::Environment;
use crate::addresses::{AddressBook, key};
use crate::invariants::recovery;

/// The interval between retries, and between updates of the address book.
const PERIOD: Duration = Duration::from_millis(250);

/// The size of the largest simulated cluster.
const VOTERS_MAX: u32 = 5;

/// Checks the disk of a starting node, and empties it if the node must rebuild its state.
pub(super) async fn prepare_disk(environment: &mut Environment) -> io::Result<()> {
    let node = environment.handle.node;
    if last_index(&environment.disk).await? == 0 {
        return Ok(());
    }
    let result = check(environment, Err(ErrorKind::ConnectionRefused)).await?;
    recovery::one_process(&environment.trace, node, &result, false);
    if matches!(result, RestartCheck::Lost { .. }) {
        environment.disk.restore(&CrashKv::default());
        environment.begin = BootstrapMode::Rebuild;
        let (network, others) = (environment.network.of(node), others(environment));
        while rebuild::request_removal(&*network, &others).await.is_err() {
            tokio::time::sleep(PERIOD).await;
        }
    }
    let last_index = last_index(&environment.disk).await?;
    recovery::confirmed_kept(&environment.trace, &environment.oracle.fleet(), node, last_index);
    Ok(())
}

/// Starts a second process from a copy of a running node's disk. In half of the runs, a firewall hides the original.
///
/// Behind a firewall, the original can be detected only by its liveness lease. The firewall is therefore used only if
/// the original has registered and holds such a lease.
pub async fn start_copy(mut environment: Environment) {
    let is_registered = environment.handle.with(|process| process.server.is_some());
    let is_hidden = environment.rng.chance(500) && is_registered;
    let probe = if is_hidden { Err(ErrorKind::TimedOut) } else { Ok(()) };
    let trace = &environment.trace;
    match check(&environment, probe).await {
        Ok(result) => recovery::one_process(trace, environment.handle.node, &result, true),
        Err(error) => trace.violation("disk", format_args!("{error}")),
    }
}

/// Runs the restart checks. `probe` is the result of connecting to the node's recorded address.
async fn check(environment: &Environment, probe: Result<(), ErrorKind>) -> io::Result<RestartCheck> {
    let (network, others) = (environment.network.of(environment.handle.node), others(environment));
    let last_index = last_index(&environment.disk).await?;
    let probe = |_| std::future::ready(probe.map_err(io::Error::from));
    let result = run_restart_checks(&*network, || environment.clocks.boot_time(), &others, probe, last_index).await;
    environment.trace.note(&environment.handle.name(), format_args!("restart check: {result:?}"));
    Ok(result)
}

/// Returns the index of the last log entry, or of an installed snapshot if that is higher.
async fn last_index(disk: &CrashKv) -> io::Result<u64> {
    let kv: Arc<dyn Kv> = Arc::new(disk.after_crash(0));
    let (flusher, _flushes) = Flusher::manual(kv.clone());
    let rows = Rows::manual(kv.clone(), flusher.clone(), None, Arc::new(|_: &io::Error| {}))?;
    ampora_raft::last_index(Log::new(kv, flusher), &*rows).await
}

fn others(environment: &Environment) -> Vec<NodeId> {
    let members = environment.members.iter().copied();
    members.filter(|member| *member != environment.handle.node).collect()
}

/// Starts the tasks that find members, record their progress, and add them again after a rebuild.
pub(super) fn spawn(environment: &Environment, consensus: &Consensus, tasks: &Tasks) {
    let (node, addresses) = (environment.handle.node, environment.network.addresses.clone());
    let book = AddressBook { node, members: environment.members.clone(), addresses: addresses.clone() };
    // `cluster.join` names the first node
    let configured = vec![addresses.of(NodeId(1))];
    tasks.spawn(rendezvous::run_rounds(book, consensus.clone(), NodeIdentity::founder(Some(node.0)), configured));
    tasks.spawn(consensus.clone().drive_progress());

    let (log, nodes, stop) = (consensus.clone(), environment.members.len(), tasks.stopping());
    tasks.spawn(async move {
        // wait until the cluster is formed, or `drive_members` would remove learners that have no peer record yet
        while log.view().fleet.peers().count() < nodes {
            tokio::time::sleep(PERIOD).await;
        }
        drive_members(log, VOTERS_MAX, stop).await;
    });

    let log = consensus.clone();
    tasks.spawn(async move {
        let own = Peer { id: node, key: key(node), address: addresses.of(node), level: Feature::newest_level() };
        loop {
            tokio::time::sleep(PERIOD).await;
            let view = log.view();
            for peer in view.fleet.peers() {
                addresses.learn(node, peer.id, &peer.address);
            }
            if view.fleet.node(node).is_some() && view.fleet.peer(node).is_none_or(|peer| peer.address != own.address) {
                let put = Proposal::PutPeer(PutPeer { peer: own.clone() });
                drop(log.submit(origin::of_node(node), put).await);
            }
        }
    });
}
