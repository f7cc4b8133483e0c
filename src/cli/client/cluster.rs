//! `ampora cluster`: shows the cluster and manages its membership.

mod change;
pub(super) mod recover;

use clap::Subcommand;
use serde_json::Value;

use super::CommandContext;
use super::args::{LimitArgs, WatchArgs};
use super::legacy::Call;
use super::output::Renderers;
use super::text::{RenderOptions, age, card, cell, items, table, text_at};
use super::{tokens, watch};
use crate::CliError;

/// The subcommands of `ampora cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the nodes, their lag and the leader; also works without a leader
    Status(WatchArgs),
    /// Create a join token and print the command that starts a new node
    #[command(
        name = "join-token",
        after_help = "\
Examples:
  ampora cluster join-token
  ampora cluster join-token --uses 2 --ttl 10m -o json"
    )]
    JoinToken(change::TokenArgs),
    /// List join tokens and the nodes that used them
    #[command(name = "join-tokens")]
    JoinTokens(LimitArgs),
    /// Revoke a join token; nodes that joined with it stay
    #[command(name = "revoke-join-token")]
    RevokeJoinToken {
        /// Token id, from `cluster join-tokens`
        id: String,
    },
    /// Join this standalone node to another cluster
    #[command(after_help = "\
Examples:
  ampora cluster join --peer 10.0.0.1:4322 --token-file join.token")]
    Join(change::JoinArgs),
    /// Make a node a voter
    Promote(change::NodeArgs),
    /// Make a node a learner, which does not vote
    Demote(change::NodeArgs),
    /// Remove a node permanently; its id is never used again
    Remove(change::NodeArgs),
    /// Hand leadership to another node
    #[command(name = "transfer-leader")]
    TransferLeader {
        /// Node id or name, from `cluster status` [default: any other node]
        node: Option<String>,
    },
    /// Show which node performs which duty
    Leases(WatchArgs),
    /// Enable the features of a new version once every node runs it; this cannot be undone
    #[command(name = "finalize-upgrade")]
    FinalizeUpgrade {
        /// Only show what could no longer be undone
        #[arg(long)]
        dry_run: bool,
    },
    /// Make this stopped node a cluster of one, after a majority of the voters is lost for good
    #[command(after_help = "\
Run it on the machine of the node, as its user, with the options of `ampora serve`.

Examples:
  ampora cluster recover --data-dir /var/lib/ampora --dry-run
  ampora cluster recover --data-dir /var/lib/ampora --yes")]
    Recover(recover::RecoverArgs),
}

/// The renderers of `ampora cluster status`.
pub(super) const VIEW: Renderers<serde_json::Value> = Renderers {
    text: status_text,
    names: |response| items(response, "nodes").iter().map(|node| cell(node, "/id")).collect(),
};

pub(super) async fn run(context: &CommandContext, command: ClusterCommand) -> Result<(), CliError> {
    match command {
        ClusterCommand::Status(args) => {
            let fetch = async || context.client.get(Call::get(&["cluster"])).await;
            watch::show(context, args, VIEW, fetch).await
        }
        ClusterCommand::JoinToken(args) => change::create_join_token(context, &args).await,
        ClusterCommand::JoinTokens(limit) => {
            let call = Call::get(&["cluster", "join-tokens"]);
            let response = context.client.old_pages(call, "items", limit.limit).await?;
            context.old_show_list(&response, JOIN_TOKENS)
        }
        ClusterCommand::RevokeJoinToken { id } => {
            tokens::revoke(
                context,
                ampora_rest::endpoint::Request::from(Call::new(http::Method::DELETE, &["cluster", "join-tokens", &id]))
                    .into(),
                &id,
                None,
            )
            .await
        }
        ClusterCommand::Join(args) => change::join(context, &args).await,
        ClusterCommand::Promote(args) => change::set_role(context, &args, "voter").await,
        ClusterCommand::Demote(args) => change::set_role(context, &args, "learner").await,
        ClusterCommand::Remove(args) => change::remove(context, &args).await,
        ClusterCommand::TransferLeader { node } => change::transfer_leader(context, node).await,
        ClusterCommand::Leases(args) => {
            let fetch = async || context.client.get(Call::get(&["cluster", "leases"])).await;
            watch::show(context, args, LEASES, fetch).await
        }
        ClusterCommand::FinalizeUpgrade { dry_run } => change::finalize_upgrade(context, dry_run).await,
        // Recovery needs no running node, so `client::run` handles it before it connects.
        ClusterCommand::Recover(_) => Ok(()),
    }
}

