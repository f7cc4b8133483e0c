//! Measures the processor time of a collector with the standing taps, and with the counters, that Ampora adds.
//!
//! One collector for each variant runs at the same time and gets the same logs, so that all suffer the same noise.

use std::path::PathBuf;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_collector::composition::{Composition, Layer, source};
use ampora_collector::template::Template;
use ampora_fleet::records::{FileRules, LayerSource, TapShape};
use ampora_flow::{TAPS_PATH, VOLUME_PATH};
use ampora_ids::ConfigHash;
use ampora_simulate::made_up_logs;
use ampora_time::Clock;
use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::Args;
use serde_json::{Value, json};

use super::collector::{Backend, CONFIG, Running, files};
use super::process::cpu_seconds;

/// The name of each variant, its tap, and whether it counts. The second shows the noise.
const VARIANTS: [(&str, Option<TapShape>, bool); 5] = [
    ("plain", None, false),
    ("plain_again", None, false),
    ("taps_closed", Some(TapShape::Standing), false),
    ("taps_open", Some(TapShape::Standing), false),
    ("counting", None, true),
];

/// The records per second that each collector gets, unless the machine is too slow.
const RECORDS_PER_SECOND: u32 = 10_000;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Taps {
    /// A collector with the components for standing taps and for volume, and with `filter` and `transform`
    #[arg(long)]
    collector: PathBuf,
    /// Duration of the traffic
    #[arg(long, default_value_t = 120)]
    seconds: u32,
    /// Records in one request, in hundreds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    hundreds: u32,
}

impl Taps {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        Backend::during(async |backend| self.measure(backend).await).await
    }

    async fn measure(&self, backend: &Backend) -> anyhow::Result<Value> {
        let (mut collectors, http) = (Vec::new(), reqwest::Client::new());
        for (name, tap, counts) in VARIANTS {
            let url = format!("{}/{name}", backend.url);
            collectors.push(Running::start(&self.collector, &offered(tap, counts)?, &url).await?);
        }
        let used = || collectors.iter().map(|it| cpu_seconds(it.pid()?)).collect::<anyhow::Result<Vec<_>>>();
        let (before, requests_per_second) = (used()?, RECORDS_PER_SECOND / 100 / self.hundreds);
        let mut tick = tokio::time::interval(Duration::from_secs(1) / requests_per_second);
        for turn in 0..self.seconds * requests_per_second {
            tick.tick().await;
            let logs = Bytes::from(made_up_logs(self.hundreds, SystemClock.wall_time()));
            // No collector is always the first.
            for collector in collectors.iter().cycle().skip(turn as usize % VARIANTS.len()).take(VARIANTS.len()) {
                collector.send(&http, logs.clone()).await?;
            }
        }
        let seconds = Vec::from_iter(used()?.into_iter().zip(before).map(|(after, before)| after - before));
        let mut results = json!({});
        for (((name, tap, counts), collector), own) in VARIANTS.into_iter().zip(collectors).zip(&seconds) {
            collector.stop().await?;
            results[name] = json!({"cpu_seconds": own, "ratio": own / seconds[0]});
            for (path, is_due) in [("/v1/logs", true), (TAPS_PATH, tap.is_some()), (VOLUME_PATH, counts)] {
                let received = backend.received.lock().await.remove(&format!("/{name}{path}"));
                ensure!(received.is_some() == is_due, "{name} has sent {received:?} to {path}");
                received.inspect(|received| results[name][path] = json!(received));
            }
        }
        Ok(results)
    }
}

/// Returns [`CONFIG`] as a node would offer it.
fn offered(tap: Option<TapShape>, counts_volume: bool) -> anyhow::Result<Bytes> {
    let (files, hash) = (files(CONFIG)?, ConfigHash([0; 32]));
    let source = source(hash, hash, &Template::new(&files, FileRules::LATEST)?, [].into());
    let source = LayerSource { counts_volume, ..source };
    let layer = Layer { name: "logs@1".to_owned(), source, variables: [].into(), overrides: false };
    let merged = Composition::offered(&[(layer, files)], tap, None)?.into_merged();
    merged.files.iter().next().map(|file| file.body.clone()).context("the offer has no file")
}
