//! Runs one part of the hot path in a process, so that its instructions can be counted: `hotpath session|apply
//! prepare|run`.
//!
//! `prepare` and `run` make the same preparations, but only `run` executes the workload. The difference between their
//! instruction counts is therefore the cost of the workload.

use std::hint::black_box;
use std::process::ExitCode;

use ampora_hotpath::apply::Reports;
use ampora_hotpath::session::Heartbeats;

const HEARTBEATS: u64 = 10_000;
const BATCHES: u64 = 1_000;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (workload, repetitions) = match arguments[..] {
        [workload, "prepare"] => (workload, 0),
        [workload, "run"] => (workload, 1),
        _ => return ExitCode::from(2),
    };
    let result = match workload {
        "session" => Heartbeats::new(HEARTBEATS).run(repetitions * HEARTBEATS),
        "apply" => Reports::new(BATCHES).run(repetitions * BATCHES),
        _ => return ExitCode::from(2),
    };
    black_box(result);
    ExitCode::SUCCESS
}