const JOIN_TOKENS: Renderers<serde_json::Value> = Renderers {
    text: join_tokens_text,
    names: |list| items(list, "items").iter().map(|item| cell(item, "/id")).collect(),
};

fn join_tokens_text(response: &Value, options: &RenderOptions) -> String {
    let headers = ["ID", "STATE", "USES", "NODES", "CREATED", "BY", "EXPIRES"];
    let rows = items(response, "items").iter().map(|token| {
        let nodes = items(token, "nodes").iter().map(Value::to_string);
        let nodes: Vec<String> = nodes.collect();
        vec![
            cell(token, "/id"),
            cell(token, "/state"),
            format!("{} of {}", nodes.len(), cell(token, "/uses")),
            if nodes.is_empty() { "-".to_owned() } else { nodes.join(", ") },
            age(token, "/created_at", options.now_ms),
            cell(token, "/created_by"),
            cell(token, "/expires_at"),
        ]
    });
    table(&headers, rows.collect(), "there are no join tokens")
}

const LEASES: Renderers<serde_json::Value> = Renderers {
    text: leases_text,
    names: |response| {
        let items = items(response, "items").iter();
        items.map(|lease| cell(lease, "/name")).collect()
    },
};

fn leases_text(response: &Value, _: &RenderOptions) -> String {
    let headers = ["LEASE", "NODE", "FENCE", "HELD", "EXPIRES IN"];
    let rows = items(response, "items").iter().map(|lease| {
        let remaining = text_at(lease, "/expires_in_ms").map(|ms| format!("{ms} ms"));
        vec![
            cell(lease, "/name"),
            cell(lease, "/node_id"),
            cell(lease, "/fence"),
            cell(lease, "/held"),
            remaining.unwrap_or_else(|| "-".to_owned()),
        ]
    });
    table(&headers, rows.collect(), "no leases are held")
}

fn status_text(response: &Value, options: &RenderOptions) -> String {
    let overview = card(&[
        ("cluster", cell(response, "/cluster_id")),
        ("leader", leader_text(response)),
        ("quorum", cell(response, "/quorum")),
        ("term", cell(response, "/term")),
        ("applied", cell(response, "/applied_index")),
        ("level", feature_level_text(response)),
        ("agents", cell(response, "/agents")),
    ]);
    format!("{overview}\n{}", nodes_table(response, options))
}

/// Formats the cluster's feature level, with a hint to finalize the upgrade if every node supports a higher level.
fn feature_level_text(response: &Value) -> String {
    let current = cell(response, "/feature_level");
    let members = items(response, "nodes").iter();
    let supported_by_all = members.filter_map(|node| node.get("feature_level")?.as_u64()).min();
    let can_finalize = response.get("feature_level").and_then(Value::as_u64) < supported_by_all;
    match supported_by_all.filter(|_| can_finalize) {
        Some(level) => {
            format!("{current}; every node supports {level}: `ampora cluster finalize-upgrade`")
        }
        None => current,
    }
}

