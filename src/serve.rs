//! `ampora serve`: loads the configuration, starts logging, runs the node, and reloads the
//! configuration on SIGHUP.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::time::Duration;

use ampora_api::Dashboard;
use ampora_base::config::{self, Config, Sources};
use ampora_base::observability::logs::{Logs, StderrInfo};
use ampora_base::process;
use ampora_cli::{CliError, Server};
use futures_util::future::LocalBoxFuture;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::node::{self, RunOutcome};
use crate::trace_export::TraceExport;

/// How long the process waits at exit for its logs to be flushed.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs nodes in this process.
#[derive(Debug)]
pub struct LocalServer {
    /// The files that a node serves at `/`.
    pub dashboard: Dashboard,
}

impl Server for LocalServer {
    fn serve(&self, sources: Sources, stderr: StderrInfo) -> Result<(), CliError> {
        serve(sources, stderr, self.dashboard)
    }

    fn run_node(
        &self,
        config: Config,
        ready: oneshot::Sender<(SocketAddr, SocketAddr)>,
    ) -> LocalBoxFuture<'_, Result<(), CliError>> {
        Box::pin(async move {
            let node = node::run(config, self.dashboard, |running, _| {
                ready.send((running.opamp_address, running.admin_address)).ok();
            });
            node.await.map(drop).map_err(|error| CliError::Node(error.into()))
        })
    }
}

fn serve(sources: Sources, stderr: StderrInfo, dashboard: Dashboard) -> Result<(), CliError> {
    process::restrict_umask();
    let mut loaded = config::load(&sources)?;
    let startup_config = loaded.config.clone();
    let logs = Logs::start(&loaded.config.log, stderr)?;
    for note in &loaded.warnings {
        tracing::warn!("configuration: {note}");
    }
    let traces = TraceExport::start(&sources.environment, loaded.config.node.name.as_deref());
    let collectors = &mut loaded.config.replay.collectors;
    if collectors.is_empty() {
        collectors.extend(ampora_replay::find_collector(&sources.environment).map(|path| path.display().to_string()));
    }
    let opamp = &mut loaded.config.opamp;
    fit_connection_limit(&mut opamp.max_connections);
    // Connections for telemetry get only the file descriptors that remain after those for agents.
    if let Some(possible) = process::raise_open_file_limit(opamp.max_connections + opamp.max_telemetry_connections) {
        opamp.max_telemetry_connections = u32::try_from(possible).unwrap_or(0).saturating_sub(opamp.max_connections);
        tracing::debug!(
            "the open-file limit lowers opamp.max_telemetry_connections to {}",
            opamp.max_telemetry_connections
        );
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(CliError::Runtime)?;
    let outcome = runtime.block_on(async {
        tokio::select! {
            outcome = node::run(loaded.config, dashboard, node::banner::print) => outcome,
            never = reload_on_sighup(&sources, &startup_config, &logs) => match never {},
        }
    });
    if let Some(traces) = traces {
        traces.stop();
    }
    logs.flush(LOG_FLUSH_TIMEOUT);
    match outcome.map_err(|error| CliError::Node(error.with_remedy().into()))? {
        RunOutcome::Stopped => Ok(()),
        RunOutcome::Restart => Err(CliError::Restart(reexec(runtime))),
    }
}

/// Raises the open-file limit to fit `max_connections`, or lowers `max_connections` if that fails.
///
/// Excess agents are then told to retry before the process runs out of file descriptors. Lowering the value causes a
/// warning only if the configured value is not the default, or the new value is very low.
fn fit_connection_limit(max_connections: &mut u32) {
    let configured = *max_connections;
    let Some(possible) = process::raise_open_file_limit(configured) else {
        return;
    };
    *max_connections = u32::try_from(possible).unwrap_or(configured).max(1);
    let text = "the system allows this process fewer open files than `opamp.max_connections` needs; raise the limit \
                with `ulimit -n`, or LimitNOFILE in a systemd unit";
    if configured == Config::default().opamp.max_connections && possible >= LOW_CONNECTION_LIMIT {
        tracing::debug!(configured, possible, "{text}");
    } else {
        tracing::warn!(configured, possible, "{text}");
    }
}

/// A connection limit below this causes a warning even with the default configuration.
const LOW_CONNECTION_LIMIT: u64 = 10_000;

/// Re-executes the program with the same arguments and process ID, so that a service manager sees
/// no exit. Returns only on failure.
fn reexec(runtime: tokio::runtime::Runtime) -> std::io::Error {
    // Let running tasks finish before `exec` destroys their threads.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(error) => return error,
    };
    let mut command = std::process::Command::new(program);
    command.args(std::env::args_os().skip(1)).exec()
}

/// How long tasks may take to finish before the program is re-executed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Reloads the configuration on each SIGHUP. Applies the log level and warns about changes that
/// need a restart. An invalid configuration changes nothing.
async fn reload_on_sighup(sources: &Sources, startup_config: &Config, logs: &Logs) -> std::convert::Infallible {
    let mut hangups = match signal(SignalKind::hangup()) {
        Ok(hangups) => hangups,
        Err(error) => {
            tracing::error!("cannot listen for SIGHUP: {error}");
            return std::future::pending().await;
        }
    };
    while hangups.recv().await.is_some() {
        let config = match config::load(sources) {
            Ok(loaded) => loaded.config,
            Err(error) => {
                tracing::error!("keeping the current configuration: {error}");
                continue;
            }
        };
        if let Err(error) = logs.set_level(&config.log.level) {
            tracing::error!("keeping the current log level: {error}");
            continue;
        }
        tracing::info!(log.level = config.log.level, "configuration reloaded");
        for key in keys_needing_restart(startup_config, &config) {
            tracing::warn!("`{key}` was changed and takes effect with a restart");
        }
    }
    std::future::pending().await
}

/// Returns the keys that differ and cannot be changed while the node runs.
fn keys_needing_restart(before: &Config, after: &Config) -> Vec<&'static str> {
    config::keys()
        .filter(|key| key.name != "log.level" && key.display(before) != key.display(after))
        .map(|key| key.name.as_str())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reload_names_the_keys_that_need_a_restart() {
        let before = Config::default();
        let mut after = before.clone();
        after.log.level = "debug".to_owned();
        assert!(keys_needing_restart(&before, &after).is_empty());
        after.opamp.max_connections = 1;
        after.node.drain = Duration::ZERO;
        assert_eq!(keys_needing_restart(&before, &after), ["node.drain_seconds", "opamp.max_connections"]);
    }
}
