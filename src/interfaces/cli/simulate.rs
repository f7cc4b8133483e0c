//! `ampora agents simulate`: generates load and prints a JSON summary.

use std::io::IsTerminal;
use std::time::Duration;

use ampora_base::net::trust::ServerTrust;
use ampora_simulate::{OwnMetrics, Profile, ProgressCallback, SimulatedFleet, SimulationPlan, SimulationSummary};
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};

use super::{CliError, print};

/// The options of `ampora agents simulate`.
#[derive(Debug, Args)]
pub struct SimulateAgents {
    /// Address where agents connect; repeat it to spread them over the nodes of a cluster
    #[arg(long = "opamp-url", value_name = "URL", default_value = "ws://127.0.0.1:4320/v1/opamp")]
    pub urls: Vec<url::Url>,
    /// CA certificates for a wss:// address, PEM [default: those of the system]
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<std::path::PathBuf>,
    /// Enrollment token of the agents, for nodes with `opamp.auth: token`
    #[arg(long, value_name = "TOKEN")]
    pub enrollment_token: Option<String>,
    /// Number of agents
    #[arg(long, default_value_t = 100)]
    pub count: usize,
    /// Agents that share one socket
    #[arg(long, default_value_t = 1)]
    pub per_socket: usize,
    /// Behaviour of the agents
    #[arg(long, value_enum, default_value_t)]
    pub profile: Profile,
    /// New connections per second
    #[arg(long, default_value_t = 1000)]
    pub rate: u32,
    /// Seconds between two heartbeats of an agent
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    pub heartbeat_seconds: u64,
    /// Heartbeats in flight on each socket, with `--profile flat-out`
    #[arg(long, default_value_t = 1)]
    pub in_flight: usize,
    /// Bytes of the effective configuration that each agent reports; a supervisor always reports 24 kB
    #[arg(long, default_value_t = 300)]
    pub effective_bytes: usize,
    /// Continue after a lost connection without sending the full state again, as newer clients do
    #[arg(long)]
    pub resume: bool,
    /// Label that each agent reports, such as env=dev; {#} becomes the agent's number; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_label)]
    pub label: Vec<(String, String)>,
    /// Send own metrics and logs when the node asks for them; a configuration with `simulate-loss` in it loses all
    /// data, and so does an exporter whose host ends in `.invalid`
    #[arg(long)]
    pub own_metrics: bool,
    /// Seconds between two exports of own metrics
    #[arg(long, default_value_t = 60.0, requires = "own_metrics", value_parser = parse_interval)]
    pub export_seconds: f64,
    /// Items per second that each agent receives: one number for all signals, or one each for traces, metrics and logs
    #[arg(long, value_name = "N[,N,N]", default_value = "100", requires = "own_metrics", value_parser = parse_traffic)]
    pub traffic: [u32; 3],
    /// Random seed; the same seed produces the same agents
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Stop after this many seconds [default: run until Ctrl-C]
    #[arg(long)]
    pub seconds: Option<u64>,
}

fn parse_label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err("expected KEY=VALUE".to_owned()),
    }
}

fn parse_interval(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|seconds| (0.1..=3600.0).contains(seconds)).ok_or("expected 0.1 to 3600")
}

fn parse_traffic(text: &str) -> Result<[u32; 3], &'static str> {
    match text.split(',').map(str::parse).collect::<Result<Vec<u32>, _>>().as_deref() {
        Ok(&[all]) => Ok([all; 3]),
        Ok(&[traces, metrics, logs]) => Ok([traces, metrics, logs]),
        Ok(_) | Err(_) => Err("expected one whole number or three, such as 200,50,0"),
    }
}

