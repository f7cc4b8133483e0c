//! Checks that a seed is reproducible: two processes with the same seed must write identical traces.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::Context;

/// Runs a seed twice in parallel and compares the traces. Returns false and prints the first different lines if they
/// differ.
///
/// # Errors
/// Fails if a run cannot be started or its trace cannot be read.
pub fn compare(seed: u64, program: &Path, out: &mut impl Write) -> anyhow::Result<bool> {
    let (mut first, mut first_trace) = spawn_traced_run(seed, program)?;
    let (mut second, mut second_trace) = spawn_traced_run(seed, program)?;
    let (mut left, mut right) = (Vec::new(), Vec::new());
    let mut lines: u64 = 0;
    let mut identical = true;
    loop {
        left.clear();
        right.clear();
        first_trace.read_until(b'\n', &mut left)?;
        second_trace.read_until(b'\n', &mut right)?;
        if left != right {
            identical = false;
            writeln!(out, "seed {seed}: line {} differs", lines + 1)?;
            out.write_all(&left)?;
            out.write_all(&right)?;
            break;
        }
        if left.is_empty() {
            break;
        }
        lines += 1;
    }
    for run in [&mut first, &mut second] {
        // after a mismatch the trace is no longer read, so the process would block on a full pipe
        if !identical {
            run.kill()?;
        }
        run.wait()?;
    }
    if identical {
        writeln!(out, "seed {seed}: {lines} lines, identical in both runs")?;
    }
    Ok(identical && lines > 0)
}

fn spawn_traced_run(seed: u64, program: &Path) -> anyhow::Result<(Child, BufReader<ChildStdout>)> {
    let mut run = Command::new(program)
        .args(["run", &seed.to_string()])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot start a run")?;
    let trace = run.stdout.take().context("a run has no output")?;
    Ok((run, BufReader::new(trace)))
}
