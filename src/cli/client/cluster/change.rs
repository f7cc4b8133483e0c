//! Cluster subcommands that make changes: join tokens, joining, roles and leadership.

use std::path::PathBuf;

use http::{Method, StatusCode};
use serde_json::{Map, Value, json};

use crate::CliError;
use crate::client::legacy::Body;
use crate::client::legacy::Call;
use crate::client::naming::node_id;
use crate::client::output::{Renderers, print_note};
use crate::client::text::{card, cell, items, text_at};
use crate::client::times::parse_seconds;
use crate::client::{ClientError, CommandContext};

/// Maximum size of a token file.
const TOKEN_FILE_BYTES_MAX: usize = 16 * 1024;

/// Arguments of `cluster join-token`.
#[derive(Debug, clap::Args)]
pub struct TokenArgs {
    /// Number of nodes that may join with the token [default: 1]
    #[arg(long)]
    uses: Option<u32>,
    /// Lifetime of the token, such as 30m or 24h [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    ttl: Option<u64>,
}

/// Arguments of `cluster join`.
#[derive(Debug, clap::Args)]
pub struct JoinArgs {
    /// `host:port` of the peer listener of a member [default: those in the token]
    #[arg(long, value_name = "ADDRESS")]
    peer: Option<String>,
    /// File with the join token of that cluster; `-` reads standard input
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// Join even if this node has data, which is then moved aside
    #[arg(long)]
    discard: bool,
}

/// A node.
#[derive(Debug, clap::Args)]
pub struct NodeArgs {
    /// Node id or name, from `cluster status`
    node: String,
}

const JOIN_TOKEN: Renderers<serde_json::Value> = Renderers {
    text: |response, _| match text_at(response, "/command") {
        Some(command) => {
            let lines = items(response, "commands").iter();
            let lines: Vec<&str> = lines.filter_map(Value::as_str).collect();
            if lines.len() > 1 { format!("{}\n", lines.join("\n")) } else { format!("{command}\n") }
        }
        None => "the token was only shown in the first response; create a new one\n".to_owned(),
    },
    names: |response| vec![cell(response, "/id")],
};

const JOIN_ACCEPTED: Renderers<serde_json::Value> = Renderers {
    text: |_, _| "accepted: this node restarts and catches up; `ampora cluster status` shows its progress\n".to_owned(),
    names: |response| vec![cell(response, "/state")],
};

const MEMBERSHIP: Renderers<serde_json::Value> = Renderers {
    text: |response, _| {
        let node_list = |field: &str| {
            let nodes = items(response, field).iter().map(Value::to_string);
            let nodes: Vec<String> = nodes.collect();
            if nodes.is_empty() { "-".to_owned() } else { nodes.join(", ") }
        };
        card(&[
            ("voters", node_list("voters")),
            ("learners", node_list("learners")),
            ("leader", cell(response, "/leader_id")),
        ])
    },
    names: |response| items(response, "voters").iter().map(Value::to_string).collect(),
};

const LEADER: Renderers<serde_json::Value> = Renderers {
    text: |response, _| format!("node {} leads\n", cell(response, "/leader_id")),
    names: |response| vec![cell(response, "/leader_id")],
};

const FEATURE_LEVEL: Renderers<serde_json::Value> = Renderers {
    text: |response, _| {
        let level = cell(response, "/feature_level");
        let changes = items(response, "irreversible").iter();
        let changes: Vec<String> = changes.map(|change| cell(change, "")).collect();
        if changes.is_empty() {
            return format!("the feature level is {level}, the highest that every node supports\n");
        }
        let verb = if response["dry_run"] == true { "would rise" } else { "has risen" };
        format!(
            "the feature level {verb} from {} to {level}; this cannot be undone:\n  {}\n",
            cell(response, "/previous_level"),
            changes.join("\n  ")
        )
    },
    names: |response| vec![cell(response, "/feature_level")],
};

pub(super) async fn create_join_token(context: &CommandContext, args: &TokenArgs) -> Result<(), CliError> {
    let mut body = Map::new();
    body.extend(args.uses.map(|uses| ("uses".to_owned(), json!(uses))));
    body.extend(args.ttl.map(|ttl| ("ttl_seconds".to_owned(), json!(ttl))));
    let call = Call::new(Method::POST, &["cluster", "join-tokens"]);
    send_and_show(context, call, Value::Object(body), JOIN_TOKEN).await
}

pub(super) async fn join(context: &CommandContext, args: &JoinArgs) -> Result<(), CliError> {
    let token = read_token(args)?;
    let mut body = json!({"token": token.trim(), "discard": args.discard});
    if let Some(peer) = &args.peer {
        body["peer_address"] = json!(peer);
    }
    let call = Call::new(Method::POST, &["cluster", "join"]);
    send_and_show(context, call, body, JOIN_ACCEPTED).await
}

fn read_token(args: &JoinArgs) -> Result<String, CliError> {
    use std::io::Read;
    let read = || -> std::io::Result<String> {
        let mut text = String::new();
        let source: Box<dyn Read> = if args.token_file.as_os_str() == "-" {
            Box::new(std::io::stdin().lock())
        } else {
            Box::new(std::fs::File::open(&args.token_file)?)
        };
        source.take(TOKEN_FILE_BYTES_MAX as u64).read_to_string(&mut text)?;
        Ok(text)
    };
    let path = args.token_file.clone();
    read().map_err(|source| ClientError::File { path, source }.into())
}

pub(super) async fn set_role(context: &CommandContext, args: &NodeArgs, role: &str) -> Result<(), CliError> {
    let call = Call::new(Method::POST, &["cluster", "members"]);
    let node = node_id(context, &args.node).await?;
    let body = json!({"node_id": node, "role": role});
    let response = context.client.old_call(call.body(Body::Json(body))).await?;
    context.old_show(&response.body, MEMBERSHIP)?;
    if response.status == StatusCode::ACCEPTED {
        print_note(&format!(
            "node {} is not a {role} yet: a promotion waits until the node has caught up and the \
             number of voters stays odd, a demotion until enough other voters are live",
            node
        ));
    }
    Ok(())
}

pub(super) async fn remove(context: &CommandContext, args: &NodeArgs) -> Result<(), CliError> {
    let id = node_id(context, &args.node).await?.to_string();
    let call = Call::new(Method::DELETE, &["cluster", "members", &id]);
    let response = context.client.old_call(call).await?.body;
    context.old_show(&response, MEMBERSHIP)
}

pub(super) async fn transfer_leader(context: &CommandContext, node: Option<String>) -> Result<(), CliError> {
    let node = match node {
        Some(node) => Some(node_id(context, &node).await?),
        None => None,
    };
    let call = Call::new(Method::POST, &["cluster", "leader"]);
    let body = node.map_or_else(|| json!({}), |node| json!({"node_id": node}));
    send_and_show(context, call, body, LEADER).await
}

pub(super) async fn finalize_upgrade(context: &CommandContext, dry_run: bool) -> Result<(), CliError> {
    let call = Call::new(Method::POST, &["cluster", "feature-level"]);
    let call = call.with("dry_run", dry_run.then_some(true));
    send_and_show(context, call, json!({}), FEATURE_LEVEL).await
}

async fn send_and_show(
    context: &CommandContext,
    call: Call<'_>,
    body: Value,
    view: Renderers<serde_json::Value>,
) -> Result<(), CliError> {
    let response = context.client.old_call(call.body(Body::Json(body))).await?;
    context.old_show(&response.body, view)
}
