//! `ampora samples`: takes real records from the taps of a group, and replays changes on them.
//!
//! A *tap* is an addition to a collector's pipelines that sends copies of its records to Ampora.

pub(super) mod replay;
mod report;
mod savings;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use ampora_api_types::client::Reply;
use ampora_api_types::flow::Signal;
use ampora_api_types::replays::{NewReplay, REPLAY_SAMPLE, ReplayFocus};
use ampora_api_types::samples::{
    DELETE_SAMPLE, EXPORT_SAMPLE, LIST_RECORDS, LIST_SAMPLES, MEASURE, NewSample, NewSampleExport, Record, RecordList,
    RecordQuery, SHOW_SAMPLE, Sample, SampleList, SamplePoint, SampleState, TAKE_SAMPLE, TakeSampleQuery,
};
use ampora_samples::savings::mask_name;
use ampora_samples::sensitive::noun;
use ampora_text::counted;
use clap::Subcommand;

use super::args::{one_of, parse_name};
use super::cells::{cell, clock_time, joined};
use super::error::ClientError;
use super::flow::numbers::bytes;
use super::naming::{AgentName, parse_agent_name};
use super::output::{ProgressLine, Renderers, print_note};
use super::table::Table;
use super::text::{RenderOptions, card, truncate};
use super::times::parse_seconds;
use super::{CommandContext, bulk};
use crate::{CliError, print};

/// The interval at which an open sample is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The maximum number of characters of a record's text in a table.
const TEXT_CHARS_MAX: usize = 100;

/// The subcommands of `ampora samples`.
#[derive(Debug, Subcommand)]
pub enum SamplesCommand {
    /// Open the taps of a group, and wait for their records
    #[command(after_help = "\
An administrator first runs `ampora groups put GROUP --observe samples`. A group keeps its last four samples for an hour.

Examples:
  ampora samples take prod
  ampora samples take prod --signal traces --agent web-1 --follow")]
    Take(TakeArgs),
    /// List samples
    List,
    /// Show the records of a sample, masked, or what one step does to them
    Show(ShowArgs),
    /// Run a sample through a configuration, and compare the result with what the group runs
    #[command(after_help = "\
A configuration is NAME[@V] or a file. It takes the place of the group's configuration, or of its part of that name.

Examples:
  ampora samples replay 3f9a02c1 --config edge@8
  ampora samples replay 3f9a02c1 --config drop-debug.yaml --part
  ampora samples replay checkout.jsonl --config new.yaml --against old.yaml --collector ./otelcol-contrib")]
    Replay(replay::ReplayArgs),
    /// List the parts that would save the most bytes or mask sensitive values, each with its replay
    #[command(after_help = "\
Examples:
  ampora samples savings 3f9a02c1
  ampora samples savings 3f9a02c1 drop-debug-checkout --roll-out")]
    Savings(savings::SavingsArgs),
    /// Write a sample to a file of OTLP JSON, for `ampora configs test`
    Save {
        /// Sample
        id: String,
        /// File to create, or `-` for standard output
        file: PathBuf,
        /// As an administrator, leave personal data in the records; otherwise made-up values replace it
        #[arg(long)]
        raw: bool,
        /// Replace an existing file
        #[arg(long)]
        force: bool,
    },
    /// Delete a sample
    Delete {
        /// Sample
        id: String,
    },
}

/// Arguments of `samples take`.
#[derive(Debug, clap::Args)]
pub struct TakeArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    group: String,
    /// Signal [default: logs, if the group has them]
    #[arg(long, value_parser = one_of(Signal::ALL, Signal::as_str))]
    signal: Option<Signal>,
    /// Close the taps after so many records [default: 2000]
    #[arg(long, value_name = "N")]
    records: Option<u32>,
    /// Close the taps after this time, at most 5m [default: 1m]
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_seconds)]
    seconds: Option<u64>,
    /// Tap this member; may be given three times
    #[arg(long = "agent", value_name = "AGENT", value_parser = parse_agent_name)]
    agents: Vec<AgentName>,
    /// Print the records as they arrive
    #[arg(long)]
    follow: bool,
    /// Do not ask before temporary taps restart their collectors
    #[arg(long, short)]
    yes: bool,
}

