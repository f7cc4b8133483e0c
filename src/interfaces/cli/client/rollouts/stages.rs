//! Formats the stages of rollouts and previews.

use ampora_api_types::rollouts::{Gate, Rollout, RolloutPreview, RolloutStage, RolloutState, StageState};

use crate::client::cells::{cell, joined, optional};
use crate::client::effect::{self, DRY_RUN_NOTICE, Run};
use crate::client::plan::{coverage, stage_title, window_text};
use crate::client::table::Table;
use crate::client::text::RenderOptions;
use crate::client::times::duration_text;

/// The width of a progress bar, in characters.
const BAR_WIDTH: u64 = 10;

/// Maximum number of example agents that a preview lists for each stage.
const EXAMPLES_MAX: usize = 3;

/// Returns the lines for the rollout's change window and for the gates of its current stage.
///
/// The change window sets the hours in which the rollout makes offers. Each gate limits the number of agents that may
/// fail in one way.
pub(super) fn plan_lines(rollout: &Rollout) -> Vec<(&'static str, String)> {
    let mut lines = Vec::from_iter(rollout.window.as_ref().map(|window| ("window", window_text(window))));
    if let Some(gates) = rollout.stages.iter().rev().find_map(|stage| stage.gates.as_ref()) {
        let gates = [
            (Gate::Failed, &gates.failed),
            (Gate::Unhealthy, &gates.unhealthy),
            (Gate::Disconnected, &gates.disconnected),
        ];
        let gates = gates.map(|(gate, value)| format!("{gate} {}/{}", value.count, value.limit));
        let data = if rollout.data.is_some() { ", data" } else { "" };
        lines.push(("gates", format!("{}{data}; then {}", gates.join(", "), optional(rollout.on_gate.as_ref()))));
    }
    lines
}

/// Formats the progress of all stages, if there are any.
pub(super) fn progress_table(rollout: &Rollout, options: &RenderOptions) -> String {
    let stages: Vec<_> = (1..).zip(&rollout.stages).collect();
    let once_opened =
        |stage: &RolloutStage, text: String| optional((stage.state != StageState::Pending).then_some(text));
    Table::new(&stages, options)
        .column("STAGE", |(position, stage)| stage_title(*position, stage.name.as_deref()))
        .column("COVERS", |(_, stage)| coverage(stage.selector.as_deref(), stage.percent))
        .column("STATE", |(_, stage)| {
            let is_open = matches!(stage.state, StageState::Running | StageState::Soaking);
            if is_open && rollout.state == RolloutState::Paused { cell(&rollout.state) } else { cell(&stage.state) }
        })
        .column("UP TO DATE", |(_, stage)| once_opened(stage, progress_bar(stage)))
        .column("FAILED", |(_, stage)| once_opened(stage, cell(stage.failed.saturating_add(stage.unhealthy))))
        .column("SILENT", |(_, stage)| once_opened(stage, cell(stage.silent)))
        .render_as_section()
}

fn progress_bar(&RolloutStage { up_to_date, agents, .. }: &RolloutStage) -> String {
    let filled_width = u64::from(up_to_date) * BAR_WIDTH / u64::from(agents.max(1));
    let bar: String = (0..BAR_WIDTH).map(|at| if at < filled_width { '#' } else { '.' }).collect();
    format!("{bar} {up_to_date} of {agents}")
}

/// Formats the response to a dry run.
pub(super) fn preview_text(preview: &RolloutPreview, options: &RenderOptions) -> String {
    let stages: Vec<_> = (1..).zip(&preview.stages).collect();
    let table = Table::new(&stages, options)
        .column("STAGE", |(position, stage)| stage_title(*position, stage.name.as_deref()))
        .column("COVERS", |(_, stage)| coverage(stage.selector.as_deref(), stage.percent))
        .column("AGENTS", |(_, stage)| stage.agents)
        .column("DISCONNECTED", |(_, stage)| stage.disconnected)
        .column("SOAK", |(_, stage)| duration_text(stage.soak_seconds.into()))
        .column("PROMOTION", |(_, stage)| &stage.promotion)
        .column("EXAMPLES", |(_, stage)| {
            joined(stage.examples.iter().take(EXAMPLES_MAX).map(|agent| cell(&agent.name)), ", ")
        });
    format!(
        "{} would change from {} to {}\n{}\n{}{DRY_RUN_NOTICE}",
        cell(&preview.group),
        preview.from.as_ref().map_or_else(|| "no configuration".to_owned(), |from| cell(from.short_name())),
        cell(preview.to.full_name()),
        table.render_as_section(),
        effect::text(&preview.effect, Run::Dry),
    )
}
