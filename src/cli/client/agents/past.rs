//! `ampora agents list --at`: the table of agents at a past time.

use serde_json::Value;

use crate::CliError;
use crate::client::legacy::Call;
use crate::client::output::Renderers;
use crate::client::text::{RenderOptions, cell, items, short_hash, table};
use crate::client::{CommandContext, print_note};

const VIEW: Renderers<serde_json::Value> = Renderers {
    text,
    names: |response| {
        let items = items(response, "items").iter();
        items.map(|agent| cell(agent, "/instance_uid")).collect()
    },
};

pub(super) async fn run(context: &CommandContext, at: &str, limit: Option<u32>) -> Result<(), CliError> {
    let call = Call::get(&["agents"]).with("at", Some(at));
    let response = context.client.old_pages(call, "items", limit).await?;
    context.old_show_list(&response, VIEW)?;
    if response["complete"] == false {
        print_note("the result may be incomplete: it comes from a replica whose primary is unavailable");
    }
    Ok(())
}

fn text(response: &Value, options: &RenderOptions) -> String {
    let mut headers = vec!["UID", "NAME", "TYPE", "VERSION", "STATE", "HEALTHY", "CONFIG", "LAST CHANGE"];
    if options.is_wide {
        headers.extend(["EFFECTIVE", "TRANSPORT", "NODE"]);
    }
    let rows = items(response, "items").iter().map(|agent| {
        let mut row: Vec<String> = [
            "/instance_uid",
            "/name",
            "/agent_type",
            "/agent_version",
            "/state",
            "/health/healthy",
            "/config_status/status",
            "/last_change",
        ]
        .map(|pointer| cell(agent, pointer))
        .into();
        if options.is_wide {
            row.extend([
                short_hash(agent, "/effective_config/hash"),
                cell(agent, "/transport"),
                cell(agent, "/owner_node"),
            ]);
        }
        row
    });
    table(&headers, rows.collect(), "no agents were known at that time")
}
