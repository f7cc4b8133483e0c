//! Implements `--region`, which directs a command to another cluster (a region) or to all of them, and formats
//! responses that combine several clusters.

use ampora_api_types::incidents::IncidentSeverity;
use ampora_api_types::regions::MissingRegion;
use ampora_api_types::summary::{AgentTotals, FleetSummary};
use serde::Deserialize;
use serde_json::Value;

use crate::client::CommandContext;
use crate::client::cells::{cell, optional};
use crate::client::output::Renderers;
use crate::client::text::card;

/// The renderers of `ampora status --region`.
pub(in crate::client) const SUMMARY: Renderers<FleetSummary> = Renderers {
    text: |summary, _| {
        let AgentTotals { total, healthy, unhealthy, stale, disconnected, left, .. } = summary.agents;
        let total = total.saturating_sub(left);
        let agents = format!(
            "{total} total, {healthy} healthy, {unhealthy} unhealthy, {stale} stale, {disconnected} disconnected"
        );
        let rollouts = format!("{} running, {} paused", summary.rollouts.running, summary.rollouts.paused);
        let mut lines = vec![("agents", agents), ("rollouts", rollouts)];
        lines.extend(problem_lines(summary));
        card(&lines) + &missing_regions_lines(summary.incomplete.as_deref().unwrap_or_default())
    },
    names: |summary| vec![optional(summary.cluster.name.as_ref())],
};

/// An incident or a warning of a region.
struct ProblemLine<'a> {
    severity: &'a IncidentSeverity,
    affects_agents: bool,
    title: &'static str,
    text: String,
}

/// Returns one line for each incident and warning, sorted by severity. Within a severity, those that affect no agents
/// come first.
fn problem_lines(summary: &FleetSummary) -> Vec<(&'static str, String)> {
    let incidents = summary.incidents.iter().map(|incident| ProblemLine {
        severity: &incident.severity,
        affects_agents: incident.agents > 0,
        title: "incident",
        text: format!("{}: {}", optional(incident.region.as_ref()), cell(&incident.text)),
    });
    let warnings = summary.warnings.iter().map(|warning| ProblemLine {
        severity: &warning.severity,
        affects_agents: false,
        title: "warning",
        text: format!("{}: {}", optional(warning.region.as_ref()), cell(&warning.text)),
    });
    let mut lines: Vec<_> = incidents.chain(warnings).collect();
    lines.sort_by_key(|line| (line.severity, line.affects_agents));
    lines.into_iter().map(|line| (line.title, line.text)).collect()
}

impl CommandContext {
    /// Directs all further calls to a region. The node rejects calls that do not support regions.
    pub(in crate::client) fn enter_region(&mut self, region: String) {
        // The API uses `*` for all regions.
        self.client.region = Some(if region == "all" { "*".to_owned() } else { region });
    }
}

/// Returns one line for each region whose data is missing from a response.
pub(in crate::client) fn missing_regions_lines(incomplete: &[MissingRegion]) -> String {
    let lines = incomplete.iter().map(|MissingRegion { region, since, reason }| {
        let [region, since, reason] = [&**region, since, reason].map(cell);
        format!("incomplete: {region} has been unreachable since {since}: {reason}\n")
    });
    lines.collect()
}

/// Like [`missing_regions_lines`], for a response of any type.
pub(in crate::client) fn missing_regions_text(response: &Value) -> String {
    missing_regions_lines(&Vec::deserialize(&response["incomplete"]).unwrap_or_default())
}