/// Formats the leader, or the reason why there is none. A leader that has lost its quorum is treated as absent.
pub(super) fn leader_text(response: &Value) -> String {
    let has_quorum = response.get("quorum") != Some(&Value::Bool(false));
    if let Some(id) = text_at(response, "/leader_id").filter(|_| has_quorum) {
        return format!("node {id}");
    }
    let voters = items(response, "nodes").iter();
    let voters: Vec<&Value> = voters.filter(|node| node["role"] == "voter").collect();
    let live_count = voters.iter().filter(|node| is_live(node)).count();
    let quorum_size = voters.len() / 2 + 1;
    if live_count < quorum_size {
        let verb = if live_count == 1 { "answers" } else { "answer" };
        format!("none: {live_count} of {} voters {verb}, changes need {quorum_size}", voters.len())
    } else {
        "none: the voters are electing one, changes wait".to_owned()
    }
}

/// Returns whether a node is live.
pub(super) fn is_live(node: &Value) -> bool {
    node["live"] == Value::Bool(true)
}

fn nodes_table(response: &Value, options: &RenderOptions) -> String {
    let mut headers = vec!["NODE", "NAME", "ROLE", "LIVE", "VERSION", "SESSIONS", "LAG"];
    if options.is_wide {
        headers.extend(["OPAMP", "ADMIN", "PEER"]);
    }
    // A leader that has lost its quorum is not marked as the leader.
    let has_quorum = response.get("quorum") != Some(&Value::Bool(false));
    let leader = response.get("leader_id").filter(|_| has_quorum);
    let rows = items(response, "nodes").iter().map(|node| {
        let is_leader = node.get("id").is_some_and(|id| Some(id) == leader);
        let role = cell(node, "/role") + if is_leader { ", leader" } else { "" };
        let mut row = vec![
            cell(node, "/id"),
            cell(node, "/name"),
            role,
            cell(node, "/live"),
            cell(node, "/version"),
            cell(node, "/sessions"),
            cell(node, "/lag"),
        ];
        if options.is_wide {
            let addresses = ["/opamp_address", "/admin_address", "/peer_address"];
            row.extend(addresses.map(|address| cell(node, address)));
        }
        row
    });
    table(&headers, rows.collect(), "no node has registered")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unfinalized_upgrade_gets_a_hint() {
        let mut response = json!({"feature_level": 1, "nodes": [{"feature_level": 2}, {"feature_level": 3}]});
        let text = feature_level_text(&response);
        assert_eq!(text, "1; every node supports 2: `ampora cluster finalize-upgrade`");
        response["feature_level"] = json!(2);
        assert_eq!(feature_level_text(&response), "2");
        assert_eq!(feature_level_text(&json!({})), "-");
    }

    #[test]
    fn status_marks_the_leader_or_explains_why_there_is_none() {
        let mut response = json!({
            "cluster_id": "c", "leader_id": 1, "term": 2, "applied_index": 9, "agents": 3,
            "nodes": [{"id": 1, "name": "a", "role": "voter", "live": true, "version": "0.1.0", "sessions": 3,
                "lag": 0, "opamp_address": "o", "admin_address": "m", "peer_address": null}],
        });
        let options = |is_wide| RenderOptions { is_wide, now_ms: 0 };
        let narrow = status_text(&response, &options(false));
        assert!(narrow.contains("leader   node 1\n"), "{narrow}");
        assert!(narrow.contains("1     a     voter, leader  yes   0.1.0    3         0\n"), "{narrow}");
        assert!(status_text(&response, &options(true)).contains("0    o      m      -\n"));
        response["quorum"] = Value::Bool(false);
        response["nodes"] = json!([
            {"id": 1, "role": "voter", "live": true}, {"id": 2, "role": "voter", "live": false},
            {"id": 3, "role": "voter", "live": false}, {"id": 4, "role": "learner", "live": true},
        ]);
        assert_eq!(leader_text(&response), "none: 1 of 3 voters answers, changes need 2");
        response["nodes"][1]["live"] = json!(true);
        response["leader_id"] = Value::Null;
        let leaderless = status_text(&response, &options(false));
        assert!(leaderless.contains("leader   none: "), "{leaderless}");
        assert!(!leaderless.contains("voter, leader"), "{leaderless}");
    }
}
