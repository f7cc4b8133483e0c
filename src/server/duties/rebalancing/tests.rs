//! Runs the planners of a cluster behind several kinds of load balancer.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use ampora_ids::{Epoch, NodeId};
use ampora_time::BootTime;

use super::planner::{Loads, NodeLoad, Planner, ROUNDS_PER_MINUTE};

struct Cluster {
    loads: Loads,
    planners: Vec<Planner>,
    now: BootTime,
}

impl Cluster {
    /// Creates nodes with these numbers of agents. The first has the ID 0.
    fn new(agents: &[usize]) -> Self {
        let nodes = (0..).map(NodeId).zip(agents.iter().map(|&agents| NodeLoad { epoch: Epoch(1), agents }));
        let loads = Loads(nodes.collect());
        Self { planners: loads.0.keys().map(|node| Planner::new(*node, 20)).collect(), loads, now: BootTime::ZERO }
    }

    fn node(&mut self, id: u64) -> &mut NodeLoad {
        self.loads.0.get_mut(&NodeId(id)).unwrap()
    }

    /// Returns the number of reconnects. `route` gets an agent's node and a random number, and returns its next node.
    fn run(&mut self, minutes: u32, route: impl Fn(u64, u64) -> Option<u64>) -> usize {
        let mut reconnects = 0;
        for _ in 0..minutes * ROUNDS_PER_MINUTE {
            let before = self.loads.clone();
            for index in 0..self.planners.len() {
                let mut owners = Vec::new();
                for _ in 0..self.planners[index].next_step(&before, self.now) {
                    reconnects += 1;
                    let owner =
                        route(index as u64, BuildHasherDefault::<DefaultHasher>::default().hash_one(reconnects));
                    self.node(index as u64).agents -= 1;
                    owner.inspect(|owner| self.node(*owner).agents += 1);
                    owners.push(owner.map(NodeId));
                }
                if !owners.is_empty() {
                    self.planners[index].record(before.results(owners.into_iter()), self.now);
                }
            }
            self.now += u64::from(60_000 / ROUNDS_PER_MINUTE);
        }
        reconnects
    }
}

#[test]
fn nodes_that_join_or_return_get_their_share_gradually_and_then_nothing_moves() {
    for agents in [[16_667, 16_667, 16_666, 0, 0], [12_500, 12_500, 12_500, 12_500, 0]] {
        let mut cluster = Cluster::new(&agents);
        let mut run = |minutes| cluster.run(minutes, |_, random| Some(random % 5));
        assert_eq!(run(1), 0);
        let per_minute = Vec::from_iter((0..12).map(|_| run(1)));
        assert!(per_minute.iter().all(|count| *count <= 10_100), "{per_minute:?}");
        assert!(per_minute.iter().sum::<usize>() < 55_000, "{per_minute:?}");
        assert_eq!(run(600), 0);
        assert!(cluster.loads.0.values().all(|node| node.agents.abs_diff(10_000) <= 1_000), "{:?}", cluster.loads);
    }
}

#[test]
fn sticky_sessions_or_a_node_that_the_balancer_lacks_cost_few_reconnects() {
    let routes: [fn(u64, u64) -> Option<u64>; 2] = [|node, _| Some(node), |_, random| Some(random % 2)];
    for route in routes {
        let mut cluster = Cluster::new(&[25_000, 25_000, 0]);
        assert_eq!(cluster.run(15, route), 2 * 40);
        assert_eq!(cluster.run(24 * 60, route), 4 * 2 * 40);
    }
}

#[test]
fn a_balancer_that_learns_of_a_node_late_still_fills_it() {
    let mut cluster = Cluster::new(&[3_000, 3_000, 0]);
    cluster.run(10, |_, random| Some(random % 2));
    cluster.run(20, |_, random| Some(random % 3));
    assert!(cluster.node(2).agents >= 1_800);
}

#[test]
fn a_node_stops_at_the_first_agent_that_cannot_reconnect() {
    assert_eq!(Cluster::new(&[50_000, 0, 0]).run(15, |_, _| None), 1);
}

#[test]
fn nothing_moves_in_a_small_fleet_or_during_a_rolling_restart() {
    assert_eq!(Cluster::new(&[30, 0, 0]).run(60, |_, random| Some(random % 3)), 0);
    let mut cluster = Cluster::new(&[3_000, 3_000, 0]);
    for id in 0..3 {
        cluster.node(id).epoch = Epoch(2);
        assert_eq!(cluster.run(1, |_, random| Some(random % 3)), 0);
    }
}
