//! `ampora cluster regions`: connects this cluster with other clusters.
//!
//! A region is another cluster that this one may call. An invitation allows another cluster to call this one.

pub(super) mod scope;

use std::net::SocketAddr;
use std::path::PathBuf;

use ampora_api_types::problem::Code;
use ampora_api_types::regions::{
    ADD_REGION, CreatedInvitation, Grant, INVITE_REGION, InvitationList, LIST_INVITATIONS, LIST_REGIONS, NewInvitation,
    NewRegion, REMOVE_INVITATION, REMOVE_REGION, Region, RegionList,
};
use ampora_base::config::check_cluster_name;
use clap::Subcommand;
use clap::builder::PossibleValuesParser;
use serde::Serialize;

use super::args::WatchArgs;
use super::cells::{age, cell, joined, optional};
use super::output::{Renderers, print_note};
use super::table::Table;
use super::text::RenderOptions;
use super::times::parse_seconds;
use super::token_file::read_trimmed;
use super::{CommandContext, watch};
use crate::CliError;

/// The subcommands of `ampora cluster regions`.
#[derive(Debug, Subcommand)]
pub enum RegionsCommand {
    /// Allow another cluster to read this one, or also to run rollouts here
    #[command(after_help = "\
Examples:
  ampora cluster regions invite us-1
  ampora cluster regions invite us-1 --grant rollouts --selector env=staging -o name > us-1.token")]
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

/// Arguments of `cluster regions invite`.
#[derive(Debug, clap::Args)]
pub struct InviteArgs {
    /// Name of the other cluster
    #[arg(value_parser = parse_cluster_name)]
    name: String,
    /// Permission of the other cluster
    #[arg(long, value_parser = PossibleValuesParser::new(Grant::ALL.iter().map(Grant::as_str)), default_value = "read")]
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

const INVITED: Renderers<CreatedInvitation> = Renderers {
    text: |invitation, _| {
        let expiry = cell(&invitation.expires_at);
        let command = optional(invitation.command.as_ref());
        let lacks_name = invitation.command.is_some() && invitation.cluster_name.is_none();
        let name_hint = if lacks_name { "\nReplace NAME with a name for this cluster.\n" } else { "" };
        format!("Run this in the other cluster. It works once, until {expiry}.\n\n{command}\n{name_hint}")
    },
    names: |invitation| vec![optional(invitation.token.as_ref())],
};

const ADDED: Renderers<Region> = Renderers {
    text: |region, _| {
        let name = cell(&region.name);
        let grant = cell(&region.grant);
        format!("region {name} added, with the grant `{grant}`\ntry: ampora agents list --region {name}\n")
    },
    names: |region| vec![cell(&region.name)],
};

const REGIONS: Renderers<RegionList> =
    Renderers { text: list_text, names: |list| list.items.iter().map(|region| cell(&region.name)).collect() };

const INVITATIONS: Renderers<InvitationList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |invitation| &invitation.name)
            .column("STATE", |invitation| &invitation.state)
            .column("GRANT", |invitation| &invitation.grant)
            .column("NODES", |invitation| invitation.nodes)
            .column("SELECTOR", |invitation| optional(invitation.selector.as_ref()))
            .column("MAX AFFECTED", |invitation| optional(invitation.max_affected))
            .render("no other cluster may call this one")
    },
    names: |list| list.items.iter().map(|invitation| cell(&invitation.name)).collect(),
};

/// The result of `cluster regions remove`.
#[derive(Serialize)]
struct Removals {
    items: Vec<Removal>,
}

#[derive(Serialize)]
struct Removal {
    /// `region` or `invitation`.
    kind: &'static str,
    name: String,
}

const REMOVED: Renderers<Removals> = Renderers {
    text: |list, _| list.items.iter().map(|Removal { kind, name }| format!("{kind} {name} removed\n")).collect(),
    names: |list| list.items.iter().map(|removal| cell(&removal.name)).collect(),
};

pub(super) async fn run(context: &CommandContext, command: RegionsCommand) -> Result<(), CliError> {
    let client = &context.client;
    match command {
        RegionsCommand::Invite(args) => invite(context, args).await,
        RegionsCommand::Add { name, token_file } => {
            let call = ADD_REGION.call().body(&NewRegion { name: name.into(), token: read_trimmed(&token_file)? });
            context.show(&client.call(call).await?, ADDED)
        }
        RegionsCommand::List(args) => {
            let fetch = async || client.call(LIST_REGIONS.call()).await;
            watch::show_on_events(context, args, watch::events("region.*"), REGIONS, fetch).await
        }
        RegionsCommand::Invitations => context.show(&client.call(LIST_INVITATIONS.call()).await?, INVITATIONS),
        RegionsCommand::Remove { name, only } => remove(context, &name, only.as_deref()).await,
    }
}

