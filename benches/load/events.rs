//! Measures the event stream: events per second of processor time, and the delay from a change to its event.
//!
//! Labels of agents are changed through the first of three nodes, and all subscribers are on the third.

use std::collections::BTreeMap;
use std::time::Duration;

use ampora_api_types::agents::{AgentRow, PUT_LABELS, ServerLabels};
use ampora_api_types::paging::LIMIT_MAX;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_base::clock::SystemClock;
use ampora_test_kit::requests;
use anyhow::{Context, ensure};
use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use reqwest::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::process::Server;

const DELIVERED_METRIC: &str = "ampora_live_bus_events_total{event_type=\"agent.changed\",direction=\"delivered\"}";
/// The number of concurrent label changes. It is below the server's limit for concurrent API calls.
const WRITERS: usize = 16;
/// Time limit for the whole measurement.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct EventLoad {
    /// Number of streams, at most the 900 that one token may open. Each receives all events
    #[arg(long, default_value_t = 900)]
    subscribers: usize,
    /// Number of agents. Each is changed once
    #[arg(long, default_value_t = 5_000)]
    agents: usize,
    /// Changes per second
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
}

impl EventLoad {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let first = Server::ampora(None, &["peer.listen=127.0.0.1:0"]).await?;
        let join = first.node()?.join_setting(2);
        let settings = ["peer.listen=127.0.0.1:0", &join];
        let _second = Server::ampora(None, &settings).await?;
        let third = Server::ampora(None, &settings).await?;
        let _agents = first.node()?.simulate_agents(&format!("--count {}", self.agents));
        timeout(TIME_LIMIT, self.measure(&first, &third)).await?
    }

    async fn measure(&self, writer: &Server, reader: &Server) -> anyhow::Result<Value> {
        let uids = self.wait_for_uids(reader).await?;
        let memory = reader.memory();
        let mut other_subscribers = JoinSet::new();
        for _ in 1..self.subscribers {
            let mut stream = reader.subscribe("agent.changed").await?;
            other_subscribers.spawn(async move { while let Ok(Some(_)) = stream.chunk().await {} });
        }
        let timed_stream = reader.subscribe("agent.changed").await?;
        reader.reset_peak_memory()?;
        let before = (reader.cpu_seconds()?, reader.metric(DELIVERED_METRIC).await?, SystemClock.micros());
        let (sent, received) =
            tokio::try_join!(self.change_labels(writer, &uids), read_arrival_times(timed_stream, uids.len()))?;
        let seconds = (SystemClock.micros() - before.2) as f64 / 1e6;
        let delivered = reader.metric(DELIVERED_METRIC).await? - before.1;
        let cpu_used = reader.cpu_seconds()? - before.0;
        ensure!(other_subscribers.try_join_next().is_none(), "a stream has ended");
        let delays = sent.iter().map(|(uid, at)| received.get(*uid)?.checked_sub(*at));
        let mut delays: Vec<u64> =
            delays.collect::<Option<_>>().context("an event is missing or arrived before its label change was sent")?;
        delays.sort_unstable();
        let delay_ms = |percent: usize| delays.get(delays.len() * percent / 100).map(|micros| micros / 1000);
        Ok(json!({
            "subscribers": self.subscribers,
            "changes_per_second": uids.len() as f64 / seconds,
            "events_delivered": delivered,
            "events_per_processor_second": delivered / cpu_used,
            "resyncs": reader.metric("ampora_live_bus_resyncs_total{reason=\"slow\"}").await?,
            "peak_memory_growth_bytes": reader.peak_memory().saturating_sub(memory),
            "request_to_event_ms": {"median": delay_ms(50), "p99": delay_ms(99)},
        }))
    }

    /// Waits until all agents are connected and their first reports are published, and returns their UIDs.
    async fn wait_for_uids(&self, server: &Server) -> anyhow::Result<Vec<String>> {
        while server.call(SHOW_SUMMARY.call()).await?.agents.total != self.agents {
            sleep(Duration::from_millis(200)).await;
        }
        let mut stream = server.subscribe("agent.*").await?;
        while let Ok(chunk) = timeout(Duration::from_secs(3), stream.chunk()).await {
            chunk?.context("the stream has ended")?;
        }
        let pages = server.node()?.read_pages(&requests::list_rows().limit(LIMIT_MAX));
        Ok(pages.iter().flat_map(|page| &page.items).map(|row| row.instance_uid.to_string()).collect())
    }

    /// Changes each agent once. Returns the times at which the requests were sent.
    async fn change_labels<'a>(&self, server: &Server, uids: &'a [String]) -> anyhow::Result<Vec<(&'a String, u64)>> {
        let start = SystemClock.micros();
        let changes = stream::iter((0..).zip(uids)).map(|(number, uid)| async move {
            let due: u64 = start + number * 1_000_000 / self.rate;
            sleep(Duration::from_micros(due.saturating_sub(SystemClock.micros()))).await;
            let (sent, labels) = (SystemClock.micros(), ServerLabels::from([("changed".to_owned(), "yes".to_owned())]));
            server.call(PUT_LABELS.at([uid]).body(&labels)).await?;
            Ok((uid, sent))
        });
        changes.buffer_unordered(WRITERS).try_collect().await
    }
}

/// Reads the stream until it has seen events for `count` agents. Returns the arrival time of each agent's first event.
async fn read_arrival_times(mut stream: Response, count: usize) -> anyhow::Result<BTreeMap<String, u64>> {
    let (mut times, mut buffer) = (BTreeMap::new(), Vec::new());
    while times.len() < count {
        buffer.extend(stream.chunk().await?.context("the stream has ended")?);
        let end = buffer.iter().rposition(|byte| *byte == b'\n').unwrap_or(0);
        for data in str::from_utf8(&buffer[..end])?.lines().filter_map(|line| line.strip_prefix("data: ")) {
            let event: Value = serde_json::from_str(data)?;
            let row =
                AgentRow::deserialize(&event["object"]).with_context(|| format!("not an agent's event: {data}"))?;
            times.entry(row.instance_uid.to_string()).or_insert(SystemClock.micros());
        }
        buffer.drain(..end);
    }
    Ok(times)
}
