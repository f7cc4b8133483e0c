//! The fixture of the rollout tests: one node with simulated agents, and a group `all` that contains them.

use std::time::Duration;

use ampora_api_types::groups::{Group, PlanPreset, RevisionRef};
use ampora_simulate::{Profile, SimulationPlan};
use ampora_test_kit::{Node, Wait, requests, within};

use crate::AMPORA;
use crate::simulated;

/// A configuration that every agent accepts.
pub(crate) const GOOD_CONFIG: &str = "good: 1\n";

/// A configuration that agents reject or fail with, depending on their profile.
pub(crate) const BAD_CONFIG: &str = "bad: simulate-bad\n";

/// Time limit for a rollout in a debug build on a busy machine.
pub(crate) const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(180);

/// How long and how often the tests look at a rollout.
const WAIT: Wait = within(ROLLOUT_TIMEOUT).every(Duration::from_millis(50));

/// A node and its agents.
pub(crate) struct Fleet {
    agents: simulated::Fleet,
    pub(crate) node: Node,
}

impl Fleet {
    /// Starts a node with connected agents.
    pub(crate) fn start(count: usize, profile: Profile, settings: &[&str]) -> Self {
        let node = AMPORA.start(settings);
        let agents = simulated::Fleet::start(plan(&[&node], count, profile));
        WAIT.until("all agents have reported", || {
            node.agents().iter().filter(|agent| agent.health.is_some()).count() >= count
        });
        Self { agents, node }
    }

    /// Like [`Self::start`], with agents that already run a good configuration.
    pub(crate) fn start_configured(count: usize, profile: Profile, settings: &[&str]) -> Self {
        let fleet = Self::start(count, profile, settings);
        fleet.create_version(GOOD_CONFIG);
        fleet.node.call(&requests::put_group("all", &requests::assigning_at_once("edge", "*")));
        fleet.until("all agents run the good version", |group| group.up_to_date == count);
        fleet
    }

    /// Kills the node, starts it again at the same address, and waits until all agents have returned.
    pub(crate) fn restart(&mut self) {
        self.node.kill();
        self.node.settings.extend(self.node.address_settings());
        self.node.start_again();
        self.until_metric("ampora_agents{state=\"connected\"}", self.agents.summary().agents as f64);
    }

    /// Creates the next version of `edge` and returns the reference to it that a group has if it runs each in turn.
    pub(crate) fn create_version(&self, yaml: &str) -> RevisionRef {
        let (version, hash) = self.node.create_version("edge", yaml);
        let from = if version == 1 { String::new() } else { format!("edge@{} → ", version - 1) };
        let (revision_number, revision_summary) = (Some(version), Some(format!("{from}edge@{version}").into()));
        RevisionRef {
            parts: Vec::new(),
            name: "edge".into(),
            version,
            hash,
            revision_number,
            revision_summary,
            collector: None,
        }
    }

    /// Assigns the newest version of `edge` to the group. Without `plan`, the group keeps its own.
    pub(crate) fn assign(&self, plan: Option<PlanPreset>) {
        self.node.call(&requests::put_group("all", &requests::assigning("edge", plan)));
    }

    /// Stops all agents and starts only the first `count` of them again. The records of the others remain.
    pub(crate) fn shrink_to(self, count: usize) -> Self {
        let before = self.agents.leave().agents;
        let fleet =
            Self { agents: simulated::Fleet::start(plan(&[&self.node], count, Profile::Idle)), node: self.node };
        fleet.until("only some agents are connected and run the configuration", |group| {
            group.up_to_date == count && group.disconnected == before - count
        });
        fleet
    }

    /// Returns the group.
    pub(crate) fn group(&self) -> Group {
        self.node.group("all")
    }

    /// Waits until the group is in the expected state.
    #[track_caller]
    pub(crate) fn until(&self, what: &str, mut condition: impl FnMut(&Group) -> bool) {
        WAIT.until(what, || {
            let group = self.group();
            condition(&group).then_some(()).ok_or_else(|| format!("{group:#?} {:?}", self.agents.summary()))
        });
    }

    /// Returns how often agents were offered a bad configuration.
    pub(crate) fn bad_offers(&self) -> u64 {
        self.agents.summary().bad_offers
    }

    /// Returns how often agents were offered any configuration.
    pub(crate) fn offers(&self) -> u64 {
        self.agents.summary().offers_applied
    }

    /// Waits until a metric equals `value`. Gauges may be cached, so a change can take time to appear.
    #[track_caller]
    pub(crate) fn until_metric(&self, name: &str, value: f64) {
        WAIT.until(name, || self.node.metric(name) == value);
    }
}

/// Returns the plan for agents that connect to these nodes, and that cost the nodes little.
pub(crate) fn plan(nodes: &[&Node], agents: usize, profile: Profile) -> SimulationPlan {
    let heartbeat = Duration::from_secs(30);
    SimulationPlan { per_socket: 20, heartbeat, effective_bytes: 100, ..simulated::plan(nodes, agents, profile) }
}
