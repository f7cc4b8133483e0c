//! `ampora regions`: connects this cluster with other clusters.
//!
//! A region is another cluster that this one may call. An invitation allows another cluster to call this one.

pub(super) mod scope;

use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use ampora_base::config::check_cluster_name;
use clap::Subcommand;
use http::Method;
use serde_json::{Value, json};

use super::args::WatchArgs;
use super::error::ClientError;
use super::legacy::Body;
use super::legacy::Call;
use super::output::{Renderers, print_note};
use super::text::{RenderOptions, age, cell, items, table, text_at};
use super::times::parse_seconds;
use super::{CommandContext, watch};
use crate::CliError;

/// The maximum size of a token file.
const TOKEN_FILE_BYTES_MAX: u64 = 8192;

/// The subcommands of `ampora regions`.
#[derive(Debug, Subcommand)]
pub enum RegionsCommand {
    /// Allow another cluster to read this one, or also to run rollouts here
    #[command(after_help = "\
Examples:
  ampora regions invite us-1
  ampora regions invite us-1 --grant rollouts --selector env=staging -o name > us-1.token")]
    Invite(InviteArgs),
    /// Accept the invitation of another cluster
    Add {
        /// Name of the inviting cluster
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// File with the token of the invitation, or `-` for standard input
        #[arg(long, value_name = "FILE")]
        token_file: PathBuf,
    },
    /// List the clusters that this one may call, and whether they are reachable
    List(WatchArgs),
    /// List the clusters that may call this one
    Invitations,
    /// End the connection with a cluster at once, in both directions
    Remove {
        /// Name of the other cluster
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// End only the access to that cluster (`region`), or only its access to this one (`invitation`)
        #[arg(long, value_parser = ["region", "invitation"], hide_possible_values = true)]
        only: Option<String>,
    },
}

/// Arguments of `regions invite`.
#[derive(Debug, clap::Args)]
pub struct InviteArgs {
    /// Name of the other cluster
    #[arg(value_parser = parse_cluster_name)]
    name: String,
    /// Permission of the other cluster
    #[arg(long, value_parser = ["read", "rollouts"], default_value = "read")]
    grant: String,
    /// Allow rollouts only in groups whose agents all match
    #[arg(long)]
    selector: Option<String>,
    /// Allow rollouts only in groups of at most this many agents
    #[arg(long, value_name = "N")]
    max_affected: Option<u32>,
    /// Time in which the token must be used [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    ttl: Option<u64>,
}

fn parse_cluster_name(text: &str) -> Result<String, &'static str> {
    check_cluster_name(text).map(|()| text.to_owned())
}

fn names(list: &Value) -> Vec<String> {
    items(list, "items").iter().map(|item| cell(item, "/name")).collect()
}

const INVITED: Renderers<serde_json::Value> = Renderers {
    text: |invitation, _| {
        let (expiry, command) = (cell(invitation, "/expires_at"), cell(invitation, "/command"));
        let name_hint = if command.contains(" NAME ") { "\nReplace NAME with a name for this cluster.\n" } else { "" };
        format!("Run this in the other cluster. It works once, until {expiry}.\n\n{command}\n{name_hint}")
    },
    names: |invitation| vec![cell(invitation, "/token")],
};

const ADDED: Renderers<serde_json::Value> = Renderers {
    text: |region, _| {
        let (name, grant) = (cell(region, "/name"), cell(region, "/grant"));
        format!("region {name} added, with the grant `{grant}`\ntry: ampora agents list --region {name}\n")
    },
    names: |region| vec![cell(region, "/name")],
};

const REMOVED: Renderers<serde_json::Value> = Renderers {
    text: |list, _| {
        let lines = items(list, "items")
            .iter()
            .map(|item| format!("{} {} removed\n", cell(item, "/kind"), cell(item, "/name")));
        lines.collect()
    },
    names,
};

