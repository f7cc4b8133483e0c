//! `ampora cluster`: shows the cluster and manages its membership.

mod change;
pub(super) mod recover;

use ampora_api_types::cluster::{Cluster, LIST_LEASES, LeaseList, NodeRole, SHOW_CLUSTER};
use ampora_api_types::join::{DELETE_JOIN_TOKEN, JoinTokenList, LIST_JOIN_TOKENS};
use ampora_text::pluralize;
use clap::Subcommand;

use super::CommandContext;
use super::args::{LimitArgs, WatchArgs};
use super::cells::{age, cell, joined, optional, yes_no};
use super::output::Renderers;
use super::table::Table;
use super::text::{RenderOptions, card};
use super::{backup, capacity, regions, tokens, watch};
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
  ampora cluster join-token --max-uses 2 --ttl 10m -o json"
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
    /// Show which node runs which singleton task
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
    /// Show how far the cluster is from each limit; fails above 80 %
    Capacity,
    /// Save the cluster to a file, inspect the file, restore it
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Connect this cluster with others
    #[command(subcommand)]
    Regions(regions::RegionsCommand),
    /// Create or upgrade the tables in Postgres
    #[command(after_help = "\
Nodes migrate at startup, except through a transaction pooler. In that case, run this command with a direct connection.

Examples:
  ampora cluster migrate
  ampora cluster migrate --set postgres.url=postgres://owner@db/ampora")]
    Migrate,
}

pub(super) async fn run(context: &CommandContext, command: ClusterCommand) -> Result<(), CliError> {
    let client = &context.client;
    match command {
        ClusterCommand::Status(args) => {
            watch::show(context, args, STATUS, async || client.call(SHOW_CLUSTER.call()).await).await
        }
        ClusterCommand::JoinToken(args) => change::create_join_token(context, &args).await,
        ClusterCommand::JoinTokens(limit) => context.list(LIST_JOIN_TOKENS.call(), limit.limit, JOIN_TOKENS).await,
        ClusterCommand::RevokeJoinToken { id } => {
            tokens::revoke(context, DELETE_JOIN_TOKEN.at([&id]).request, &id, None).await
        }
        ClusterCommand::Join(args) => change::join(context, args).await,
        ClusterCommand::Promote(args) => change::set_role(context, &args, NodeRole::Voter).await,
        ClusterCommand::Demote(args) => change::set_role(context, &args, NodeRole::Learner).await,
        ClusterCommand::Remove(args) => change::remove(context, &args).await,
        ClusterCommand::TransferLeader { node } => change::transfer_leader(context, node).await,
        ClusterCommand::Leases(args) => {
            watch::show(context, args, LEASES, async || client.call(LIST_LEASES.call()).await).await
        }
        ClusterCommand::FinalizeUpgrade { dry_run } => change::finalize_upgrade(context, dry_run).await,
        ClusterCommand::Capacity => capacity::run(context).await,
        ClusterCommand::Backup(command) => Box::pin(backup::run(context, command)).await,
        ClusterCommand::Regions(command) => Box::pin(regions::run(context, command)).await,
        // These need no running node, so `client::run` handles them before it connects.
        ClusterCommand::Recover(_) | ClusterCommand::Migrate => Ok(()),
    }
}

const JOIN_TOKENS: Renderers<JoinTokenList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("ID", |token| &token.id)
            .column("STATE", |token| &token.state)
            .column("USES", |token| format!("{} of {}", token.nodes.len(), token.max_uses))
            .column("NODES", |token| joined(&token.nodes, ", "))
            .column("CREATED", |token| age(&token.created_at, options.now))
            .column("BY", |token| &token.created_by)
            .column("EXPIRES", |token| &token.expires_at)
            .render("there are no join tokens")
    },
    names: |list| list.items.iter().map(|token| cell(&token.id)).collect(),
};

const LEASES: Renderers<LeaseList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("LEASE", |lease| &lease.name)
            .column("NODE", |lease| lease.node_id)
            .column("FENCE", |lease| lease.fence)
            .column("HELD", |lease| yes_no(lease.held))
            .column("EXPIRES IN", |lease| optional(lease.expires_in_ms.map(|ms| format!("{ms} ms"))))
            .render("no leases are held")
    },
    names: |list| list.items.iter().map(|lease| cell(&lease.name)).collect(),
};

const STATUS: Renderers<Cluster> =
    Renderers { text: status_text, names: |cluster| cluster.nodes.iter().map(|node| cell(node.id)).collect() };

fn status_text(cluster: &Cluster, options: &RenderOptions) -> String {
    let overview = card(&[
        ("cluster", cell(&cluster.cluster_id)),
        ("leader", leader_text(cluster)),
        ("quorum", cell(yes_no(cluster.quorum))),
        ("term", cell(cluster.term)),
        ("applied", cell(cluster.applied_index)),
        ("level", feature_level_text(cluster)),
        ("agents", cell(cluster.agents)),
    ]);
    let nodes = Table::new(&cluster.nodes, options)
        .column("NODE", |node| node.id)
        .column("NAME", |node| &node.name)
        .column("ROLE", |node| {
            format!("{}{}", node.role, if leader(cluster) == Some(node.id) { ", leader" } else { "" })
        })
        .column("LIVE", |node| yes_no(node.live))
        .column("VERSION", |node| &node.version)
        .column("SESSIONS", |node| node.sessions)
        .column("LAG", |node| optional(node.lag))
        .wide("OPAMP", |node| &node.opamp_address)
        .wide("ADMIN", |node| &node.admin_address)
        .wide("PEER", |node| optional(node.peer_address.as_ref()))
        .render("no node has registered");
    format!("{overview}\n{nodes}")
}

