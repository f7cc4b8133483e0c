//! `ampora context`: lists the clusters that `ampora login` has saved, and chooses the current one.

pub(super) mod file;

use ampora_base::clock::SystemClock;
use ampora_time::Clock;
use clap::Subcommand;
use serde::Serialize;

use self::file::Contexts;
use super::cells::{cell, optional, yes_no};
use super::output::Renderers;
use super::output_settings;
use super::table::Table;
use crate::args::ConnectionArgs;
use crate::{CliError, ProcessContext};

/// The subcommands of `ampora context`. Each prints the contexts afterwards.
#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// List the contexts
    List,
    /// Send commands that name no node to this context
    Use {
        /// Name, from `context list`
        name: String,
    },
    /// Send commands that name no node to the node of this machine again
    Unset,
    /// Forget a context; `ampora logout` also ends its session
    Remove {
        /// Name, from `context list`
        name: String,
    },
}

/// A context without its token.
#[derive(Serialize)]
struct Row {
    name: String,
    current: bool,
    url: String,
    user: Option<String>,
    expires_at: Option<String>,
}

const LIST: Renderers<Vec<Row>> = Renderers {
    text: |rows, options| {
        Table::new(rows, options)
            .column("NAME", |row| &row.name)
            .column("CURRENT", |row| yes_no(row.current))
            .column("URL", |row| &row.url)
            .column("USER", |row| optional(row.user.as_ref()))
            .column("UNTIL", |row| optional(row.expires_at.as_ref()))
            .render("there are no contexts: add one with `ampora login URL`")
    },
    names: |rows| rows.iter().map(|row| cell(&row.name)).collect(),
};

/// Runs `ampora context`.
///
/// # Errors
/// Fails if the context does not exist, or if the file cannot be read or written.
pub(crate) fn run(command: ContextCommand, options: &ConnectionArgs, process: &ProcessContext) -> Result<(), CliError> {
    match command {
        ContextCommand::List => {}
        ContextCommand::Use { name } => Contexts::update(process, |contexts| {
            contexts.get(&name)?;
            contexts.current = Some(name);
            Ok(())
        })?,
        ContextCommand::Unset => Contexts::update(process, |contexts| {
            contexts.current = None;
            Ok(())
        })?,
        ContextCommand::Remove { name } => Contexts::update(process, |contexts| {
            contexts.get(&name)?;
            contexts.by_name.remove(&name);
            contexts.current.take_if(|current| *current == name);
            Ok(())
        })?,
    }
    let contexts = Contexts::load(process)?;
    let current = contexts.chosen(None, process);
    let rows = contexts.by_name.iter().map(|(name, context)| Row {
        name: name.clone(),
        current: current == Some(name),
        url: context.url.clone(),
        user: context.user.clone(),
        expires_at: context.expires_at.clone(),
    });
    output_settings(options, process).show(&rows.collect::<Vec<_>>().into(), LIST, SystemClock.wall_time())
}
