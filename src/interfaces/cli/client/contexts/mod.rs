//! `ampora context`: lists the clusters that `ampora login` has saved, and chooses the current one.

pub(super) mod file;

use ampora_api_types::session::{CHOOSE_TEAM, TeamChoice};
use ampora_base::clock::SystemClock;
use ampora_time::Clock;
use clap::Subcommand;
use serde::Serialize;

use self::file::{Context, Contexts};
use super::cells::{cell, optional, yes_no};
use super::output::Renderers;
use super::table::Table;
use super::{connect, output_settings, with_settings};
use crate::args::{ClientArgs, ConnectionArgs};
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
        /// Act in this one of your teams from now on
        #[arg(long)]
        team: Option<String>,
        /// Act in the whole cluster from now on
        #[arg(long, conflicts_with = "team")]
        no_team: bool,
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
    team: Option<String>,
    expires_at: Option<String>,
}

const LIST: Renderers<Vec<Row>> = Renderers {
    text: |rows, options| {
        Table::new(rows, options)
            .column("NAME", |row| &row.name)
            .column("CURRENT", |row| yes_no(row.current))
            .column("URL", |row| &row.url)
            .column("USER", |row| optional(row.user.as_ref()))
            .column("TEAM", |row| optional(row.team.as_ref()))
            .column("UNTIL", |row| optional(row.expires_at.as_ref()))
            .render("there are no contexts: add one with `ampora login URL`")
    },
    names: |rows| rows.iter().map(|row| cell(&row.name)).collect(),
};

/// Runs `ampora context`.
///
/// # Errors
/// Fails if the context does not exist, if the file cannot be read or written, or if the node refuses the team.
pub(crate) fn run(command: ContextCommand, options: &ConnectionArgs, process: &ProcessContext) -> Result<(), CliError> {
    match command {
        ContextCommand::List => {}
        ContextCommand::Use { name, team, no_team } => {
            let mut saved = Contexts::load(process)?.get(&name)?.clone();
            if no_team || team.is_some() {
                let settings = connect::from_context(&name, &saved, ClientArgs::default())?;
                let call = CHOOSE_TEAM.call().body(&TeamChoice { team: team.as_deref().map(Into::into) });
                let chosen =
                    with_settings(settings, options, process, async |context| Ok(context.client.call(call).await?))?;
                saved = Context { token: chosen.body.token, team, ..saved };
            }
            Contexts::update(process, |contexts| {
                contexts.by_name.insert(name.clone(), saved);
                contexts.current = Some(name);
                Ok(())
            })?;
        }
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
        team: context.team.clone(),
        expires_at: context.expires_at.clone(),
    });
    output_settings(options, process).show(&rows.collect::<Vec<_>>().into(), LIST, SystemClock.wall_time())
}
