#!/usr/bin/env bash
# The Rust types of OTLP read a point with the value "NaN" from JSON as a point without a value, and raise no error.
#
# The JSON mapping of protobuf writes a double that is not a number as "NaN", and Prometheus marks stale series with such a
# value. opentelemetry-proto 0.33.1 cannot read it, and its flattened optional field turns that error into `None`.
#
# Needs cargo. Exits with 0 if the behaviour reproduces, and with 1 otherwise.
#
# Seen with Rust 1.95 on Linux:
#   2.5: [Some(AsDouble(1.5)), Some(AsDouble(2.5))]
#   "NaN": [Some(AsDouble(1.5)), None]
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "nan"
edition = "2024"

[dependencies]
opentelemetry-proto = { version = "=0.33.1", default-features = false, features = ["gen-tonic-messages", "metrics", "with-serde"] }
serde_json = "1"
TOML
cat >src/main.rs <<'RUST'
use opentelemetry_proto::tonic::metrics::v1::{Metric, metric::Data};

fn main() {
    for value in ["2.5", r#""NaN""#] {
        let text = format!(r#"{{"name": "depth", "gauge": {{"dataPoints": [{{"asDouble": 1.5}}, {{"asDouble": {value}}}]}}}}"#);
        let metric: Metric = serde_json::from_str(&text).unwrap();
        let Some(Data::Gauge(gauge)) = metric.data else {
            println!("{value}: no data");
            continue;
        };
        println!("{value}: {:?}", Vec::from_iter(gauge.data_points.iter().map(|point| point.value)));
    }
}
RUST
output="$(CARGO_TARGET_DIR="$dir/target" cargo run --quiet)"
echo "$output"
[ "$output" = '2.5: [Some(AsDouble(1.5)), Some(AsDouble(2.5))]
"NaN": [Some(AsDouble(1.5)), None]' ]
