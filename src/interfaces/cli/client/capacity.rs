//! `ampora cluster capacity`: shows how far the cluster is from each limit.

use ampora_api_types::capacity::{Capacity, CapacityItem, CapacityUnit, SHOW_CAPACITY};
use indicatif::HumanBytes;

use super::CommandContext;
use super::cells::{cell, optional};
use super::output::Renderers;
use super::table::Table;
use super::text::RenderOptions;
use crate::CliError;

/// The check fails if a resource uses more than this fraction of its limit.
const SHARE_MAX: f64 = 0.8;

const VIEW: Renderers<Capacity> = Renderers {
    text: capacity_text,
    names: |capacity| resources_near_limit(capacity).map(|item| cell(&item.name)).collect(),
};

/// Prints the usage of each resource.
///
/// # Errors
/// Fails if the request fails, a member's usage is missing, or a resource is close to its limit.
pub(super) async fn run(context: &CommandContext) -> Result<(), CliError> {
    let reply = context.client.call(SHOW_CAPACITY.call()).await?;
    context.show(&reply, VIEW)?;
    let names_near_limit = (VIEW.names)(&reply.body).join(", ");
    if names_near_limit.is_empty() {
        return match reply.body.incomplete[..] {
            [] => Ok(()),
            _ => Err(CliError::Failed("not every node was measured".to_owned())),
        };
    }
    Err(CliError::Failed(format!("above {} of the limit: {names_near_limit}", format_percent(SHARE_MAX))))
}

/// Returns the resources that are close to their limits.
fn resources_near_limit(capacity: &Capacity) -> impl Iterator<Item = &CapacityItem> {
    capacity.items.iter().filter(|item| item.share > Some(SHARE_MAX))
}

fn format_percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

fn format_amount(amount: Option<u64>, unit: &CapacityUnit) -> String {
    optional(amount.map(|amount| match (amount, unit) {
        (bytes, CapacityUnit::Bytes) => HumanBytes(bytes).to_string(),
        (seconds, CapacityUnit::Seconds) => format!("{seconds} s"),
        (count, _) => count.to_string(),
    }))
}

fn capacity_text(capacity: &Capacity, options: &RenderOptions) -> String {
    let mut text = Table::new(&capacity.items, options)
        .column("RESOURCE", |item| &item.name)
        .column("USED", |item| format_amount(item.used, &item.unit))
        .column("LIMIT", |item| format_amount(item.limit, &item.unit))
        .column("SHARE", |item| optional(item.share.map(format_percent)))
        .column("NODE", |item| optional(item.node_id))
        .column("SETTING", |item| &item.setting)
        .render("nothing was measured");
    for item in resources_near_limit(capacity) {
        let [name, setting, advice] = [&item.name, &item.setting, &item.advice].map(cell);
        text.push_str(&format!("\n{name} ({setting}): {advice}\n"));
    }
    for node in &capacity.incomplete {
        text.push_str(&format!("\nnode {} is not included: {}\n", node.node_id, cell(&node.reason)));
    }
    text
}

#[cfg(test)]
mod tests {
    use ampora_api_types::capacity::UnmeasuredNode;

    use super::*;
    use crate::client::testing::rendered;

    #[test]
    fn capacity() {
        let item = |name: &str, unit, used: Option<u32>| CapacityItem {
            name: name.to_owned(),
            used: used.map(u64::from),
            limit: used.and(Some(2048)),
            unit,
            share: used.map(|used| f64::from(used) / 2048.0),
            node_id: used.and(Some(1)),
            setting: format!("{name}.max"),
            advice: "Raise it.".to_owned(),
        };
        let items = vec![
            item("agents", CapacityUnit::Agents, Some(2000)),
            item("memory", CapacityUnit::Bytes, Some(1024)),
            item("lag", CapacityUnit::Seconds, Some(3)),
            item("files", CapacityUnit::Files, None),
        ];
        let incomplete = vec![UnmeasuredNode { node_id: 2, reason: "no answer".to_owned() }];
        insta::assert_snapshot!(rendered(VIEW, &Capacity { items, incomplete }));
    }
}
