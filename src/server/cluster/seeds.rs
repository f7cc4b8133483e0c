//! Forms a cluster from `cluster.seeds` and `cluster.secret`, without an operator.
//!
//! Seeds are the nodes listed in `cluster.seeds`. A seed with an empty data directory queries the other seeds and joins
//! the cluster that they belong to. The first seed founds a cluster only if all others answer that they are empty too,
//! because a seed that does not respond may hold an existing cluster's data.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::entropy;
use ampora_base::observability::log_limiter::FOR_TEN_SECONDS;
use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{CreateJoinToken, Proposal, RemoveNode, SetMemberRole};
use ampora_fleet::records::{JoinToken, NodeRole};
use ampora_raft::Consensus;
use futures_util::future::join_all;

use super::join::{self, JoinError, JoiningNode};
use super::peer::{self, Hello, JoinAccepted, JoinResponse, KeyHash, NodeKey};
use super::quorum::Voters;
use super::{origin, wait_for_role};

/// The pause between two rounds of requests to the other seeds.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The time limit for a seed to report its state.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The lifetime of the join token that a member creates for a joining seed and then uses on that seed's behalf.
const TOKEN_TTL_MS: u64 = 60_000;

/// The state of another seed.
#[derive(Clone, Debug, PartialEq, Eq)]
enum SeedState {
    /// Its data directory is empty.
    Empty,
    /// It belongs to the cluster with this ID.
    Member(u128),
    /// It may hold data. The text explains why its state is unknown.
    Unknown(String),
}

impl From<Hello> for SeedState {
    fn from(hello: Hello) -> Self {
        match (hello.cluster_id, hello.node) {
            (Some(cluster), _) => Self::Member(cluster),
            (None, Some(_)) => Self::Unknown("it is starting".to_owned()),
            (None, None) => Self::Empty,
        }
    }
}

/// The next step of a node with an empty data directory.
#[derive(Debug, PartialEq, Eq)]
enum SeedAction<'a> {
    /// Found a new cluster.
    FoundCluster,
    /// Join at one of these addresses.
    Join(Vec<&'a str>),
    /// Ask again later, for this reason.
    Wait(String),
}

fn next_step<'a>(is_first_seed: bool, others: &[(&'a str, SeedState)]) -> SeedAction<'a> {
    let mut members = Vec::new();
    let mut clusters = Vec::new();
    let mut unknown = Vec::new();
    for (address, state) in others {
        match state {
            SeedState::Empty => {}
            SeedState::Member(cluster) => {
                members.push(*address);
                clusters.push(*cluster);
            }
            SeedState::Unknown(why) => unknown.push(format!("{address}: {why}")),
        }
    }
    clusters.dedup();
    match clusters.len() {
        0 if !unknown.is_empty() => SeedAction::Wait(unknown.join("; ")),
        0 if is_first_seed => SeedAction::FoundCluster,
        0 => SeedAction::Wait("the first seed has not founded the cluster yet".to_owned()),
        1 => SeedAction::Join(members),
        _ => SeedAction::Wait(format!("{} belong to different clusters", members.join(", "))),
    }
}

/// Joins the cluster of the seeds, or returns `None` if this node must create the cluster. Waits until it is safe to do
/// either.
///
/// # Errors
/// Fails if the cluster refuses this node permanently.
pub(super) async fn find_cluster(
    seeds: &[String],
    shared_key: &NodeKey,
    joining_node: &JoiningNode,
) -> Result<Option<JoinAccepted>, JoinError> {
    let is_this_node = |seed: &String| **seed == *joining_node.address;
    loop {
        let others = seeds.iter().filter(|seed| !is_this_node(seed));
        let others = join_all(others.map(|seed| query_seed(seed, shared_key))).await;
        let mut reasons = Vec::new();
        match next_step(seeds.first().is_some_and(is_this_node), &others) {
            SeedAction::FoundCluster => return Ok(None),
            SeedAction::Wait(why) => reasons.push(why),
            SeedAction::Join(members) => {
                let keys = [shared_key.key_hash()];
                let own_key = &joining_node.key;
                for member in members {
                    let request = join::join_request(joining_node);
                    match peer::join(member, &keys, shared_key, own_key, request, join::MEMBER_TIMEOUT).await {
                        Ok(JoinResponse::Joined(joined)) => return Ok(Some(joined)),
                        Ok(JoinResponse::Refused { code, text }) if &*code != "unavailable" => {
                            return Err(JoinError::Refused { code, text });
                        }
                        Ok(JoinResponse::Refused { text, .. }) => reasons.push(format!("{member}: {text}")),
                        Err(error) => reasons.push(format!("{member}: {error}")),
                    }
                }
            }
        }
        let reason = reasons.join("; ");
        tracing::warn!(reason, suppressed = FOR_TEN_SECONDS, "this empty node is waiting for its seeds");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn query_seed<'a>(seed: &'a str, shared_key: &NodeKey) -> (&'a str, SeedState) {
    let hello = Hello { cluster_id: None, ..join::hello_request(0) };
    let state = match peer::hello_at(seed, &[shared_key.key_hash()], shared_key, hello, HELLO_TIMEOUT).await {
        Ok(hello) => hello.into(),
        Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
            SeedState::Unknown(format!("{error} (compare `cluster.secret` and `cluster.seeds`)"))
        }
        Err(error) => SeedState::Unknown(error.to_string()),
    };
    (seed, state)
}

