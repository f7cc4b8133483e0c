//! Tests with many cloned agents that share one uid, over WebSocket, over HTTP polling, and on several nodes.

use ampora_time::BootTime;
use proptest::prelude::*;

use super::*;

const HEARTBEAT_MS: u64 = 30_000;

/// An agent that was started from a machine image, and so has the same uid as all other copies.
#[derive(Debug)]
struct ClonedAgent {
    node: usize,
    connection: ConnectionKey,
    fingerprint: u64,
    sequence: u64,
    has_own_uid: bool,
}

/// A model of three nodes that transfer the agent's session between them, as real servers do.
#[derive(Debug, Default)]
struct TestCluster {
    /// For each node, the state that decides which connection holds the shared uid.
    holders: [Holder; 3],
    /// The index of the node that owns the session.
    owner: Option<usize>,
    /// The sequence number of the last message that was served under the shared uid.
    last_sequence: Option<u64>,
    agents: Vec<ClonedAgent>,
    duplicate_warnings: usize,
    now: BootTime,
}

impl TestCluster {
    fn start_agent(&mut self, node: usize, connection: ConnectionKey, fingerprint: u64) {
        self.agents.push(ClonedAgent { node, connection, fingerprint, sequence: 0, has_own_uid: false });
        self.send(self.agents.len() - 1, true);
    }

    /// Sends the next message of the agent at `index`. If the message is served, the session moves to the agent's node.
    fn send(&mut self, index: usize, has_description: bool) {
        let agent = &mut self.agents[index];
        let sender = Sender {
            connection: agent.connection,
            fingerprint: has_description.then_some(agent.fingerprint),
            sequence: agent.sequence,
            previous: self.last_sequence,
            proven_at: self.now,
        };
        agent.sequence += 1;
        let node = agent.node;
        let verdict = self.holders[node].message(sender, self.now);
        agent.has_own_uid = matches!(verdict, UidAction::NewUid { .. });
        if matches!(verdict, UidAction::Probe { .. }) {
            self.holders[node].record_probe(sender.connection, Some(true), self.now);
            return;
        }
        if agent.has_own_uid || verdict == UidAction::Bystander {
            return;
        }
        self.last_sequence = Some(sender.sequence);
        if let Some(old_owner) = self.owner.replace(node).filter(|old_owner| *old_owner != node) {
            self.holders[old_owner].message(Sender::on(OTHER_NODE), self.now);
            self.holders[node].record_remote_takeover(self.now);
        }
        self.duplicate_warnings += usize::from(self.holders[node].take_duplicate_warning());
        if self.holders[node].is_ambiguous() {
            self.send(index, true);
        }
    }

    /// Lets the agents whose indices are in `order` take turns to send `rounds` heartbeats each. Returns the indices of
    /// those that still use the shared uid.
    fn run_heartbeats(&mut self, rounds: usize, order: &[usize]) -> Vec<usize> {
        for _ in 0..rounds {
            self.now += HEARTBEAT_MS;
            for index in order {
                if !self.agents[*index].has_own_uid {
                    self.send(*index, false);
                }
            }
        }
        order.iter().copied().filter(|index| !self.agents[*index].has_own_uid).collect()
    }
}

fn any_order() -> impl Strategy<Value = Vec<usize>> {
    (2..9_usize).prop_flat_map(|count| Just(Vec::from_iter(0..count)).prop_shuffle())
}

proptest! {
    #[test]
    fn only_the_first_socket_keeps_the_uid(
        order in any_order(),
        starts in prop::collection::vec((0..3_usize, 0..3_u64), 8),
        same_description: bool,
    ) {
        let mut cluster = TestCluster::default();
        for (key, (node, pause_s)) in (1..).zip(&starts[..order.len()]) {
            cluster.now += pause_s * 1_000;
            cluster.start_agent(*node, ConnectionKey(key), if same_description { 0 } else { key });
        }
        prop_assert_eq!(cluster.run_heartbeats(6, &order), [0]);
    }

    #[test]
    fn only_the_first_polling_agent_keeps_the_uid(order in any_order()) {
        let mut cluster = TestCluster::default();
        for fingerprint in (1..).take(order.len()) {
            cluster.start_agent(0, POLLS, fingerprint);
        }
        prop_assert_eq!(cluster.run_heartbeats(6, &order), [0]);
        prop_assert_eq!(cluster.duplicate_warnings, 0);
    }
}

#[test]
fn clones_beyond_the_tracking_limit_get_new_uids_in_later_rounds() {
    let mut cluster = TestCluster::default();
    for key in 1..=500 {
        cluster.start_agent(0, ConnectionKey(key), key);
    }
    assert_eq!(cluster.run_heartbeats(20, &Vec::from_iter(0..500)), [0]);
}

#[test]
fn polling_agents_with_equal_descriptions_are_reported_once() {
    let mut cluster = TestCluster::default();
    cluster.start_agent(0, POLLS, 7);
    cluster.run_heartbeats(15, &[0]);
    assert_eq!(cluster.duplicate_warnings, 0);
    cluster.start_agent(0, POLLS, 7);
    assert_eq!(cluster.run_heartbeats(18, &[0, 1]), [0, 1]);
    assert_eq!(cluster.duplicate_warnings, 1);
}

#[test]
fn a_process_that_completes_its_description_after_each_start_keeps_its_uid() {
    let mut cluster = TestCluster::default();
    for index in 0..5 {
        cluster.start_agent(0, POLLS, 1);
        assert!(!cluster.agents[index].has_own_uid);
        cluster.agents[index].fingerprint = 2;
        cluster.send(index, true);
        assert_eq!(cluster.run_heartbeats(1, &[index]), [index]);
    }
}
