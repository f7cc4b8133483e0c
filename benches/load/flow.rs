//! Measures the cost of agents that export their own metrics, and the time that `GET /flow` takes.
//!
//! The same agents first run without flow, and the results are the differences. They share few connections, so
//! that the cost of connections is left out. With `--services`, a third phase adds the counts of volume.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::flow::{SHOW_FLOW, Switch};
use ampora_api_types::groups::{PlanPreset, PutGroup};
use ampora_api_types::volume::SHOW_VOLUME;
use ampora_base::clock::SystemClock;
use ampora_flow::volume::INTERVAL_SECONDS;
use ampora_flow::{TAP_POINTS_HEADER, VOLUME_PATH};
use ampora_proto::capabilities::agent::{ACCEPTS_REMOTE_CONFIG, REPORTS_OWN_METRICS, REPORTS_STATUS};
use ampora_proto::wire;
use ampora_simulate::encode_counts;
use ampora_test_kit::{Stopwatch, requests, source, within};
use ampora_time::Clock;
use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::Args;
use futures_util::future::try_join_all;
use futures_util::{SinkExt, StreamExt};
use prost::Message as _;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_tungstenite::tungstenite::Message;

use super::process::Server;

const AGENTS_PER_SOCKET: usize = 1000;

/// The number of connections that carry exports.
const EXPORTERS: usize = 32;

/// The time between two exports of an agent.
const INTERVAL: Duration = Duration::from_secs(60);

/// The longest wait for the rollouts of all groups.
const ROLLOUTS_TIMEOUT: Duration = Duration::from_secs(600);

/// The number of calls of `GET /flow`.
const CALLS: usize = 200;

/// The value of all item counters in the captured export.
const CAPTURED_ITEMS: u64 = 600;

/// The exit at which all agents count.
const POINTS: &str = r#"[{"signal":"logs","components":["otlphttp"],"destinations":["logs.example.com:443"]}]"#;

/// The credentials that agents were offered, by instance uid.
type Credentials = Arc<Mutex<BTreeMap<Bytes, String>>>;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Flow {
    /// Number of agents
    #[arg(long, default_value_t = 100_000)]
    agents: usize,
    /// Number of groups among which the agents are divided
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    groups: u32,
    /// Number of exports of each agent, one a minute. The first is not measured
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(2..))]
    exports: u32,
    /// Then switch volume on, and let each agent also send its counts for this many services
    #[arg(long)]
    services: Option<usize>,
}

