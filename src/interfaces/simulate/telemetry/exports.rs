//! Posts the own metrics and logs, the tapped batches and the counts of simulated collectors over OTLP/HTTP.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::net::trust::{self, ServerTrust};
use ampora_base::tasks::Tasks;
use ampora_time::Clock;
use http::header::CONTENT_TYPE;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use url::Url;

use super::metrics::Metrics;
use super::pipelines::PipelineCache;
use super::process::Process;
use super::taps::TAP_INTERVAL;
use super::{Launch, ReportingAgent, Target};
use crate::behavior::Agent;
use crate::plan::{OwnMetrics, Profile};
use crate::stats::{RunStats, increment};

const NO_DEFAULT_PATH: &str = "";

/// The time between the end of a collector's process and the start of the next.
const RESTART_TIME: Duration = Duration::from_millis(300);

/// The timeout of one export.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts that all collectors of a run share. They also share their connections.
#[derive(Debug)]
pub(crate) struct Exports {
    settings: OwnMetrics,
    http: reqwest::Client,
    cache: Arc<PipelineCache>,
    stats: Arc<RunStats>,
}

impl Exports {
    /// Creates the HTTP client. Without `trust` it accepts no certificate, which saves the time to load CA
    /// certificates.
    pub(crate) fn new(settings: OwnMetrics, trust: Option<&ServerTrust>, stats: Arc<RunStats>) -> io::Result<Self> {
        let http = reqwest::Client::builder().no_proxy().timeout(EXPORT_TIMEOUT);
        let http = match trust {
            Some(trust) => {
                let mut tls = trust::client_settings(trust, None).map_err(io::Error::other)?;
                tls.alpn_protocols.clear();
                http.tls_backend_preconfigured(tls)
            }
            None => http.tls_certs_only([]),
        };
        Ok(Self { settings, http: http.build().map_err(io::Error::other)?, cache: Arc::default(), stats })
    }

    /// Gives an agent a collector, which runs until `tasks` stop.
    pub(crate) fn attach(self: &Arc<Self>, agent: Box<dyn Agent>, profile: Profile, tasks: &Tasks) -> Box<dyn Agent> {
        let (launch, launches) = watch::channel(Launch::default());
        if profile == Profile::SupportsSampling {
            tasks.spawn(tasks.stopping().run_until_cancelled_owned(self.clone().run_added_exporters(launches.clone())));
        }
        tasks.spawn(tasks.stopping().run_until_cancelled_owned(self.clone().run(launches)));
        Box::new(ReportingAgent { agent, cache: self.cache.clone(), launch })
    }

    /// Simulates one collector process after another, until the agent is dropped.
    async fn run(self: Arc<Self>, mut launches: watch::Receiver<Launch>) {
        loop {
            let launch = launches.borrow_and_update().clone();
            let process = Process::new(&launch, self.settings, SystemClock.wall_time());
            let interval = launch.interval.map_or(self.settings.interval, |stated| stated.min(self.settings.interval));
            let mut tick = tokio::time::interval(interval);
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            tick.reset();
            self.post(launch.logs.as_ref(), "/v1/logs", || Some(process.startup_log())).await;
            loop {
                let is_ending = tokio::select! {
                    _ = tick.tick() => false,
                    changed = launches.changed() => match changed {
                        Ok(()) => true,
                        Err(_) => return,
                    },
                };
                let now = SystemClock.wall_time();
                self.post(launch.metrics.as_ref(), "/v1/metrics", || Some(process.metrics(now))).await;
                if is_ending {
                    break;
                }
                self.post(launch.logs.as_ref(), "/v1/logs", || process.failure_log(now)).await;
            }
            tokio::time::sleep(RESTART_TIME).await;
        }
    }

    /// Periodically sends what the taps and counters of the running process have gathered; see `AddedExporter`.
    async fn run_added_exporters(self: Arc<Self>, launches: watch::Receiver<Launch>) {
        let mut since = SystemClock.wall_time();
        while launches.has_changed().is_ok() {
            tokio::time::sleep(TAP_INTERVAL).await;
            let launch = launches.borrow().clone();
            let traffic = Metrics { settings: self.settings, started: since, now: SystemClock.wall_time() };
            for exporter in &launch.added {
                self.post(Some(&exporter.target), NO_DEFAULT_PATH, || exporter.request(&launch.pipelines, &traffic))
                    .await;
            }
            since = traffic.now;
        }
    }

    /// Posts the request that `build` returns, if there is a target. `path` is used if the target's URL has no path.
    async fn post(&self, target: Option<&Target>, path: &str, build: impl FnOnce() -> Option<Vec<u8>>) {
        let Some((target, body)) = target.and_then(|target| Some((target, build()?))) else {
            return;
        };
        let Ok(mut url) = Url::parse(&target.endpoint) else {
            return increment(&self.stats.failed_exports);
        };
        if url.path() == "/" {
            url.set_path(path);
        }
        let request = self.http.post(url).header(CONTENT_TYPE, "application/x-protobuf").body(body);
        let request = target.headers.iter().fold(request, |request, header| request.header(&header.key, &header.value));
        // The connection is reused only after the answer has been read.
        let answer = async { request.send().await?.error_for_status()?.bytes().await }.await;
        increment(if answer.is_ok() { &self.stats.exports } else { &self.stats.failed_exports });
    }
}
