//! Faulty revisions: how much data they cost, and whether the loss ends by itself.

use ampora_test_pipelines::{Edit as Edited, Outage, Pipeline};
use rand::Rng;

use super::groups::{AUDIT_RATE, Group, Spread};
use super::{Figures, ledgers};
use crate::tests::study::{FLEETS, warmed_up, with_random_fault};
use crate::tests::traffic::Pattern;
use crate::tests::world::{VERSIONS, World};
use crate::tests::{Flaw, put};

/// The loss is counted for this long after the change.
const LOSS_SECONDS: u64 = 600;

/// After this time, no agent should be harmed any more. The seconds until `END_SECONDS` show whether one is.
const CHECK_SECONDS: u64 = 1_800;
const END_SECONDS: u64 = 2_000;

/// An agent that lacks fewer items in that time has only rounded them differently.
const LOST_ITEMS_MIN: u64 = 10;

/// The time after the change at which the traffic of a group at night begins.
const DAWN_SECONDS: u64 = 240;

/// The number of rollouts that start from one world of a fleet.
const RUNS_PER_WORLD: u64 = 5;

/// What is wrong with a revision.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The edit has the same effect on all agents.
    Everywhere(Edited),
    /// The revision has another backend, which one zone cannot reach.
    OneZone,
    /// The exporter manages only 300 items a second.
    SmallQueue,
    /// Every collector is killed this many seconds after its start.
    Exits(u64),
}

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub(super) enum Case {
    Group(&'static str, Group, Fault),
    /// The fleet at this index of [`FLEETS`], with the pipelines, plans and faults of the study of the gates.
    Fleet(usize),
}

pub(super) fn cases() -> Vec<Case> {
    let wrong_endpoint = Fault::Everywhere(Edited::DeadPort);
    let drops_all = Fault::Everywhere(Edited::DropAll);
    let skewed = Group::of(60, Spread::Skewed);
    let even = |size| Group::of(size, Spread::Even);
    let balanced = |size| Group::of(size, Spread::LongConnections);
    let at_night = Group { is_night: true, ..even(24) };
    let through = |pipeline| Group { pipeline, ..even(12) };
    let groups = [
        ("60 skewed hosts, wrong endpoint", skewed, wrong_endpoint),
        ("the same without flow", Group { has_flow: false, ..skewed }, wrong_endpoint),
        ("1 gateway, wrong endpoint", even(1), wrong_endpoint),
        ("2 gateways, wrong endpoint", even(2), wrong_endpoint),
        ("12 gateways, wrong endpoint", even(12), wrong_endpoint),
        ("3 gateways with long connections, wrong endpoint", balanced(3), wrong_endpoint),
        ("6 gateways with long connections, wrong endpoint", balanced(6), wrong_endpoint),
        ("3 busy hosts and 9 with a trickle, a filter drops all", Group::of(12, Spread::MostlyTrickle), drops_all),
        ("60 skewed hosts, one zone of four cannot reach the endpoint", skewed, Fault::OneZone),
        ("60 skewed hosts, the queue overflows on the six busiest", skewed, Fault::SmallQueue),
        (
            "60 skewed hosts, wrong path for the audit log of three",
            Group { pipeline: Pipeline::WithAuditLog, ..skewed },
            Fault::Everywhere(Edited::DrySource),
        ),
        ("24 hosts at night, wrong endpoint", at_night, wrong_endpoint),
        ("24 hosts at night, a filter drops all", at_night, drops_all),
        ("2 hosts, each collector is killed after 150 s", even(2), Fault::Exits(150)),
        ("30 hosts, each collector is killed after 150 s", even(30), Fault::Exits(150)),
        ("12 hosts, `load_balancing` to a wrong endpoint", through(Pipeline::LoadBalancing), wrong_endpoint),
        (
            "12 hosts, remote write with `wal` to a wrong endpoint",
            through(Pipeline::RemoteWriteWithLog),
            wrong_endpoint,
        ),
    ];
    let groups = groups.into_iter().map(|(name, group, fault)| Case::Group(name, group, fault));
    groups.chain((0..FLEETS.len()).map(Case::Fleet)).collect()
}

/// The harm that one rollout has done.
#[derive(Clone, Copy, Debug)]
pub(super) struct Harm {
    /// The data that did not arrive, in seconds' worth of the group's data; `None` if the group has no collectors.
    pub(super) loss_seconds: Option<f64>,
    /// The agents that were offered the revision.
    pub(super) reached: usize,
    /// Whether the revision still harms an agent at the end, even if the rollout is paused.
    pub(super) continues: bool,
}

/// Rolls a faulty revision out to a group.
pub(super) fn run(group: Group, fault: Fault, seed: u64) -> Harm {
    let mut world = group.warmed_up(seed);
    let version = world.dice.0.random_range(2..=VERSIONS);
    match fault {
        Fault::Everywhere(edit) => drop(world.traffic.edits.insert(version, edit)),
        Fault::OneZone => {
            world.traffic.edits.insert(version, Edited::OtherBackend);
            for index in group.first_zone() {
                world.collector(index).outages_by_version.insert(version, Outage::Unreachable);
            }
        }
        Fault::SmallQueue => {
            for index in 0..group.size {
                world.collector(index).outages_by_version.insert(version, Outage::Overflowing { items_max: 300 });
            }
        }
        Fault::Exits(seconds) => world.spoil(version, Flaw::ExitsAfter(seconds)),
    }
    world.edit(put("prod").version(version));
    measure(world)
}

/// Follows the rollout that has just started. Nobody intervenes.
fn measure(mut world: World) -> Harm {
    let version = world.rollout("prod").to.hash.0[0];
    world.traffic.measures_loss = true;
    world.run(DAWN_SECONDS);
    if world.traffic.pattern == (Pattern::ByDemand { percent: 0 }) {
        world.traffic.pattern = Pattern::ByDemand { percent: 100 };
    }
    world.run(LOSS_SECONDS - DAWN_SECONDS);
    let lost_items: u64 = ledgers(&world).iter().map(|ledger| ledger.lost()).sum();
    world.run(CHECK_SECONDS - LOSS_SECONDS);
    let mut at_check = ledgers(&world);
    world.run(END_SECONDS - CHECK_SECONDS);
    let at_end = ledgers(&world);
    at_check.resize_with(at_end.len(), Default::default);

    let loses_data = at_end.iter().zip(&at_check).any(|(end, check)| end.lost() >= check.lost() + LOST_ITEMS_MIN);
    let has_flaw = world.alive().into_iter().any(|index| world.agents[index].flaw().is_some());
    let items_per_second = if world.traffic.pipeline == Pipeline::WithAuditLog {
        AUDIT_RATE as f64
    } else {
        let expected: u64 = at_end.iter().zip(&at_check).map(|(end, check)| end.expected - check.expected).sum();
        expected as f64 / (END_SECONDS - CHECK_SECONDS) as f64
    };
    Harm {
        loss_seconds: (items_per_second > 0.0).then(|| lost_items as f64 / items_per_second),
        reached: world.reached(version),
        continues: loses_data || has_flaw,
    }
}

fn run_in_fleet(index: usize, runs: u64) -> Vec<Harm> {
    let mut harms = Vec::new();
    for number in 0..runs / RUNS_PER_WORLD {
        let origin = warmed_up(FLEETS[index], number);
        for seed in number * RUNS_PER_WORLD..(number + 1) * RUNS_PER_WORLD {
            let (world, _) = with_random_fault(&origin, seed);
            harms.push(measure(world));
        }
    }
    harms
}

/// Runs a case this many times, and returns its row of the published table.
pub(super) fn row(case: Case, runs: u64) -> String {
    let (name, harms) = match case {
        Case::Group(name, group, fault) => (name.to_owned(), (0..runs).map(|seed| run(group, fault, seed)).collect()),
        Case::Fleet(index) => (format!("{}, any fault", FLEETS[index].1), run_in_fleet(index, runs)),
    };
    let loss = Figures::of(harms.iter().filter_map(|harm| harm.loss_seconds));
    let reached = Figures::of(harms.iter().map(|harm| harm.reached as f64));
    let continuing = harms.iter().filter(|harm| harm.continues).count();
    format!("| {name} | {} | {} | {} | {continuing} of {runs} |\n", loss.mean(), loss.percentile_95(), reached.mean())
}
