//! The Prometheus recorder behind `/metrics`. Gauges that reflect current state are set by the caller just before each
//! scrape.

use std::time::Duration;

use metrics::{Label, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use metrics_process::Collector;

use super::names::{self, Kind, LabelValues, Metric};

/// The interval at which histogram samples are aggregated. Otherwise they accumulate until the next
/// scrape.
pub const UPKEEP_PERIOD: Duration = Duration::from_secs(5);

/// The metrics of this process.
#[derive(Clone, Debug)]
pub struct Metrics {
    handle: PrometheusHandle,
    process: Collector,
}

impl Metrics {
    /// Installs the recorder for the whole process.
    ///
    /// # Errors
    /// Fails when another recorder is installed.
    pub fn install() -> Result<Self, BuildError> {
        let handle = builder()?.install_recorder()?;
        names::ALL.iter().for_each(register);
        let process = Collector::default();
        process.describe();
        Ok(Self { handle, process })
    }

    /// Aggregates histogram samples. Call it every [`UPKEEP_PERIOD`].
    pub fn run_upkeep(&self) {
        self.handle.run_upkeep();
    }

    /// Renders the response body of `/metrics`.
    pub fn render(&self) -> String {
        self.process.collect();
        self.handle.render()
    }
}

/// Returns a builder that knows the buckets of all histograms.
fn builder() -> Result<PrometheusBuilder, BuildError> {
    names::ALL.iter().try_fold(PrometheusBuilder::new(), |builder, metric| match metric.kind {
        Kind::Histogram(buckets) => builder.set_buckets_for_metric(Matcher::Full(metric.name.to_owned()), buckets),
        Kind::Counter | Kind::Gauge => Ok(builder),
    })
}

/// Describes a metric to the recorder, and creates its first series.
fn register(metric: &Metric) {
    let Metric { name, help, .. } = *metric;
    match metric.kind {
        Kind::Counter => describe_counter!(name, help),
        Kind::Gauge => describe_gauge!(name, help),
        Kind::Histogram(_) => describe_histogram!(name, help),
    }
    for labels in metric.zero.into_iter().flat_map(combinations) {
        match metric.kind {
            Kind::Counter => counter!(name, labels).absolute(0),
            Kind::Gauge => gauge!(name, labels).set(0),
            Kind::Histogram(_) => drop(histogram!(name, labels)),
        }
    }
}

/// Returns every way to choose one value for each label.
fn combinations(labels: &[LabelValues]) -> Vec<Vec<Label>> {
    labels.iter().fold(vec![Vec::new()], |chosen, &(label, values)| {
        let extend = |earlier: Vec<Label>| {
            values.iter().map(move |value| [earlier.as_slice(), &[Label::new(label, *value)]].concat())
        };
        chosen.into_iter().flat_map(extend).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_series_are_exported_before_their_first_value() {
        let recorder = builder().unwrap().build_recorder();
        metrics::with_local_recorder(&recorder, || names::ALL.iter().for_each(register));
        let text = recorder.handle().render();
        for line in [
            "# HELP ampora_backup_failures_total Scheduled backups that failed on this node",
            "ampora_backup_failures_total 0",
            "ampora_history_dropped_total{reason=\"set_back\"} 0",
            "ampora_opamp_frame_duration_seconds_bucket{le=\"0.00005\"} 0",
        ] {
            assert!(text.lines().any(|rendered| rendered == line), "{line} is missing in {text}");
        }
        assert_eq!(text.matches("ampora_agent_credential_requests_total{").count(), 6);
        assert!(!text.contains(names::BACKUP_AGE), "an age of 0 would claim a fresh backup");
    }
}
