//! Consensus tests with three nodes on an in-memory network: elections, reads and writes, membership, snapshots and
//! liveness.

mod network;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::{
    Assign, Edit, ExpectedResourceVersion, Initialize, Proposal, PutGroup, RegisterNode, StageBody,
};
use ampora_fleet::selector::Selector;
use ampora_ids::{ConfigHash, Epoch, NodeId};
use ampora_raft::{BootstrapMode, Consensus, MemberStep, MembershipBasis, ProposeError};
use ampora_storage::kv::CrashKv;
use network::{Cluster, DEADLINE, Member, eventually};

fn create_group(name: &str) -> Proposal {
    Proposal::from(Edit::PutGroup(PutGroup {
        name: name.into(),
        resource_version: Some(ExpectedResourceVersion::Absent),
        selector: Some(Selector::everyone()),
        assign: Assign::Nothing,
        ..PutGroup::default()
    }))
}

fn set_priority(priority: i32) -> Proposal {
    Proposal::from(Edit::PutGroup(PutGroup { name: "a".into(), priority: Some(priority), ..PutGroup::default() }))
}

fn register_node(id: u64) -> Proposal {
    Proposal::RegisterNode(RegisterNode {
        node: NodeId(id),
        name: format!("n{id}").into(),
        version: env!("CARGO_PKG_VERSION").into(),
        opamp_address: "a:1".into(),
        admin_address: "a:2".into(),
    })
}

async fn put_group(member: &Member, name: &str) {
    let committed = member.submit(create_group(name)).await.unwrap();
    assert!(matches!(committed.outcome, Outcome::Changed { .. }), "{committed:?}");
    // a node can read its own write immediately
    assert!(member.consensus().view().fleet.group(name).is_some());
}

/// Starts a cluster with one node and adds two more. All three are voters.
async fn start_cluster() -> (Arc<Cluster>, [Member; 3]) {
    let cluster = Cluster::new();
    let one = cluster.start(NodeId(1), BootstrapMode::Create).await;
    one.submit(Proposal::Initialize(Initialize { lineage: 7, ..Initialize::default() })).await.unwrap();
    for name in ["a", "b"] {
        put_group(&one, name).await;
    }
    let two = cluster.start(NodeId(2), BootstrapMode::Join).await;
    let three = cluster.start(NodeId(3), BootstrapMode::Join).await;
    for joined in [&two, &three] {
        let step = MemberStep::AddLearner { node: joined.id, address: "a:3".to_owned() };
        one.consensus().change_membership(step).await.unwrap();
        eventually("the node has the fleet", || joined.consensus().view().fleet.group("b").is_some()).await;
    }
    let voter_ids = BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]);
    one.consensus().change_membership(MemberStep::SetVoters(voter_ids)).await.unwrap();
    for member in [&one, &two, &three] {
        eventually("the node knows the voters", || member.consensus().status().voters.len() == 3).await;
    }
    (cluster, [one, two, three])
}

