//! Measures how often the gates are right, on rollouts whose truth is known. `docs/reference/gates.md` has the results.
//!
//! Each rollout draws a fleet, a pipeline, a plan and a change. All rollouts with the same fleet and pipeline start from
//! copies of a world that has run for twenty minutes.

use std::collections::BTreeMap;
use std::ops::Range;

use ampora_fleet::proposal::Change;
use ampora_fleet::records::ExpectedDrop;
use ampora_flow::Verdict;
use ampora_test_pipelines::{Config, Edit as Edited, Outage, Pipeline};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::fleets::{Churn, Platform};
use super::traffic::Pattern;
use super::world::Dice;
use super::*;

/// Each kind of fleet, with its name and the mean life of its processes in seconds.
pub(super) const FLEETS: [(Platform, &str, u32); 7] = [
    (Platform::Hosts, "permanent hosts", 6 * 3600),
    (Platform::DaemonSet, "a DaemonSet", 3600),
    (Platform::Deployment, "an autoscaled Deployment", 1200),
    (Platform::Spot, "spot machines", 3600),
    (Platform::Pollers, "polling instances", 1800),
    (Platform::OperatorBridges, "the operator's bridges", 6 * 3600),
    (Platform::StandaloneBridges, "standalone bridges", 6 * 3600),
];

/// The number of harmless rollouts that start from one world, and of faulty ones.
const ROLLOUTS: [u32; 2] = [15, 5];

/// The seconds after which a rollout counts as stalled.
const SECONDS_MAX: u64 = 3_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Data(Edited),
    Process(Flaw),
}

/// An event that hits both versions.
#[derive(Clone, Debug)]
enum Trouble {
    None,
    Backend(Outage, Range<u64>),
    /// The applications have an incident until this time, which a tail sampler notices.
    Incident(u64),
    NodeKilled(u64),
}

/// The numbers in one row of the published table.
#[derive(Clone, Copy, Debug, Default)]
struct Row {
    harmless: u32,
    rolled_back: u32,
    /// The harmless rollouts during which nothing was down, and those of them that paused or stalled.
    calm: u32,
    paused: u32,
    /// The calm rollouts whose components confirm deliveries, and those of them whose data was not judged.
    confirming: u32,
    unjudged: u32,
    faulty: u32,
    stopped: u32,
}

pub(super) fn warmed_up((platform, _, lifetime): (Platform, &str, u32), seed: u64) -> World {
    let mut world = World::new();
    world.dice = Dice(SmallRng::seed_from_u64(seed));
    let size: usize = if seed % 25 == 24 { 500 } else { [3, 20][usize::from(seed % 2 == 1)] };
    let is_bridge = matches!(platform.kind(), Kind::Bridge(_));
    world.has_collectors = !is_bridge;
    world.traffic.pipeline = *Pipeline::ALL.choose(&mut world.dice.0).unwrap();
    world.traffic.pattern = Pattern::Steady;
    world.churn.platform = platform;
    let group = put("prod").selector("env=prod").version(1).plan_preset(PlanPreset::AllAtOnce);
    world.edit(if is_bridge { group } else { group.flow() });
    // Agents start at different seconds, so they poll and export at different seconds.
    for number in 0..size {
        world.boot(None, platform.kind());
        let pause = if number % size.div_ceil(20) == 0 { world.dice.0.random_range(1..8) } else { 0 };
        world.run(pause);
    }
    world.finish();
    (world.churn.lifetime, world.churn.size) = (Some(lifetime), Some(size));
    world.run(900);
    world
}

/// Copies a world, and lets it run for some minutes with other dice and traffic.
fn branched(world: &World, seed: u64, prepare: impl FnOnce(&mut World)) -> World {
    let mut world = world.clone();
    world.dice = Dice(SmallRng::seed_from_u64(seed));
    prepare(&mut world);
    let seconds = world.dice.0.random_range(240..300);
    world.run(seconds);
    world
}

