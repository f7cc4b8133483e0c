//! `ampora demo`: runs a node with a simulated fleet in a temporary directory, and opens its dashboard.

mod cast;
mod fleet;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ampora_base::config::{self, Config, Sources};
use ampora_base::observability::logs::Logs;
use ampora_base::process::restrict_umask;
use clap::Args;
use tokio::sync::oneshot;

use super::dashboard::{self, OpenArgs};
use super::http::Client;
use super::output::print_note;
use super::{CommandContext, connect, output_settings};
use crate::args::ConnectionArgs;
use crate::{CliError, ProcessContext, Server};

/// The configuration of the demo node, in the syntax of `--set`.
const SETTINGS: [&str; 6] = [
    "opamp.listen=127.0.0.1:0",
    "admin.listen=127.0.0.1:0",
    "peer.listen=127.0.0.1:0",
    "node.drain_seconds=2",
    "log.level=error",
    // With this long timeout, the rollout to `staging` stays open, and shows the agents that crash.
    "rollout.confirm_timeout_seconds=86400",
];

/// The arguments of `ampora demo`.
#[derive(Debug, Clone, Copy, Args)]
pub struct DemoArgs {
    #[command(flatten)]
    open: OpenArgs,
    /// The time before the rollout that loses data; some minutes give the charts a past
    #[arg(long, value_name = "N", default_value_t = 0)]
    calm_seconds: u32,
}

/// Runs the demo until Ctrl-C. It ignores the settings in files and the environment, so it cannot change a real node.
pub(crate) fn demo(args: DemoArgs, process: &ProcessContext, server: &dyn Server) -> Result<(), CliError> {
    restrict_umask();
    let directory = tempfile::TempDir::with_prefix("ampora-demo-").map_err(CliError::Simulate)?;
    let sources = Sources {
        set: SETTINGS.map(str::to_owned).into(),
        data_dir: Some(directory.path().to_owned()),
        host_name: Some("demo".to_owned()),
        ..Sources::default()
    };
    let mut config = config::load(&sources)?.config;
    let collector = ampora_replay::find_collector(&process.environment);
    config.replay.collectors.extend(collector.map(|path| path.display().to_string()));
    let _logs = Logs::start(&config.log, process.stderr)?;
    print_note("Starting a node with simulated agents…");
    if config.replay.collectors.is_empty() {
        print_note("To replay samples, put `otelcol-contrib` on the PATH and start the demo again.");
    }
    let (address_sender, address_receiver) = oneshot::channel();
    let node_task = server.run_node(config, address_sender);
    let fleet_task = async {
        match address_receiver.await {
            Ok((opamp, admin)) => run_fleet(opamp, admin, directory.path(), args, process).await,
            // The node did not start. `node_task` returns the error.
            Err(_) => std::future::pending().await,
        }
    };
    let runtime = tokio::runtime::Runtime::new().map_err(CliError::Runtime)?;
    runtime.block_on(async {
        tokio::select! {
            outcome = node_task => outcome,
            Err(error) = fleet_task => Err(error),
        }
    })
}

/// Creates the fleet, prints the login link, and keeps the agents running.
async fn run_fleet(
    opamp: SocketAddr,
    admin: SocketAddr,
    directory: &Path,
    args: DemoArgs,
    process: &ProcessContext,
) -> Result<Infallible, CliError> {
    let token =
        std::fs::read_to_string(ampora_base::config::admin_token_path(directory)).map_err(CliError::Simulate)?;
    let mut connection = ConnectionArgs::default();
    connection.client.url = Some(format!("http://{admin}"));
    connection.client.token = Some(token.trim().to_owned());
    let context = CommandContext {
        output: output_settings(&connection, process),
        client: Client::new(connect::find(connection, process)?)?,
    };
    let endpoint = format!("ws://{opamp}{}", Config::default().opamp.path);
    let mut agents = fleet::create(&context.client, &endpoint).await?;
    print_note(&format!(
        "\n\
         agents connect to  {endpoint}\n\
         command line       ampora status --data-dir {directory}\n\
         what happened      ampora timeline --data-dir {directory}\n\
         revisions          ampora rollouts history payments --data-dir {directory}\n\
         samples            ampora samples list --data-dir {directory}\n\
         volume             ampora flow --by service --data-dir {directory}\n\
         another link       ampora dashboard --data-dir {directory}\n\
         \n\
         A revision of the group `payments` will lose logs, and the data gate will pause its rollout.\n\
         In about two minutes, the group `warehouse` will fall silent.\n\
         Ctrl-C stops the demo and removes its data. The dashboard:\n",
        directory = directory.display()
    ));
    dashboard::run(&context, args.open).await?;
    // By now the user may have changed the fleet, which is no reason to stop the demo.
    if let Err(error) = fleet::take_sample(&context.client).await {
        print_note(&format!("The sample of `payments` was not taken: {error}"));
    }
    let loss = fleet::lose_data(&context.client, Duration::from_secs(args.calm_seconds.into()));
    if let (Err(error), ()) = tokio::join!(loss, fleet::fall_silent(&mut agents)) {
        print_note(&format!("The rollout for `payments` did not start: {error}"));
    }
    std::future::pending().await
}