/// Arguments of `samples show`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    /// Sample
    id: String,
    /// Replay the sample, and show what this processor changes or what this exporter gets
    #[arg(long, value_name = "COMPONENT")]
    after: Option<String>,
    /// Only records with personal data or secrets
    #[arg(long)]
    sensitive: bool,
    /// Show at most this many records
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: usize,
}

const LIST: Renderers<SampleList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("ID", |sample| &sample.id)
            .column("GROUP", |sample| &sample.group)
            .teams(|sample| sample.team.as_ref())
            .column("SIGNAL", |sample| &sample.signal)
            .column("STATE", |sample| &sample.state)
            .column("RECORDS", |sample| sample.records)
            .column("TAKEN (UTC)", |sample| clock_time(&sample.taken_at))
            .column("BY", |sample| &sample.taken_by)
            .render("there are no samples: `ampora samples take GROUP` takes one")
    },
    names: |list| list.items.iter().map(|sample| cell(&sample.id)).collect(),
};

const DETAILS: Renderers<Sample> = Renderers { text: sample_text, names: |sample| vec![cell(&sample.id)] };

const RECORDS: Renderers<RecordList> = Renderers {
    text: |list, options| {
        let table = Table::new(&list.items, options)
            .column("RECORD", |record| record.number)
            .column("SERVICE", |record| &record.service)
            .column("LEVEL", |record| &record.severity)
            .column("TEXT", |record| truncate(&record.text, TEXT_CHARS_MAX))
            .wide("FIELDS", |record| joined(record.fields.iter().map(|(name, value)| format!("{name}={value}")), " "));
        let rest = list.total - list.items.len();
        table.render("there are no records")
            + &if rest > 0 { format!("{rest} more: raise --limit\n") } else { String::new() }
    },
    names: |list| list.items.iter().map(|record| cell(record.number)).collect(),
};

fn sample_text(sample: &Sample, _: &RenderOptions) -> String {
    let size = format!("{}, {} as {MEASURE}", counted(sample.records, "record", "records"), bytes(sample.bytes as f64));
    let mut lines = vec![
        ("sample", format!("{} ({})", cell(&sample.id), sample.state)),
        ("from", format!("{} of {}", sample.signal, cell(&sample.group))),
        ("agents", joined(sample.agents.iter().map(|agent| &agent.name), ", ")),
        ("has", size),
        ("deleted at", format!("{} UTC", clock_time(&sample.expires_at))),
    ];
    for SamplePoint { destinations, records, sensitive, .. } in &sample.points {
        lines.extend(sensitive.iter().map(|found| {
            let places = joined(destinations, ", ");
            let noun = noun(&found.kind);
            ("warning", format!("{noun} in {} of the {records} records tapped on their way to {places}", found.records))
        }));
    }
    let found = sample.points.iter().flat_map(|point| &point.sensitive);
    let masks: BTreeSet<_> = found.filter_map(|found| mask_name(&found.kind)).collect();
    if !masks.is_empty() {
        lines.push(("hint", format!("`ampora samples savings {}` replays {}", cell(&sample.id), joined(masks, ", "))));
    }
    card(&lines)
}

/// Formats a record on one line.
fn record_line(record: &Record) -> String {
    let words = [&record.service, &record.severity, &truncate(&record.text, TEXT_CHARS_MAX)];
    cell(joined(words.into_iter().filter(|word| !word.is_empty()), "  "))
}

pub(super) async fn run(context: &CommandContext, command: SamplesCommand) -> Result<(), CliError> {
    match command {
        SamplesCommand::Take(args) => take(context, args).await,
        SamplesCommand::List => context.show(&context.client.call(LIST_SAMPLES.call()).await?, LIST),
        SamplesCommand::Show(args) => show(context, args).await,
        SamplesCommand::Replay(args) => replay::run(Some(context), context.output, &args).await,
        SamplesCommand::Savings(args) => savings::run(context, args).await,
        SamplesCommand::Save { file, force: false, .. } if file.is_file() => {
            Err(CliError::Failed(format!("{} exists: --force replaces it", cell(file.display()))))
        }
        SamplesCommand::Save { id, file, raw, .. } => save(context, &id, file, raw).await,
        SamplesCommand::Delete { id } => context.delete(DELETE_SAMPLE.at([&id]).request, &id).await,
    }
}