/// Starts the rollout of another version, with slow start or with a fifth of the agents for some minutes.
fn start(world: &mut World, fault: Fault) {
    let version = world.dice.0.random_range(2..=8);
    match fault {
        Fault::Data(edit) => drop(world.traffic.edits.insert(version, edit)),
        Fault::Process(flaw) => world.spoil(version, flaw),
    }
    let mut expected_drop = ExpectedDrop::default();
    expected_drop[world.traffic.pipeline.signal()] = if matches!(fault, Fault::Data(Edited::Filter)) { 90 } else { 0 };
    let soak_seconds = *[None, Some(180), Some(300)].choose(&mut world.dice.0).unwrap();
    let stages = soak_seconds.map(|seconds| plan([percent(20, seconds), percent(100, 60)]));
    let edit = Edit::from(put("prod").version(version).plan_preset(PlanPreset::SlowStart).start(stages));
    world.change(Change { expected_drop: Some(expected_drop), ..edit.into() }).unwrap();
}

/// Runs until the rollout stops or ends. Returns the verdict of the data gate with which its first stage passed, if it did.
fn follow(world: &mut World, trouble: &Trouble) -> Option<Option<Verdict>> {
    let (mut first_stage, mut displaced) = (None, Vec::new());
    for second in 0..SECONDS_MAX {
        match *trouble {
            Trouble::Backend(outage, ref time) => world.traffic.outage = time.contains(&second).then_some(outage),
            Trouble::Incident(end) => world.traffic.has_incident = second < end,
            Trouble::NodeKilled(at) if second == at => displaced = world.restart_node(),
            Trouble::NodeKilled(at) if second == at + 5 => {
                displaced
                    .retain(|index| world.agents[*index].ended_at.is_none() && world.agents[*index].session.is_none());
                world.connect(displaced.clone());
            }
            Trouble::None | Trouble::NodeKilled(_) => {}
        }
        world.tick();
        let rollout = world.rollout("prod");
        if rollout.current_stage > 0 || rollout.settled_at.is_some() {
            first_stage.get_or_insert(rollout.progress.data.as_ref().map(|check| check.judgment.verdict));
        }
        if rollout.state != RolloutState::Running {
            break;
        }
    }
    first_stage
}

fn describe(world: &World) -> String {
    let (rollout, Churn { platform, size, .. }) = (world.rollout("prod"), &world.churn);
    let (text, stages) = (rollout.progress.data.as_ref().map(|it| &it.judgment.text), rollout.staged_plan().is_some());
    let (pipeline, pattern) = (world.traffic.pipeline, world.traffic.pattern);
    let state = (rollout.state, rollout.current_stage, rollout.progress.obstacle, &rollout.reason);
    format!("{platform:?} {size:?} {pipeline:?} {pattern:?} staged={stages} {state:?} {text:?}")
}

fn harmless(origin: &World, seed: u64, row: &mut Row) {
    let mut dice = SmallRng::seed_from_u64(!seed);
    let edit = *[Edited::Nothing, Edited::Rename, Edited::NewSource, Edited::Filter, Edited::OtherBackend]
        .choose(&mut dice)
        .unwrap();
    let moment = dice.random_range(0..300_u64);
    let outage = if dice.random() { Outage::Unreachable } else { Outage::Rejecting };
    let trouble = match dice.random_range(0..10) {
        0 | 1 if origin.has_collectors => {
            Trouble::Backend(outage, moment.saturating_sub(100)..moment + dice.random_range(20..900))
        }
        2 => Trouble::Incident(moment.saturating_sub(100)),
        3 => Trouble::NodeKilled(moment),
        _ => Trouble::None,
    };
    let mut world = branched(origin, seed, |world| {
        world.traffic.has_incident = matches!(trouble, Trouble::Incident(_));
        world.traffic.outage =
            Some(outage).filter(|_| matches!(&trouble, Trouble::Backend(_, time) if time.start == 0));
        // A scraper gets the same series each time.
        if world.traffic.pipeline.signal() != ampora_flow::Signal::Metrics && dice.random_ratio(1, 5) {
            world.traffic.pattern = Pattern::Bursts;
        }
    });
    start(&mut world, Fault::Data(edit));
    let verdict = follow(&mut world, &trouble).flatten();
    let (state, is_calm) = (world.rollout("prod").state, !matches!(trouble, Trouble::Backend(..)));
    let is_rolled_back = !matches!(state, RolloutState::Running | RolloutState::Paused | RolloutState::Succeeded);
    let is_paused = is_calm && matches!(state, RolloutState::Running | RolloutState::Paused);
    let is_confirming = is_calm && world.has_collectors && !world.traffic.pipeline.is_unconfirmed();
    let is_unjudged = is_confirming && verdict.is_some_and(|verdict| verdict != Verdict::Ok);
    if is_rolled_back || is_paused || is_unjudged {
        println!("harmless {seed}: {edit:?} {trouble:?} {verdict:?} {}", describe(&world));
    }
    row.harmless += 1;
    row.rolled_back += u32::from(is_rolled_back);
    row.calm += u32::from(is_calm);
    row.paused += u32::from(is_paused);
    row.confirming += u32::from(is_confirming);
    row.unjudged += u32::from(is_unjudged);
}

