//! Tests replays, taps and volume with official collectors and supervisors.

mod changes;
mod files;
mod host;
mod nightly;
mod replay;
mod sandbox;
mod shop;
mod taps;
mod unknowns;
mod worker;

use std::fs;
use std::path::PathBuf;

use ampora_api_types::replays::Replay;
use ampora_test_kit::Output;
use serde_json::Value;
use tempfile::TempDir;

use super::clients::CollectorVersion;
use crate::AMPORA;

/// Returns the program in which samples are replayed.
fn collector() -> PathBuf {
    CollectorVersion::Common.build("collector").join("otelcol")
}

/// Returns a configuration with one pipeline for each signal, which has these processors. Each has an ID and settings.
fn with_processors(signals: &[&str], processors: &[(&str, &str)]) -> String {
    let ids = Vec::from_iter(processors.iter().map(|(id, _)| *id)).join(", ");
    let settings: String = processors.iter().map(|(id, settings)| format!("\n  {id}: {settings}")).collect();
    let pipeline =
        |signal| format!("    {signal}: {{receivers: [otlp], processors: [{ids}], exporters: [otlp_http]}}\n");
    format!(
        "receivers: {{otlp: {{protocols: {{http: }}}}}}\nprocessors:{settings}\n\
         exporters: {{otlp_http: {{endpoint: 'https://store.example'}}}}\nservice:\n  pipelines:\n{}",
        signals.iter().map(pipeline).collect::<String>()
    )
}

/// A directory in which the command line works without a server.
struct Workplace {
    dir: TempDir,
    collector: PathBuf,
}

impl Workplace {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), collector: collector() }
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn write_sample(&self, name: &str, requests: &[Value]) {
        self.write(name, &requests.iter().map(|request| format!("{request}\n")).collect::<String>());
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    /// Runs a command line, with the collector.
    fn run(&self, line: &str) -> Output {
        let words = line.split(' ').chain(["--collector", self.collector.to_str().unwrap()]);
        Output::of(AMPORA.command(self.dir.path()).current_dir(self.dir.path()).args(words))
    }

    /// Replays `sample.jsonl` on a configuration, and compares the result with that of another.
    fn replay(&self, new: &str, old: &str) -> Replay {
        self.write("new.yaml", new);
        self.write("old.yaml", old);
        let line = "samples replay sample.jsonl --config new.yaml --against old.yaml -o json";
        serde_json::from_str(&self.run(line).succeeded()).unwrap()
    }
}
