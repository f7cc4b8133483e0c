//! `ampora check capacity`: shows how far the cluster is from each limit.

use indicatif::HumanBytes;
use serde_json::Value;

use super::legacy::Call;
use super::output::Renderers;
use super::text::{RenderOptions, cell, items, table};
use super::with_node;
use crate::args::ConnectionArgs;
use crate::{CliError, ProcessContext};

/// The check fails if a resource uses more than this fraction of its limit.
const SHARE_MAX: f64 = 0.8;

const VIEW: Renderers<serde_json::Value> = Renderers {
    text: capacity_text,
    names: |response| resources_near_limit(response).map(|item| cell(item, "/name")).collect(),
};

/// Prints the usage of each resource.
///
/// # Errors
/// Fails if the request fails, a member's usage is missing, or a resource is close to its limit.
pub(crate) fn check_capacity(connection: ConnectionArgs, process: &ProcessContext) -> Result<(), CliError> {
    with_node(connection, process, async |context| {
        let response = context.client.get(Call::get(&["capacity"])).await?;
        context.old_show(&response, VIEW)?;
        let names_near_limit = (VIEW.names)(&response).join(", ");
        if names_near_limit.is_empty() {
            return match items(&response, "incomplete") {
                [] => Ok(()),
                _ => Err(CliError::Failed("not every node was measured".to_owned())),
            };
        }
        Err(CliError::Failed(format!("above {} of the limit: {names_near_limit}", format_percent(SHARE_MAX))))
    })
}

/// Returns the resources that are close to their limits.
fn resources_near_limit(response: &Value) -> impl Iterator<Item = &Value> {
    items(response, "items").iter().filter(|item| item["share"].as_f64() > Some(SHARE_MAX))
}

fn format_percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

fn capacity_text(response: &Value, _: &RenderOptions) -> String {
    let rows = items(response, "items").iter().map(|item| {
        let format_amount = |field: &str| match (item[field].as_u64(), item["unit"].as_str()) {
            (None, _) => "-".to_owned(),
            (Some(bytes), Some("bytes")) => HumanBytes(bytes).to_string(),
            (Some(seconds), Some("seconds")) => format!("{seconds} s"),
            (Some(count), _) => count.to_string(),
        };
        let share = item["share"].as_f64().map_or_else(|| "-".to_owned(), format_percent);
        vec![
            cell(item, "/name"),
            format_amount("used"),
            format_amount("limit"),
            share,
            cell(item, "/node_id"),
            cell(item, "/knob"),
        ]
    });
    let headers = ["RESOURCE", "USED", "LIMIT", "SHARE", "NODE", "KNOB"];
    let mut text = table(&headers, rows.collect(), "nothing was measured");
    for item in resources_near_limit(response) {
        let [name, knob, advice] = ["/name", "/knob", "/advice"].map(|field| cell(item, field));
        text.push_str(&format!("\n{name} ({knob}): {advice}\n"));
    }
    for node in items(response, "incomplete") {
        let [id, reason] = ["/node_id", "/reason"].map(|field| cell(node, field));
        text.push_str(&format!("\nnode {id} is not included: {reason}\n"));
    }
    text
}
