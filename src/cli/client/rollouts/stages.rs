//! Formats the stages of rollouts and previews.

use ampora_raft::records::Gate;
use serde_json::Value;

use crate::client::text::{cell, counted, items, number, table, text_at, version};

/// The width of a progress bar, in characters.
const BAR_WIDTH: u64 = 10;

/// Maximum number of example agents that a preview lists for each stage.
const EXAMPLES_MAX: usize = 3;

/// Returns the first two cells of a stage's row: its number and name, and its selector or percentage.
fn leading_cells(position: usize, stage: &Value) -> Vec<String> {
    let name = text_at(stage, "/name").map_or_else(|| position.to_string(), |name| format!("{position} {name}"));
    let coverage = text_at(stage, "/selector").unwrap_or_else(|| format!("{}%", number(stage, "/percent")));
    vec![name, coverage]
}

/// Returns the lines for the rollout's change window and for the gates of its current stage.
///
/// The change window sets the hours in which the rollout makes offers. Each gate limits the number of agents that may
/// fail in one way.
pub(super) fn plan_lines(rollout: &Value) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    let window = &rollout["window"];
    if window.is_object() {
        let days: Vec<_> = items(window, "days").iter().map(|day| cell(day, "")).collect();
        let [from, to, zone] = ["/from", "/to", "/time_zone"].map(|pointer| cell(window, pointer));
        lines.push(("window", format!("{} {from}-{to} {zone}", days.join(","))));
    }
    if let Some(stage) = items(rollout, "stages").iter().rfind(|stage| stage["gates"].is_object()) {
        let gates = Gate::ALL.map(Gate::as_str).map(|name| {
            let gate = &stage["gates"][name];
            format!("{name} {}/{}", number(gate, "/count"), number(gate, "/limit"))
        });
        lines.push(("gates", format!("{}; then {}", gates.join(", "), cell(rollout, "/on_gate"))));
    }
    lines
}

/// Formats the progress of all stages, if there are any.
pub(super) fn progress_table(rollout: &Value) -> String {
    let rows = (1..).zip(items(rollout, "stages")).map(|(position, stage)| {
        let (confirmed, agents) = (number(stage, "/confirmed"), number(stage, "/agents"));
        let filled_width = confirmed.saturating_mul(BAR_WIDTH) / agents.max(1);
        let bar: String = (0..BAR_WIDTH).map(|at| if at < filled_width { '#' } else { '.' }).collect();
        let counts = [
            format!("{bar} {confirmed} of {agents}"),
            cell(stage, "/failed"),
            cell(stage, "/unhealthy"),
            cell(stage, "/silent"),
        ];
        let mut row = leading_cells(position, stage);
        row.push(cell(stage, "/state"));
        row.extend(counts.map(|count| if stage["state"] == "pending" { "-".to_owned() } else { count }));
        row
    });
    optional_table(&["STAGE", "COVERS", "STATE", "CONFIRMED", "FAILED", "UNHEALTHY", "SILENT"], rows.collect())
}

/// Formats the response to a dry run.
pub(super) fn preview_text(response: &Value) -> String {
    let rows = (1..).zip(items(response, "stages")).map(|(position, stage)| {
        let examples = items(stage, "examples").iter().take(EXAMPLES_MAX);
        let names: Vec<_> = examples.map(|agent| cell(agent, "/name")).collect();
        let mut row = leading_cells(position, stage);
        row.extend([
            cell(stage, "/agents"),
            cell(stage, "/disconnected"),
            format!("{}s", number(stage, "/soak_seconds")),
            cell(stage, "/advance"),
            names.join(", "),
        ]);
        row
    });
    let head = ["STAGE", "COVERS", "AGENTS", "DISCONNECTED", "SOAK", "ADVANCE", "EXAMPLES"];
    format!(
        "{} of {} would change to {}, starting {}\n{}",
        counted(number(response, "/would_change/count"), "agent", "agents"),
        cell(response, "/group"),
        version(response, "/to"),
        text_at(response, "/starts_at").unwrap_or_else(|| "now".to_owned()),
        optional_table(&head, rows.collect())
    )
}

/// Formats a table after a blank line, or returns an empty string if there are no rows.
fn optional_table(head: &[&str], rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() { String::new() } else { format!("\n{}", table(head, rows, "")) }
}
