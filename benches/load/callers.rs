//! Times the changes of one team, first on a quiet node, and then while another team repeats costly API calls.
//!
//! The hostile team has a group with 256 combinations of parts, as many policies as it may have, each of which exhausts
//! its budget, and a full sample. It lists the policies, makes dry runs and real changes, asks for savings, and reads,
//! exports and replays the sample.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ampora_api_types::client::Client;
use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::groups::{Part, PutGroup};
use ampora_api_types::policies::{LIST_POLICIES, PUT_POLICY};
use ampora_api_types::replays::{LIST_SAVINGS, NewReplay, REPLAY_SAMPLE};
use ampora_api_types::samples::{EXPORT_SAMPLE, LIST_RECORDS};
use ampora_api_types::tokens::{CREATE_TOKEN, NewToken, Role};
use ampora_fleet::state::limits::TEAM_POLICIES_MAX;
use ampora_test_kit::{Stopwatch, client, requests};
use anyhow::Context;
use clap::Args;
use futures_util::future::join_all;
use serde::de::IgnoredAny;
use serde_json::{Value, from_value, json};

use super::full_sample::{self, Records};
use super::process::Server;
use super::shares::add_team;

/// The number of parts with a selector. Each doubles the combinations.
const PARTS: usize = 8;

/// The pause between two calls of one caller.
const PAUSE: Duration = Duration::from_millis(200);

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Callers {
    /// A collector that can replay, with the processor `filter`
    #[arg(long)]
    collector: PathBuf,
    /// Another build of Ampora to measure
    #[arg(long)]
    program: Option<PathBuf>,
    /// The content of the sample
    #[arg(long, value_enum, default_value_t = Records::EmptyValues)]
    records: Records,
    /// Number of processors in a replay
    #[arg(long, default_value_t = 15)]
    steps: usize,
    /// Number of processors in the file with 256 combinations
    #[arg(long, default_value_t = 1000)]
    processors: usize,
    /// Number of concurrent calls of each kind
    #[arg(long, default_value_t = 10)]
    callers: usize,
    /// Seconds of the measurement under load
    #[arg(long, default_value_t = 60)]
    seconds: u64,
}

impl Callers {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let program = self.program.clone().map_or_else(|| super::sibling_program("ampora"), Ok)?;
        let collectors = format!("replay.collectors={}", self.collector.display());
        let server =
            Server::with_program(&program, tempfile::tempdir()?, None, &["opamp.auth=token", &collectors]).await?;
        add_team(&server, "quiet", 0).await?;
        let quiet = administrator(&server, "quiet").await?;
        for number in 0..2 {
            quiet
                .call_once(requests::create_version(&format!("quiet-{number}"), &with_filters(number + 1)), None)
                .await?;
        }
        let agent_token = add_team(&server, "hostile", 1).await?.concat();
        let hostile = administrator(&server, "hostile").await?;
        hostile.call_once(requests::create_version("sampled", &with_filters(self.steps)), None).await?;
        let sample = full_sample::take(&server, &hostile, &agent_token, "sampled", self.records).await?;
        let calls = self.prepare_calls(&hostile, &sample.id).await?;
        server.wait_until_quiet().await?;

