//! Talks to systemd, and watches the processes of a service.

use std::fs;
use std::process::Command;
use std::time::Duration;

use super::EnrollError;

/// The interval at which a starting service is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The number of consecutive polls for which a process must stay alive to count as started.
const POLLS_UNTIL_STABLE: u32 = 12;

/// The number of polls after which a service has failed to start. Together they take longer than the supervisor's
/// `bootstrap_timeout`.
const POLLS_MAX: u32 = 160;

/// Runs `systemctl`, and returns its output.
pub(super) fn query(arguments: &[&str]) -> Result<String, EnrollError> {
    let failed = |reason: &str| EnrollError::Host(format!("`systemctl {}` has failed: {reason}", arguments.join(" ")));
    let output = Command::new("systemctl").args(arguments).output().map_err(|error| failed(&error.to_string()))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(failed(String::from_utf8_lossy(&output.stderr).trim()))
    }
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<(), EnrollError> {
    query(arguments).map(drop)
}

/// Returns the name and the main process of each running service that matches a pattern.
pub(super) fn running(pattern: &str) -> Result<Vec<(String, u32)>, EnrollError> {
    let service = |block: &str| {
        let value = |key: &str| block.lines().find_map(|line| line.strip_prefix(key));
        Some((value("Id=")?.to_owned(), value("MainPID=")?.parse::<u32>().ok().filter(|pid| *pid != 0)?))
    };
    Ok(query(&["show", "--property=Id,MainPID", "--", pattern])?.split("\n\n").filter_map(service).collect())
}

/// Returns whether a service that has just started keeps running. While `needs_child` returns `true`, a child process
/// (the collector) has to keep running too.
///
/// For systemd, a service has started as soon as its program is executed.
#[expect(clippy::disallowed_methods, reason = "the command has nothing else to do")]
pub(super) fn keeps_running(service: &str, needs_child: impl Fn() -> bool) -> Result<bool, EnrollError> {
    let Some((_, main)) = running(service)?.pop() else { return Ok(false) };
    let mut last = None;
    let mut steady = 0;
    for _ in 0..POLLS_MAX {
        std::thread::sleep(POLL_INTERVAL);
        if running(service)?.pop().is_none_or(|(_, pid)| pid != main) {
            break;
        }
        let watched = if needs_child() { child_of(main) } else { Some(main) };
        steady = if watched.is_some() && watched == last { steady + 1 } else { 0 };
        if steady == POLLS_UNTIL_STABLE {
            return Ok(true);
        }
        last = watched;
    }
    Ok(false)
}

/// Returns whether a condition comes true in the time that a service gets to start.
#[expect(clippy::disallowed_methods, reason = "the command has nothing else to do")]
pub(super) fn comes_true(condition: impl Fn() -> bool) -> bool {
    for _ in 0..POLLS_MAX {
        if condition() {
            return true;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    false
}

pub(super) fn child_of(parent: u32) -> Option<u32> {
    let line = format!("\nPPid:\t{parent}\n");
    let mut pids = fs::read_dir("/proc").ok()?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    pids.find(|pid: &u32| fs::read_to_string(format!("/proc/{pid}/status")).is_ok_and(|status| status.contains(&line)))
}

/// Quotes a word for a unit.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%"))
}