/// Returns the faults that a counter, health or departures can show in a world.
fn faults(world: &World) -> Vec<Fault> {
    let pipeline = world.traffic.pipeline;
    let ending = match world.churn.platform {
        Platform::OperatorBridges | Platform::StandaloneBridges => {
            return [0, 6, 11].map(|ready| Fault::Process(Flaw::ReadyPods(ready))).into();
        }
        Platform::DaemonSet | Platform::Deployment => &[Flaw::Evicted, Flaw::Killed][..],
        Platform::Hosts | Platform::Spot => &[Flaw::CutsOff],
        Platform::Pollers => &[],
    };
    let of_exporters = [Edited::DeadPort, Edited::Rejected].into_iter().filter(|_| !pipeline.is_unconfirmed());
    let edits = of_exporters.chain([Edited::DropAll, Edited::DrySource, Edited::Refusing]);
    let flaws = [Flaw::Rejected, Flaw::CrashLoop].iter().chain(ending).copied().map(Fault::Process);
    edits.filter(|edit| Config { pipeline, edit: *edit }.exists()).map(Fault::Data).chain(flaws).collect()
}

/// Starts the rollout of a random fault in a copy of `origin`.
pub(super) fn with_random_fault(origin: &World, seed: u64) -> (World, Fault) {
    let mut world = branched(origin, seed, |_| ());
    let fault = *faults(&world).choose(&mut world.dice.0).unwrap();
    start(&mut world, fault);
    (world, fault)
}

fn faulty(origin: &World, seed: u64, row: &mut Row) {
    let (mut world, fault) = with_random_fault(origin, seed);
    let is_stopped = follow(&mut world, &Trouble::None).is_none() && world.rollout("prod").gate.is_some();
    if !is_stopped {
        println!("faulty {seed}: {fault:?} {}", describe(&world));
    }
    row.faulty += 1;
    row.stopped += u32::from(is_stopped);
}

/// Runs the rollouts of these worlds for each kind of fleet, on all cores.
fn study(worlds: Range<u64>) -> BTreeMap<usize, Row> {
    let row_of = |index: usize| {
        let mut row = Row::default();
        for number in worlds.clone() {
            let number = number + 1000 * index as u64;
            let (origin, seed) = (warmed_up(FLEETS[index], number), number * 100);
            (0..ROLLOUTS[0]).for_each(|offset| harmless(&origin, seed + u64::from(offset), &mut row));
            (0..ROLLOUTS[1]).for_each(|offset| faulty(&origin, seed + 50 + u64::from(offset), &mut row));
        }
        row
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..FLEETS.len()).map(|index| scope.spawn(move || row_of(index))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).enumerate().collect()
    })
}

#[test]
fn a_small_part_of_the_study_has_no_wrong_outcome() {
    for row in study(0..1).values() {
        assert_eq!((row.rolled_back, row.paused, row.stopped), (0, 0, row.faulty), "{row:?}");
    }
}

mod nightly {
    use super::*;

    #[test]
    fn the_gates_are_as_often_right_as_published() {
        let (rows, mut table) = (study(0..200), String::new());
        for (index, Row { harmless, rolled_back, calm, paused, confirming, unjudged, faulty, stopped }) in &rows {
            let name = FLEETS[*index].1;
            table += &format!(
                "| {name} | {rolled_back} of {harmless} | {paused} of {calm} | {unjudged} of {confirming} | {stopped} of {faulty} |\n"
            );
        }
        let document = include_str!("../../../../docs/reference/gates.md");
        assert!(document.contains(&table), "docs/reference/gates.md lacks these rows:\n{table}");
        for row in rows.values() {
            let is_fair = row.rolled_back * 1000 <= row.harmless && row.paused * 100 <= row.calm;
            assert!(is_fair && row.unjudged * 100 <= row.confirming && row.stopped * 100 >= row.faulty * 99, "{row:?}");
        }
    }
}
