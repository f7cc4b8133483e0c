//! The groups of the study, and their traffic.

use ampora_test_pipelines::Pipeline;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use crate::tests::traffic::{Demand, Pattern};
use crate::tests::world::{Dice, World};
use crate::tests::{Kind, PlanPreset, put};

/// The label with the zone of a host, and the number of zones.
const ZONE_KEY: &str = "cloud.availability_zone";
const ZONES: usize = 4;

/// The number of hosts that write an audit log, and the lines that each writes in a second.
const AUDITED_HOSTS: usize = 3;
const AUDIT_LINES: u64 = 20;

/// The lines of the audit log that a group writes in a second.
pub(super) const AUDIT_RATE: u64 = AUDITED_HOSTS as u64 * AUDIT_LINES;

/// The number of the busiest hosts whose items match a new filter.
const FLOODING_HOSTS: usize = 3;

/// The seconds for which a group runs before the change. The gate looks back for eight minutes.
const WARM_UP_SECONDS: u64 = 600;

/// How the traffic of a group is divided among its agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spread {
    /// Every agent has 100 items a second.
    Even,
    /// Like `Even`, but senders leave an agent that restarts, and stay away.
    LongConnections,
    /// Agent *k* has 2 000/*k* items a second, and the last three in ten are idle.
    Skewed,
    /// A quarter of the agents have 500 items a second, and the others three a minute.
    MostlyTrickle,
    /// Every agent has 10 to 100 items a second, in bursts.
    Bursts,
}

impl Spread {
    /// Returns the items per minute of the agent that is `rank` places behind the busiest.
    fn items_per_minute(self, rank: usize, size: usize) -> u64 {
        match self {
            Self::Even | Self::LongConnections | Self::Bursts => 100 * 60,
            Self::Skewed if rank * 10 < size * 7 => 2_000 * 60 / (rank as u64 + 1),
            Self::Skewed => 0,
            Self::MostlyTrickle if rank * 4 < size => 500 * 60,
            Self::MostlyTrickle => 3,
        }
    }
}

/// A group of hosts under supervisors. It follows the default plan.
#[derive(Clone, Copy, Debug)]
pub(super) struct Group {
    pub(super) size: usize,
    pub(super) spread: Spread,
    pub(super) pipeline: Pipeline,
    pub(super) has_flow: bool,
    /// Whether it has no traffic until the study lets the day begin.
    pub(super) is_night: bool,
}

impl Group {
    pub(super) const fn of(size: usize, spread: Spread) -> Self {
        Self { size, spread, pipeline: Pipeline::Otlp, has_flow: true, is_night: false }
    }

    /// Returns the agents in the first zone.
    pub(super) fn first_zone(self) -> impl Iterator<Item = usize> {
        (0..self.size).step_by(ZONES)
    }

    /// Returns a world in which the group has been running version 1. The seed decides which agents are the busy ones.
    pub(super) fn warmed_up(self, seed: u64) -> World {
        let mut world = World::new();
        world.dice = Dice(SmallRng::seed_from_u64(seed));
        world.has_collectors = true;
        world.traffic.pipeline = self.pipeline;
        world.traffic.pattern = match self.spread {
            Spread::Bursts => Pattern::Bursts,
            Spread::Even | Spread::LongConnections | Spread::Skewed | Spread::MostlyTrickle => {
                Pattern::ByDemand { percent: if self.is_night { 0 } else { 100 } }
            }
        };
        let group = put("prod").selector("env=prod").version(1).plan_preset(PlanPreset::AllAtOnce);
        world.edit(if self.has_flow { group.flow() } else { group });
        for (index, demand) in self.demands(&mut world.dice.0).into_iter().enumerate() {
            world.create(1, Kind::Supervisor, &format!("env=prod,{ZONE_KEY}={}", index % ZONES));
            world.collector(index).demand = demand;
            world.boot(Some(index), Kind::Supervisor);
            // Agents start at different seconds, so they export at different seconds.
            let pause = world.dice.0.random_range(0..=120 / self.size as u64);
            world.run(pause);
        }
        world.finish();
        world.edit(put("prod").plan_preset(PlanPreset::SlowStart));
        let seconds = WARM_UP_SECONDS + world.dice.0.random_range(0..60);
        world.run(seconds);
        world.traffic.has_long_connections = self.spread == Spread::LongConnections;
        world
    }

    fn demands(self, dice: &mut SmallRng) -> Vec<Demand> {
        let demand = |rank| Demand {
            items_per_minute: self.spread.items_per_minute(rank, self.size),
            audit_items_per_second: 0,
            escapes_filter: rank >= FLOODING_HOSTS,
        };
        let mut demands: Vec<_> = (0..self.size).map(demand).collect();
        demands.shuffle(dice);
        demands.iter_mut().take(AUDITED_HOSTS).for_each(|demand| demand.audit_items_per_second = AUDIT_LINES);
        demands.shuffle(dice);
        demands
    }
}
