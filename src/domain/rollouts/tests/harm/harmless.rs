//! Harmless revisions: how long their rollouts take, and what the gates cost when nothing is wrong with the change.

use std::ops::Range;

use ampora_fleet::proposal::Change;
use ampora_fleet::records::ExpectedDrop;
use ampora_test_pipelines::{Edit as Edited, Outage};
use rand::Rng;

use super::groups::{Group, Spread};
use super::{Figures, ledgers};
use crate::tests::agent::Agent;
use crate::tests::traffic::Pattern;
use crate::tests::world::{VERSIONS, World};
use crate::tests::{Edit, RolloutState, put};

/// The time for which a rollout is followed. An event can begin at any time until `EVENT_SECONDS.end` before its end.
const FOLLOWED_SECONDS: u64 = 4_500;

/// How long an event lasts.
const EVENT_SECONDS: Range<u64> = 20..900;

/// Half of the events begin in this time after the change, in which the stages open.
const EARLY_SECONDS: u64 = 300;

/// The share of a skewed group's data that the filter for its flooding hosts drops.
const EXPECTED_DROP_PERCENT: u8 = 40;

/// Something that happens to a group for a while, whichever revision its agents run.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    None,
    /// The traffic triples.
    Peak,
    Backend(Outage),
    /// One zone cannot reach the backend.
    ZoneOutage,
}

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    name: &'static str,
    /// The runs take these groups in turn.
    groups: &'static [Group],
    edit: Edited,
    event: Event,
}

const SKEWED: Group = Group::of(60, Spread::Skewed);

const MIXED: &[Group] = &[Group::of(1, Spread::Even), Group::of(2, Spread::Even), Group::of(12, Spread::Even), SKEWED];

const BALANCED: &[Group] = &[Group::of(3, Spread::LongConnections), Group::of(6, Spread::LongConnections)];

const IN_BURSTS: &[Group] = &[Group::of(2, Spread::Bursts), Group::of(12, Spread::Bursts)];

pub(super) const STEADY: Case =
    Case { name: "steady traffic", groups: MIXED, edit: Edited::Nothing, event: Event::None };

pub(super) fn cases() -> Vec<Case> {
    let during = |name, event| Case { name, event, ..STEADY };
    vec![
        STEADY,
        Case { name: "bursts", groups: IN_BURSTS, ..STEADY },
        Case { name: "a move to another backend", edit: Edited::OtherBackend, ..STEADY },
        Case { name: "a declared filter that hits 3 of 60 hosts", groups: &[SKEWED], edit: Edited::Filter, ..STEADY },
        Case {
            name: "a receiver's setting, long connections",
            groups: BALANCED,
            edit: Edited::LargerRequests,
            ..STEADY
        },
        during("a peak", Event::Peak),
        during("the backend takes a sixth of the data", Event::Backend(Outage::Throttling { percent: 16 })),
        during("the backend is unreachable", Event::Backend(Outage::Unreachable)),
        during("the backend rejects all data", Event::Backend(Outage::Rejecting)),
        during("one zone cannot reach the backend", Event::ZoneOutage),
    ]
}

/// What one rollout has cost.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    /// The time until it succeeded; `None` if it never did without a person.
    pub(super) seconds: Option<u64>,
    pub(super) is_blocked: bool,
    /// The restarts of agents after they had got the revision.
    pub(super) needless_restarts: usize,
    /// The data in the queues of restarting collectors, in seconds' worth of the group's data.
    pub(super) discarded_seconds: f64,
}

pub(super) fn run(case: Case, seed: u64) -> Cost {
    let group = *case.groups.iter().cycle().nth(usize::try_from(seed).unwrap()).unwrap();
    let mut world = group.warmed_up(seed);
    let version = world.dice.0.random_range(2..=VERSIONS);
    let latest_start = if world.dice.0.random() { EARLY_SECONDS } else { FOLLOWED_SECONDS - EVENT_SECONDS.end };
    let event_start = world.dice.0.random_range(0..latest_start);
    let event_end = event_start + world.dice.0.random_range(EVENT_SECONDS);

    world.traffic.edits.insert(version, case.edit);
    world.traffic.measures_loss = true;
    let logs = if case.edit == Edited::Filter { EXPECTED_DROP_PERCENT } else { 0 };
    let expected_drop = Some(ExpectedDrop { logs, ..ExpectedDrop::default() });
    world.change(Change { expected_drop, ..Edit::from(put("prod").version(version)).into() }).unwrap();
    let mut seconds = None;
    for second in 0..FOLLOWED_SECONDS {
        if second == event_start || second == event_end {
            switch_event(&mut world, group, case.event, second == event_start);
        }
        world.tick();
        if seconds.is_none() && world.rollout("prod").state == RolloutState::Succeeded {
            seconds = Some(second + 1);
        }
    }

    let ledgers = ledgers(&world);
    let discarded: u64 = ledgers.iter().map(|ledger| ledger.discarded).sum();
    let expected: u64 = ledgers.iter().map(|ledger| ledger.expected).sum();
    Cost {
        seconds,
        is_blocked: !world.fleet.blocked_revisions("prod").is_empty(),
        needless_restarts: world.agents.iter().map(|agent| offers_after(agent, version)).sum(),
        discarded_seconds: (discarded * FOLLOWED_SECONDS) as f64 / expected as f64,
    }
}

fn switch_event(world: &mut World, group: Group, event: Event, is_on: bool) {
    match event {
        Event::None => {}
        Event::Peak => world.traffic.pattern = Pattern::ByDemand { percent: if is_on { 300 } else { 100 } },
        Event::Backend(outage) => world.traffic.outage = is_on.then_some(outage),
        Event::ZoneOutage => {
            for index in group.first_zone() {
                world.collector(index).outage = is_on.then_some(Outage::Unreachable);
            }
        }
    }
}

/// Counts the offers that an agent got after the first offer of a version.
fn offers_after(agent: &Agent, version: u8) -> usize {
    agent.offers.iter().skip_while(|(_, files)| files.version != version).skip(1).count()
}

/// Runs a case this many times, and returns its row of the published table.
pub(super) fn row(case: Case, runs: u64) -> String {
    let costs: Vec<_> = (0..runs).map(|seed| run(case, seed)).collect();
    let count = |holds: fn(&Cost) -> bool| costs.iter().filter(|cost| holds(cost)).count();
    let duration = Figures::of(costs.iter().filter_map(|cost| Some(cost.seconds? as f64)));
    let cells = [
        duration.mean(),
        duration.percentile_95(),
        count(|cost| cost.seconds.is_none() && !cost.is_blocked).to_string(),
        count(|cost| cost.is_blocked).to_string(),
        count(|cost| cost.needless_restarts > 0).to_string(),
        costs.iter().map(|cost| cost.needless_restarts).sum::<usize>().to_string(),
        Figures::of(costs.iter().map(|cost| cost.discarded_seconds)).mean(),
    ];
    format!("| {} | {} |\n", case.name, cells.join(" | "))
}
