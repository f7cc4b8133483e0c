//! `field`: tests real nodes in network namespaces with thousands of agents and network partitions, and prints the
//! results as a table.
//!
//! The program re-executes itself twice: first in new namespaces, where it creates the network, and then in the
//! namespace of the agents, where it runs the tests. The namespaces disappear with the process, however it ends.

mod crowds;
mod dispatches;
mod lab;
mod latency;
mod node;
mod operator;
mod regions;
mod report;
mod steps;
mod testbed;
mod wait;
mod watch;

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, bail, ensure};
use clap::{Parser, ValueEnum};
use report::Report;
use testbed::Testbed;
use tokio::signal::unix::{SignalKind, signal};

/// Number of nodes in the test network.
const NODES: u64 = 8;

/// Tests real nodes in network namespaces. Requires root, `ip`, `nft` and `unshare`, and a release build of `ampora`
/// in the same directory.
#[derive(Clone, Debug, Parser)]
struct Arguments {
    /// The tests to run
    #[arg(value_enum, default_value_t)]
    suite: Suite,
    /// Number of agents over all nodes
    #[arg(long, default_value_t = 10_000)]
    agents: usize,
    /// New connections per second
    #[arg(long, default_value_t = 2000)]
    rate: u32,
    /// The current stage of the program
    #[arg(long, hide = true, value_enum, default_value_t)]
    stage: Stage,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Suite {
    /// Failures within one cluster
    #[default]
    Cluster,
    /// Failures between three regions
    Regions,
    /// Lists over five regions
    Paging,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Stage {
    #[default]
    Outside,
    Lay,
    Run,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    match arguments.stage {
        Stage::Outside => {
            check_requirements()?;
            let wrapper_args = "--net --mount --pid --fork --kill-child --mount-proc --";
            exec_stage("unshare", wrapper_args, &arguments, "lay")
        }
        Stage::Lay => {
            lab::create(NODES)?;
            let wrapper_args = format!("netns exec {}", lab::AGENTS);
            exec_stage("ip", &wrapper_args, &arguments, "run")
        }
        Stage::Run => {
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
            runtime.block_on(run(arguments))
        }
    }
}

/// Checks the requirements before anything is started.
fn check_requirements() -> anyhow::Result<()> {
    let is_root = fs::metadata("/proc/self")?.uid() == 0;
    ensure!(is_root, "creating network namespaces requires root");
    for (program, version_flag) in [("ip", "-V"), ("nft", "-v"), ("unshare", "-V")] {
        lab::run(program, &[version_flag])?;
    }
    let program = std::env::current_exe()?.with_file_name("ampora");
    let is_built = program.try_exists()?;
    ensure!(is_built, "{} is not built", program.display());
    Ok(())
}

/// Replaces this process with the wrapper `program`, which runs this executable again in the given `stage`.
fn exec_stage(program: &str, wrapper_args: &str, arguments: &Arguments, stage: &str) -> anyhow::Result<()> {
    let error = Command::new(program)
        .args(wrapper_args.split(' '))
        .arg(std::env::current_exe()?)
        .args(arguments.suite.to_possible_value().iter().map(|suite| suite.get_name()))
        .args(["--agents", &arguments.agents.to_string()])
        .args(["--rate", &arguments.rate.to_string()])
        .args(["--stage", stage])
        .exec();
    Err(error).with_context(|| format!("cannot start `{program}`"))
}

/// Creates the data directory of the nodes and returns it with a lock that excludes other runs. The directory is next
/// to the build output, because the test needs a real disk.
fn create_home() -> anyhow::Result<(PathBuf, File)> {
    let program = std::env::current_exe()?;
    let home = program.with_file_name("field-nodes");
    let lock = File::create(program.with_file_name("field.lock"))?;
    lock.try_lock().context("another run is in progress")?;
    // remove the data of a run that was killed
    if home.try_exists()? {
        fs::remove_dir_all(&home)?;
    }
    fs::create_dir_all(&home)?;
    Ok((home, lock))
}

async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let (home, _lock) = create_home()?;
    // the first process of a PID namespace receives only signals for which it has a handler
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let run_suite = async {
        let mut report = Report::default();
        let result = match arguments.suite {
            Suite::Cluster => {
                let mut testbed = Testbed::start_cluster(arguments, home.clone()).await?;
                let result = steps::run_all(&mut testbed).await;
                report = testbed.report;
                result
            }
            Suite::Regions => regions::independence(&home, &mut report).await,
            Suite::Paging => regions::merged_pages(&home, &arguments, &mut report).await,
        };
        report.print()?;
        result?;
        Ok(report.violations())
    };
    let violations: anyhow::Result<usize> = tokio::select! {
        violations = run_suite => violations,
        _ = interrupt.recv() => Err(anyhow::anyhow!("interrupted")),
        _ = terminate.recv() => Err(anyhow::anyhow!("terminated")),
    };
    if matches!(violations, Ok(0)) {
        fs::remove_dir_all(&home)?;
        return Ok(());
    }
    report::note(&format!("the data of the nodes is in {}", home.display()));
    match violations? {
        0 => Ok(()),
        violations => bail!("{violations} required results were not reached"),
    }
}
