//! `ampora samples savings`: lists the parts that would save the most bytes of a sample, or prints one.

use ampora_api_types::replays::{LIST_SAVINGS, Saving, SavingList};

use super::report::size_change;
use crate::client::CommandContext;
use crate::client::cells::{cell, joined};
use crate::client::error::ClientError;
use crate::client::flow::numbers::share;
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::escape_lines;
use crate::{CliError, print};

/// Arguments of `samples savings`.
#[derive(Debug, clap::Args)]
pub struct SavingsArgs {
    /// Sample
    id: String,
    /// Print the part of this saving
    name: Option<String>,
}

const NO_SEVERITY: &str = "Some logs have no severity. The parts keep the lines that mention an error, but cannot \
                           recognize other errors.\n";

const LIST: Renderers<SavingList> = Renderers {
    text: |list, options| {
        let saved = |saving: &Saving| 1.0 - saving.counts.bytes_after as f64 / saving.counts.bytes_before as f64;
        let table = Table::new(&list.items, options)
            .column("NAME", |saving| &saving.name)
            .column("SAVES", |saving| share(saved(saving)))
            .wide("BYTES", |saving| size_change(saving.counts))
            .column("DROPS", |saving| format!("{} of {}", saving.counts.dropped, saving.counts.before()))
            .column("ERRORS DROPPED", errors_dropped)
            .column("PART", |saving| &saving.title);
        let has_unknown = list.items.iter().any(|saving| saving.possible_errors_dropped > 0);
        let caution = if has_unknown { NO_SEVERITY } else { "" };
        let scope = format!(
            "{caution}Each part was replayed. Savings are shares of the bytes as {}, and may overlap.\n\
             `ampora samples savings SAMPLE NAME` prints a part.\n",
            cell(&list.measure)
        );
        table.render("no level, route, message or attribute has 2 % of the bytes")
            + if list.items.is_empty() { "" } else { &scope }
    },
    names: |list| list.items.iter().map(|saving| cell(&saving.name)).collect(),
};

fn errors_dropped(saving: &Saving) -> String {
    match (saving.errors_dropped, saving.possible_errors_dropped) {
        (known, 0) => known.to_string(),
        (0, _) => "unknown".to_owned(),
        (known, _) => format!("at least {known}"),
    }
}

pub(super) async fn run(context: &CommandContext, SavingsArgs { id, name }: SavingsArgs) -> Result<(), CliError> {
    let reply = context.client.call(LIST_SAVINGS.at([&id])).await?;
    let Some(name) = name else { return context.show(&reply, LIST) };
    let items = &reply.body.items;
    let unknown =
        || ClientError::Usage(format!("choose one of {}", joined(items.iter().map(|saving| &saving.name), ", ")));
    print(&escape_lines(&items.iter().find(|saving| saving.name == name).ok_or_else(unknown)?.part))
}
