//! Implements `--region`, which directs a command to another cluster (a region) or to all of them, and formats
//! responses that combine several clusters.

use ampora_rest::regions::{LIST_REGIONS, MissingRegion};
use serde::Deserialize;
use serde_json::Value;

use crate::CliError;
use crate::client::CommandContext;
use crate::client::output::Renderers;
use crate::client::text::{card, cell, items, number, table};

/// The renderers of `ampora status --region`.
pub(in crate::client) const SUMMARY: Renderers<serde_json::Value> = Renderers {
    text: |summary, _| {
        let counts_text = |field: &str, keys: &[&str]| {
            let counts = keys.iter().map(|key| format!("{} {key}", number(summary, &format!("/{field}/{key}"))));
            counts.collect::<Vec<_>>().join(", ")
        };
        let mut lines = vec![
            ("agents", counts_text("agents", &["total", "healthy", "unhealthy", "stale", "disconnected"])),
            ("rollouts", counts_text("rollouts", &["running", "paused"])),
        ];
        let concerns = items(summary, "attention").iter();
        lines.extend(
            concerns.map(|concern| ("attention", format!("{}: {}", cell(concern, "/region"), cell(concern, "/text")))),
        );
        card(&lines) + &missing_regions_text(summary)
    },
    names: |summary| vec![cell(summary, "/cluster/name")],
};

impl CommandContext {
    /// Directs all further calls to a region. The node rejects calls that do not support regions.
    pub(in crate::client) async fn enter_region(&mut self, region: String) -> Result<(), CliError> {
        // Check that the node supports regions. An older node would ignore the region in some calls and apply the
        // change to its own cluster.
        self.client.call(LIST_REGIONS.call()).await?;
        // The API uses `*` for all regions.
        self.client.region = Some(if region == "all" { "*".to_owned() } else { region });
        Ok(())
    }
}

/// Returns one line for each region whose data is missing from a response.
pub(in crate::client) fn missing_regions_lines(incomplete: &[MissingRegion]) -> String {
    let lines = incomplete.iter().map(|MissingRegion { region, since, reason }| {
        let [region, since, reason] = [&**region, since, reason].map(crate::client::cells::cell);
        format!("incomplete: {region} has been unreachable since {since}: {reason}\n")
    });
    lines.collect()
}

/// Like [`missing_regions_lines`], for a response of any type.
pub(in crate::client) fn missing_regions_text(response: &Value) -> String {
    missing_regions_lines(&Vec::deserialize(&response["incomplete"]).unwrap_or_default())
}

/// Formats the rows of a list. With `--region`, adds a cluster column and lists the regions that did not respond.
pub(in crate::client) fn list_table(
    list: &Value,
    head: &[&str],
    mut rows: Vec<Vec<String>>,
    empty_text: &str,
) -> String {
    if list.get("incomplete").is_none() {
        return table(head, rows, empty_text);
    }
    for (row, item) in rows.iter_mut().zip(items(list, "items")) {
        row.insert(0, cell(item, "/region"));
    }
    table(&[&["CLUSTER"], head].concat(), rows, "nothing found") + &missing_regions_text(list)
}
