//! Measures the harm that rollouts do when nobody intervenes. `docs/reference/gates.md` has the results.
//!
//! The module `study` asks whether a gate has stopped a rollout. This one asks what the backend has received, in groups
//! whose agents differ in their traffic and in how a revision affects them.

mod faulty;
mod groups;
mod harmless;

use ampora_test_pipelines::{Edit as Edited, Pipeline};

use self::faulty::Fault;
use self::groups::{Group, Spread};
use super::put;
use super::traffic::Ledger;
use super::world::World;

impl Ledger {
    fn lost(self) -> u64 {
        self.expected.saturating_sub(self.arrived)
    }
}

/// Returns the ledger of each agent that has a collector, including the agents that have ended.
fn ledgers(world: &World) -> Vec<Ledger> {
    world.agents.iter().filter_map(|agent| Some(agent.collector.as_ref()?.ledger)).collect()
}

/// The sorted values of one measure in all runs of a case.
struct Figures(Vec<f64>);

impl Figures {
    fn of(values: impl Iterator<Item = f64>) -> Self {
        let mut values: Vec<_> = values.collect();
        values.sort_by(f64::total_cmp);
        Self(values)
    }

    fn mean(&self) -> String {
        cell((!self.0.is_empty()).then(|| self.0.iter().sum::<f64>() / self.0.len() as f64))
    }

    fn percentile_95(&self) -> String {
        let rank = (self.0.len() * 95).div_ceil(100);
        cell(rank.checked_sub(1).map(|index| self.0[index]))
    }
}

fn cell(value: Option<f64>) -> String {
    match value {
        None => "–".to_owned(),
        Some(value @ ..9.95) => format!("{value:.1}"),
        Some(value) => format!("{value:.0}"),
    }
}

#[test]
fn a_fault_that_nothing_can_notice_costs_all_data_until_the_end() {
    let group = Group { has_flow: false, ..Group::of(2, Spread::Even) };
    let harm = faulty::run(group, Fault::Everywhere(Edited::DeadPort), 0);
    assert!(harm.continues && harm.reached == 2, "{harm:?}");
    assert!((500.0..610.0).contains(&harm.loss_seconds.unwrap()), "{harm:?}");
}

#[test]
fn a_rollback_ends_the_loss_and_the_discarded_queues_count() {
    let harm = faulty::run(Group::of(24, Spread::Even), Fault::Everywhere(Edited::DeadPort), 0);
    assert!(!harm.continues && harm.reached < 24, "{harm:?}");
    assert!((0.1..100.0).contains(&harm.loss_seconds.unwrap()), "{harm:?}");
}

#[test]
fn a_wrong_endpoint_behind_a_write_ahead_log_costs_seconds() {
    let group = Group { pipeline: Pipeline::RemoteWriteWithLog, ..Group::of(12, Spread::Even) };
    let harm = faulty::run(group, Fault::Everywhere(Edited::DeadPort), 0);
    assert!(!harm.continues && harm.reached < 12 && harm.loss_seconds.unwrap() < 40.0, "{harm:?}");
}

#[test]
fn a_revision_without_a_fault_costs_nothing() {
    let harm = faulty::run(Group::of(3, Spread::Skewed), Fault::Everywhere(Edited::OtherBackend), 0);
    assert_eq!((harm.loss_seconds, harm.reached, harm.continues), (Some(0.0), 3, false));
    let cost = harmless::run(harmless::STEADY, 1);
    assert!(cost.seconds.is_some() && !cost.is_blocked, "{cost:?}");
    assert_eq!((cost.needless_restarts, cost.discarded_seconds), (0, 0.0));
}

#[test]
fn senders_with_long_connections_leave_a_gateway_that_restarts() {
    let mut world = Group::of(3, Spread::LongConnections).warmed_up(0);
    world.edit(put("prod").version(2));
    world.run(5);
    let canaries = world.runners(2);
    assert_eq!(canaries.len(), 1);
    for index in 0..3 {
        let expected = if canaries.contains(&index) { 0 } else { 150 * 60 };
        assert_eq!(world.collector(index).demand.items_per_minute, expected);
    }
}

mod nightly {
    use super::*;

    const RUNS: u64 = 100;

    /// Computes the rows of a table on all cores, and checks that they are the published ones.
    fn assert_published<C: Copy + Send>(cases: Vec<C>, row: fn(C, u64) -> String) {
        let table: String = std::thread::scope(|scope| {
            let threads: Vec<_> = cases.into_iter().map(|case| scope.spawn(move || row(case, RUNS))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        let document = include_str!("../../../../../docs/reference/gates.md");
        assert!(document.contains(&table), "docs/reference/gates.md lacks these rows:\n{table}");
    }

    #[test]
    fn faulty_revisions_do_the_published_harm() {
        assert_published(faulty::cases(), faulty::row);
    }

    #[test]
    fn harmless_revisions_have_the_published_cost() {
        assert_published(harmless::cases(), harmless::row);
    }
}
#[test]
fn temp() {
    let n = |k: &str| std::env::var(k).ok().map(|v| v.parse::<usize>().unwrap());
    let runs = n("RUNS").unwrap_or(20) as u64;
    if let Some(c) = n("F") {
        match (faulty::cases()[c], n("SEED")) {
            (faulty::Case::Group(_, g, f), Some(s)) => println!("{:?}", faulty::run(g, f, s as u64)),
            (c, _) => print!("{}", faulty::row(c, runs)),
        }
    }
    if let Some(c) = n("H") {
        match n("SEED") {
            Some(s) => println!("{:?}", harmless::run(harmless::cases()[c], s as u64)),
            None => print!("{}", harmless::row(harmless::cases()[c], runs)),
        }
    }
} // TEMP
