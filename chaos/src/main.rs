//! `ampora-chaos`: simulates a cluster from one seed and prints a trace, or runs many seeds on all cores.

use std::io::Write;
use std::path::PathBuf;

use ampora_chaos::machine::REPEATS;
use ampora_chaos::same;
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
        Action::Run {
            seed,
            quiet,
            log,
            mutant,
        } => {
            if let Some(mutant) = mutant {
                sweep::activate(&mutant)?;
            }
            let violations = run(seed, quiet, log)?;
            std::process::exit(i32::from(violations > 0));
        }
        Action::Same { seeds } => {
            let mut all = true;
            for seed in seeds {
                all &= same::compare(seed, &program()?, &mut std::io::stdout().lock())?;
            }
            std::process::exit(i32::from(!all));
        }
        Action::Sweep(plan) => {
            let clean = sweep::run(&plan, &program()?, &mut std::io::stdout().lock())?;
            std::process::exit(i32::from(!clean));
        }
    }
}

fn program() -> anyhow::Result<PathBuf> {
    std::env::current_exe().context("cannot find the path of this program")
}

fn run(seed: u64, quiet: bool, log: Option<String>) -> anyhow::Result<usize> {
    let bodies = tempfile::tempdir()?;
    anyhow::ensure!(
        REPEATS,
        "this build does not support reproducible runs: use `make chaos`"
    );
    if let Some(filter) = log {
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_writer(std::io::stderr)
            .without_time()
            .init();
    }
    let trace: Option<Box<dyn Write + Send>> = if quiet {
        None
    } else {
        Some(Box::new(std::io::BufWriter::new(std::io::stdout())))
    };
    let trace = Trace::new(trace);
    World::new(seed, trace.clone(), bodies.path().to_owned()).run(seed)?;
    trace.summary();
    let violations = trace.violations();
    let mut out = std::io::stderr().lock();
    for violation in &violations {
        writeln!(out, "seed {seed}: {violation}")?;
    }
    Ok(violations.len())
}
