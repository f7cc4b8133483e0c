//! Tests of the whole engine: the replicated fleet, the planner and the effect of a change, among fake agents.
//!
//! The `referee` checks the promises of rollouts in every test. The scenarios describe known situations, and the `model`
//! generates random ones.

mod agent;
mod changes;
mod controls;
mod data_gate;
mod drops;
mod evidence;
mod fleets;
mod gates;
mod harm;
mod model;
mod operator;
mod pace;
mod pipelines;
mod platforms;
mod referee;
mod reverts;
mod rollback_target;
mod safeguards;
mod study;
mod teams;
mod traffic;
mod watch;
mod world;

use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{Edit, RolloutCommand};
use ampora_fleet::records::{Gate, GateAction, Obstacle, PlanPreset, ReleaseReason, RolloutState, StagedPlan};

use self::agent::{Flaw, Kind};
use self::operator::{canaries, delete, percent, plan, put, retry, roll_back};
use self::world::World;

/// Returns a world whose group `prod` runs version 1. The first `canaries` of its agents have the label `canary=yes`.
fn prod(canaries: usize, others: usize) -> World {
    prod_of(Kind::Supervisor, canaries, others)
}

fn prod_of(kind: Kind, canaries: usize, others: usize) -> World {
    let mut world = World::new();
    world.join(canaries, kind, "env=prod,canary=yes");
    world.join(others, kind, "env=prod");
    world.settle(put("prod").selector("env=prod").version(1));
    world
}

/// Returns the plan that gives the canaries this soak time, and then covers all agents.
fn canaries_first(soak_seconds: u32) -> StagedPlan {
    plan([canaries(soak_seconds), percent(100, 0)])
}

/// Returns [`prod`] five seconds after the start of a rollout of version 2 with [`canaries_first`].
fn soaking(canaries: usize, others: usize, soak_seconds: u32) -> World {
    let mut world = prod(canaries, others);
    world.edit(put("prod").version(2).start(canaries_first(soak_seconds)));
    world.run(5);
    assert_eq!(world.running(2), canaries);
    world
}
