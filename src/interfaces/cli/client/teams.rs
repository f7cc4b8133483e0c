//! `ampora admin teams`: manages the teams that share a fleet.

use std::sync::Arc;

use ampora_api_types::teams::{DELETE_TEAM, LIST_TEAMS, PUT_TEAM, PutTeam, Team, TeamList};
use clap::Subcommand;

use super::CommandContext;
use super::args::{LimitArgs, parse_name};
use super::cells::{age, cell};
use super::output::Renderers;
use super::table::Table;
use super::text::card;
use crate::CliError;

/// The subcommands of `ampora admin teams`.
#[derive(Debug, Subcommand)]
pub enum TeamsCommand {
    /// List teams and their numbers of agents
    List(LimitArgs),
    /// Create a team, or change its description
    #[command(after_help = "\
Examples:
  ampora admin teams put pay --description Payments
  ampora admin tokens create pay-admin --role admin --team pay
  ampora admin enrollment create pay-hosts --team pay")]
    Put {
        /// Team; created if it does not exist
        #[arg(value_parser = parse_name)]
        name: String,
        /// Text for people [default: unchanged]
        #[arg(long, value_name = "TEXT")]
        description: Option<Arc<str>>,
    },
    /// Delete a team that has no agents and no objects left
    Delete {
        /// Team
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

/// The option that names the team of an object.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct TeamArgs {
    /// Team that it belongs to [default: your own, if you have one]
    #[arg(long = "team", value_name = "TEAM", value_parser = parse_team)]
    pub(super) team: Option<Arc<str>>,
}

fn parse_team(text: &str) -> Result<Arc<str>, String> {
    parse_name(text).map(Arc::from)
}

/// Returns the line of a card that names the team of an object, if it has one.
pub(super) fn line(team: Option<&Arc<str>>) -> Option<(&'static str, String)> {
    team.map(|team| ("team", cell(team)))
}

const LIST: Renderers<TeamList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |team| &team.name)
            .column("AGENTS", |team| team.agents)
            .column("CREATED", |team| age(&team.created_at, options.now))
            .wide("BY", |team| &team.created_by)
            .column("DESCRIPTION", |team| &team.description)
            .render("there are no teams: create one with `ampora admin teams put NAME`")
    },
    names: |list| list.items.iter().map(|team| cell(&team.name)).collect(),
};

const DETAILS: Renderers<Team> = Renderers {
    text: |team, _| {
        card(&[("name", cell(&team.name)), ("description", cell(&team.description)), ("agents", cell(team.agents))])
    },
    names: |team| vec![cell(&team.name)],
};

pub(super) async fn run(context: &CommandContext, command: TeamsCommand) -> Result<(), CliError> {
    match command {
        TeamsCommand::List(limit) => context.list(LIST_TEAMS.call(), limit.limit, LIST).await,
        TeamsCommand::Put { name, description } => {
            context.show(&context.client.call(PUT_TEAM.at([&name]).body(&PutTeam { description })).await?, DETAILS)
        }
        TeamsCommand::Delete { name } => context.delete(DELETE_TEAM.at([&name]).request, &name).await,
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn list() {
        let (created_at, created_by) = (A_MINUTE_AGO.to_owned(), "ann".into());
        let team = Team { agents: 12, created_at, created_by, description: "Payments".into(), name: "pay".into() };
        assert_snapshot!(rendered(LIST, &TeamList { applied_index: 7, r#continue: None, items: vec![team] }));
    }
}
