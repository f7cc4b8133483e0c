//! OpAMP conformance tests, which send raw bytes to a running server. Each requirement is a row of a checklist, and
//! each test proves one row.
//!
//! `docs/internals/conformance.md` lists for every row the test that proves it, or the reason why it is open. If
//! `AMPORA_REWRITE` is set, the document is updated with the results.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod agent;
mod bomb;
mod deadline;
mod document;
mod http;
mod invariants;
mod messages;
mod requester;
mod row;
mod rows;
mod server;

mod tls;
mod ws;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::ExitCode;
use std::sync::{Arc, LazyLock, Mutex};

use ampora_test_kit::Program;
use libtest_mimic::{Arguments, Trial};
use row::{Proof, Row};

/// The program under test.
static AMPORA: LazyLock<Program> = LazyLock::new(|| Program::new(env!("CARGO_BIN_EXE_ampora")));

/// Number of tests that run in parallel. It is larger than the number of cores, because the tests mostly wait for a
/// server.
const PARALLEL_TESTS: usize = 6;

/// Whether each test passed, by its name.
pub(crate) type Results = BTreeMap<&'static str, bool>;

#[expect(clippy::print_stdout, reason = "the results are printed")]
fn main() -> ExitCode {
    let mut args = Arguments::from_args();
    let rows = rows::all();
    row::check(&rows);
    let results = Arc::new(Mutex::new(Results::new()));
    let mut trials: Vec<Trial> = rows.iter().filter_map(|row| trial(row, &results)).collect();
    let extra_tests = rows::EXTRA_TESTS
        .iter()
        .chain(rows::FLOOD_TESTS)
        .chain(rows::FORGOTTEN_AGENT_TESTS)
        .chain(rows::GATEWAY_TESTS)
        .chain(rows::SHARE_TESTS)
        .chain(rows::NEW_AGENT_TESTS);
    trials.extend(extra_tests.map(|(name, run)| recording_trial(name, *run, &results)));
    args.test_threads = args.test_threads.or(Some(PARALLEL_TESTS));
    let conclusion = libtest_mimic::run(&args, trials);
    server::stop_shared();
    if args.list {
        return conclusion.exit_code();
    }
    let results = std::mem::take(&mut *results.lock().unwrap());
    print!("{}", document::table(&rows, &results));
    match document::check_or_update(&rows, &results) {
        Ok(()) => conclusion.exit_code(),
        Err(error) => {
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn trial(row: &Row, results: &Arc<Mutex<Results>>) -> Option<Trial> {
    match row.proof {
        Proof::Test { name, run } => Some(recording_trial(name, run, results)),
        Proof::Elsewhere { .. } | Proof::Open(_) => None,
    }
}

/// Wraps a test so that it records in `results` whether it passed.
fn recording_trial(name: &'static str, run: fn(), results: &Arc<Mutex<Results>>) -> Trial {
    let results = results.clone();
    Trial::test(name, move || {
        let outcome = catch_unwind(AssertUnwindSafe(run));
        results.lock().unwrap().insert(name, outcome.is_ok());
        match outcome {
            Ok(()) => Ok(()),
            Err(panic) => resume_unwind(panic),
        }
    })
}