async fn take(context: &CommandContext, args: TakeArgs) -> Result<(), CliError> {
    let seconds = args.seconds.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX));
    let mut request = NewSample { signal: args.signal, records: args.records, seconds, ..NewSample::default() };
    for agent in &args.agents {
        request.agents.push(
            agent
                .uid_of_connected(context)
                .await?
                .parse()
                .map_err(|_| CliError::Usage("the agent has no valid UID"))?,
        );
    }
    let call = TAKE_SAMPLE.at([&args.group]);
    let preview =
        context.client.call(call.clone().query(&TakeSampleQuery { dry_run: Some(true) }).body(&request)).await?;
    if let Some(cost) = preview.body.cost.map(cell) {
        if args.yes {
            print_note(&cost)
        } else {
            bulk::ask(context, cost, "--yes")?
        }
        request.allow_restarts = true;
    }
    let mut reply = context.client.call(call.body(&request)).await?;
    let progress = ProgressLine::new(&context.output);
    let mut last_printed = 0;
    let follows = args.follow && context.output.is_human_readable();
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    while reply.body.state == SampleState::Open {
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            _ = &mut interrupt => {
                let id = cell(&reply.body.id);
                let end = clock_time(&reply.body.closes_at);
                return Err(CliError::Failed(format!("the taps stay open until {end} UTC, or until `ampora samples delete {id}`")));
            }
        }
        reply = context.client.call(SHOW_SAMPLE.at([&reply.body.id])).await?;
        let Sample { id, records, wanted, .. } = &reply.body;
        if follows && *records > u64::from(last_printed) {
            let query =
                RecordQuery { after: Some(last_printed), limit: Some(*wanted as usize), ..RecordQuery::default() };
            let page = context.client.call(LIST_RECORDS.at([id]).query(&query)).await?.body.items;
            last_printed = page.last().map_or(last_printed, |record| record.number);
            print(&page.iter().map(|record| record_line(record) + "\n").collect::<String>())?;
        } else if !follows {
            progress.update(&format!("sample {}: {records} of {wanted} records", cell(id)));
        }
    }
    drop(progress);
    context.show(&reply, DETAILS)?;
    check_taken(&reply)
}

/// Fails with the likely cause if a closed sample has no records.
fn check_taken(Reply { body: sample, .. }: &Reply<Sample>) -> Result<(), CliError> {
    let reason = if sample.records > 0 {
        return Ok(());
    } else if sample.state == SampleState::Lost {
        "its node has restarted or does not answer"
    } else if sample.agents.iter().any(|agent| !agent.temporary && !agent.installed) {
        "the taps are not installed yet; try again"
    } else {
        "its agents have received none, or cannot reach /v1/taps at Ampora's address for agents"
    };
    Err(CliError::Failed(format!("the sample has no records: {reason}")))
}

async fn show(context: &CommandContext, ShowArgs { id, after, sensitive, limit }: ShowArgs) -> Result<(), CliError> {
    if after.is_some() {
        let focus = ReplayFocus { component: after, sensitive, limit: Some(limit), ..ReplayFocus::default() };
        let request = NewReplay { focus: Some(focus), ..NewReplay::default() };
        return context.show(&context.client.call(REPLAY_SAMPLE.at([&id]).body(&request)).await?, report::DETAIL);
    }
    if context.output.is_human_readable() {
        context.show(&context.client.call(SHOW_SAMPLE.at([&id])).await?, DETAILS)?;
        print("\n")?;
    }
    let query = RecordQuery { sensitive: sensitive.then_some(true), limit: Some(limit), ..RecordQuery::default() };
    context.show(&context.client.call(LIST_RECORDS.at([&id]).query(&query)).await?, RECORDS)
}

async fn save(context: &CommandContext, id: &str, path: PathBuf, raw: bool) -> Result<(), CliError> {
    let request = NewSampleExport { raw, configs: Vec::new() };
    let lines = context.client.call(EXPORT_SAMPLE.at([id]).body(&request)).await?.body.lines;
    if super::input::is_standard_stream(&path) {
        return print(&lines);
    }
    let written = path
        .parent()
        .map_or(Ok(()), std::fs::create_dir_all)
        .and_then(|()| ampora_files::replace(&path, lines.as_bytes()));
    written.map_err(|source| ClientError::Write { path: path.clone(), source })?;
    let caution =
        if raw { "It is not masked" } else { "Ampora masks only the personal data and secrets that it recognizes" };
    print_note(&format!("saved {}. {caution}, so read it before you share it.", cell(path.display())));
    Ok(())
}
