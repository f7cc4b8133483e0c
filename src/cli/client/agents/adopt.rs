//! `ampora agents adopt`: creates a configuration from an agent's effective configuration.

use http::Method;
use serde_json::{Value, json};

use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::parse_name;
use crate::client::configs::files_text;
use crate::client::error::ClientError;
use crate::client::legacy::Body;
use crate::client::legacy::Call;
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::{Renderers, print_note};
use crate::client::text::{cell, escape, escape_lines, items, version};

/// Arguments of `agents adopt`.
#[derive(Debug, clap::Args)]
pub struct AdoptArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    /// Name of the new configuration
    #[arg(value_parser = parse_name)]
    name: String,
    /// Only print the configuration
    #[arg(long)]
    dry_run: bool,
    /// Add a version if the configuration exists
    #[arg(long)]
    force: bool,
}

/// The view of a *draft*: the configuration that the node derives from the agent's report, before it is stored.
const DRAFT: Renderers<serde_json::Value> = Renderers {
    text: |draft, _| match items(draft, "files") {
        [file] => escape_lines(file["body"].as_str().unwrap_or_default()),
        _ => files_text(draft),
    },
    names: |draft| items(draft, "files").iter().map(|file| cell(file, "/name")).collect(),
};

const CREATED: Renderers<serde_json::Value> = Renderers {
    text: |response, _| {
        let version = version(response, "");
        format!(
            "adopted as {version}\n\
             review it with: ampora configs show {version}\n\
             assign it with: ampora groups put GROUP --config {version}\n"
        )
    },
    names: |response| vec![version(response, "")],
};

pub(super) async fn run(context: &CommandContext, args: AdoptArgs) -> Result<(), CliError> {
    let uid = args.agent.uid(context).await?;
    let draft = context.client.get(Call::get(&["agents", &uid, "adoption"])).await?;
    print_notes(&draft);
    if args.dry_run {
        return context.old_show(&draft, DRAFT);
    }
    if !items(&draft, "gaps").is_empty() {
        return Err(CliError::Failed(
            "the agent's report is incomplete, so nothing was created\n\
             hint: set `reports_raw_config: true` in its opamp extension, or complete the output of --dry-run"
                .to_owned(),
        ));
    }
    let body = json!({"files": draft["files"], "comment": format!("adopted from agent {uid}")});
    let call = Call::new(Method::PUT, &["configurations", &args.name])
        // Revision 0 requires that the configuration does not exist yet.
        .at_revision((!args.force).then_some(0))
        .body(Body::Json(body));
    match context.client.get(call).await {
        Err(ClientError::Refused(crate::client::problem::Refusal { problem, .. }))
            if problem.code == "precondition_failed" =>
        {
            Err(CliError::Failed(format!("the configuration {} exists: --force adds a version", args.name)))
        }
        response => context.old_show(&response?, CREATED),
    }
}

/// Prints what the draft lacks, its warnings, and the environment variables that replace its secrets.
fn print_notes(draft: &Value) {
    for (field, prefix) in [("gaps", "missing"), ("warnings", "warning")] {
        for text in items(draft, field) {
            print_note(&format!("{prefix}: {}", cell(text, "")));
        }
    }
    if let Some(secrets) = draft["secrets"].as_object().filter(|secrets| !secrets.is_empty()) {
        print_note("set these variables for the collectors before you assign it:");
        for (variable, setting) in secrets {
            print_note(&format!("  {} for {}", escape(variable), cell(setting, "")));
        }
    }
}
