//! The API representation of a rollout's plan: its stages, its failure limits (*gates*), and the hours in which it may
//! run.

use std::sync::Arc;

use ampora_raft::records::{ChangeWindow, GateAction, Gates, PerGate, Stage, StageScope};
use ampora_rollouts::schedule::is_time_zone;
use ampora_view::redact;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::http::problem::{Code, Problem};
use crate::resources::agents::filter::parse_group_selector;

const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const MINUTES_PER_DAY: u16 = 24 * 60;

/// A stage of a plan. It has either a selector or a percentage.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewStage {
    /// A display name of at most 64 bytes.
    name: Option<Arc<str>>,
    /// Selects the members of the group that this stage covers.
    #[schema(format = "ampora-selector")]
    selector: Option<String>,
    /// The percentage of members that this stage and the earlier stages cover together. Only members that accept remote
    /// configuration count.
    #[schema(minimum = 1, maximum = 100)]
    percent: Option<u32>,
    /// How long the stage stays open after its agents have answered. Defaults to 0.
    #[schema(maximum = 2_592_000)]
    soak_seconds: Option<u32>,
    advance: Option<StageAdvance>,
}

/// Whether a stage ends by itself after its soak time, which is the default, or waits for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum StageAdvance {
    Auto,
    Manual,
}

impl StageAdvance {
    pub(super) fn of(stage: &Stage) -> Self {
        if stage.is_manual { Self::Manual } else { Self::Auto }
    }
}

/// Returns the selector of a stage, with secrets redacted.
pub(super) fn selector_text(stage: &Stage) -> Option<Arc<str>> {
    stage.selector().map(|selector| redact::selector(&selector.source))
}

impl NewStage {
    pub(super) fn to_stage(&self, index: usize) -> Result<Stage, Problem> {
        let scope = match (&self.selector, self.percent) {
            (Some(text), None) => {
                StageScope::Selector(parse_group_selector(text, &format!("/stages/{index}/selector"))?)
            }
            (None, Some(percent)) => StageScope::Percent(percent),
            _ => {
                return Err(invalid(&format!("/stages/{index}"), "a stage needs either a selector or a percent"));
            }
        };
        Ok(Stage {
            name: self.name.clone(),
            scope,
            soak_seconds: self.soak_seconds.unwrap_or(0),
            is_manual: self.advance == Some(StageAdvance::Manual),
        })
    }
}

/// The limits that stop a rollout, as percentages of the agents covered so far. The resulting number of agents is
/// at least `rollout.quarantine_failures` and at most 1000.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RolloutGates {
    /// The limit for agents that disconnect after they receive the version and do not reconnect.
    #[schema(maximum = 100)]
    disconnected_percent: u32,
    /// The limit for agents that report a failure.
    #[schema(maximum = 100)]
    failed_percent: u32,
    /// In a stage with fewer agents than this, a single affected agent stops the rollout.
    min_agents: u32,
    /// The limit for agents that become unhealthy after they receive the version and do not recover.
    #[schema(maximum = 100)]
    unhealthy_percent: u32,
}

impl Default for RolloutGates {
    fn default() -> Self {
        Self::of(Gates::default())
    }
}

impl RolloutGates {
    pub(super) fn of(Gates { percent, min_agents }: Gates) -> Self {
        Self {
            disconnected_percent: percent.disconnected,
            failed_percent: percent.failed,
            min_agents,
            unhealthy_percent: percent.unhealthy,
        }
    }

    pub(super) fn to_gates(self) -> Gates {
        Gates {
            percent: PerGate {
                failed: self.failed_percent,
                unhealthy: self.unhealthy_percent,
                disconnected: self.disconnected_percent,
            },
            min_agents: self.min_agents,
        }
    }
}

/// The action to take when a gate reaches its limit. `rollback`, the default, also quarantines the version.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum OnGate {
    Rollback,
    Pause,
}

impl OnGate {
    pub(super) fn of(action: GateAction) -> Self {
        match action {
            GateAction::RollBack => Self::Rollback,
            GateAction::Pause => Self::Pause,
        }
    }

    pub(super) fn to_action(self) -> GateAction {
        match self {
            Self::Rollback => GateAction::RollBack,
            Self::Pause => GateAction::Pause,
        }
    }
}

/// The hours in which a rollout may offer its version to agents.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RolloutWindow {
    /// The days on which the window opens, `mon` to `sun`. Defaults to all.
    #[serde(default = "all_days")]
    days: Vec<String>,
    /// The local time at which the window opens.
    #[schema(example = "22:00")]
    from: String,
    /// The IANA name of the time zone.
    #[schema(example = "Europe/Berlin")]
    time_zone: Arc<str>,
    /// The local time at which the window closes, up to `24:00`. A time before `from` is on the next day.
    #[schema(example = "04:00")]
    to: String,
}

fn all_days() -> Vec<String> {
    DAYS.map(str::to_owned).into()
}

impl RolloutWindow {
    pub(super) fn of(window: &ChangeWindow) -> Self {
        let days = all_days().into_iter().zip(window.days);
        let format_time = |minute: u16| format!("{:02}:{:02}", minute / 60, minute % 60);
        Self {
            days: days.filter_map(|(day, opens)| opens.then_some(day)).collect(),
            from: format_time(window.from_minute),
            time_zone: Arc::clone(&window.time_zone),
            to: format_time(window.to_minute),
        }
    }

    pub(super) fn to_window(&self) -> Result<ChangeWindow, Problem> {
        if self.days.is_empty() || self.days.iter().any(|day| !DAYS.contains(&day.as_str())) {
            return Err(invalid("/window/days", &format!("days must be one or more of {}", DAYS.join(", "))));
        }
        let from_minute = parse_minute_of_day(&self.from).filter(|minute| *minute < MINUTES_PER_DAY);
        let from_minute = from_minute.ok_or_else(|| invalid("/window/from", "expected a time from 00:00 to 23:59"))?;
        let to_minute = parse_minute_of_day(&self.to).filter(|minute| *minute <= MINUTES_PER_DAY);
        let to_minute = to_minute.ok_or_else(|| invalid("/window/to", "expected a time from 00:00 to 24:00"))?;
        if from_minute == to_minute {
            return Err(invalid("/window/to", "the window never opens; a whole day is 00:00 to 24:00"));
        }
        if !is_time_zone(&self.time_zone) {
            return Err(invalid("/window/time_zone", "unknown time zone: expected a name such as Europe/Berlin"));
        }
        Ok(ChangeWindow {
            days: DAYS.map(|day| self.days.iter().any(|listed| listed == day)),
            from_minute,
            to_minute,
            time_zone: Arc::clone(&self.time_zone),
        })
    }
}

/// Parses `HH:MM` to minutes after midnight.
fn parse_minute_of_day(text: &str) -> Option<u16> {
    let (hour, minute) = text.split_once(':').filter(|(_, minute)| minute.len() == 2)?;
    let (hour, minute): (u8, u8) = (hour.parse().ok()?, minute.parse().ok()?);
    (minute < 60).then(|| u16::from(hour) * 60 + u16::from(minute))
}

/// Returns a validation error for the request field at the JSON pointer `pointer`.
pub(super) fn invalid(pointer: &str, detail: &str) -> Problem {
    Problem::at(Code::ValidationFailed, pointer, detail)
}
