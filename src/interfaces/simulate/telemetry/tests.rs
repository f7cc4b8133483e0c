//! Checks when a simulated collector restarts, and reads its reports with the decoder of the server.

use std::time::Duration;

use ampora_flow::{Cause, Level, Report, Signal, State, Track, decode_counts, decode_logs, decode_metrics};

use super::metrics::Metrics;
use super::process::Process;
use super::*;
use crate::agent::SimulatedAgent;
use crate::message::single_file;
use crate::plan::OwnMetrics;

const START: WallTime = WallTime::from_ms(1_800_000_000_000);
const CONFIG: &str = "
processors: {probabilistic_sampler: {sampling_percentage: 25}}
exporters:
  otlp: {endpoint: 'traces.example.com:4317'}
  otlphttp: {endpoint: 'https://backend.example.com/otlp', logs_endpoint: 'https://logs.example.com'}
service:
  pipelines:
    traces: {receivers: [otlp], processors: [memory_limiter, probabilistic_sampler, batch], exporters: [otlp]}
    metrics: {receivers: [otlp, hostmetrics], processors: [memory_limiter, batch], exporters: [otlphttp]}
    logs/app: {receivers: [otlp], processors: [memory_limiter, batch], exporters: [otlphttp]}
";

fn config(body: &str) -> wire::AgentRemoteConfig {
    let config = Some(single_file(body.to_owned().into(), "text/yaml"));
    wire::AgentRemoteConfig { config, config_hash: body.to_owned().into() }
}

fn steady(items_per_second: [u32; 3]) -> OwnMetrics {
    OwnMetrics { interval: Duration::from_secs(60), items_per_second, swing: 0.0 }
}

fn launch(body: &str) -> Launch {
    Launch { pipelines: PipelineCache::default().pipelines(&config(body)), ..Launch::default() }
}

/// Returns the report of a server that has had an export in each of the first minutes of a collector.
fn report_after(minutes: u64, body: &str) -> Report {
    let launch = launch(body);
    let (process, mut track) = (Process::new(&launch, steady([200, 100, 40]), START), Track::new(START));
    for now in (1..=minutes).map(|minute| START + minute * 60_000) {
        track.record(&decode_metrics(process.metrics(now).into()).unwrap().unwrap(), now).unwrap();
    }
    track.report(START + minutes * 60_000).unwrap()
}

#[test]
fn traffic_follows_the_pipelines_of_the_configuration() {
    let report = report_after(3, CONFIG);
    assert_eq!(report.state, State::Flowing);
    let rates = report.signals.iter().map(|(_, rates)| [rates.accepted, rates.filtered, rates.sent]);
    assert_eq!(rates.collect::<Vec<_>>(), [[200.0, 150.0, 50.0], [100.0, 0.0, 100.0], [40.0, 0.0, 40.0]]);
    let mut destinations: Vec<_> = report.exporters.iter().filter_map(|it| it.destination.as_deref()).collect();
    destinations.sort_unstable();
    assert_eq!(destinations, ["backend.example.com:443", "logs.example.com:443", "traces.example.com:4317"]);
    assert_eq!(report_after(3, "a: [").state, State::Idle);
}

#[test]
fn traffic_swings_within_its_bounds() {
    let launch = launch(CONFIG);
    let process = Process::new(&launch, OwnMetrics { swing: 0.1, ..steady([1000; 3]) }, START);
    let mut track = Track::new(START);
    let rates = (1..=12).map(|minute| START + minute * 60_000).filter_map(|now| {
        track.record(&decode_metrics(process.metrics(now).into()).unwrap().unwrap(), now).unwrap();
        Some(track.report(now)?.signals[Signal::Logs].sent)
    });
    let (least, most) = rates.fold((f64::MAX, 0.0_f64), |(least, most), rate| (least.min(rate), most.max(rate)));
    assert!((900.0..980.0).contains(&least) && (1020.0..1100.0).contains(&most), "{least} to {most}");
}

#[test]
fn an_export_of_three_pipelines_has_the_size_of_a_real_one() {
    let bytes = Process::new(&launch(CONFIG), steady([20; 3]), START).metrics(START + 60_000).len();
    assert!((7_000..8_000).contains(&bytes), "{bytes}");
}

