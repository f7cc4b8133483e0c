//! Many agents with one uid, on sockets, polling, and on several nodes.

use proptest::prelude::*;

use super::*;

const HEARTBEAT_MS: u64 = 30_000;

/// An agent that was started from an image.
#[derive(Debug)]
struct ClonedAgent {
    node: usize,
    connection: ConnectionKey,
    fingerprint: u64,
    sequence: u64,
    has_own_uid: bool,
}

/// Nodes that pass the session between them as the server does.
#[derive(Debug, Default)]
struct Site {
    holders: [Holder; 3],
    owner: Option<usize>,
    previous: Option<u64>,
    agents: Vec<ClonedAgent>,
    suspicions: usize,
    now_ms: u64,
}

impl Site {
    fn start(&mut self, node: usize, connection: ConnectionKey, fingerprint: u64) {
        self.agents.push(ClonedAgent {
            node,
            connection,
            fingerprint,
            sequence: 0,
            has_own_uid: false,
        });
        self.send(self.agents.len() - 1, true);
    }

    fn send(&mut self, number: usize, is_described: bool) {
        let agent = &mut self.agents[number];
        let sender = Sender {
            connection: agent.connection,
            fingerprint: is_described.then_some(agent.fingerprint),
            sequence: agent.sequence,
            previous: self.previous,
        };
        agent.sequence += 1;
        let node = agent.node;
        let verdict = self.holders[node].message(sender, self.now_ms);
        agent.has_own_uid = matches!(verdict, Verdict::NewUid { .. });
        if agent.has_own_uid || verdict == Verdict::Bystander {
            return;
        }
        self.previous = Some(sender.sequence);
        if let Some(before) = self.owner.replace(node).filter(|before| *before != node) {
            self.holders[before].message(Sender::on(OTHER_NODE), self.now_ms);
            self.holders[node].taken_from_elsewhere(self.now_ms);
        }
        self.suspicions += usize::from(self.holders[node].take_suspicion());
        if self.holders[node].is_ambiguous() {
            self.send(number, true);
        }
    }

    /// Lets agents send heartbeats in this order, and returns those that still use the shared uid.
    fn run(&mut self, rounds: usize, order: &[usize]) -> Vec<usize> {
        for _ in 0..rounds {
            self.now_ms += HEARTBEAT_MS;
            for number in order {
                if !self.agents[*number].has_own_uid {
                    self.send(*number, false);
                }
            }
        }
        order
            .iter()
            .copied()
            .filter(|number| !self.agents[*number].has_own_uid)
            .collect()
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
        let mut site = Site::default();
        for (key, (node, pause_s)) in (1..).zip(&starts[..order.len()]) {
            site.now_ms += pause_s * 1_000;
            site.start(*node, ConnectionKey(key), if same_description { 0 } else { key });
        }
        prop_assert_eq!(site.run(6, &order), [0]);
    }

    #[test]
    fn only_the_first_polling_agent_keeps_the_uid(order in any_order()) {
        let mut site = Site::default();
        for fingerprint in (1..).take(order.len()) {
            site.start(0, POLLS, fingerprint);
        }
        prop_assert_eq!(site.run(6, &order), [0]);
        prop_assert_eq!(site.suspicions, 0);
    }
}

#[test]
fn more_clones_than_are_remembered_are_told_apart_in_later_rounds() {
    let mut site = Site::default();
    for key in 1..=500 {
        site.start(0, ConnectionKey(key), key);
    }
    assert_eq!(site.run(20, &Vec::from_iter(0..500)), [0]);
}

#[test]
fn polling_agents_with_equal_descriptions_are_reported_once() {
    let mut site = Site::default();
    site.start(0, POLLS, 7);
    site.run(15, &[0]);
    assert_eq!(site.suspicions, 0);
    site.start(0, POLLS, 7);
    assert_eq!(site.run(18, &[0, 1]), [0, 1]);
    assert_eq!(site.suspicions, 1);
}

#[test]
fn a_process_that_completes_its_description_after_each_start_keeps_its_uid() {
    let mut site = Site::default();
    for run in 0..5 {
        site.start(0, POLLS, 1);
        assert!(!site.agents[run].has_own_uid);
        site.agents[run].fingerprint = 2;
        site.send(run, true);
        assert_eq!(site.run(1, &[run]), [run]);
    }
}
