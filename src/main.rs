//! The `ampora` binary: passes arguments, environment, host name and terminal properties to the
//! command line. No other module reads the environment; only the library that exports traces does.

use std::{
    collections::BTreeMap,
    io::{IsTerminal, Write},
    process::ExitCode,
};

use ampora::serve::LocalServer;
use ampora_api::Dashboard;
use ampora_base::observability::logs::StderrInfo;
use ampora_cli::{ProcessContext, args};

/// Replaces the glibc allocator, which retains the pages of large messages after they are freed.
///
/// With glibc, each agent that has ever sent a message of 256 KiB costs 200 kB.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().collect();
    if let Some(error) = ampora_replay::sandbox::launch_if_asked(&arguments) {
        let _ = writeln!(std::io::stderr(), "{error}");
        return ExitCode::FAILURE;
    }
    if matches!(&arguments[..], [_, flag] if flag == ampora_replay::worker::FLAG) {
        return ampora_replay::worker::run().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    // Tests of rolling upgrades make this build act as the next version. No released build has debug assertions.
    if cfg!(debug_assertions) && std::env::var_os("TEST_AS_NEXT_AMPORA").is_some() {
        ampora_fleet::state::Feature::enable_test_level();
    }
    if cfg!(debug_assertions) && std::env::var_os("TEST_PANICS").is_some() {
        ampora::node::test_panics::enable();
    }
    let server = LocalServer { dashboard: Dashboard(ampora_dashboard::FILES) };
    let Err(error) = ampora_cli::run(args::parse(arguments), &process_context(), &server) else {
        return ExitCode::SUCCESS;
    };
    let code = error.exit_code();
    // A failure to write to standard error cannot be reported.
    let _ = writeln!(std::io::stderr(), "{:#}", anyhow::Error::from(error));
    code
}

fn process_context() -> ProcessContext {
    // Variables whose name is not UTF-8 are skipped, because Ampora reads no such variable. Values are converted
    // lossily, so that a variable with a non-UTF-8 value does not appear to be unset.
    let environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value)))
        .map(|(name, value)| (name, value.to_string_lossy().into_owned()))
        .collect();
    let is_terminal = std::io::stderr().is_terminal();
    let allows_color = environment.get("NO_COLOR").is_none_or(String::is_empty);
    ProcessContext {
        environment,
        host_name: host_name(),
        stderr: StderrInfo { is_terminal, allows_color },
        is_input_terminal: std::io::stdin().is_terminal(),
        is_output_terminal: std::io::stdout().is_terminal(),
    }
}

fn host_name() -> Option<String> {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    Some(name.trim().to_owned()).filter(|name| !name.is_empty())
}
