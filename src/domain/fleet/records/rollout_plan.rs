//! The plan of a staged rollout: its stages, its schedule and its gates.
//!
//! A *gate* is a limit on failures. When it is reached, the rollout stops.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::selector::Selector;
use crate::state::limits::{PLAN_NAME_BYTES_MAX, PLAN_SELECTORS_BYTES_MAX, SOAK_SECONDS_MAX, STAGES_MAX};
use crate::state::sizes::encoded_bytes;

/// The stages, gates and schedule that an operator has chosen for a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedPlan {
    /// The stages in order, at most [`STAGES_MAX`]. The last one covers 100 percent.
    pub stages: Vec<Stage>,
    /// The conditions that stop the rollout.
    pub gates: Gates,
    /// The action when a gate reaches its limit.
    pub on_gate: GateAction,
    /// Wall time before which no offer is made.
    pub start_at: Option<WallTime>,
    /// The hours in which offers are made; `None` for any time.
    pub window: Option<ChangeWindow>,
}

/// One step of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// The display name, at most [`PLAN_NAME_BYTES_MAX`] bytes.
    pub name: Option<Arc<str>>,
    /// The agents that the stage covers.
    pub scope: StageScope,
    /// How long the stage is watched after its agents have answered, at most [`SOAK_SECONDS_MAX`].
    pub soak_seconds: u32,
    /// Whether the stage waits for an operator after its soak time.
    pub is_manual: bool,
}

/// The members of a group that a stage covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageScope {
    /// The members that match the selector.
    Selector(Selector),
    /// This percentage of the members, 1 to 100, including the agents of earlier stages.
    Percent(u32),
}

impl Stage {
    /// The selector, unless the stage covers a percentage.
    pub fn selector(&self) -> Option<&Selector> {
        match &self.scope {
            StageScope::Selector(selector) => Some(selector),
            StageScope::Percent(_) => None,
        }
    }

    /// The percentage, unless the stage has a selector.
    pub fn percent(&self) -> Option<u32> {
        match self.scope {
            StageScope::Selector(_) => None,
            StageScope::Percent(percent) => Some(percent),
        }
    }
}

/// A condition that stops a rollout. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Gate {
    /// Too many agents reported that the version failed.
    Failed,
    /// Too many agents stayed unhealthy after they were sent the version.
    Unhealthy,
    /// Too many agents lost their connection after they were sent the version, and did not reconnect.
    Disconnected,
    /// The version loses data, or it has been unclear for too long whether it does.
    Data,
}

impl Gate {
    /// All gates.
    pub const ALL: [Self; 4] = [Self::Failed, Self::Unhealthy, Self::Disconnected, Self::Data];

    /// The gates that count agents against a limit.
    pub const COUNTING: [Self; 3] = [Self::Failed, Self::Unhealthy, Self::Disconnected];

    /// The name in the API and in metrics.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// One number for each gate in [`Gate::COUNTING`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PerGate {
    /// For [`Gate::Failed`].
    pub failed: u32,
    /// For [`Gate::Unhealthy`].
    pub unhealthy: u32,
    /// For [`Gate::Disconnected`].
    pub disconnected: u32,
}

impl PerGate {
    /// The number for a gate; 0 for one that counts no agents.
    pub fn get(self, gate: Gate) -> u32 {
        match gate {
            Gate::Failed => self.failed,
            Gate::Unhealthy => self.unhealthy,
            Gate::Disconnected => self.disconnected,
            Gate::Data => 0,
        }
    }

    /// Builds the numbers from a function of the gate.
    pub fn from_fn(number: impl Fn(Gate) -> u32) -> Self {
        let [failed, unhealthy, disconnected] = Gate::COUNTING.map(number);
        Self { failed, unhealthy, disconnected }
    }

    /// The sum of the numbers.
    pub fn total(self) -> u32 {
        self.failed.saturating_add(self.unhealthy).saturating_add(self.disconnected)
    }
}

