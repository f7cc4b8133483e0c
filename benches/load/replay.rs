//! Compares the time of a replay through two revisions, including its report, with that of one run of the collector.
//!
//! In that run, the collector starts with the old revision and without a sandbox, delivers the same batches, and stops.

use std::path::PathBuf;
use std::sync::Arc;

use ampora_api_types::replays::ReplayFocus;
use ampora_base::clock::SystemClock;
use ampora_flow::Signal;
use ampora_replay::{Collector, Launcher, NamedFiles};
use ampora_samples::{Batch, Input};
use ampora_simulate::made_up_logs;
use ampora_test_kit::Stopwatch;
use ampora_time::Clock;
use bytes::Bytes;
use clap::Args;
use serde_json::{Value, json};

use super::collector::{Backend, CONFIG, Running, files};

/// The number of batches, each of 500 records.
const BATCHES: u64 = 4;

/// The name of each change, a text of [`CONFIG`], and its replacement.
const CHANGES: [(&str, &str, &str); 2] = [
    ("drops", r#"== "/healthz""#, r#"== "/healthz" or severity_number < SEVERITY_NUMBER_INFO"#),
    ("changes_all", "log.file.path", "http.route"),
];

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Replay {
    /// A collector that can replay, with the processors `filter` and `transform`
    #[arg(long)]
    collector: PathBuf,
    /// Number of rounds, of which the medians count
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

impl Replay {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let now = SystemClock.wall_time();
        let requests = Vec::from_iter((0..BATCHES).map(|index| Bytes::from(made_up_logs(5, now + index))));
        let batches = requests.iter().map(|request| Batch::decode(Signal::Logs, request));
        let batches = batches.collect::<Result<Vec<_>, _>>()?;
        let collector = Collector::open(Launcher::of_this_program(false)?, self.collector.clone()).await?;
        let (old, http) = (NamedFiles { name: "old".to_owned(), files: files(CONFIG)? }, reqwest::Client::new());
        let mut results = json!({"records": Input::new(batches.clone()).records().count()});
        for (name, text, replacement) in CHANGES {
            let new = NamedFiles { name: name.to_owned(), files: files(&CONFIG.replace(text, replacement))? };
            let (mut alone, mut replays, mut summary) = (Vec::new(), Vec::new(), String::new());
            for _ in 0..self.rounds {
                alone.push(Backend::during(async |backend| self.run_alone(backend, &http, &requests).await).await?);
                let stopwatch = Stopwatch::now();
                let comparison = collector.compare(&Arc::new(Input::new(batches.clone())), &new, Some(&old)).await?;
                summary = comparison.report(Some(&ReplayFocus::default()))?.summary;
                replays.push(stopwatch.elapsed().as_secs_f64());
            }
            let [alone, replay] = [alone, replays].map(|mut seconds| {
                seconds.sort_by(f64::total_cmp);
                seconds[seconds.len() / 2] * 1000.0
            });
            results[name] =
                json!({"collector_ms": alone, "replay_ms": replay, "ratio": replay / alone, "summary": summary});
        }
        Ok(results)
    }

    /// Returns the seconds of one run of the collector.
    async fn run_alone(&self, backend: &Backend, http: &reqwest::Client, requests: &[Bytes]) -> anyhow::Result<f64> {
        let stopwatch = Stopwatch::now();
        let running = Running::start(&self.collector, CONFIG.as_bytes(), &backend.url).await?;
        for request in requests {
            running.send(http, request.clone()).await?;
        }
        running.stop().await?;
        anyhow::ensure!(!backend.received.lock().await.is_empty(), "the collector has delivered nothing");
        Ok(stopwatch.elapsed().as_secs_f64())
    }
}