/// Formats the cluster's feature level, with a hint to finalize the upgrade if every node supports a higher level.
fn feature_level_text(cluster: &Cluster) -> String {
    let current = cluster.feature_level;
    match cluster.nodes.iter().filter_map(|node| node.feature_level).min() {
        Some(level) if level > current => {
            format!("{current}; every node supports {level}: `ampora cluster finalize-upgrade`")
        }
        Some(_) | None => current.to_string(),
    }
}

/// Returns the leader, unless it has lost its quorum.
fn leader(cluster: &Cluster) -> Option<u64> {
    if cluster.quorum { cluster.leader_id } else { None }
}

/// Formats the leader, or the reason why there is none.
pub(super) fn leader_text(cluster: &Cluster) -> String {
    if let Some(id) = leader(cluster) {
        return format!("node {id}");
    }
    let voters: Vec<_> = cluster.nodes.iter().filter(|node| node.role == NodeRole::Voter).collect();
    let live_count = voters.iter().filter(|node| node.live).count();
    let quorum_size = voters.len() / 2 + 1;
    if live_count < quorum_size {
        let verb = pluralize(live_count, "answers", "answer");
        format!("none: {live_count} of {} voters {verb}, changes need {quorum_size}", voters.len())
    } else {
        "none: the voters are electing one, changes wait".to_owned()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use ampora_api_types::cluster::{ClusterNode, NamedLease};
    use ampora_api_types::join::{JoinTokenState, JoinTokenSummary};
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    /// Returns a cluster of voters that node 1 leads. `live` has one flag for each node.
    pub(in crate::client) fn cluster_of(live: &[bool]) -> Cluster {
        let nodes = (1..).zip(live).map(|(id, live)| ClusterNode {
            admin_address: format!("n{id}:4321").into(),
            feature_level: Some(1),
            demoted: false,
            id,
            lag: live.then_some(0),
            live: *live,
            name: format!("n{id}").into(),
            opamp_address: format!("n{id}:4320").into(),
            peer_address: None,
            role: NodeRole::Voter,
            sessions: 3,
            version: format!("1.{id}.0").into(),
        });
        Cluster {
            applied_index: 9,
            cluster_id: "c".to_owned(),
            feature_level: 1,
            leader_id: Some(1),
            node_id: 1,
            nodes: nodes.collect(),
            quorum: true,
            term: 2,
            ..Cluster::default()
        }
    }

    #[test]
    fn status() {
        assert_snapshot!(rendered(STATUS, &cluster_of(&[true, true, false])));
    }

    #[test]
    fn unfinalized_upgrade_gets_a_hint() {
        let mut cluster = cluster_of(&[true, true]);
        (cluster.nodes[0].feature_level, cluster.nodes[1].feature_level) = (Some(2), Some(3));
        assert_eq!(feature_level_text(&cluster), "1; every node supports 2: `ampora cluster finalize-upgrade`");
        cluster.feature_level = 2;
        assert_eq!(feature_level_text(&cluster), "2");
    }

    #[test]
    fn status_explains_why_there_is_no_leader() {
        let mut cluster = Cluster { quorum: false, ..cluster_of(&[true, false, false, true]) };
        cluster.nodes[3].role = NodeRole::Learner;
        assert_eq!(leader_text(&cluster), "none: 1 of 3 voters answers, changes need 2");
        cluster.nodes[1].live = true;
        let text = rendered(STATUS, &cluster);
        assert!(text.contains("leader   none: the voters are electing one"), "{text}");
        assert!(!text.contains("voter, leader"), "{text}");
    }

    #[test]
    fn join_tokens() {
        let token = |id: &str, state, nodes| JoinTokenSummary {
            created_at: A_MINUTE_AGO.to_owned(),
            created_by: "ann".into(),
            expires_at: "1970-01-01T01:00:00.000Z".to_owned(),
            id: id.into(),
            nodes,
            state,
            max_uses: 2,
        };
        let items = vec![token("a", JoinTokenState::Active, vec![]), token("b", JoinTokenState::Spent, vec![2, 3])];
        assert_snapshot!(rendered(JOIN_TOKENS, &JoinTokenList { applied_index: 9, r#continue: None, items }));
    }

    #[test]
    fn leases() {
        let held =
            NamedLease { epoch: 1, expires_in_ms: Some(900), fence: 4, held: true, name: "rollout".into(), node_id: 2 };
        let lost = NamedLease { expires_in_ms: None, held: false, name: "backup".into(), ..held };
        assert_snapshot!(rendered(LEASES, &LeaseList { applied_index: 9, items: vec![lost, held] }));
    }
}
