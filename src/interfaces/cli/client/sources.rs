//! `ampora admin sources`: lists and deletes the sources that `apply --source` creates.

use ampora_api_types::sources::{
    ApplySourceList, DELETE_SOURCE, LIST_SOURCES, SourceOwnership, SourceQuery, SyncState,
};
use clap::Subcommand;

use super::CommandContext;
use super::args::{LimitArgs, parse_name};
use super::cells::{age, cell, joined, optional};
use super::output::Renderers;
use super::table::Table;
use super::teams::TeamArgs;
use crate::CliError;

/// The subcommands of `ampora admin sources`.
#[derive(Debug, Subcommand)]
pub enum SourcesCommand {
    /// List sources with their commits, and the objects that were changed by hand
    List(LimitArgs),
    /// Delete a source; its objects stay, and belong to no source
    Delete {
        /// Source
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        team: TeamArgs,
    },
}

const LIST: Renderers<ApplySourceList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |source| &source.name)
            .teams(|source| source.team.as_ref())
            .column("COMMIT", |source| optional(source.commit.as_ref()))
            .column("OBJECTS", |source| source.objects)
            .column("CHANGED", |source| age(&source.applied_at, options.now))
            .wide("BY", |source| &source.applied_by)
            .column("DRIFTED", |source| joined(&source.drifted, ", "))
            .render("there are no sources: create one with `ampora apply -f DIR --source NAME`")
    },
    names: |list| list.items.iter().map(|source| cell(&source.name)).collect(),
};

/// Returns the line of a card that names the source of an object, if it has one.
pub(super) fn line(source: Option<&SourceOwnership>) -> Option<(&'static str, String)> {
    let SourceOwnership { name, commit, state, .. } = source?;
    let commit = commit.as_ref().map(|commit| format!(" at {commit}")).unwrap_or_default();
    let state = match state {
        SyncState::InSync => "in sync",
        SyncState::Drifted => "out of sync, because it was changed by hand",
        SyncState::Blocked => "out of sync, because its revision is blocked",
        SyncState::Unlisted => "no longer in the directory",
        SyncState::Other(name) => name,
    };
    Some(("source", cell(format!("{name}{commit}: {state}"))))
}

pub(super) async fn run(context: &CommandContext, command: SourcesCommand) -> Result<(), CliError> {
    match command {
        SourcesCommand::List(limit) => context.list(LIST_SOURCES.call(), limit.limit, LIST).await,
        SourcesCommand::Delete { name, team } => {
            context.delete(DELETE_SOURCE.at([&name]).query(&SourceQuery { team: team.team }).request, &name).await
        }
    }
}
