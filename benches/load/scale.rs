//! Measures one node with very many minimal agents, which share their sockets: a cold start, a rollout to all of them,
//! queries, and a restart after `kill -9`.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use ampora_api_types::agents::AgentListQuery;
use ampora_api_types::endpoint::Request;
use ampora_api_types::groups::SHOW_GROUP;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_base::clock::SystemClock;
use ampora_test_kit::{Wait, requests, within};
use anyhow::ensure;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::{assign_to_all, start_idle_agents};
use super::fleet::sorted_page;
use super::process::Server;

/// How long and how often a condition of a large fleet is checked.
pub(super) const LONG_WAIT: Wait = within(Duration::from_secs(3_600)).every(Duration::from_millis(500));

/// The time that a node gets after a phase to work off its queues and to return memory.
const SETTLING_TIME: Duration = Duration::from_secs(15);

/// The pause between two requests during the rollout and the time after it.
const READ_PAUSE: Duration = Duration::from_millis(500);
/// The number of requests of each kind.
const REQUESTS: u16 = 40;

/// The options that describe a large fleet and its server.
#[derive(Debug, Args)]
pub(crate) struct LargeFleet {
    /// The build of Ampora to measure [default: the one beside this program]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Number of agents
    #[arg(long, default_value_t = 1_000_000)]
    pub(super) agents: usize,
    /// Number of connections that the agents share
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(1..))]
    sockets: u16,
    /// Keep the default limit of the embedded history, which then drops its oldest events
    #[arg(long)]
    default_history: bool,
}

impl LargeFleet {
    pub(super) fn program(&self) -> anyhow::Result<PathBuf> {
        self.program.clone().map_or_else(|| super::sibling_program("ampora"), Ok)
    }

    pub(super) fn per_socket(&self) -> usize {
        self.agents.div_ceil(self.sockets.into())
    }

    /// Returns the settings that make room for the agents and for all their history.
    pub(super) fn settings(&self) -> Vec<String> {
        let spool = (!self.default_history).then(|| format!("history.spool_max_bytes={}", 1_u64 << 40));
        spool.into_iter().chain([format!("agents.max={}", self.agents * 5 / 4)]).collect()
    }
}

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Scale {
    #[command(flatten)]
    fleet: LargeFleet,
}

impl Scale {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let (program, agents, settings) = (self.fleet.program()?, self.fleet.agents, self.fleet.settings());
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        let server = Server::with_program(&program, tempfile::tempdir()?, None, &settings).await?;
        let fleet = start_idle_agents(vec![server.agents.clone()], agents, self.fleet.per_socket()).await?;
        let all_known = phase(&server, wait_for_count(&server, "/agents/total", agents)).await?;
        let mut answered_after = Duration::ZERO;
        let rollout = phase(&server, async {
            let began_us = SystemClock.micros();
            assign_to_all(&server).await?;
            answered_after = SystemClock.elapsed(began_us);
            wait_for_count(&server, "/config_reasons/current", agents).await
        });
        let mut rollout_reads_ms = Vec::new();
        let all_confirmed = tokio::select! {
            costs = rollout => costs?,
            Err(error) = keep_reading(&server, &mut rollout_reads_ms) => return Err(error),
        };
        rollout_reads_ms.sort_unstable();
        let [median, p95, slowest] =
            [50, 95, 100].map(|percent| rollout_reads_ms.get(rollout_reads_ms.len().saturating_sub(1) * percent / 100));
        let mut p95_ms = serde_json::Map::new();
        for (name, request) in QUERIES {
            let [_, p95_us, _] = server.time_request(REQUESTS, request).await?;
            p95_ms.insert((*name).to_owned(), (p95_us / 1000).into());
        }
        let (dropped, disk_bytes) = (server.dropped_events().await?, server.disk()?);
        let lost = fleet.summary().connections_lost;
        let home = server.kill();
        fleet.stop().await;
        let began_us = SystemClock.micros();
        let server = Server::with_program(&program, home, None, &settings).await?;
        let (ready_after, ready_seconds) = (SystemClock.elapsed(began_us), server.cpu_seconds()?);
        wait_for_count(&server, "/agents/total", agents).await?;
        Ok(json!({
            "agents": agents,
            "all_known": all_known,
            "assignment_answered_ms": answered_after.as_millis(),
            "all_confirmed": all_confirmed,
            "reads_during_rollout_ms": {"count": rollout_reads_ms.len(), "median": median, "p95": p95, "slowest": slowest},
            "p95_ms": p95_ms,
            "history_events_dropped": dropped,
            "connections_lost": lost,
            "disk_bytes": disk_bytes,
            "after_kill": {
                "ready_ms": ready_after.as_millis(),
                "processor_seconds": ready_seconds,
                "all_listed_ms": SystemClock.elapsed(began_us).as_millis(),
                "peak_memory_bytes": server.peak_memory(),
            },
        }))
    }
}

/// A request's name in the results, and the request for each turn.
type Query = (&'static str, fn(u16) -> Request);

const QUERIES: &[Query] = &[
    ("sorted_page", |_| sorted_page().request),
    // Few agents match, so the search has to visit all of them.
    ("text_search", |turn| {
        let query = AgentListQuery { text: Some(format!("host-0{turn:03}1")), ..AgentListQuery::default() };
        requests::list_agents().query(&query).limit(100).request
    }),
    ("counts_of_a_group", |_| SHOW_GROUP.at(["all"]).request),
];

/// Asks for a sorted page and for a search in turn, as an operator who watches a rollout does, until a request fails.
async fn keep_reading(server: &Server, durations_ms: &mut Vec<u64>) -> anyhow::Result<Infallible> {
    loop {
        for (turn, (_, request)) in (0..REQUESTS).zip(QUERIES[..2].iter().cycle()) {
            tokio::time::sleep(READ_PAUSE).await;
            durations_ms.push(server.time_request(1, |_| request(turn)).await?[0] / 1000);
        }
    }
}

/// Waits until the summary has at least `count` at a JSON pointer.
pub(super) async fn wait_for_count(server: &Server, pointer: &str, count: usize) -> anyhow::Result<()> {
    let check = async || {
        server.node()?.process.assert_running();
        let summary = server.call_untyped(SHOW_SUMMARY.call().request).await?;
        let found = summary.pointer(pointer).and_then(Value::as_u64).unwrap_or_default();
        ensure!(found >= count as u64, "{found} of {count}");
        Ok(())
    };
    Ok(LONG_WAIT.until_async(pointer, check).await?)
}

/// Returns the duration and the processor time of `work`, and the memory of the node once it has settled.
async fn phase(server: &Server, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<Value> {
    let (began_us, seconds_before) = (SystemClock.micros(), server.cpu_seconds()?);
    work.await?;
    let (took, seconds) = (SystemClock.elapsed(began_us), server.cpu_seconds()? - seconds_before);
    tokio::time::sleep(SETTLING_TIME).await;
    Ok(json!({
        "ms": took.as_millis(),
        "processor_seconds": seconds,
        "memory_bytes": server.memory(),
        "peak_memory_bytes": server.peak_memory(),
    }))
}
