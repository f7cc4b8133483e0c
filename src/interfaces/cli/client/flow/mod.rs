//! `ampora flow`: shows where the data of the fleet goes, and where it is lost.

pub(super) mod numbers;
#[cfg(test)]
pub(super) mod tests;
mod volume;

use ampora_api_types::flow::{
    DestinationFlow, FleetFlow, FlowAgents, FlowQuery, NotReportingAgents, SHOW_FLOW, Signal,
};
use ampora_api_types::sentences::enumerated;
use ampora_api_types::volume::{SHOW_VOLUME, VolumeBy, VolumeQuery};
use ampora_text::counted;

use self::numbers::{delivered, rate, rate_with_share, share, signals_with_traffic, with_rates};
use super::args::{WatchArgs, one_of, parse_name};
use super::cells::{age, cell, joined, optional};
use super::output::Renderers;
use super::regions::scope::missing_regions_lines;
use super::table::Table;
use super::text::{RenderOptions, agents_text, card};
use super::times::parse_time;
use super::{CommandContext, watch};
use crate::CliError;
use crate::args::ConnectionArgs;

/// Arguments of `flow`.
#[derive(Debug, clap::Args)]
pub struct FlowArgs {
    /// Only agents that match a filter, such as `group=edge`
    #[arg(long, value_name = "FILTER")]
    filter: Option<String>,
    /// Only the destinations of this signal
    #[arg(long, value_parser = one_of(Signal::ALL, Signal::as_str))]
    signal: Option<Signal>,
    /// Show records and bytes by who sends them, or by destination; --filter can then only name one group
    #[arg(long, value_parser = one_of(VolumeBy::ALL, VolumeBy::as_str))]
    by: Option<VolumeBy>,
    /// Show the mean rates since this time, at most 7 days ago: an age (24h), a time or date in UTC, or RFC 3339
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<String>,
    /// With --since: only before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "since")]
    until: Option<String>,
    #[command(flatten)]
    watch: WatchArgs,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

/// Explains how to switch on flow for a group, and the side effects of doing so.
pub(super) const SWITCH_HINT: &str = "\
    `ampora groups put GROUP --observe flow` asks the collectors for their own metrics;\n\
    this restarts them";

const VIEW: Renderers<FleetFlow> =
    Renderers { text, names: |flow| flow.destinations.iter().map(|destination| cell(&destination.name)).collect() };

pub(super) async fn run(context: &CommandContext, args: FlowArgs) -> Result<(), CliError> {
    if args.by.is_some() {
        let group = args.filter.map(|filter| filter.strip_prefix("group=").and_then(|name| parse_name(name).ok()));
        let group =
            group.map(|name| name.ok_or(CliError::Usage("with --by, the filter must be group=NAME"))).transpose()?;
        let query = VolumeQuery { by: args.by, group, signal: args.signal, since: args.since, until: args.until };
        let call = SHOW_VOLUME.call().query(&query);
        return watch::show(context, args.watch, volume::VIEW, async || context.client.call(call.clone()).await).await;
    }
    let query = FlowQuery { filter: args.filter, signal: args.signal, since: args.since, until: args.until };
    watch::show(context, args.watch, VIEW, async || context.client.call(SHOW_FLOW.call().query(&query)).await).await
}

fn text(flow: &FleetFlow, options: &RenderOptions) -> String {
    let signals: Vec<_> = signals_with_traffic(&flow.signals).collect();
    let signals = Table::new(&signals, options).column("SIGNAL", |(signal, _)| signal);
    [
        card(&summary_lines(flow, options)),
        with_rates(signals, |(_, rates)| **rates).render_as_section(),
        groups_table(flow, options),
        destinations_table(flow, options),
        missing_regions_lines(flow.incomplete.as_deref().unwrap_or_default()),
    ]
    .concat()
}

fn summary_lines(flow: &FleetFlow, options: &RenderOptions) -> Vec<(&'static str, String)> {
    let FlowAgents { total, reporting, losing, cannot_be_judged, off } = flow.agents;
    let off_text = if off > 0 { format!("; flow is off for {off}") } else { String::new() };
    let mut lines = vec![("reporting", format!("{reporting} of {}{off_text}", agents_text(total)))];
    if reporting > 0 {
        let filtered: f64 = signals_with_traffic(&flow.signals).map(|(_, rates)| rates.filtered).sum();
        let is_unconfirmed = cannot_be_judged > 0;
        let data = match losing {
            0 if signals_with_traffic(&flow.signals).next().is_none() => "nothing flows".to_owned(),
            0 if is_unconfirmed => {
                format!("no loss is known, but the delivery of {} cannot be judged", agents_text(cannot_be_judged))
            }
            0 if filtered > 0.0 => {
                format!("no reporting agent fails to deliver, and processors drop {}", rate(filtered))
            }
            0 => "no reporting agent loses data".to_owned(),
            _ => counted(losing, "agent loses data", "agents lose data"),
        };
        lines.push(("data", data));
    }
    lines.extend(flow.at.as_ref().map(|at| ("last report", age(at, options.now))));
    lines.extend(flow.silent.iter().map(|NotReportingAgents { agents, groups, text, .. }| {
        let groups = if groups.is_empty() { String::new() } else { format!(" in {}", joined(groups, ", ")) };
        ("no figures", format!("{}{groups}: {}", agents_text(*agents), cell(text)))
    }));
    if !flow.missing_nodes.is_empty() {
        let nodes = cell(enumerated(&flow.missing_nodes));
        lines.push(("incomplete", format!("the agents of {nodes} are missing")));
    }
    if losing > 0 {
        lines.push(("hint", "`ampora agents list --filter flow=losing` lists the agents that lose data".to_owned()));
    } else if total > 0 && off == total {
        lines.push(("hint", SWITCH_HINT.to_owned()));
    }
    lines
}

/// Formats one row for each group and signal with traffic, in the order in which data passes through the groups.
fn groups_table(flow: &FleetFlow, options: &RenderOptions) -> String {
    let groups = flow.groups.iter();
    let mut rows: Vec<_> =
        groups.flat_map(|group| signals_with_traffic(&group.signals).map(move |rates| (group, rates))).collect();
    rows.sort_by_key(|(group, _)| group.tier);
    let table = Table::new(&rows, options)
        .clusters(flow.incomplete.is_some(), |(group, _)| group.region.as_ref())
        .column("GROUP", |(group, _)| &group.name)
        .column("REPORTING", |(group, _)| format!("{} of {}", group.agents.reporting, group.agents.total))
        .column("SIGNAL", |(_, (signal, _))| signal);
    with_rates(table, |(_, (_, rates))| **rates)
        .wide("SENDS TO", |(group, (signal, _))| {
            let edges = flow.edges.iter();
            let edges =
                edges.filter(|edge| (&edge.from, edge.signal, &edge.region) == (&group.name, *signal, &group.region));
            joined(edges.map(|edge| &edge.to), ", ")
        })
        .render_as_section()
}

fn destinations_table(flow: &FleetFlow, options: &RenderOptions) -> String {
    let losing = |destination: &DestinationFlow| match &destination.losing_since {
        Some(since) => format!("{}, since {}", destination.losing, age(since, options.now)),
        None => cell(destination.losing),
    };
    Table::new(&flow.destinations, options)
        .clusters(flow.incomplete.is_some(), |destination| destination.region.as_ref())
        .column("DESTINATION", |destination| &destination.name)
        .column("SIGNAL", |destination| destination.signal)
        .column("SENT", |destination| delivered(destination.sent, destination.unconfirmed))
        .column("FAILED", |destination| rate_with_share(destination.failed, destination.sent + destination.failed))
        .column("AGENTS", |destination| destination.agents)
        .column("LOSING", losing)
        .column("QUEUE", |destination| optional(destination.fullest_queue.as_ref().map(|queue| share(queue.share))))
        .wide("FULLEST AT", |destination| optional(destination.fullest_queue.as_ref().map(|queue| &queue.name)))
        .render_as_section()
}