impl Flow {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        // Under a low limit of open files, the default leaves none for the connections of exports.
        let server = Server::ampora(None, &["opamp.max_connections=1000"]).await?;
        server.call(requests::create_version("edge", "receivers: {nop: }\n")).await?;
        let without_flow = |name: &str| PutGroup {
            flow: Some(Switch::Off),
            ..requests::assigning_at_once("edge", &format!("site={name}"))
        };
        self.put_groups(&server, without_flow).await?;
        let credentials = Credentials::default();
        let numbers: Vec<_> = (1..=self.agents as u128).collect();
        let gateways =
            numbers.chunks(AGENTS_PER_SOCKET).map(|agents| gateway(&server, agents, self.groups, &credentials));
        tokio::select! {
            ended = try_join_all(gateways) => Err(ended.err().context("the sockets have closed")?),
            results = self.measure(&server, &credentials) => results,
        }
    }

    /// Creates or changes all groups. `change` gets the name of each.
    async fn put_groups(&self, server: &Server, change: impl Fn(&str) -> PutGroup) -> anyhow::Result<()> {
        for number in 0..self.groups {
            let name = group_name(number.into());
            server.call(requests::put_group(&name, &change(&name))).await?;
        }
        Ok(())
    }

    async fn measure(&self, server: &Server, credentials: &Credentials) -> anyhow::Result<Value> {
        wait_for_rollouts(server).await?;
        let cpu_before = server.cpu_seconds()?;
        tokio::time::sleep(INTERVAL).await;
        let (idle_share, idle_bytes) = ((server.cpu_seconds()? - cpu_before) / INTERVAL.as_secs_f64(), server.memory());

        self.put_groups(server, |_| PutGroup { flow: Some(Switch::On), ..PutGroup::default() }).await?;
        wait_for_rollouts(server).await?;
        // The watch looks only at collectors that started after the offer, and the first exports are a minute old.
        tokio::time::sleep(INTERVAL).await;
        let credentials: Vec<_> = credentials.lock().await.values().cloned().collect();
        ensure!(credentials.len() == self.agents, "only {} agents were asked for their metrics", credentials.len());
        let mut exports = Exports {
            url: format!("http://{}", server.agents_address()?),
            captured: std::fs::read(source("src/domain/flow/fixtures/three-pipelines.bin"))?,
            started_ms: (SystemClock.wall_time() - 60_000).as_ms(),
            http: reqwest::Client::new(),
            counts: None,
        };
        let (share, entries) = self.rounds(server, &exports, &credentials, 1).await?;
        let mut results = json!({
            "agents": self.agents,
            "groups": self.groups,
            "reporting": server.call(SHOW_FLOW.call()).await?.agents.reporting,
            "idle_processor_share": idle_share,
            "processor_share": share - idle_share,
            "bytes_per_agent": server.memory().saturating_sub(idle_bytes) / self.agents.max(1) as u64,
            "log_entries_per_minute": entries,
            "flow_p95_ms": flow_p95(server).await?.as_secs_f64() * 1000.0,
        });
        let Some(services) = self.services else { return Ok(results) };

        let volume = PutGroup {
            volume: Some(Switch::On),
            plan: Some(Some(PlanPreset::AllAtOnce.into())),
            ..PutGroup::default()
        };
        self.put_groups(server, |_| volume.clone()).await?;
        server.wait_until_quiet().await?;
        let names = Vec::from_iter((0..services).map(|number| format!("service-{number}")));
        exports.counts = Some(
            encode_counts(
                names.iter().map(|name| (0, &**name, INTERVAL_SECONDS.cast_signed())),
                SystemClock.wall_time(),
            )
            .into(),
        );
        let (with_volume, entries) = self.rounds(server, &exports, &credentials, self.exports + 1).await?;
        let rows = server.call(SHOW_VOLUME.call()).await?.items;
        ensure!(rows.len() == services, "the volume has {} rows", rows.len());
        // Each agent counts one record per second for each service.
        let counted = rows.iter().map(|row| row.records_per_second).sum::<f64>() / (services * self.agents) as f64;
        results["volume"] = json!({
            "processor_share": with_volume - idle_share,
            "ratio": (with_volume - idle_share) / (share - idle_share),
            "log_entries_per_minute": entries,
            "counted_share": counted,
        });
        Ok(results)
    }

    /// Sends the rounds from `first` on. Returns the server's share of a processor, and its log entries per minute.
    async fn rounds(
        &self,
        server: &Server,
        exports: &Exports,
        credentials: &[String],
        first: u32,
    ) -> anyhow::Result<(f64, f64)> {
        exports.round(credentials, first.into()).await?;
        let (cpu_before, entries_before) = (server.cpu_seconds()?, server.metric("ampora_raft_applied_index").await?);
        let stopwatch = Stopwatch::now();
        for round in first + 1..first + self.exports {
            exports.round(credentials, round.into()).await?;
        }
        let share = (server.cpu_seconds()? - cpu_before) / stopwatch.elapsed().as_secs_f64();
        let entries = server.metric("ampora_raft_applied_index").await? - entries_before;
        Ok((share, entries / f64::from(self.exports - 1)))
    }
}

/// Waits until all rollouts have ended. Their censuses would otherwise count as the cost of a phase.
async fn wait_for_rollouts(server: &Server) -> anyhow::Result<()> {
    let have_ended = async || {
        for state in ["running", "soaking"] {
            let count = server.metric(&format!("ampora_rollouts{{state=\"{state}\"}}")).await?;
            ensure!(count == 0.0, "{count} rollouts are {state}");
        }
        Ok(())
    };
    within(ROLLOUTS_TIMEOUT).until_async("the end of all rollouts", have_ended).await?;
    server.wait_until_quiet().await
}

/// Returns the name of a group, which is also the label `site` of its agents.
fn group_name(number: u128) -> String {
    format!("site-{number}")
}