async fn invite(context: &CommandContext, args: InviteArgs) -> Result<(), CliError> {
    let InviteArgs { name, grant, selector, max_affected, ttl } = args;
    let body = NewInvitation { name, grant: Some(grant.as_str().into()), selector, max_affected, ttl_seconds: ttl };
    let invitation = context.client.call(INVITE_REGION.call().body(&body)).await?;
    if invitation.body.token.is_none() {
        return Err(CliError::Failed("the answer with the token was lost: invite the cluster again".to_owned()));
    }
    let address = optional(invitation.body.addresses.first());
    if address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback()) {
        print_note(&format!("note: only this machine can reach {address}; for a cluster elsewhere, set `peer.listen`"));
    }
    context.show(&invitation, INVITED)
}

async fn remove(context: &CommandContext, name: &str, only: Option<&str>) -> Result<(), CliError> {
    let mut items = Vec::new();
    for (kind, endpoint) in [("invitation", REMOVE_INVITATION), ("region", REMOVE_REGION)] {
        if only.is_none_or(|only| only == kind) {
            match context.client.call(endpoint.at([name])).await {
                Ok(_) => items.push(Removal { kind, name: name.to_owned() }),
                Err(error) if error.is_refused_with(Code::RegionNotFound) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    if items.is_empty() {
        return Err(CliError::Failed(format!("there is no {} named {name}", only.unwrap_or("region or invitation"))));
    }
    context.show(&Removals { items }.into(), REMOVED)
}

fn list_text(list: &RegionList, options: &RenderOptions) -> String {
    let agents = |region: &Region, key| optional(region.summary.as_ref().and_then(|summary| summary.agents.get(key)));
    let mut text = Table::new(&list.items, options)
        .column("NAME", |region| &region.name)
        .column("STATE", |region| &region.state)
        .column("SINCE", |region| age(&region.since, options.now))
        .column("GRANT", |region| &region.grant)
        .column("VERSION", |region| optional(region.version.as_ref()))
        .column("NODES", |region| optional(region.summary.as_ref().map(|summary| summary.cluster.nodes)))
        .column("AGENTS", |region| agents(region, "total"))
        .column("UNHEALTHY", |region| agents(region, "unhealthy"))
        .wide("ADDRESSES", |region| joined(&region.addresses, ","))
        .render("no regions: run `ampora cluster regions invite NAME` in the other cluster");
    for region in &list.items {
        text.extend(region.reason.as_ref().map(|reason| format!("{}: {}\n", cell(&region.name), cell(reason))));
    }
    text
}

#[cfg(test)]
mod tests {
    use ampora_api_types::regions::{Invitation, InvitationState, RegionNodes, RegionState, RegionSummary};
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn regions() {
        let down = Region {
            name: "us".into(),
            state: RegionState::Unreachable,
            since: A_MINUTE_AGO.to_owned(),
            reason: Some("cannot connect".to_owned()),
            last_contact: None,
            version: None,
            grant: Grant::Read,
            addresses: vec!["a:4322".into(), "b:4322".into()],
            summary: None,
        };
        let summary = RegionSummary {
            agents: [("total".to_owned(), 7), ("unhealthy".to_owned(), 2)].into(),
            rollouts: [].into(),
            cluster: RegionNodes { quorum: true, nodes: 3, live: 2 },
        };
        let up = Region {
            name: "eu".into(),
            state: RegionState::Reachable,
            reason: None,
            version: Some("0.3.0".to_owned()),
            summary: Some(summary),
            ..down.clone()
        };
        assert_snapshot!(rendered(REGIONS, &RegionList { cluster: None, items: vec![up, down], applied_index: 9 }));
    }

    #[test]
    fn invitations() {
        let invitation = Invitation {
            name: "us".into(),
            state: InvitationState::Accepted,
            grant: Grant::Rollouts,
            selector: Some("env=staging".into()),
            max_affected: None,
            nodes: 3,
        };
        assert_snapshot!(rendered(INVITATIONS, &InvitationList { items: vec![invitation], applied_index: 9 }));
    }
}
