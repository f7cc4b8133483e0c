//! `ampora-supervisor` runs the collector of a host as the stock OpAMP supervisor does, and can also upgrade it.
//!
//! `machine` makes the decisions, and `supervisor` connects it to the server, the disk and the collector.

mod client;
mod collector;
mod composition;
mod description;
mod guard;
mod link;
mod machine;
mod packages;
mod process;
mod program;
mod settings;
mod storage;
mod supervisor;

use std::io::Read as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use ampora_enroll::{EnrollArgs, Environment, OwnArgs};
use anyhow::{Context as _, ensure};
use clap::{Args, Parser};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::packages::Trust;
use crate::settings::Settings;

/// The most that `enroll` reads of the supervisor's record, which holds up to four offers.
const RECORD_BYTES_MAX: u64 = 128 << 20;

/// Runs and upgrades an OpenTelemetry Collector for Ampora.
#[derive(Debug, Parser)]
#[command(name = "ampora-supervisor", version)]
enum Command {
    /// Connect this host's collector
    #[command(after_help = "\
It gives this host a credential of its own, and writes the supervisor's file.
Running it again keeps the credential, the keys and the minimum version, and renews a certificate.

Examples:
  sudo ampora-supervisor enroll --url wss://opamp.example.com --token-file token --trust signing.pub --install
  sudo ampora-supervisor enroll --trust signing.pub --install    # takes the place of the stock supervisor
  sudo ampora-supervisor enroll --stock --install                # undoes that")]
    Enroll {
        #[command(flatten)]
        own: OwnArgs,
        #[command(flatten)]
        args: Box<EnrollArgs>,
    },
    /// Run the collector, and take its configurations and versions from the server
    Run(RunArgs),
    /// End this process group when the supervisor dies
    #[command(hide = true)]
    Guard { grace_period_ms: u64 },
}

#[derive(Debug, Args)]
struct RunArgs {
    /// The settings, in the format of the stock supervisor
    #[arg(long, value_name = "FILE", default_value = "/etc/opampsupervisor/config.yaml")]
    config: PathBuf,
    /// The public keys that may sign packages. Only root may be able to change the file
    #[arg(long, value_name = "FILE", default_value = "/etc/ampora-supervisor/trusted-keys.pem")]
    trust: PathBuf,
    /// Refuse packages below this version, and a switch from a package to an older collector of the host
    #[arg(long, value_name = "VERSION")]
    min_version: Option<semver::Version>,
    /// Run as root, which gives root to everybody who can change a configuration
    #[arg(long)]
    allow_root: bool,
    /// Use the keys even if others than root can change them
    #[arg(long, hide = true)]
    allow_writable_keys: bool,
}

#[expect(clippy::print_stderr, reason = "the log may not be set up yet")]
fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Enroll { own, args } => enroll(&args, &own),
        Command::Run(args) => run(args),
        Command::Guard { grace_period_ms } => guard::run(Duration::from_millis(grace_period_ms)).map_err(Into::into),
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}

fn environment() -> Environment {
    std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())).collect()
}

fn enroll(args: &EnrollArgs, own: &OwnArgs) -> anyhow::Result<()> {
    let running = Settings::read(&args.supervisor_config, environment()).ok().and_then(|settings| {
        let file = settings::open(&settings.storage.join(storage::RECORD)).ok()?;
        let mut bytes = Vec::new();
        file.take(RECORD_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        let record: machine::Record = prost::Message::decode(&*bytes).ok()?;
        Some((machine::choice_of(&record.working?).ok()??, settings.storage))
    });
    if let Some(((choice, storage), (keys, min_version))) = running.zip(own.new_trust())
        && let Err(failure) = packages::check_trust(&storage, &choice, &Trust::new(keys, min_version))
    {
        anyhow::bail!(
            "the host runs {}, and could no longer start it, because {}: sign it with the new key, or upgrade the host, first",
            choice.package,
            failure.1
        );
    }
    Ok(ampora_enroll::run(args, Some(own), &environment())?)
}

fn run(args: RunArgs) -> anyhow::Result<()> {
    ensure!(
        args.allow_root || !rustix::process::geteuid().is_root(),
        "a configuration can read and write files as the collector's user: run as another user than root, or pass \
         --allow-root"
    );
    let settings =
        Settings::read(&args.config, environment()).with_context(|| format!("cannot use {}", args.config.display()))?;
    let filter = Targets::new().with_default(Level::WARN).with_target(env!("CARGO_CRATE_NAME"), settings.log_level);
    let format = tracing_subscriber::fmt::layer().with_ansi(false).with_target(false);
    tracing_subscriber::registry().with(format).with(filter).init();
    for key in &settings.ignored {
        tracing::warn!("ampora-supervisor ignores the setting {key}");
    }
    let trust = Trust::read(&args.trust, args.min_version, args.allow_writable_keys);
    // One thread starts all processes, so that none inherits the open files that are meant for another.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(supervisor::run(settings, trust));
    runtime.shutdown_background();
    result
}
