//! `ampora-chaos`: simulates a cluster from one seed and prints a trace, or runs many seeds on all cores.

use std::io::Write;
use std::path::PathBuf;

use ampora_chaos::determinism;
use ampora_chaos::machine::IS_DETERMINISTIC;
use ampora_chaos::sweep::{self, Sweep};
use ampora_chaos::trace::Trace;
use ampora_chaos::world::World;
use anyhow::Context;
use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about = "Simulates clusters of Ampora")]
struct Args {
    #[command(subcommand)]
    what: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Run one seed and write the trace to standard output
    Run {
        /// The seed
        seed: u64,
        /// Do not write a trace
        #[arg(long)]
        quiet: bool,
        /// Log filter of the nodes, as in `RUST_LOG`. Logs go to standard error
        #[arg(long)]
        log: Option<String>,
        /// A bug to activate deliberately
        #[arg(long)]
        mutant: Option<String>,
    },
    /// Run each seed twice and check that the traces are identical
    Same {
        /// The seeds
        seeds: Vec<u64>,
    },
    /// Run many seeds, each in a process of its own
    Sweep(Sweep),
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    match args.what {
        Action::Run { seed, quiet, log, mutant } => {
            if let Some(mutant) = mutant {
                sweep::activate(&mutant)?;
            }
            let violations = run_seed(seed, quiet, log)?;
            std::process::exit(i32::from(violations > 0));
        }
        Action::Same { seeds } => {
            let mut all_identical = true;
            for seed in seeds {
                all_identical &= determinism::compare(seed, &current_program()?, &mut std::io::stdout().lock())?;
            }
            std::process::exit(i32::from(!all_identical));
        }
        Action::Sweep(options) => {
            let passed = sweep::run(&options, &current_program()?, &mut std::io::stdout().lock())?;
            std::process::exit(i32::from(!passed));
        }
    }
}

fn current_program() -> anyhow::Result<PathBuf> {
    std::env::current_exe().context("cannot find the path of this program")
}

/// Makes every panic a violation. Tokio would otherwise end only the task, and the run could pass.
fn record_panics(trace: Trace) {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        print(info);
        let location = info.location().map(ToString::to_string).unwrap_or_default();
        trace.violation("panic", format_args!("at {location}"));
    }));
}

/// Simulates one seed and prints its violations to standard error. Returns the number of violations.
fn run_seed(seed: u64, quiet: bool, log_filter: Option<String>) -> anyhow::Result<usize> {
    let bodies_dir = tempfile::tempdir()?;
    anyhow::ensure!(IS_DETERMINISTIC, "this build does not support reproducible runs: use `make chaos`");
    if let Some(filter) = log_filter {
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).without_time().init();
    }
    let trace_output: Option<Box<dyn Write + Send>> =
        if quiet { None } else { Some(Box::new(std::io::BufWriter::new(std::io::stdout()))) };
    let trace = Trace::new(trace_output);
    record_panics(trace.clone());
    World::new(seed, trace.clone(), bodies_dir.path().to_owned()).run(seed)?;
    // called only to flush the trace, because `exit` runs no destructors
    trace.summary();
    let violations = trace.violations();
    let mut stderr = std::io::stderr().lock();
    for violation in &violations {
        writeln!(stderr, "seed {seed}: {violation}")?;
    }
    Ok(violations.len())
}