/// Prepares the admission of a node that has authenticated with `cluster.secret`, and returns the hash of a join token
/// for it.
///
/// If a member has the same address but a different key, that member has lost its disk. It is removed first, under the
/// rules of `cluster remove`. If the admission is interrupted, any member can safely repeat it.
///
/// # Errors
/// Returns the reason why the node must ask again later.
pub async fn prepare_admission(consensus: &Consensus, key: KeyHash, address: &str) -> Result<KeyHash, String> {
    let fleet = consensus.view().fleet.clone();
    let status = consensus.status();
    if !status.quorum {
        return Err("the cluster has no quorum".to_owned());
    }
    let replaced_peer = fleet.peers().find(|peer| *peer.address == *address && peer.key != key);
    if let Some(node) = replaced_peer.map(|peer| peer.id) {
        if fleet.node(node).is_some_and(|record| record.live) {
            return Err(format!("node {node} has this address and is still live"));
        }
        let current = Voters::new(&status, consensus.responsive_nodes().await.map_err(|error| error.to_string())?);
        current.check_removal(node, &format!("replacing node {node}")).map_err(|error| error.to_string())?;
        let role = NodeRole::Learner;
        let before = if current.voters.contains(&node) { NodeRole::Voter } else { role };
        commit(consensus, address, Proposal::SetMemberRole(SetMemberRole { node, before, role })).await?;
        if !wait_for_role(consensus, node, role).await {
            return Err(format!("node {node} has not stopped voting yet"));
        }
        commit(consensus, address, Proposal::RemoveNode(RemoveNode { node })).await?;
        tracing::warn!(peer.id = node.0, address, "a member was removed, because an empty node has its address");
    }
    // The hash is random and matches no key, so no peer can authenticate with this token. Only the caller of this
    // function uses it, to admit the node.
    let hash = entropy::bytes();
    let token = JoinToken {
        id: format!("seed-{}", hex::encode(entropy::bytes::<6>())).into(),
        hash,
        max_uses: 1,
        expires_at: consensus.deadline_time() + TOKEN_TTL_MS,
        created_at: consensus.clock().wall_time(),
        // Set by `Fleet::apply`.
        created_by: Arc::default(),
        redeemed: Vec::new(),
    };
    commit(consensus, address, Proposal::CreateJoinToken(CreateJoinToken { token })).await?;
    Ok(hash)
}

/// Commits a proposal with an audit record that names the seed at `address`.
async fn commit(consensus: &Consensus, address: &str, proposal: Proposal) -> Result<(), String> {
    let origin = origin::of_node(consensus.status().node);
    let committed = consensus.submit(origin, proposal.by_operator(address.into())).await;
    if let Outcome::Rejected(rejection) = committed.map_err(|error| error.to_string())?.outcome {
        return Err(rejection.to_string());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ampora_ids::NodeId;

    use super::SeedState::{Empty, Member, Unknown};
    use super::*;

    #[test]
    fn only_the_first_seed_founds_a_cluster_if_all_are_empty() {
        let empty = [("b", Empty), ("c", Empty)];
        assert_eq!(next_step(true, &[]), SeedAction::FoundCluster);
        assert_eq!(next_step(true, &empty), SeedAction::FoundCluster);
        assert!(matches!(next_step(false, &empty), SeedAction::Wait(_)));
    }

    #[test]
    fn a_silent_or_starting_seed_prevents_founding() {
        let starting = Hello { cluster_id: None, node: Some(NodeId(2)), ..join::hello_request(0) };
        for state in [Unknown("refused".to_owned()), starting.into()] {
            let step = next_step(true, &[("b", Empty), ("c", state)]);
            assert!(matches!(step, SeedAction::Wait(why) if why.starts_with("c: ")));
        }
    }

    #[test]
    fn a_node_joins_only_if_the_seeds_report_a_single_cluster() {
        let one_cluster = [("b", Unknown(String::new())), ("c", Member(7)), ("d", Member(7))];
        assert_eq!(next_step(true, &one_cluster), SeedAction::Join(vec!["c", "d"]));
        let two_clusters = [("b", Member(7)), ("c", Member(8))];
        assert!(matches!(next_step(true, &two_clusters), SeedAction::Wait(_)));
    }
}