/// The limits of a plan's gates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gates {
    /// The limits as percentages of the agents covered so far, 0 to 100.
    pub percent: PerGate,
    /// If a stage has fewer agents than this, a single agent that counts toward a gate stops the rollout.
    pub min_agents: u32,
    /// Whether a stage waits for an operator if the data gate has no evidence.
    pub requires_data: bool,
}

impl Default for Gates {
    fn default() -> Self {
        Self { percent: PerGate { failed: 5, unhealthy: 5, disconnected: 20 }, min_agents: 3, requires_data: false }
    }
}

/// The action when a gate reaches its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GateAction {
    /// Blocks the version and returns its agents to the settled one.
    #[default]
    RollBack,
    /// Makes no further offers.
    Pause,
}

/// Weekly hours in local time. `apply` never evaluates them, because nodes may have different time zone data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeWindow {
    /// The days on which the window opens, from Monday.
    pub days: [bool; 7],
    /// The opening time, in minutes after midnight.
    pub from_minute: u16,
    /// The closing time. If it is before the opening time, the window closes on the next day.
    pub to_minute: u16,
    /// The IANA name of the time zone.
    pub time_zone: Arc<str>,
}

impl StagedPlan {
    /// Checks the limits and the order of the stages.
    ///
    /// # Errors
    /// [`Rejection::InvalidPlan`] for the first mistake.
    pub fn check(&self) -> Result<(), Rejection> {
        Self::check_stage_count(self.stages.len())?;
        let mut min_percent = 1;
        for (index, stage) in self.stages.iter().enumerate() {
            let pointer = |field| format!("/stages/{index}/{field}");
            if stage
                .name
                .as_ref()
                .is_some_and(|name| name.len() > PLAN_NAME_BYTES_MAX || name.contains(char::is_control))
            {
                return invalid(
                    &pointer("name"),
                    &format!("a name has at most {PLAN_NAME_BYTES_MAX} bytes of printable text"),
                );
            }
            if stage.soak_seconds > SOAK_SECONDS_MAX {
                return invalid(
                    &pointer("soak_seconds"),
                    &format!("a stage soaks for at most {SOAK_SECONDS_MAX} seconds"),
                );
            }
            let percent = stage.percent().unwrap_or(min_percent);
            if !(min_percent..=100).contains(&percent) {
                return invalid(
                    &pointer("percent"),
                    &format!("percent must be from {min_percent} to 100: it includes earlier stages"),
                );
            }
            min_percent = percent;
        }
        if self.stages.last().and_then(Stage::percent) != Some(100) {
            return invalid("/stages", "the last stage must cover 100 percent");
        }
        let selectors = self.stages.iter().filter_map(Stage::selector);
        if selectors.map(encoded_bytes).sum::<usize>() > PLAN_SELECTORS_BYTES_MAX {
            return invalid("/stages", "the selectors are too long: give the agents a label");
        }
        if let Some(gate) = Gate::COUNTING.into_iter().find(|gate| self.gates.percent.get(*gate) > 100) {
            return invalid(&format!("/gates/{}_percent", gate.as_str()), "a percentage is at most 100");
        }
        if self.window.as_ref().is_some_and(|window| window.time_zone.len() > PLAN_NAME_BYTES_MAX) {
            return invalid("/window/time_zone", "the name is too long");
        }
        Ok(())
    }

    /// Checks the number of stages.
    ///
    /// # Errors
    /// [`Rejection::InvalidPlan`] if there are none, or more than [`STAGES_MAX`].
    pub fn check_stage_count(count: usize) -> Result<(), Rejection> {
        if (1..=STAGES_MAX).contains(&count) {
            Ok(())
        } else {
            invalid("/stages", &format!("a plan has 1 to {STAGES_MAX} stages"))
        }
    }
}

fn invalid(pointer: &str, detail: &str) -> Result<(), Rejection> {
    Err(Rejection::InvalidPlan { pointer: pointer.into(), detail: detail.into() })
}