        let alone = time_changes(&quiet, Duration::from_secs(self.seconds) / 4).await?;
        let bytes_before = server.memory();
        server.reset_peak_memory()?;
        // Under load, replays wait behind the team's other jobs, and few of them finish.
        let single_replay = outcome(&hostile, &calls["replay"]).await;
        let outcomes = RefCell::new(BTreeMap::<String, usize>::new());
        let callers = calls.iter().cycle().take(calls.len() * self.callers).map(async |(kind, request)| {
            loop {
                let outcome = outcome(&hostile, request).await;
                *outcomes.borrow_mut().entry(format!("{kind}: {outcome}")).or_default() += 1;
                tokio::time::sleep(PAUSE).await;
            }
        });
        let loaded = tokio::select! {
            times = time_changes(&quiet, Duration::from_secs(self.seconds)) => times?,
            _ = join_all(callers) => anyhow::bail!("there are no callers"),
        };
        let compare = |percent: usize| {
            let percentile = |times: &[Duration]| times[times.len() * percent / 100].as_secs_f64() * 1000.0;
            json!({"alone": percentile(&alone), "loaded": percentile(&loaded), "ratio": percentile(&loaded) / percentile(&alone)})
        };
        Ok(json!({
            "sample": {"records": sample.records, "bytes": sample.bytes},
            "change_median_ms": compare(50),
            "change_p95_ms": compare(95),
            "memory_growth_bytes": server.peak_memory().saturating_sub(bytes_before),
            "single_replay": single_replay,
            "hostile_calls": outcomes.take(),
        }))
    }

    /// Creates the hostile team's large group and its policies. Returns its calls by kind.
    async fn prepare_calls(&self, hostile: &Client, sample: &str) -> anyhow::Result<BTreeMap<&'static str, Request>> {
        let mut parts = Vec::new();
        for number in 0..PARTS {
            let name = format!("part-{number}");
            hostile
                .call_once(requests::create_version(&name, &format!("processors: {{batch/{name}: {{}}}}")), None)
                .await?;
            parts.push(Part { selector: Some(format!("{name}=1")), name, ..Part::default() });
        }
        // Storing a policy evaluates it, so the policies come before the large group.
        let expression = ["[1,1,1,1,1,1,1,1,1,1].all(i, config == config)"; 60].join(" && ");
        let policy = from_value(json!({"mode": "audit", "message": "costly", "expression": expression}))?;
        for number in 0..TEAM_POLICIES_MAX {
            hostile.call_once(PUT_POLICY.at([&format!("costly-{number}")]).body(&policy), None).await?;
        }
        hostile.call_once(requests::create_version("small", &with_filters(1)), None).await?;
        hostile.call_once(requests::create_version("large", &with_filters(self.processors)), None).await?;
        let group = PutGroup { parts: Some(parts), ..requests::assigning_at_once("small", "combined=1") };
        hostile.call_once(requests::put_group("combined", &group), None).await?;
        let query = from_value(json!({"dry_run": true}))?;
        let dry_run = |group, configuration| {
            requests::put_group(group, &requests::assigning(configuration, None)).query(&query).request
        };
        let change = |name| requests::put_group("combined", &requests::assigning(name, None)).request;
        let replay: NewReplay = from_value(json!({"config": {}, "focus": {}}))?;
        Ok(BTreeMap::from([
            ("policies", LIST_POLICIES.call().request),
            ("dry run", dry_run("combined", "large")),
            ("dry run with replay", dry_run("sampled", "small")),
            ("change", change("large")),
            ("change back", change("small")),
            ("records", LIST_RECORDS.at([sample]).request),
            ("export", EXPORT_SAMPLE.at([sample]).body(&from_value(json!({}))?).request),
            ("replay", REPLAY_SAMPLE.at([sample]).body(&replay).request),
            ("savings", LIST_SAVINGS.at([sample]).request),
        ]))
    }
}

async fn administrator(server: &Server, team: &str) -> anyhow::Result<Client> {
    let token =
        NewToken { owner: None, name: team.to_owned(), role: Role::Admin, ttl_seconds: None, team: Some(team.into()) };
    let secret = server.call(CREATE_TOKEN.call().body(&token)).await?.token.context("the token has no secret")?;
    Ok(client(&server.node()?.admin_url(), &secret))
}

/// Returns a configuration whose pipeline has this many filters, which drop nothing.
fn with_filters(count: usize) -> String {
    let filters = BTreeMap::from_iter((0..count).map(|number| (format!("filter/{number}"), json!({}))));
    let logs = json!({"receivers": ["otlp"], "processors": Vec::from_iter(filters.keys()), "exporters": ["otlphttp"]});
    let configuration = json!({
        "receivers": {"otlp": {"protocols": {"http": {}}}},
        "processors": filters,
        "exporters": {"otlphttp": {"endpoint": "https://store.example"}},
        "service": {"pipelines": {"logs": logs}},
    });
    configuration.to_string()
}

async fn outcome(caller: &Client, request: &Request) -> String {
    let answer = caller.call_once(Call::<IgnoredAny>::from(request.clone()), None).await;
    answer.map_or_else(|error| error.to_string(), |_| "succeeded".to_owned())
}

/// Switches a group between two configurations for about `length`, and returns the sorted times of the changes.
async fn time_changes(quiet: &Client, length: Duration) -> anyhow::Result<Vec<Duration>> {
    let phase = Stopwatch::now();
    let mut times = Vec::new();
    while times.is_empty() || phase.elapsed() < length {
        for name in ["quiet-0", "quiet-1"] {
            tokio::time::sleep(PAUSE).await;
            let change = Stopwatch::now();
            quiet.call_once(requests::put_group("quiet", &requests::assigning_at_once(name, "*")), None).await?;
            times.push(change.elapsed());
        }
    }
    times.sort_unstable();
    Ok(times)
}
