//! The options that state a plan, and the text of a group's plan.

use std::path::{Path, PathBuf};

use ampora_api_types::groups::PlanPreset;
use ampora_api_types::rollout_plans::{ChangeWindow, GateAction, GroupPlan, NewStage, RolloutGates, StagePromotion};

use super::cells::{cell, joined};
use super::error::ClientError;
use super::text::agents_text;
use super::times::{duration_text, parse_seconds_or_zero};

/// The options that state a plan.
#[derive(Debug, clap::Args)]
pub(super) struct PlanArgs {
    /// Stages of every rollout: slow-start (a few agents first, then more as they work), all-at-once, percentages such
    /// as 10,50,100, or a YAML file with `stages` and optionally `gates`, `on_gate` and `window`
    #[arg(long, value_parser = parse_plan)]
    plan: Option<Plan>,
    /// With percentages: how long each stage is watched after its agents have answered, such as 30m
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds_or_zero)]
    soak: Option<u64>,
}

/// The value of `--plan`.
#[derive(Clone, Debug)]
pub(super) enum Plan {
    Preset(PlanPreset),
    Stages(Vec<NewStage>),
    File(PathBuf),
}

fn parse_plan(text: &str) -> Result<Plan, &'static str> {
    if let Some(preset) = PlanPreset::ALL.iter().find(|preset| preset.as_str() == text) {
        Ok(Plan::Preset(preset.clone()))
    } else if let Ok(percentages) = text.split(',').map(str::parse).collect::<Result<Vec<_>, _>>() {
        Ok(Plan::of(&percentages))
    } else if text == "-" || text.contains(['.', '/']) || Path::new(text).try_exists().unwrap_or(true) {
        Ok(Plan::File(text.into()))
    } else {
        Err("expected slow-start, all-at-once, percentages such as 10,50,100, or a file")
    }
}

impl Plan {
    /// Returns the plan whose stages cover these percentages.
    fn of(percentages: &[u32]) -> Self {
        Self::Stages(
            percentages.iter().map(|&percent| NewStage { percent: Some(percent), ..NewStage::default() }).collect(),
        )
    }
}

impl PlanArgs {
    /// Returns the plan that the options state, if any.
    pub(super) fn plan(&self) -> Result<Option<Plan>, ClientError> {
        let mut plan = self.plan.clone();
        if let Some(seconds) = self.soak {
            let Some(Plan::Stages(stages)) = &mut plan else {
                return Err(ClientError::Usage("--soak needs percentages, such as --plan 10,50,100".to_owned()));
            };
            for stage in stages {
                // The node rejects a soak time that is too long, and names the limit.
                stage.soak_seconds = Some(u32::try_from(seconds).unwrap_or(u32::MAX));
            }
        }
        Ok(plan)
    }
}

/// Returns the shortest form of a plan. Plans with the same meaning are equal in this form.
pub(super) fn without_defaults(plan: GroupPlan) -> GroupPlan {
    let GroupPlan::Staged(mut plan) = plan else { return plan };
    for stage in &mut plan.stages {
        stage.name.take_if(|name| name.is_empty());
        stage.soak_seconds.take_if(|seconds| *seconds == 0);
        stage.promotion.take_if(|promotion| *promotion == StagePromotion::Auto);
    }
    plan.gates.take_if(|gates| *gates == RolloutGates::default());
    plan.on_gate.take_if(|action| *action == GateAction::Rollback);
    if let Some(window) = &mut plan.window {
        window.days.sort();
        window.days.dedup();
    }
    GroupPlan::Staged(plan)
}

/// Returns the lines of a group's detail view that describe its plan.
pub(super) fn lines(plan: &GroupPlan) -> Vec<(&'static str, String)> {
    let GroupPlan::Staged(plan) = plan else { return vec![("plan", cell(plan.name()))] };
    let stages: Vec<_> = (1..).zip(&plan.stages).map(|(position, stage)| stage_text(position, stage)).collect();
    let RolloutGates { disconnected_percent, failed_percent, min_agents, require_data, unhealthy_percent } =
        plan.gates.unwrap_or_default();
    let gates = format!(
        "failed {failed_percent}%, unhealthy {unhealthy_percent}%, disconnected {disconnected_percent}%, \
         or one agent in a stage of fewer than {}; then {}",
        agents_text(min_agents as usize),
        cell(plan.on_gate.as_ref().unwrap_or(&GateAction::Rollback)),
    );
    let mut lines = vec![("plan", stages.join("\n")), ("gates", gates)];
    lines.extend(require_data.then(|| ("data gate", "without evidence, a stage waits for an operator".to_owned())));
    lines.extend(plan.window.as_ref().map(|window| ("window", window_text(window))));
    lines
}

fn stage_text(position: usize, stage: &NewStage) -> String {
    let title = stage_title(position, stage.name.as_deref());
    let mut text = format!("stage {title}: {}", coverage(stage.selector.as_deref(), stage.percent));
    if let Some(seconds @ 1..) = stage.soak_seconds {
        text.push_str(&format!("; soaks for {}", duration_text(seconds.into())));
    }
    if stage.promotion == Some(StagePromotion::Manual) {
        text.push_str("; waits for an operator");
    }
    cell(text)
}

/// Formats the number of a stage, and its name if it has one.
pub(super) fn stage_title(position: usize, name: Option<&str>) -> String {
    name.filter(|name| !name.is_empty()).map_or_else(|| position.to_string(), |name| format!("{position} {name}"))
}

/// Formats the selector of a stage, or else its percentage.
pub(super) fn coverage(selector: Option<&str>, percent: Option<u32>) -> String {
    selector.map_or_else(|| format!("{}%", percent.unwrap_or(0)), str::to_owned)
}

/// Formats a change window: the days and hours in which a rollout may offer its revision to agents.
pub(super) fn window_text(window: &ChangeWindow) -> String {
    let [from, to, zone] = [&*window.from, &window.to, &window.time_zone].map(cell);
    format!("{} {from}-{to} {zone}", joined(&window.days, ","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shortest(yaml: &str) -> String {
        yaml_serde::to_string(&without_defaults(yaml_serde::from_str(yaml).unwrap())).unwrap()
    }

    #[test]
    fn shortest_form_omits_only_defaults() {
        let spelled_out = "{stages: [{name: '', percent: 100, soak_seconds: 0, promotion: auto}], \
                           gates: {min_agents: 3}, on_gate: rollback}";
        assert_eq!(shortest(spelled_out), "stages:\n- percent: 100\n");
        let custom = shortest(
            "{stages: [{percent: 100, soak_seconds: 5, promotion: manual}], gates: {min_agents: 4, require_data: true}, on_gate: pause}",
        );
        let settings =
            ["soak_seconds: 5", "promotion: manual", "min_agents: 4", "require_data: true", "on_gate: pause"];
        for setting in settings {
            assert!(custom.contains(setting), "{custom}");
        }
    }
}