/// Connects agents over one socket, and keeps the credentials that they are offered.
async fn gateway(server: &Server, agents: &[u128], groups: u32, credentials: &Credentials) -> anyhow::Result<()> {
    let stream = tokio::net::TcpStream::connect(server.agents_address()?).await?;
    let (socket, _) = tokio_tungstenite::client_async(server.agents.as_str(), stream).await?;
    let (mut sink, mut stream) = socket.split();
    let describing = async {
        for number in agents {
            let site = wire::any_value::Value::StringValue(group_name(number % u128::from(groups)));
            let label = wire::KeyValue { key: "site".to_owned(), value: Some(wire::AnyValue { value: Some(site) }) };
            let description = wire::AgentDescription { non_identifying_attributes: vec![label], ..Default::default() };
            let message = wire::AgentToServer {
                instance_uid: number.to_be_bytes().to_vec().into(),
                capabilities: REPORTS_STATUS | ACCEPTS_REMOTE_CONFIG | REPORTS_OWN_METRICS,
                agent_description: Some(description),
                ..Default::default()
            };
            sink.send(Message::binary([vec![0], message.encode_to_vec()].concat())).await?;
        }
        anyhow::Ok(())
    };
    let listening = async {
        while let Some(message) = stream.next().await {
            let Message::Binary(bytes) = message? else { continue };
            let message = wire::ServerToAgent::decode(bytes.get(1..).unwrap_or_default())?;
            let offer = message.connection_settings.and_then(|offers| offers.own_metrics?.headers?.headers.pop());
            credentials.lock().await.extend(offer.map(|header| (message.instance_uid, header.value)));
        }
        anyhow::Ok(())
    };
    tokio::try_join!(describing, listening).map(drop)
}

/// Sends copies of a captured export of a collector with three pipelines.
struct Exports {
    url: String,
    captured: Vec<u8>,
    /// The start of all collectors.
    started_ms: u64,
    http: reqwest::Client,
    /// The export of volume. Those of a whole minute follow each of them.
    counts: Option<Bytes>,
}

impl Exports {
    /// Sends one export of each agent, evenly spread over [`INTERVAL`].
    #[expect(clippy::disallowed_methods, reason = "a benchmark needs a clock")]
    async fn round(&self, credentials: &[String], round: u64) -> anyhow::Result<()> {
        let (body, began) = (self.body(round), Instant::now());
        let lanes = credentials.chunks(credentials.len().div_ceil(EXPORTERS).max(1)).map(async |credentials| {
            for (index, credential) in credentials.iter().enumerate() {
                tokio::time::sleep_until(began + INTERVAL.mul_f64(index as f64 / credentials.len() as f64)).await;
                let post = |path: &str, body: &Bytes| {
                    let request = self.http.post(format!("{}{path}", self.url)).header("authorization", credential);
                    request.header("content-type", "application/x-protobuf").body(body.clone())
                };
                post("/v1/metrics", &body).send().await?.error_for_status()?;
                for counts in self.counts.iter().cycle().take(usize::try_from(60 / INTERVAL_SECONDS)?) {
                    post(VOLUME_PATH, counts).header(TAP_POINTS_HEADER, POINTS).send().await?.error_for_status()?;
                }
            }
            anyhow::Ok(())
        });
        try_join_all(lanes).await?;
        tokio::time::sleep_until(began + INTERVAL).await;
        Ok(())
    }

    /// Returns the captured export with the times and counters of a later one. All of them have a fixed width.
    fn body(&self, round: u64) -> Bytes {
        let times = [self.started_ms, self.started_ms + round * 60_000].map(|ms| (ms * 1_000_000).to_le_bytes());
        let mut body = self.captured.clone();
        for (at, window) in self.captured.windows(18).enumerate() {
            // The fields 2 and 3 of a data point are its start and its time, whose highest byte is 0x18 in the capture.
            if let [0x11, _, _, _, _, _, _, _, 0x18, 0x19, .., 0x18] = window {
                body[at + 1..at + 9].copy_from_slice(&times[0]);
                body[at + 10..at + 18].copy_from_slice(&times[1]);
            } else if window[0] == 0x31 && window[1..9] == CAPTURED_ITEMS.to_le_bytes() {
                body[at + 1..at + 9].copy_from_slice(&(round * CAPTURED_ITEMS).to_le_bytes());
            }
        }
        body.into()
    }
}

async fn flow_p95(server: &Server) -> anyhow::Result<Duration> {
    let mut times = Vec::new();
    for _ in 0..CALLS {
        let stopwatch = Stopwatch::now();
        server.call(SHOW_FLOW.call()).await?;
        times.push(stopwatch.elapsed());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    times.sort();
    Ok(times[CALLS * 95 / 100])
}
