//! The comings and goings of agents in each kind of fleet, with the words that real supervisors say.

use ampora_fleet::proposal::Retention;
use ampora_fleet::records::ReleaseReason;
use rand::Rng;

use super::agent::{Flaw, Kind};
use super::world::World;

/// The seconds after which a silent polling agent is stale, and after which its session ends.
const SILENCE: [u64; 2] = [90, 270];

/// The seconds after each start at which a flaw ends the process.
const FLAW_SECONDS: u64 = 25;

/// A kind of fleet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Platform {
    /// Operators restart supervisors now and then.
    #[default]
    Hosts,
    /// A pod is replaced under the same UID.
    DaemonSet,
    /// A pod is replaced under another UID. An autoscaler changes their number by up to 30 % every five minutes.
    Deployment,
    /// Machines vanish and are replaced half a minute later. Every half hour, a tenth vanish at once.
    Spot,
    /// Instances poll every 30 s, and end without a word.
    Pollers,
    /// Bridges of the operator report their pods every 30 s.
    OperatorBridges,
    /// Standalone bridges report every change of their pods.
    StandaloneBridges,
}

impl Platform {
    pub(super) fn kind(self) -> Kind {
        match self {
            Self::Hosts | Self::DaemonSet | Self::Deployment | Self::Spot => Kind::Supervisor,
            Self::Pollers => Kind::Poller(30),
            Self::OperatorBridges => Kind::Bridge(30),
            Self::StandaloneBridges => Kind::Bridge(1),
        }
    }

    fn keeps_uids(self) -> bool {
        matches!(self, Self::Hosts | Self::DaemonSet | Self::StandaloneBridges)
    }
}

/// The way in which the agents of a world come and go.
#[derive(Clone, Debug, Default)]
pub(super) struct Churn {
    pub(super) platform: Platform,
    /// The mean seconds until an agent ends by chance; `None` if none does.
    pub(super) lifetime: Option<u32>,
    /// The number of agents around which an autoscaler varies; `None` if nothing removes several at once.
    pub(super) size: Option<usize>,
    /// The starts that are to come, each with the agent whose UID it has, if any.
    starts: Vec<(u64, Option<usize>)>,
}

impl World {
    /// Returns the agents whose process runs.
    pub(super) fn alive(&self) -> Vec<usize> {
        (0..self.agents.len()).filter(|index| self.agents[*index].ended_at.is_none()).collect()
    }

    /// Starts the process of an agent, or a new agent of the group `prod`.
    pub(super) fn boot(&mut self, index: Option<usize>, kind: Kind) -> usize {
        let index = index.unwrap_or_else(|| self.create(1, kind, "env=prod").start);
        let agent = &mut self.agents[index];
        (agent.booted_at, agent.ended_at, agent.is_stopping) = (self.now, None, false);
        self.connect([index]);
        index
    }

    /// Ends the process of an agent.
    pub(super) fn end(&mut self, index: usize, says_goodbye: bool) {
        if says_goodbye {
            self.agents[index].is_stopping = true;
            self.agents[index].report(self.now);
            self.disconnect([index], ReleaseReason::Goodbye);
        } else if !matches!(self.agents[index].kind, Kind::Poller(_) | Kind::Job) {
            self.disconnect([index], ReleaseReason::Lost);
        }
        self.agents[index].ended_at = Some(self.now);
    }

    /// Ends the process of an agent, and lets the platform start another.
    pub(super) fn replace(&mut self, index: usize, says_goodbye: bool) {
        let platform = self.churn.platform;
        self.end(index, says_goodbye);
        let delay = if platform == Platform::Spot { 30 } else { 3 };
        self.churn.starts.push((self.now + delay, platform.keeps_uids().then_some(index)));
    }

    /// Runs the platform for a second.
    pub(super) fn churn(&mut self) {
        let (now, platform) = (self.now, self.churn.platform);
        for (_, index) in self.churn.starts.extract_if(.., |(at, _)| *at <= now).collect::<Vec<_>>() {
            self.boot(index, platform.kind());
        }
        for index in 0..self.agents.len() {
            let agent = &self.agents[index];
            match (agent.ended_at.map(|at| now - at), agent.flaw().filter(|_| agent.uptime(now) == FLAW_SECONDS)) {
                (Some(age), _) if age == SILENCE[0] => self.fall_silent([index]),
                (Some(age), _) if age == SILENCE[1] => self.disconnect([index], ReleaseReason::Lost),
                (Some(age), _) if age % 60 == 59 && age < 600 => self.release_if_orphaned(index),
                (Some(_), _) => {}
                (None, Some(Flaw::Evicted)) => self.replace(index, true),
                (None, Some(Flaw::CutsOff)) => self.end(index, false),
                (None, Some(Flaw::Killed)) => {
                    self.end(index, false);
                    self.churn.starts.push((now + 2, Some(index)));
                }
                (None, _) if self.churn.lifetime.is_some_and(|seconds| self.dice.0.random_ratio(1, seconds)) => {
                    let says_goodbye =
                        !matches!(platform, Platform::Spot | Platform::Pollers) && self.dice.0.random_ratio(9, 10);
                    self.replace(index, says_goodbye);
                }
                (None, _) => {}
            }
        }
        if let Some(size) = self.churn.size {
            self.remove_several(size);
        }
    }

    /// Does what the task `retention` does for an agent that has not returned since its node died.
    fn release_if_orphaned(&mut self, index: usize) {
        let uid = self.agents[index].uid;
        if self.fleet.agent(uid).is_some_and(|agent| agent.session.is_some() && !self.fleet.session_valid(agent)) {
            self.commit(Retention::ForgetAgents { agents: vec![uid], after_ms: u64::MAX, bare_after_ms: u64::MAX });
        }
    }

    fn remove_several(&mut self, size: usize) {
        let platform = self.churn.platform;
        if platform == Platform::Deployment && self.dice.0.random_ratio(1, 300) {
            let (alive, wanted) = (self.alive(), (size * self.dice.0.random_range(70..=130)).div_ceil(100));
            // The controller removes the youngest pods first.
            alive.iter().skip(wanted).for_each(|index| self.end(*index, true));
            self.churn.starts.extend((alive.len()..wanted).map(|_| (self.now + 3, None)));
        } else if platform == Platform::Spot && self.dice.0.random_ratio(1, 1800) {
            for index in self.alive() {
                if self.dice.0.random_ratio(1, 10) {
                    self.replace(index, false);
                }
            }
        }
    }
}