/// Waits until there is a leader and returns it. A busy machine may still be electing one.
async fn leader_of(member: &Member) -> NodeId {
    let mut found = None;
    eventually("there is a leader", || {
        found = member.consensus().status().leader;
        found.is_some()
    })
    .await;
    found.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_accepts_writes_and_can_read_them() {
    let (cluster, members) = start_cluster().await;
    let leader = leader_of(&members[0]).await;
    for member in members.iter().filter(|member| member.id != leader) {
        // the followers learn about commits later than the leader
        cluster.slow_down(member.id);
    }
    for (index, member) in members.iter().enumerate() {
        put_group(member, &format!("g{index}")).await;
        let others = members.iter().filter(|other| other.id != member.id);
        for other in others {
            other.consensus().read_barrier().await.unwrap();
            assert!(other.consensus().view().fleet.group(&format!("g{index}")).is_some());
        }
        eventually("there is a quorum", || member.consensus().status().quorum).await;
    }
    let duplicate = members[2].submit(create_group("g0")).await.unwrap();
    assert!(matches!(duplicate.outcome, Outcome::Rejected(Rejection::ResourceVersionMismatch { .. })), "{duplicate:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_continue_without_their_leader() {
    let (cluster, members) = start_cluster().await;
    let leader = leader_of(&members[0]).await;
    cluster.isolate(leader);
    let rest: Vec<_> = members.iter().filter(|member| member.id != leader).collect();
    for (index, member) in rest.iter().enumerate() {
        put_group(member, &format!("after-{index}")).await;
        assert_ne!(member.consensus().status().leader, Some(leader));
    }
    // the isolated node can neither write nor serve reads
    let isolated = &members.iter().find(|member| member.id == leader).unwrap();
    let refused = isolated.submit(create_group("alone")).await;
    // the error depends on whether the node has already stepped down
    assert!(matches!(refused, Err(ProposeError::NotLeader { .. } | ProposeError::OutcomeUnknown)), "{refused:?}");
    let read = isolated.consensus().read_barrier().await;
    assert!(matches!(read, Err(ProposeError::NotLeader { .. } | ProposeError::Unavailable(_))), "{read:?}");
    eventually("the isolated node knows that it has no quorum", || !isolated.consensus().status().quorum).await;
    cluster.reconnect(leader);
    eventually("the node catches up", || isolated.consensus().view().fleet.group("after-1").is_some()).await;
    let has_group = members.iter().map(|member| {
        let view = member.consensus().view();
        view.fleet.group("alone").is_some()
    });
    // the isolated node's proposal may or may not have been committed, but all nodes must agree
    assert_eq!(has_group.collect::<BTreeSet<_>>().len(), 1);
    put_group(isolated, "again").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_can_be_transferred_and_members_can_leave() {
    let (_cluster, members) = start_cluster().await;
    let leader = leader_of(&members[0]).await;
    let follower = members.iter().find(|member| member.id != leader).unwrap();
    follower.consensus().change_membership(MemberStep::TransferLeadership(None)).await.unwrap();
    eventually("another node leads", || {
        follower.consensus().status().leader.is_some_and(|new_leader| new_leader != leader)
    })
    .await;
    put_group(follower, "a-new-leader").await;
    let new_leader = leader_of(follower).await;
    let unknown = follower.consensus().change_membership(MemberStep::TransferLeadership(Some(NodeId(9)))).await;
    assert!(matches!(unknown, Err(ProposeError::Unavailable(_))), "{unknown:?}");
    // remove the leader itself: the others elect a new one
    follower.consensus().change_membership(MemberStep::Remove(leader)).await.unwrap();
    eventually("the old leader is no longer a member", || {
        let status = follower.consensus().status();
        !status.voters.contains(&leader) && !status.learners.contains(&leader)
    })
    .await;
    assert_ne!(new_leader, leader);
    put_group(follower, "two-are-left").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_far_behind_receives_a_snapshot() {
    let (cluster, members) = start_cluster().await;
    let leader = leader_of(&members[0]).await;
    let lagging = members.iter().find(|member| member.id != leader).unwrap();
    let writer = members.iter().find(|member| member.id == leader).unwrap();
    cluster.isolate(lagging.id);
    for priority in 0..1_500 {
        let changed = writer.submit(set_priority(priority)).await.unwrap();
        assert!(matches!(changed.outcome, Outcome::Changed { .. }), "{changed:?}");
    }
    put_group(writer, "last").await;
    let last_index = lagging.consensus().status().last_log_index;
    eventually("the log was purged", || writer.consensus().status().purged_index > last_index).await;
    cluster.reconnect(lagging.id);
    eventually("the node has everything", || lagging.consensus().view().fleet.group("last").is_some()).await;
    assert!(lagging.snapshots_installed() > 0, "the node received single entries instead of a snapshot");
    put_group(lagging, "after").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_do_not_renew_their_liveness_expire() {
    let (_cluster, members) = start_cluster().await;
    for member in &members {
        let registered = member.submit(register_node(member.id.0)).await.unwrap();
        assert_eq!(registered.outcome, Outcome::Registered { epoch: Epoch(1) });
    }
    let is_live = |id: u64| {
        let view = members[0].consensus().view();
        view.fleet.node(NodeId(id)).is_some_and(|node| node.live)
    };
    // the third node does not renew
    let renew = async |member: &Member| {
        loop {
            // a busy machine may have no leader for a moment
            if let Ok(is_renewed) = member.consensus().renew(Epoch(1)).await {
                assert!(is_renewed);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        () = renew(&members[0]) => {}
        () = renew(&members[1]) => {}
        () = eventually("the third node has expired", || !is_live(3)) => {}
    }
    assert!(is_live(1) && is_live(2));
    assert_eq!(members[2].consensus().renew(Epoch(1)).await, Ok(false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_leader_that_nobody_can_call_gets_no_renewal_from_its_successor() {
    let (cluster, members) = start_cluster().await;
    let [former, other, _] = &members;
    former.submit(register_node(former.id.0)).await.unwrap();
    transfer_leadership(former.consensus(), Some(former.id)).await;
    cluster.block_inbound(former.id);
    cluster.isolate(former.id);
    put_group(other, "under-the-successor").await;
    cluster.reconnect(former.id);
    eventually("the former leader gives way", || former.consensus().status().leader != Some(former.id)).await;
    let renewal = former.consensus().renew(Epoch(1)).await;
    assert!(matches!(renewal, Err(ProposeError::NotLeader { .. })), "{renewal:?}");
}

/// Transfers leadership until `member` reports the expected leader.
async fn transfer_leadership(member: &Consensus, to: Option<NodeId>) {
    let transfer = async {
        while member.status().leader != to {
            // the request fails during an election
            drop(member.change_membership(MemberStep::TransferLeadership(to)).await);
            tokio::task::yield_now().await;
        }
    };
    let transfer = tokio::time::timeout(DEADLINE, transfer).await;
    assert!(transfer.is_ok(), "{to:?} did not become the leader in time");
}

/// Transfers leadership to `id` and returns the state on which the new leader bases membership changes.
async fn make_leader(member: &Consensus, id: Option<NodeId>) -> MembershipBasis {
    transfer_leadership(member, id).await;
    let mut basis = None;
    eventually("the member leads", || {
        basis = member.status_and_basis().1;
        basis.is_some()
    })
    .await;
    basis.unwrap()
}

/// Takes a membership step, and retries if an election interferes. Returns the state on which the step was based.
async fn take_step(member: &Consensus, id: Option<NodeId>, step: MemberStep) -> MembershipBasis {
    let retry = async {
        loop {
            let basis = make_leader(member, id).await;
            let result = member.change_membership_if_current(step.clone(), basis.clone()).await;
            if result.is_ok() {
                return basis;
            }
        }
    };
    let result = tokio::time::timeout(DEADLINE, retry).await;
    result.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_is_rejected_if_the_state_it_was_based_on_is_outdated() {
    let (_cluster, members) = start_cluster().await;
    let first = Some(leader_of(&members[0]).await);
    let consensus_of = |id: Option<NodeId>| {
        let member = members.iter().find(|member| Some(member.id) == id);
        member.unwrap().consensus()
    };
    let leader = consensus_of(first);
    let mut others = members.iter().filter(|member| Some(member.id) != first);
    let (next, demoted) = (others.next().unwrap(), others.next().unwrap());
    assert!(next.consensus().status_and_basis().1.is_none(), "a follower should have no basis for membership changes");
    let three_voters = || MemberStep::SetVoters(members.iter().map(|member| member.id).collect());
    let two_voters = MemberStep::SetVoters(first.into_iter().chain([next.id]).collect());
    let basis = take_step(leader, first, two_voters).await;
    // `basis` is outdated: it was observed while there were still three voters
    let stale = leader.change_membership_if_current(three_voters(), basis).await;
    assert!(matches!(stale, Err(ProposeError::Unavailable(_))), "{stale:?}");

    let basis = make_leader(leader, first).await;
    for to in [Some(next.id), first] {
        transfer_leadership(leader, to).await;
        // `basis` has the current membership but an earlier term, so it is stale even if the node leads again
        let stale = leader.change_membership_if_current(three_voters(), basis.clone()).await;
        assert!(matches!(stale, Err(ProposeError::NotLeader { .. } | ProposeError::Unavailable(_))), "{stale:?}");
    }
    leader.read_barrier().await.unwrap();
    assert!(!leader.status().voters.contains(&demoted.id));
    take_step(leader, first, three_voters()).await;
    eventually("the learner votes", || demoted.consensus().status().voters.contains(&demoted.id)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_wrong_clock_uses_the_time_of_the_other_nodes() {
    const FORTY_DAYS_MS: u64 = 40 * 86_400_000;
    let (_cluster, members) = start_cluster().await;
    let leader = leader_of(&members[0]).await;
    let leading = members.iter().find(|member| member.id == leader);
    let leading = leading.unwrap();
    let before = leading.consensus().clock().wall_time();
    leading.set_clock_ahead(FORTY_DAYS_MS);
    leading.consensus().compare_clocks().await;
    let status = leading.consensus().clock_status();
    assert!(status.is_agreed && status.is_machine_wrong(), "{status:?}");
    assert!(leading.consensus().clock().wall_time().abs_diff(before) < FORTY_DAYS_MS / 40);
}

/// The first log entries name the founder of a cluster as the only voter. If the founder loses its state, it may hold
/// only those entries for a while during the rebuild. It must not elect itself then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuilding_node_does_not_elect_itself_as_the_only_voter_of_its_log() {
    let (cluster, disk) = (Cluster::new(), Arc::new(CrashKv::default()));
    let founder = cluster.start_on(disk.clone(), NodeId(1), BootstrapMode::Create).await;
    put_group(&founder, "a").await;
    let term = founder.consensus().status().term;
    founder.consensus().shutdown().await;
    drop(founder);
    let node = cluster.start_on(disk, NodeId(1), BootstrapMode::Rebuild).await;
    // a sole voter would normally start an election within 150 ms
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(node.consensus().status().term, term);
    node.consensus().allow_elections();
    eventually("an election starts", || node.consensus().status().term > term).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_is_committed_although_sending_it_takes_longer_than_a_heartbeat() {
    let (cluster, members) = start_cluster().await;
    for member in &members {
        cluster.slow_down(member.id);
    }
    let large =
        Proposal::StageBody(StageBody { hash: ConfigHash([1; 32]), part: 0, parts: 1, bytes: vec![7; 250_000].into() });
    members[0].submit(large).await.unwrap();
}
