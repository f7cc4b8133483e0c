//! Checks that a restarting member can safely resume with its Raft log.
//!
//! Resuming is unsafe if another process uses the member's identity, or if the member has lost entries that it had
//! acknowledged. Both happen when disks are copied or restored.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_fleet::mutants::{self, Mutant};
use ampora_ids::NodeId;
use ampora_raft::{MemberState, PeerNetwork, RaftRequest};
use ampora_time::{BootTime, Clock};
use futures_util::future::join_all;

use super::join::hello_request;
use super::peering::Peering;
use crate::identity::NodeIdentity;
use crate::peer::hello_at;

/// How long one member may take to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between rounds of requests to all members.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// If no member responds within this time, the whole cluster is assumed to be starting.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for which a node that has lost entries waits for a leader. If none appears, the node resumes anyway: the
/// cluster may need its vote, because all nodes were restored or too many have failed.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);

/// The timeout for probing this node's own address for a duplicate process.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The interval between checks of this node's lease when the probe for a duplicate process is inconclusive.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The maximum number of lease checks. Together they take long enough for a lease to expire if it is not renewed.
const LEASE_CHECKS_MAX: u32 = 40;

/// The number of lease renewals that prove that a duplicate process exists. A single renewal is not enough, because it
/// may have been in flight when this node was killed.
const RENEWALS_MIN: u32 = 2;

/// The result of the restart checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestartCheck {
    /// The node can continue with its log.
    Resume,
    /// The node has lost acknowledged entries and must not vote with this log.
    Lost {
        /// The last index in its log.
        last_index: u64,
        /// The last index that it is known to have acknowledged.
        confirmed_index: u64,
    },
    /// Another process runs with this node's identity, so the data directory is a copy.
    Copied {
        /// The peer address of that process.
        address: Arc<str>,
    },
}

/// Asks the other members whether this node can safely resume with its log, which ends at `last_index`.
pub async fn check_restart(peering: Arc<Peering>, identity: NodeIdentity, last_index: u64) -> RestartCheck {
    // A connection stays on the runtime that opened it. Use the Raft runtime, because Raft reuses the connections.
    let runtime = peering.runtime().clone();
    let checking = runtime.spawn(async move {
        let members = peering.addresses().into_keys();
        let others: Vec<NodeId> = members.filter(|other| *other != identity.node).collect();
        let key = &peering.key;
        let probe = |address: Arc<str>| async move {
            let hello = hello_request(identity.cluster.unwrap_or_default());
            hello_at(&address, &[key.key_hash()], key, hello, PROBE_TIMEOUT).await.map(drop)
        };
        run_restart_checks(&peering.peers, || SystemClock.boot_time(), &others, probe, last_index).await
    });
    checking.await.unwrap_or_else(|error| {
        tracing::error!(%error, "the other members could not be asked about this node");
        RestartCheck::Resume
    })
}

