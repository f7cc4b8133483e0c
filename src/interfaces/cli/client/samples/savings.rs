//! `ampora samples savings`: lists the parts that would save the most bytes of a sample or mask its sensitive values,
//! and prints one or rolls it out.

use ampora_api_types::replays::{LIST_SAVINGS, ReplayCoverage, Saving, SavingKind, SavingList};
use ampora_api_types::samples::SHOW_SAMPLE;

use super::report::size_change;
use crate::client::CommandContext;
use crate::client::cells::{cell, joined};
use crate::client::error::ClientError;
use crate::client::flow::numbers::share;
use crate::client::groups::generated_part::{GeneratedPart, free_name};
use crate::client::output::{Renderers, print_note};
use crate::client::table::Table;
use crate::client::text::escape_lines;
use crate::{CliError, print};

/// Arguments of `samples savings`.
#[derive(Debug, clap::Args)]
pub struct SavingsArgs {
    /// Sample
    id: String,
    /// Print the part of this saving or mask
    name: Option<String>,
    /// Store that part, and roll it out to the sample's group. The rollout expects the drop, and that of a mask is one-way
    #[arg(long, requires = "name")]
    roll_out: bool,
    /// Do not ask before rolling out a part that drops logs without a severity
    #[arg(long, short, requires = "roll_out")]
    yes: bool,
}

const NO_SEVERITY: &str = "Some logs have no severity. The parts keep the lines that mention an error, but cannot \
                           recognize other errors.\n";

const LIST: Renderers<SavingList> = Renderers {
    text: |list, options| {
        let table = Table::new(&list.items, options)
            .column("NAME", |saving| &saving.name)
            .column("SAVES", saved_share)
            .wide("BYTES", |saving| size_change(saving.counts))
            .column("DROPS", |saving| format!("{} of {}", saving.counts.dropped, saving.counts.before()))
            .column("ERRORS DROPPED", errors_dropped)
            .column("PART", |saving| &saving.title);
        let has_unknown = list.items.iter().any(|saving| saving.possible_errors_dropped > 0);
        let caution = if has_unknown { NO_SEVERITY } else { "" };
        let scope = format!(
            "{caution}Each part was replayed. Savings are shares of the bytes as {}, and may overlap.\n\
             `ampora samples savings SAMPLE NAME` prints a part, and `--roll-out` adds it to the group.\n",
            cell(&list.measure)
        );
        let masks =
            Table::new(&list.masks, options).column("MASK", |mask| &mask.name).column("REPLAY", |mask| &mask.summary);
        let partial = list.items.iter().filter(|saving| saving.coverage != ReplayCoverage::Complete);
        let notes = partial.map(|saving| &saving.summary).chain(&list.notes);
        let notes: String = notes.map(|note| format!("note: {}\n", cell(note))).collect();
        let scope = if parts(list).next().is_some() { scope } else { String::new() };
        [table.render("no part was found that saves 2 % of the bytes"), masks.render_as_section(), notes, scope]
            .concat()
    },
    names: |list| parts(list).map(|saving| cell(&saving.name)).collect(),
};

fn saved_share(saving: &Saving) -> String {
    let saved = share(1.0 - saving.counts.bytes_after as f64 / saving.counts.bytes_before as f64);
    if saving.coverage == ReplayCoverage::Complete { saved } else { format!("about {saved}") }
}

fn errors_dropped(saving: &Saving) -> String {
    match (saving.errors_dropped, saving.possible_errors_dropped) {
        (known, 0) => known.to_string(),
        (0, _) => "unknown".to_owned(),
        (known, _) => format!("at least {known}"),
    }
}

fn parts(list: &SavingList) -> impl Iterator<Item = &Saving> {
    list.items.iter().chain(&list.masks)
}

pub(super) async fn run(
    context: &CommandContext,
    SavingsArgs { id, name, roll_out, yes }: SavingsArgs,
) -> Result<(), CliError> {
    let reply = context.client.call(LIST_SAVINGS.at([&id])).await?;
    let Some(name) = name else { return context.show(&reply, LIST) };
    let names = joined(parts(&reply.body).map(|saving| &saving.name), ", ");
    let unknown = || ClientError::Usage(format!("choose one of {names}"));
    let saving = parts(&reply.body).find(|saving| saving.name == name).ok_or_else(unknown)?;
    if !roll_out {
        return print(&escape_lines(&saving.part));
    }
    [&saving.summary].into_iter().chain(&reply.body.notes).for_each(|line| print_note(&cell(line)));
    let group = context.client.call(SHOW_SAMPLE.at([&id])).await?.body.group;
    let part = GeneratedPart {
        name: free_name(context, &name).await?,
        body: saving.part.clone(),
        expected_drop: saving.expected_drop,
        one_way: saving.kind == SavingKind::Mask,
        needs_consent: !yes && saving.errors_dropped + saving.possible_errors_dropped > 0,
    };
    part.roll_out(context, &group).await
}
