//! Says in one line why a gate stopped a release. The whole error is listed beside the reason.

use ampora_raft::records::Gate;
use ampora_view::redact;

use crate::resources::agents::failure::EXITED_MARKER;

/// The maximum number of characters of an error that a reason quotes.
const QUOTED_CHARS_MAX: usize = 160;

/// Redacts the stored reason of a rollout or a quarantine. If a gate has counted agents, says what happened to them.
pub(crate) fn reason_text(gate: Option<Gate>, stored: &str) -> String {
    let stored = redact::text(stored);
    let Some((gate, (agents, error))) = gate.zip(stored.split_once(" failed: ")) else {
        return stored.into_owned();
    };
    let problem = match gate {
        Gate::Failed => "failed",
        Gate::Unhealthy => "became unhealthy for too long or too often",
        Gate::Disconnected => return format!("{agents} disconnected and did not return"),
        Gate::Data => return stored.into_owned(),
    };
    // The failure of an agent that gave no reason is recorded under the name of its gate.
    if error == gate.as_str() { format!("{agents} {problem}") } else { format!("{agents} {problem}: {}", gist(error)) }
}

/// Reduces an error to one line. A supervisor appends its collector's log to the report of a crash. The last line of
/// that log is the cause, unless it is an ordinary record, as after `kill -9`.
fn gist(error: &str) -> String {
    let error = error.trim();
    let crash = error.split_once('\n').filter(|(first, _)| first.contains(EXITED_MARKER));
    let cause = crash.map(|(first, log)| log.lines().next_back().filter(|last| !last.ends_with('}')).unwrap_or(first));
    let line = cause.unwrap_or(error).split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_one_line_that_names_the_problem() {
        let crash =
            "Agent exited unexpectedly\nCollector log tail:\nError: decoding failed: \n\ninvalid keys: timeuot\n";
        let killed = "PID=7 exited unexpectedly\n[... cut ...]\n{\"msg\":\"Everything is ready\"}";
        let unhealthy = "2 agents became unhealthy for too long or too often";
        for (gate, error, expected) in [
            (Gate::Failed, crash, "2 agents failed: invalid keys: timeuot"),
            (Gate::Failed, "refused:\n  password=hunter22", "2 agents failed: refused: password=[REDACTED]"),
            (Gate::Failed, &"é".repeat(161), &format!("2 agents failed: {}…", "é".repeat(160))),
            (Gate::Unhealthy, killed, &format!("{unhealthy}: PID=7 exited unexpectedly")),
            (Gate::Unhealthy, "unhealthy", unhealthy),
            (Gate::Disconnected, "the agent disconnected", "2 agents disconnected and did not return"),
        ] {
            assert_eq!(reason_text(Some(gate), &format!("2 agents failed: {error}")), expected);
        }
        assert_eq!(reason_text(Some(Gate::Unhealthy), "rolled back by ada"), "rolled back by ada");
    }
}
