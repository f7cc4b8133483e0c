//! Cluster subcommands that make changes: join tokens, joining, roles and leadership.

use std::path::PathBuf;

use ampora_api_types::cluster::{
    FeatureLevel, FinalizeQuery, Leader, Membership, NewFeatureLevel, NewLeader, NewNodeRole, NodeRole, REMOVE_MEMBER,
    SET_FEATURE_LEVEL, SET_MEMBER_ROLE, TRANSFER_LEADER,
};
use ampora_api_types::join::{CREATE_JOIN_TOKEN, JOIN_CLUSTER, Join, JoinToken, Joining, NewJoinToken};
use http::StatusCode;

use crate::CliError;
use crate::client::CommandContext;
use crate::client::cells::{cell, joined, optional};
use crate::client::naming::node_id;
use crate::client::output::{Renderers, print_note};
use crate::client::text::card;
use crate::client::times::parse_seconds;
use crate::client::token_file::read_trimmed;

/// Arguments of `cluster join-token`.
#[derive(Debug, clap::Args)]
pub struct TokenArgs {
    /// Number of nodes that may join with the token [default: 1]
    #[arg(long, value_name = "N")]
    max_uses: Option<u32>,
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

const JOIN_TOKEN: Renderers<JoinToken> = Renderers {
    text: |token, _| match &token.commands[..] {
        [] => "the token was only shown in the first response; create a new one\n".to_owned(),
        commands => commands.iter().map(|command| cell(command) + "\n").collect(),
    },
    names: |token| vec![cell(&token.id)],
};

const JOIN_ACCEPTED: Renderers<Joining> = Renderers {
    text: |_, _| "accepted: this node restarts and catches up; `ampora cluster status` shows its progress\n".to_owned(),
    names: |joining| vec![cell(&joining.state)],
};

const MEMBERSHIP: Renderers<Membership> = Renderers {
    text: |membership, _| {
        card(&[
            ("voters", joined(&membership.voters, ", ")),
            ("learners", joined(&membership.learners, ", ")),
            ("leader", optional(membership.leader_id)),
        ])
    },
    names: |membership| membership.voters.iter().map(cell).collect(),
};

const LEADER: Renderers<Leader> = Renderers {
    text: |leader, _| format!("node {} leads\n", optional(leader.leader_id)),
    names: |leader| vec![optional(leader.leader_id)],
};

/// The feature level is the cluster-wide version that enables features once all nodes have them.
const FEATURE_LEVEL: Renderers<FeatureLevel> = Renderers {
    text: |FeatureLevel { feature_level, previous_level, irreversible, dry_run }, _| {
        if irreversible.is_empty() {
            return format!("the feature level is {feature_level}, the highest that every node supports\n");
        }
        let verb = if *dry_run { "would rise" } else { "has risen" };
        let changes: String = irreversible.iter().map(|change| format!("  {}\n", cell(change))).collect();
        format!("the feature level {verb} from {previous_level} to {feature_level}; this cannot be undone:\n{changes}")
    },
    names: |level| vec![cell(level.feature_level)],
};

pub(super) async fn create_join_token(context: &CommandContext, args: &TokenArgs) -> Result<(), CliError> {
    let call = CREATE_JOIN_TOKEN.call().body(&NewJoinToken { max_uses: args.max_uses, ttl_seconds: args.ttl });
    context.show(&context.client.call(call).await?, JOIN_TOKEN)
}

pub(super) async fn join(context: &CommandContext, args: JoinArgs) -> Result<(), CliError> {
    let body = Join { discard: args.discard, peer_address: args.peer, token: read_trimmed(&args.token_file)? };
    context.show(&context.client.call(JOIN_CLUSTER.call().body(&body)).await?, JOIN_ACCEPTED)
}

pub(super) async fn set_role(context: &CommandContext, args: &NodeArgs, role: NodeRole) -> Result<(), CliError> {
    let body = NewNodeRole { node_id: node_id(context, &args.node).await?, role };
    let reply = context.client.call(SET_MEMBER_ROLE.call().body(&body)).await?;
    context.show(&reply, MEMBERSHIP)?;
    if reply.status == StatusCode::ACCEPTED {
        print_note(&format!(
            "node {} is not a {} yet: a promotion waits until the node has caught up and the number of voters stays \
             odd, a demotion until enough other voters are live",
            body.node_id, body.role
        ));
    }
    Ok(())
}

pub(super) async fn remove(context: &CommandContext, args: &NodeArgs) -> Result<(), CliError> {
    let id = node_id(context, &args.node).await?.to_string();
    context.show(&context.client.call(REMOVE_MEMBER.at([&id])).await?, MEMBERSHIP)?;
    if context.output.is_human_readable() {
        print_note(&format!("the admin.token of node {id} is revoked: give another token to whoever used it"));
    }
    Ok(())
}

pub(super) async fn transfer_leader(context: &CommandContext, node: Option<String>) -> Result<(), CliError> {
    let node_id = match node {
        Some(node) => Some(node_id(context, &node).await?),
        None => None,
    };
    context.show(&context.client.call(TRANSFER_LEADER.call().body(&NewLeader { node_id })).await?, LEADER)
}

pub(super) async fn finalize_upgrade(context: &CommandContext, dry_run: bool) -> Result<(), CliError> {
    let query = FinalizeQuery { dry_run: dry_run.then_some(true) };
    let call = SET_FEATURE_LEVEL.call().query(&query).body(&NewFeatureLevel { level: None });
    context.show(&context.client.call(call).await?, FEATURE_LEVEL)
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::rendered;

    #[test]
    fn membership() {
        assert_snapshot!(rendered(
            MEMBERSHIP,
            &Membership { leader_id: Some(2), learners: vec![], voters: vec![1, 2] }
        ));
    }

    #[test]
    fn feature_level() {
        let irreversible = vec!["Old nodes cannot join.".to_owned(), "Old backups stay usable.".to_owned()];
        let level = FeatureLevel { feature_level: 2, previous_level: 1, irreversible, dry_run: true };
        assert_snapshot!(rendered(FEATURE_LEVEL, &level));
    }
}
