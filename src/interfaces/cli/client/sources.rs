//! `ampora admin sources`: lists, suspends and deletes the sources that `apply --source` creates.

use ampora_api_types::sources::{
    ApplySource, ApplySourceList, DELETE_SOURCE, LIST_SOURCES, RESUME_SOURCE, SUSPEND_SOURCE, SourceOwnership,
    SourceQuery, SyncState,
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
    /// List sources with their states, their last attempts and the errors of those
    List(LimitArgs),
    /// Keep `apply` from changing anything for a source, so that edits by hand stay
    Suspend(SourceArgs),
    /// Let `apply` change the objects of a source again
    Resume(SourceArgs),
    /// Delete a source; its objects stay, and belong to no source
    Delete(SourceArgs),
}

/// Names a source.
#[derive(Debug, clap::Args)]
pub struct SourceArgs {
    /// Source
    #[arg(value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    team: TeamArgs,
}

const LIST: Renderers<ApplySourceList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |source| &source.name)
            .teams(|source| source.team.as_ref())
            .column("STATE", |source| &source.state)
            .column("ATTEMPTED", |source| optional(source.last_attempt.as_ref().map(|last| age(&last.at, options.now))))
            .column("COMMIT", |source| optional(source.commit.as_ref()))
            .column("OBJECTS", |source| source.objects)
            .column("CHANGED", |source| age(&source.applied_at, options.now))
            .wide("BY", |source| &source.applied_by)
            .column("DRIFTED", |source| joined(&source.drifted, ", "))
            .render("there are no sources: create one with `ampora apply -f DIR --source NAME`")
            + &list.items.iter().map(details).collect::<String>()
    },
    names: |list| list.items.iter().map(|source| cell(&source.name)).collect(),
};

/// Says who has suspended a source, and what its last attempt has left undone.
fn details(source: &ApplySource) -> String {
    let mut lines = Vec::from_iter(source.suspended_by.iter().map(|actor| format!("suspended by {actor}")));
    if let Some(attempt) = &source.last_attempt {
        if let Some(error) = &attempt.error {
            let commit = attempt.commit.as_ref().map(|commit| format!(" at commit {commit}")).unwrap_or_default();
            lines.push(format!("the last attempt{commit} has failed:"));
            lines.extend(error.lines().map(|line| format!("  {line}")));
        }
        lines.extend(attempt.withheld.iter().map(|text| format!("withheld: {text}")));
    }
    if lines.is_empty() {
        return String::new();
    }
    lines.iter().fold(format!("\n{}:\n", cell(&source.name)), |text, line| format!("{text}  {}\n", cell(line)))
}

/// Returns the line of a card that names the source of an object, if it has one.
pub(super) fn line(source: Option<&SourceOwnership>) -> Option<(&'static str, String)> {
    let SourceOwnership { name, commit, state, .. } = source?;
    let commit = commit.as_ref().map(|commit| format!(" at {commit}")).unwrap_or_default();
    let state = match state {
        SyncState::InSync => "in sync",
        SyncState::Drifted => "out of sync, because it was changed by hand",
        SyncState::Blocked => "out of sync, because its revision is blocked",
        SyncState::Unlisted => "no longer in the directory",
        SyncState::Held => "out of sync, because a part of the directory is withheld; see `ampora admin sources list`",
        SyncState::Failing => "out of sync, because the last attempt has failed; see `ampora admin sources list`",
        SyncState::Stale => "unknown, because `ampora apply` has stopped reporting",
        SyncState::Suspended => "suspended",
        SyncState::Other(name) => name,
    };
    Some(("source", cell(format!("{name}{commit}: {state}"))))
}

pub(super) async fn run(context: &CommandContext, command: SourcesCommand) -> Result<(), CliError> {
    match command {
        SourcesCommand::List(limit) => context.list(LIST_SOURCES.call(), limit.limit, LIST).await,
        SourcesCommand::Suspend(SourceArgs { name, team }) => {
            let call = SUSPEND_SOURCE.at([&name]).query(&SourceQuery { team: team.team });
            context.act_on(call.request, &name, &format!("{name} suspended")).await
        }
        SourcesCommand::Resume(SourceArgs { name, team }) => {
            let call = RESUME_SOURCE.at([&name]).query(&SourceQuery { team: team.team });
            context.act_on(call.request, &name, &format!("{name} resumed")).await
        }
        SourcesCommand::Delete(SourceArgs { name, team }) => {
            context.delete(DELETE_SOURCE.at([&name]).query(&SourceQuery { team: team.team }).request, &name).await
        }
    }
}
