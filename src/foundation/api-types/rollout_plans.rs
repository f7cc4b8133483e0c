//! The plan of a rollout: its stages, its failure limits (*gates*), and the hours in which it may run.

use std::fmt;
use std::sync::Arc;

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::data_gate::ExpectedDrop;
use crate::groups::{Assignment, PlanPreset};

/// The plan of a group: a preset, or an object with stages. Every change of what the group runs follows it.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[serde(untagged)]
pub enum GroupPlan {
    Preset(PlanPreset),
    Staged(StagedPlan),
}

impl GroupPlan {
    /// Returns the name of the preset, or `staged`.
    pub fn name(&self) -> &str {
        match self {
            Self::Preset(preset) => preset.as_str(),
            Self::Staged(_) => "staged",
        }
    }
}

impl Default for GroupPlan {
    fn default() -> Self {
        Self::Preset(PlanPreset::SlowStart)
    }
}

impl From<PlanPreset> for GroupPlan {
    fn from(preset: PlanPreset) -> Self {
        Self::Preset(preset)
    }
}

// The derived implementation would report any mistake in the object as "did not match any variant".
impl<'de> Deserialize<'de> for GroupPlan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(GroupPlanVisitor)
    }
}

struct GroupPlanVisitor;

impl<'de> Visitor<'de> for GroupPlanVisitor {
    type Value = GroupPlan;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("slow-start, all-at-once or an object with stages")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<GroupPlan, E> {
        Ok(GroupPlan::Preset(name.into()))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<GroupPlan, A::Error> {
        StagedPlan::deserialize(MapAccessDeserializer::new(map)).map(GroupPlan::Staged)
    }
}

/// A plan with stages of its own.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StagedPlan {
    /// One to ten stages, of which the last covers 100 percent.
    pub stages: Vec<NewStage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gates: Option<RolloutGates>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_gate: Option<GateAction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<ChangeWindow>,
}

/// A request to start a rollout.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRollout {
    pub group: String,
    pub configuration: Assignment,
    /// One to ten stages, of which the last covers 100 percent. Without stages, the rollout follows the group's plan,
    /// and `gates`, `on_gate`, `start_at` and `window` are not allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stages: Option<Vec<NewStage>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gates: Option<RolloutGates>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_gate: Option<GateAction>,
    /// The earliest start, at most a year ahead.
    #[schema(format = DateTime)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<ChangeWindow>,
    /// The id of the group's open rollout, which the new rollout replaces.
    pub replaces: Option<String>,
    /// The data that the change is meant to drop, so that the data gate does not count it as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_drop: Option<ExpectedDrop>,
    /// Declares the change one-way. The gates of its rollout then only pause, and lost data returns no agent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_way: bool,
    /// The reason to skip the plan. The change follows slow start instead of any plan, and the reason is audited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skip_plan: Option<String>,
    /// An administrator's reason to make the change without approval. It is audited and notified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skip_approval: Option<String>,
    /// Starts even if connected agents lack some components of the version.
    #[serde(default)]
    pub allow_missing: bool,
    /// Runs the rollout in this region, using a version stored in this cluster. Requires `max_affected`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Fails the request with 409 `too_many_affected` if more agents would change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_affected: Option<usize>,
}

impl NewRollout {
    /// Creates a request for a rollout that follows the group's plan.
    pub fn new(group: String, configuration: Assignment) -> Self {
        Self {
            group,
            configuration,
            stages: None,
            gates: None,
            on_gate: None,
            start_at: None,
            window: None,
            replaces: None,
            expected_drop: None,
            one_way: false,
            skip_plan: None,
            skip_approval: None,
            allow_missing: false,
            region: None,
            max_affected: None,
        }
    }
}

/// A stage of a plan. It has either a selector or a percentage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewStage {
    /// A display name of at most 64 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Arc<str>>,
    /// Selects the members of the group that this stage covers.
    #[schema(format = "ampora-selector")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The percentage of members that this stage and the earlier stages cover together. Only members that accept remote
    /// configuration count.
    #[schema(minimum = 1, maximum = 100)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub percent: Option<u32>,
    /// How long the stage stays open after its agents have answered. Defaults to 0.
    #[schema(maximum = 2_592_000)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub soak_seconds: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion: Option<StagePromotion>,
}

named_enum! {
    /// Whether a stage ends by itself after its soak time, which is the default, or waits for an operator.
    StagePromotion {
        Auto = "auto",
        Manual = "manual",
    }
}

/// The limits that stop a rollout, as percentages of the agents covered so far. The resulting number of agents is
/// at least `rollout.block_after_failures` and at most 1000.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RolloutGates {
    /// The limit for agents that disconnect after they receive the revision and do not reconnect.
    #[schema(maximum = 100)]
    pub disconnected_percent: u32,
    /// The limit for agents that report a failure.
    #[schema(maximum = 100)]
    pub failed_percent: u32,
    /// In a stage with fewer agents than this, a single affected agent stops the rollout.
    pub min_agents: u32,
    /// If the data gate has no evidence, the stage waits for an operator instead of passing.
    pub require_data: bool,
    /// The limit for agents that become unhealthy after they receive the revision and do not recover.
    #[schema(maximum = 100)]
    pub unhealthy_percent: u32,
}

impl Default for RolloutGates {
    fn default() -> Self {
        Self { disconnected_percent: 20, failed_percent: 5, min_agents: 3, require_data: false, unhealthy_percent: 5 }
    }
}

named_enum! {
    /// The action to take when a gate reaches its limit. `rollback`, the default, also blocks the revision.
    GateAction {
        Rollback = "rollback",
        Pause = "pause",
    }
}

/// The hours in which a rollout may offer its revision to agents.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeWindow {
    /// The days on which the window opens. Defaults to all.
    #[serde(default = "all_days")]
    pub days: Vec<Weekday>,
    /// The local time at which the window opens.
    #[schema(example = "22:00")]
    pub from: String,
    /// The IANA name of the time zone.
    #[schema(example = "Europe/Berlin")]
    pub time_zone: Arc<str>,
    /// The local time at which the window closes, up to `24:00`. A time before `from` is on the next day.
    #[schema(example = "04:00")]
    pub to: String,
}

fn all_days() -> Vec<Weekday> {
    Weekday::ALL.to_vec()
}

named_enum! {
    /// A day of the week.
    Weekday {
        Mon = "mon",
        Tue = "tue",
        Wed = "wed",
        Thu = "thu",
        Fri = "fri",
        Sat = "sat",
        Sun = "sun",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_plan_is_a_name_or_an_object() {
        for (plan, name) in [(json!("all-at-once"), "all-at-once"), (json!({"stages": [{"percent": 100}]}), "staged")] {
            let parsed = GroupPlan::deserialize(&plan).unwrap();
            assert_eq!(parsed.name(), name);
            assert_eq!(json!(parsed), plan);
        }
    }

    #[test]
    fn a_mistake_in_a_plan_is_named_and_located() {
        for (text, expected, line) in [
            ("{\"stages\": [\n{\"percnt\": 100}\n]}", "unknown field `percnt`", 2),
            ("{}", "missing field `stages`", 1),
            ("[10, 100]", "expected slow-start, all-at-once or an object with stages", 1),
        ] {
            let error = serde_json::from_str::<GroupPlan>(text).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
            assert_eq!(error.line(), line, "{error}");
        }
    }
}
