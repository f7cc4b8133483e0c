//! Measures one node with very many minimal agents, which share their sockets: a cold start, a rollout to all of them,
//! queries, and a restart after `kill -9`.

use std::path::PathBuf;
use std::time::Duration;

use ampora_api_types::agents::AgentListQuery;
use ampora_api_types::endpoint::Request;
use ampora_api_types::groups::PREVIEW_GROUP;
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
        vec![format!("agents.max={}", self.agents * 5 / 4), format!("history.spool_max_bytes={}", 1_u64 << 40)]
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
        let all_confirmed = phase(&server, async {
            assign_to_all(&server).await?;
            wait_for_count(&server, "/config/current", agents).await
        })
        .await?;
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
            "all_confirmed": all_confirmed,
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
        let query = AgentListQuery { q: Some(format!("host-0{turn:03}1")), ..AgentListQuery::default() };
        requests::list_agents().query(&query).limit(100).request
    }),
    ("preview_of_a_group", |_| PREVIEW_GROUP.at(["all"]).limit(100).request),
];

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