/// Runs simulated agents for the requested time, or until Ctrl-C. Fails if none was admitted.
pub(super) fn agents(args: SimulateAgents) -> Result<(), CliError> {
    let duration = args.seconds.map(Duration::from_secs);
    let ca_file = args.ca_file.clone();
    let trust = ca_file.map_or(ServerTrust::System, ServerTrust::Authorities);
    let token = args.enrollment_token.clone();
    let plan = build_plan(args);
    plan.check().map_err(CliError::Plan)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(CliError::Runtime)?;
    let summary = runtime.block_on(async {
        let progress = progress_callback(&plan);
        let mut fleet =
            SimulatedFleet::start_secured(plan, &trust, token.as_deref()).await.map_err(CliError::Simulate)?;
        let signal_result = tokio::select! {
            () = fleet.run(Some(duration.unwrap_or(Duration::MAX)), &progress) => Ok(()),
            result = tokio::signal::ctrl_c() => result,
        };
        signal_result.map_err(CliError::Simulate)?;
        Ok::<_, CliError>(fleet.stop().await)
    })?;
    let text =
        serde_json::to_string_pretty(&summary).map_err(|error| CliError::Output(std::io::Error::other(error)))?;
    print(&format!("{text}\n"))?;
    failure(&summary, token.is_some()).map_or(Ok(()), |reason| Err(CliError::Failed(reason)))
}

/// Returns the reason if no agent was admitted.
fn failure(summary: &SimulationSummary, has_token: bool) -> Option<String> {
    if summary.connects > 0 {
        let reason = "the node answered every message with an error; its log says why";
        return (summary.replies > 0 && summary.replies_refusing == summary.replies).then(|| reason.to_owned());
    }
    let Some(status) = summary.last_refusal_status else {
        return (summary.connects_failed > 0).then(|| "no agent reached a node; check --opamp-url".to_owned());
    };
    let cause = match status {
        401 | 429 if has_token => "the enrollment token is not valid",
        401 | 429 => "pass a token from `ampora admin enrollment create` with --enrollment-token",
        503 => "the node is overloaded or unavailable",
        _ => "check --opamp-url",
    };
    Some(format!("every agent was refused, the last one with status {status}; {cause}"))
}

fn build_plan(args: SimulateAgents) -> SimulationPlan {
    SimulationPlan {
        urls: args.urls,
        agents: args.count,
        per_socket: args.per_socket,
        profile: args.profile,
        connects_per_second: args.rate,
        heartbeat: Duration::from_secs(args.heartbeat_seconds),
        in_flight: args.in_flight,
        effective_bytes: args.effective_bytes,
        resume: args.resume,
        labels: args.label,
        own_metrics: args.own_metrics.then_some(OwnMetrics {
            interval: Duration::from_secs_f64(args.export_seconds),
            items_per_second: args.traffic,
            swing: 0.0,
        }),
        seed: args.seed,
    }
}

/// Returns a callback that updates a progress bar, if standard error is a terminal.
fn progress_callback(plan: &SimulationPlan) -> ProgressCallback {
    if !std::io::stderr().is_terminal() {
        return Box::new(|_| {});
    }
    let bar = ProgressBar::new(u64::try_from(plan.socket_count()).unwrap_or(u64::MAX));
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} sockets  {msg}");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    Box::new(move |summary: &SimulationSummary| {
        bar.set_position(summary.sockets_connected);
        bar.set_message(format!(
            "{} sent, {} answered, {} applied, {} lost",
            summary.messages_sent, summary.replies, summary.offers_applied, summary.connections_lost
        ));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_its_cause() {
        let nothing = SimulationSummary::default;
        let refused = |status| SimulationSummary { last_refusal_status: Some(status), ..nothing() };
        let answered =
            |replies_refusing| SimulationSummary { connects: 1, replies: 2, replies_refusing, ..refused(503) };
        for (summary, has_token, cause) in [
            (refused(401), false, "--enrollment-token"),
            (refused(429), true, "token is not valid"),
            (refused(503), false, "overloaded"),
            (refused(404), false, "404; check --opamp-url"),
            (SimulationSummary { connects_failed: 1, ..nothing() }, false, "no agent reached"),
            (answered(2), true, "with an error"),
        ] {
            let reason = failure(&summary, has_token).unwrap();
            assert!(reason.contains(cause), "{reason}");
        }
        assert_eq!(failure(&answered(1), false), None);
    }
}
