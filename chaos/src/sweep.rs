//! Runs the simulation with many seeds, in parallel on all cores.
//!
//! Each run has a process of its own, because thread-local state would affect later runs.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use ampora_fleet::mutants::Mutant;
use anyhow::Context;
use clap::Args;
use strum::VariantArray;

use crate::mutants;

/// Number of seeds that are tried for each mutant. At least one of them must detect it.
const SEEDS_PER_MUTANT: u64 = 40;

/// Options of a sweep.
#[derive(Args, Clone, Copy, Debug)]
pub struct Sweep {
    /// Number of seeds
    #[arg(long, default_value_t = 200)]
    pub seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    pub first: u64,
    /// Also check that mutants are found
    #[arg(long)]
    pub mutants: bool,
}

/// Activates a mutant in this process.
///
/// # Errors
/// Fails if there is no bug with this name, or if the program was built without mutants.
pub fn activate(name: &str) -> anyhow::Result<()> {
    let mutant: Mutant = name.parse().ok().with_context(|| format!("there is no bug {name}"))?;
    #[cfg(feature = "mutants")]
    {
        ampora_fleet::mutants::activate(mutant);
        Ok(())
    }
    #[cfg(not(feature = "mutants"))]
    anyhow::bail!("{mutant:?} is not part of this program: build it with the feature `mutants`")
}

/// Runs all seeds. Returns whether there was no violation and every mutant was found.
///
/// # Errors
/// Fails if a run cannot be started.
pub fn run(plan: &Sweep, program: &Path, out: &mut impl Write) -> anyhow::Result<bool> {
    let mut violations: u64 = 0;
    let seeds: Vec<u64> = (plan.first..plan.first + plan.seeds).collect();
    run_on_all_cores(program, &seeds, None, |seed, found| {
        if let Some(text) = found {
            violations += 1;
            write!(out, "{text}")?;
            writeln!(out, "reproduce it with: make chaos SEED={seed}")?;
        }
        Ok(true)
    })?;
    let mut found: usize = 0;
    let is_selected = |mutant: &Mutant| plan.mutants && !mutants::expected(*mutant).is_empty();
    let selected_mutants: Vec<_> = Mutant::VARIANTS.iter().copied().filter(is_selected).collect();
    for mutant in &selected_mutants {
        let name = &mutant.to_string();
        let seeds: Vec<u64> = (1..=SEEDS_PER_MUTANT).collect();
        let mut found_by = None;
        run_on_all_cores(program, &seeds, Some(name), |_, text| {
            // a bug may also violate other invariants, but that does not prove that the expected check works
            found_by = text.and_then(|text| mutants::detection(*mutant, &text).map(str::to_owned));
            Ok(found_by.is_none())
        })?;
        match found_by {
            Some(violation) => {
                found += 1;
                writeln!(out, "mutant {name}: found by {violation}")?;
            }
            None => {
                let expected = mutants::expected(*mutant).join(" or ");
                writeln!(out, "mutant {name}: not found by {expected} in {SEEDS_PER_MUTANT} seeds")?;
            }
        }
    }
    writeln!(out, "seeds={} violations={violations} mutants={found}/{}", plan.seeds, selected_mutants.len())?;
    Ok(violations == 0 && found == selected_mutants.len())
}

/// Calls `on_result` with the result of every run, in the order of the seeds, until it returns false.
fn run_on_all_cores(
    program: &Path,
    seeds: &[u64],
    mutant: Option<&str>,
    mut on_result: impl FnMut(u64, Option<String>) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut running: std::collections::VecDeque<(u64, Child)> = Default::default();
    let mut remaining_seeds = seeds.iter();
    let mut keep_running = true;
    loop {
        while keep_running && running.len() < cores {
            let Some(seed) = remaining_seeds.next() else {
                break;
            };
            let mut command = Command::new(program);
            command.args(["run", "--quiet", &seed.to_string()]);
            if let Some(mutant) = mutant {
                command.args(["--mutant", mutant]);
            }
            let child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().context("cannot start a run")?;
            running.push_back((*seed, child));
        }
        let Some((seed, child)) = running.pop_front() else {
            return Ok(());
        };
        let output = child.wait_with_output()?;
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        let found = (!output.status.success()).then(|| format!("{text}seed {seed}: {}\n", output.status));
        if keep_running {
            keep_running = on_result(seed, found)?;
        }
    }
}