/// Returns `true` if the other members have a leader without this node, or elect one within 15 seconds.
pub async fn has_leader_without(peering: Arc<Peering>, node: NodeId) -> bool {
    let runtime = peering.runtime().clone();
    let asking = runtime.spawn(async move {
        let others: Vec<NodeId> = peering.addresses().into_keys().filter(|other| *other != node).collect();
        let wait = async {
            while !query_members(&peering.peers, &others).await.iter().any(MemberState::has_other_leader) {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        !others.is_empty() && tokio::time::timeout(LEADER_TIMEOUT, wait).await.is_ok()
    });
    asking.await.unwrap_or(false)
}

/// Performs [`check_restart`] over any network.
///
/// `probe` connects to an address and succeeds if a process with this node's key responds there.
pub async fn run_restart_checks<F: Future<Output = io::Result<()>>>(
    network: &dyn PeerNetwork,
    boot_time: impl Fn() -> BootTime,
    others: &[NodeId],
    probe: impl Fn(Arc<str>) -> F,
    last_index: u64,
) -> RestartCheck {
    if others.is_empty() {
        return RestartCheck::Resume;
    }
    let started_at = boot_time();
    // A mutant is a deliberate bug that tests enable to prove that they detect it.
    let mut is_duplicate_ruled_out = mutants::is_active(Mutant::CopyAccepted);
    loop {
        let states = query_members(network, others).await;
        // Prefer a member that considers this node live. Search for a duplicate even if none does: the original process
        // may be running with an expired lease, for example before it registers again.
        if !is_duplicate_ruled_out && let Some(state) = states.iter().max_by_key(|state| state.is_live) {
            if let Some(address) = find_duplicate(network, others, &probe, state).await {
                return RestartCheck::Copied { address };
            }
            is_duplicate_ruled_out = state.is_live;
        }
        let waited = Duration::from_millis(boot_time().ms_since(started_at));
        if let Some(decision) = decide(last_index, &states, waited) {
            let has_lost_entries = states.iter().any(|state| state.confirmed_index > last_index);
            if has_lost_entries && decision == RestartCheck::Resume {
                tracing::warn!(
                    last_index,
                    "this node has lost entries of the log that it had confirmed, and the cluster has no leader without it: it goes on with what it has"
                );
            }
            return decision;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Derives the result from the members' responses. Returns `None` if the members must be asked again.
fn decide(last_index: u64, states: &[MemberState], waited: Duration) -> Option<RestartCheck> {
    if states.is_empty() {
        return (waited >= FIRST_RESPONSE_TIMEOUT).then_some(RestartCheck::Resume);
    }
    let confirmed = states.iter().map(|state| state.confirmed_index);
    let confirmed_index = confirmed.max().unwrap_or_default();
    if confirmed_index <= last_index || mutants::is_active(Mutant::OldDiskAccepted) {
        return Some(RestartCheck::Resume);
    }
    if states.iter().any(MemberState::has_other_leader) {
        return Some(RestartCheck::Lost { last_index, confirmed_index });
    }
    (waited >= LEADER_TIMEOUT).then_some(RestartCheck::Resume)
}

/// Returns each responding member's view of this node.
async fn query_members(network: &dyn PeerNetwork, others: &[NodeId]) -> Vec<MemberState> {
    let query = |node| network.call(node, RaftRequest::member_state(), REQUEST_TIMEOUT);
    let responses = join_all(others.iter().copied().map(query)).await;
    let responses = responses.into_iter().filter_map(Result::ok);
    responses.filter_map(|response| response.into_member_state()).collect()
}

/// Returns the address of another process with this node's identity, if any. The peer listener must
/// still be closed, so that the node does not find itself.
async fn find_duplicate<F: Future<Output = io::Result<()>>>(
    network: &dyn PeerNetwork,
    others: &[NodeId],
    probe: impl Fn(Arc<str>) -> F,
    state: &MemberState,
) -> Option<Arc<str>> {
    let address = state.address.clone()?;
    let is_running = match probe(address.clone()).await {
        Ok(()) => true,
        // The machine may be down or behind a firewall.
        Err(error) if is_inconclusive(&error) => state.is_live && is_lease_being_renewed(network, others).await,
        Err(_) => false,
    };
    is_running.then_some(address)
}

fn is_inconclusive(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable)
}

/// Returns whether another process renews the lease of this node.
async fn is_lease_being_renewed(network: &dyn PeerNetwork, others: &[NodeId]) -> bool {
    let mut previous_end = None;
    let mut renewals = 0;
    for _ in 0..LEASE_CHECKS_MAX {
        let states = query_members(network, others).await;
        let with_leader = states.iter().filter(|state| state.has_leader);
        let Some(state) = with_leader.max_by_key(|state| state.lease_ends_at) else {
            return false;
        };
        if !state.is_live {
            return false;
        }
        if previous_end.is_some_and(|end| end < state.lease_ends_at) {
            renewals += 1;
        }
        if renewals >= RENEWALS_MIN {
            return true;
        }
        previous_end = Some(state.lease_ends_at);
        tokio::time::sleep(LEASE_CHECK_INTERVAL).await;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_WAIT: Duration = Duration::ZERO;

    fn state(confirmed_index: u64, has_leader: bool) -> MemberState {
        MemberState { has_leader, confirmed_index, ..MemberState::default() }
    }

    #[test]
    fn a_member_with_a_complete_log_resumes_immediately() {
        let resume = Some(RestartCheck::Resume);
        assert_eq!(decide(7, &[state(7, true), state(5, true)], NO_WAIT), resume);
        assert_eq!(decide(9, &[state(7, false)], NO_WAIT), resume);
        assert_eq!(decide(0, &[state(0, true)], NO_WAIT), resume, "a node that has just joined should resume");
    }

    #[test]
    fn a_member_that_lost_entries_waits_a_limited_time_for_a_leader() {
        let lost = RestartCheck::Lost { last_index: 6, confirmed_index: 7 };
        assert_eq!(decide(6, &[state(3, true), state(7, false)], NO_WAIT), Some(lost));
        assert_eq!(decide(6, &[state(7, false)], FIRST_RESPONSE_TIMEOUT), None);
        let resume = Some(RestartCheck::Resume);
        assert_eq!(decide(6, &[state(7, false)], LEADER_TIMEOUT), resume);
    }

    #[test]
    fn a_leader_that_lost_entries_does_not_take_itself_for_the_source_of_a_rebuild() {
        let follower = MemberState { follows_requester: true, ..state(7, true) };
        assert_eq!(decide(6, &[follower], NO_WAIT), None);
    }

    #[test]
    fn a_member_resumes_soon_if_no_peer_responds() {
        assert_eq!(decide(6, &[], NO_WAIT), None);
        assert_eq!(decide(6, &[], FIRST_RESPONSE_TIMEOUT), Some(RestartCheck::Resume));
    }
}
