//! Starts sets of simulated agents, called *crowds*.
//!
//! One large crowd is spread over all nodes. The agents of a small crowd, called *witnesses*, connect to one node only,
//! so their counters reveal how that node behaves.

use std::time::Duration;

use ampora_simulate::{Profile, SimulatedFleet, SimulationPlan};

use crate::lab;

/// Number of agents in a crowd of witnesses.
pub(crate) const WITNESSES: usize = 20;

/// The label that selects all witnesses.
pub(crate) const WITNESS_SELECTOR: &str = "role=witness";

/// The seed of the large crowd. Agents with the same number and seed have the same identity, so each crowd needs a
/// seed of its own.
const CROWD_SEED: u64 = 1;

/// Returns the plan for idle agents whose `role` label has the given value.
pub(crate) fn plan(slots: &[u64], agents: usize, rate: u32, role: &str, seed: u64) -> anyhow::Result<SimulationPlan> {
    let mut urls = Vec::new();
    for slot in slots {
        urls.push(format!("ws://{}:4320/v1/opamp", lab::address(*slot)).parse()?);
    }
    Ok(SimulationPlan {
        urls,
        agents,
        per_socket: 1,
        profile: Profile::Idle,
        connects_per_second: rate,
        heartbeat: Duration::from_secs(30),
        in_flight: 1,
        effective_bytes: 300,
        resume: true,
        labels: vec![("role".to_owned(), role.to_owned())],
        seed,
        own_metrics: None,
    })
}

/// Starts agents that are spread over these nodes and switch to the next one if theirs fails.
pub(crate) async fn crowd(slots: &[u64], agents: usize, rate: u32) -> anyhow::Result<SimulatedFleet> {
    let plan = plan(slots, agents, rate, "crowd", CROWD_SEED)?;
    Ok(SimulatedFleet::start(plan).await?)
}

/// Starts agents that connect to one node only and send a message every second. Each `seed` gives them different
/// instance UIDs.
pub(crate) async fn witnesses(slot: u64, agents: usize, seed: u64) -> anyhow::Result<SimulatedFleet> {
    let plan = SimulationPlan {
        heartbeat: Duration::from_secs(1),
        ..plan(&[slot], agents, 1000, "witness", CROWD_SEED + seed)?
    };
    Ok(SimulatedFleet::start(plan).await?)
}