pub(super) async fn run(context: &CommandContext, command: RegionsCommand) -> Result<(), CliError> {
    match command {
        RegionsCommand::Invite(args) => invite(context, args).await,
        RegionsCommand::Add { name, token_file } => {
            let token = read_token(&token_file).map_err(|source| ClientError::File { path: token_file, source })?;
            let call = Call::new(Method::POST, &["regions"]).body(Body::Json(json!({"name": name, "token": token})));
            context.old_show(&context.client.get(call).await?, ADDED)
        }
        RegionsCommand::List(args) => {
            let events = Call::get(&["events"]).with("kinds", Some("region.*"));
            let fetch = async || context.client.get(Call::get(&["regions"])).await;
            watch::show_on_events(context, args, events, Renderers { text: list_text, names }, fetch).await
        }
        RegionsCommand::Invitations => {
            let list = context.client.get(Call::get(&["regions", "invitations"])).await?;
            context.old_show(&list, Renderers { text: invitations_text, names })
        }
        RegionsCommand::Remove { name, only } => remove(context, &name, only.as_deref()).await,
    }
}

async fn invite(context: &CommandContext, args: InviteArgs) -> Result<(), CliError> {
    let body = json!({
        "name": args.name,
        "grant": args.grant,
        "selector": args.selector,
        "max_affected": args.max_affected,
        "ttl_seconds": args.ttl,
    });
    let invitation =
        context.client.get(Call::new(Method::POST, &["regions", "invitations"]).body(Body::Json(body))).await?;
    if invitation["token"].is_null() {
        return Err(CliError::Failed("the answer with the token was lost: invite the cluster again".to_owned()));
    }
    let address = cell(&invitation, "/addresses/0");
    if address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback()) {
        print_note(&format!("note: only this machine can reach {address}; for a cluster elsewhere, set `peer.listen`"));
    }
    context.old_show(&invitation, INVITED)
}

fn read_token(path: &Path) -> io::Result<String> {
    if path == Path::new("-") {
        return io::read_to_string(io::stdin().take(TOKEN_FILE_BYTES_MAX));
    }
    io::read_to_string(std::fs::File::open(path)?.take(TOKEN_FILE_BYTES_MAX))
}

async fn remove(context: &CommandContext, name: &str, only: Option<&str>) -> Result<(), CliError> {
    let mut removed = Vec::new();
    for (kind, path) in [("invitation", &["regions", "invitations", name][..]), ("region", &["regions", name])] {
        if only.is_none_or(|only| only == kind) {
            match context.client.old_call(Call::new(Method::DELETE, path)).await {
                Ok(_) => removed.push(json!({"kind": kind, "name": name})),
                Err(ClientError::Refused(crate::client::problem::Refusal { problem, .. }))
                    if problem.code == "region_not_found" => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    if removed.is_empty() {
        return Err(CliError::Failed(format!("there is no {} named {name}", only.unwrap_or("region or invitation"))));
    }
    context.old_show(&json!({"items": removed}), REMOVED)
}

fn list_text(list: &Value, options: &RenderOptions) -> String {
    let mut head = vec!["NAME", "STATE", "SINCE", "GRANT", "VERSION", "NODES", "AGENTS", "UNHEALTHY"];
    head.extend(options.is_wide.then_some("ADDRESSES"));
    let (mut rows, mut reasons) = (Vec::new(), String::new());
    for region in items(list, "items") {
        let fields = [
            "/name",
            "/state",
            "/grant",
            "/version",
            "/summary/cluster/nodes",
            "/summary/agents/total",
            "/summary/agents/unhealthy",
        ];
        let mut row = fields.map(|pointer| cell(region, pointer)).to_vec();
        row.insert(2, age(region, "/since", options.now_ms));
        let addresses: Vec<_> = items(region, "addresses").iter().map(|address| cell(address, "")).collect();
        row.extend(options.is_wide.then(|| addresses.join(",")));
        reasons.extend(text_at(region, "/reason").map(|reason| format!("{}: {reason}\n", row[0])));
        rows.push(row);
    }
    table(&head, rows, "no regions: run `ampora regions invite NAME` in the other cluster") + &reasons
}

fn invitations_text(list: &Value, _: &RenderOptions) -> String {
    let fields = ["/name", "/state", "/grant", "/nodes", "/selector", "/max_affected"];
    let rows = items(list, "items").iter().map(|item| fields.map(|pointer| cell(item, pointer)).to_vec());
    table(
        &["NAME", "STATE", "GRANT", "NODES", "SELECTOR", "MAX AFFECTED"],
        rows.collect(),
        "no other cluster may call this one",
    )
}