#[test]
fn an_invalid_host_and_the_marker_lose_data() {
    let unknown_host = CONFIG.replace("logs.example.com", "logs.example.invalid");
    let marked = format!("{CONFIG}# {}", crate::plan::LOSS_MARKER);
    for (body, minutes, signal, cause, level) in [
        (&unknown_host, 3, "logs", Cause::Stuck, Level::Info),
        (&unknown_host, 6, "logs", Cause::Failing, Level::Info),
        (&marked, 3, "traces", Cause::Failing, Level::Error),
    ] {
        let loss = report_after(minutes, body).loss.unwrap();
        assert_eq!((loss.signal.name(), loss.cause), (signal, cause));
        let log = Process::new(&launch(body), steady([20; 3]), START).failure_log(START).unwrap();
        assert_eq!(decode_logs(log.into()).unwrap()[0].level, level);
    }
    let launch = launch(CONFIG);
    let healthy = Process::new(&launch, steady([20; 3]), START);
    assert_eq!(healthy.failure_log(START), None);
    assert_eq!(decode_logs(healthy.startup_log().into()).unwrap().len(), 3);
}

#[test]
fn taps_and_counts_agree_with_the_flow() {
    let body = r#"
processors: {filter: {logs: {log_record: ['attributes["http.route"] == "/healthz"']}}}
exporters:
  otlphttp/ampora-0:
    logs_endpoint: http://a/v1/taps
    headers: {Ampora-Points: '[{"signal": "logs", "components": ["otlp"]}]'}
  otlphttp/ampora-1:
    logs_endpoint: http://a/v1/taps
    headers: &exit {Ampora-Points: '[{"signal": "logs", "components": ["otlp"], "destinations": ["b:443"]}]'}
  otlphttp/ampora-volume: {metrics_endpoint: 'http://a/v1/volume', headers: *exit}
service: {pipelines: {logs: {receivers: [otlp], processors: [filter], exporters: [otlp]}}}
"#;
    let (pipelines, now) = (launch(body).pipelines, START + 10_000);
    let traffic = Metrics { settings: steady([0, 0, 100]), started: START, now };
    let requests = AddedExporter::all_in(&config(body)).into_iter().map(|it| it.request(&pipelines, &traffic).unwrap());
    let [entrance, exit, counts] = Vec::from_iter(requests).try_into().unwrap();
    let logs = |request: &[u8]| request.windows(10).filter(|window| window == b"http.route").count();
    assert_eq!((logs(&entrance), logs(&exit)), (100, 88));
    let counts: Vec<_> = decode_counts(&counts).unwrap().iter().map(|count| count.records).collect();
    assert_eq!(counts, [520, 160, 130, 70]);
}

#[test]
fn only_a_change_restarts_the_collector() {
    let plan = SimulationPlan { profile: Profile::Refusing, ..SimulationPlan::example() };
    let (launch, mut launches) = watch::channel(Launch::default());
    let mut agent =
        ReportingAgent { agent: Box::new(SimulatedAgent::new(&plan, 0, START)), cache: Arc::default(), launch };
    let offer = |metrics: Option<&str>, logs: Option<&str>| {
        let [own_metrics, own_logs] = [metrics, logs].map(|endpoint| {
            Some(wire::TelemetryConnectionSettings { destination_endpoint: endpoint?.to_owned(), ..Default::default() })
        });
        let offers = wire::ConnectionSettingsOffers { own_metrics, own_logs, ..Default::default() };
        wire::ServerToAgent { connection_settings: Some(Box::new(offers)), ..Default::default() }
    };
    let configure = |body| wire::ServerToAgent { remote_config: Some(config(body)), ..Default::default() };
    for (case, message, restarts, exports) in [
        ("the first offer", offer(Some("http://a"), None), true, true),
        ("the same offer", offer(Some("http://a"), None), false, true),
        ("an offer without a signal", offer(None, None), false, true),
        ("a configuration", configure(CONFIG), true, true),
        ("the same configuration", configure(CONFIG), false, true),
        ("a refused configuration", configure(crate::BAD_MARKER), false, true),
        ("an offer of logs alone", offer(None, Some("http://a")), true, false),
        ("another endpoint", offer(Some("http://b"), None), true, true),
        ("an empty endpoint", offer(Some(""), None), true, false),
    ] {
        agent.receive(&plan, message, START);
        let launch = launches.borrow_and_update();
        assert_eq!((launch.has_changed(), launch.metrics.is_some()), (restarts, exports), "{case}");
    }
}

#[test]
fn each_configuration_decides_the_interval() {
    let plan = SimulationPlan::example();
    let (launch, launches) = watch::channel(Launch::default());
    let mut agent =
        ReportingAgent { agent: Box::new(SimulatedAgent::new(&plan, 0, START)), cache: Arc::default(), launch };
    let frequent = "interval: '${env:OTEL_METRIC_EXPORT_INTERVAL:-10000}'";
    for (body, interval) in [(frequent, Some(Duration::from_secs(10))), (CONFIG, None)] {
        agent.receive(&plan, wire::ServerToAgent { remote_config: Some(config(body)), ..Default::default() }, START);
        assert_eq!(launches.borrow().interval, interval);
    }
}
