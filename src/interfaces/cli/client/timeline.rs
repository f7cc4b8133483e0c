//! `ampora timeline`: changes, rollouts and incidents by the clock.

use ampora_api_types::timeline::{EventKind, LIST_TIMELINE, Timeline, TimelineQuery};

use super::args::{TimeRangeArgs, WatchArgs, described, parse_name};
use super::cells::{cell, clock_time, joined, optional};
use super::naming::{AgentName, parse_agent_name};
use super::output::Renderers;
use super::table::Table;
use super::{CommandContext, dispatch, watch};
use crate::CliError;
use crate::args::ConnectionArgs;

/// The number of events without `--limit`.
const DEFAULT_LIMIT: u32 = 100;

/// Arguments of `timeline`.
#[derive(Debug, clap::Args)]
pub struct TimelineArgs {
    /// Instead show the restart, push or message with this id, agent by agent
    #[arg(conflicts_with_all = ["since", "until", "group", "agent", "kind", "text"])]
    #[arg(value_parser = |text: &str| text.parse::<u64>().map_err(|_| "expected a number; a time needs --since"))]
    id: Option<u64>,
    #[command(flatten)]
    span: TimeRangeArgs,
    /// Only events of this group
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    group: Option<String>,
    /// Only events of this agent and its group
    #[arg(long, value_parser = parse_agent_name)]
    agent: Option<AgentName>,
    /// Only these kinds: change, rollout, incident, agent, cluster, access [default: all but access]
    #[arg(long, value_name = "KIND,…", value_delimiter = ',', hide_possible_values = true)]
    #[arg(value_parser = described(EventKind::ALL.iter().map(|kind| (kind.as_str(), kind.description()))))]
    kind: Vec<String>,
    /// Only events with this text, also in their comment or author
    #[arg(short = 'q', long = "query", value_name = "TEXT")]
    text: Option<String>,
    /// Maximum number of events [default: 100], or of agents with an id
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    #[command(flatten)]
    watch: WatchArgs,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

const VIEW: Renderers<Timeline> = Renderers {
    text: |timeline, options| {
        Table::new(&timeline.items, options)
            .column("TIME (UTC)", |event| clock_time(&event.at))
            .column("KIND", |event| &event.kind)
            .wide("ACTION", |event| &event.action)
            .column("GROUP", |event| optional(event.group.as_ref()))
            .column("BY", |event| optional(event.actor.as_ref()))
            .column("WHAT", |event| match event.comment.as_deref().filter(|comment| !comment.is_empty()) {
                Some(comment) => format!("{} \"{comment}\"", event.text),
                None => event.text.clone(),
            })
            .render(if timeline.coverage.as_ref().is_some_and(|coverage| !coverage.gaps.is_empty()) {
                "no such events were found, but history has gaps"
            } else {
                "there are no such events; times are in UTC"
            })
    },
    names: |timeline| timeline.items.iter().map(|event| cell(&event.id)).collect(),
};

pub(super) async fn run(context: &CommandContext, args: TimelineArgs) -> Result<(), CliError> {
    if let Some(id) = args.id {
        return dispatch::show(context, id, args.limit, args.watch).await;
    }
    let agent = match args.agent {
        Some(agent) => Some(agent.uid_of_connected(context).await?),
        None => None,
    };
    let TimeRangeArgs { since, until } = args.span;
    let kind = (!args.kind.is_empty()).then(|| joined(&args.kind, ","));
    let query = TimelineQuery { since, until, group: args.group, agent, kind, text: args.text, ..Default::default() };
    let limit = args.limit.unwrap_or(DEFAULT_LIMIT);
    let fetch = async || context.client.list(LIST_TIMELINE.call().query(&query), Some(limit)).await;
    watch::show(context, args.watch, VIEW, fetch).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::testing::rendered;

    #[test]
    fn events_have_clock_times_and_comments() {
        let timeline = json!({"applied_index": 1, "items": [
            {"id": "i3", "at": "2026-12-17T03:14:05.250Z", "kind": "incident", "action": "incident.opened",
             "title": "prod has fallen silent", "text": "prod has fallen silent"},
            {"id": "a9", "at": "2026-12-17T04:12:00+01:00", "kind": "change", "action": "group.put", "group": "prod",
             "title": "Created prod revision 7", "detail": "added part cut",
             "text": "Created prod revision 7: added part cut", "actor": "ada", "comment": "less\u{1b} noise"},
        ]});
        insta::assert_snapshot!(rendered(VIEW, &serde_json::from_value(timeline).unwrap()));
    }
}
