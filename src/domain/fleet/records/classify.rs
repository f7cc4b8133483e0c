//! Classifies the status and error texts that supervisors, collectors and the Kubernetes operator's bridge report.
//!
//! The node that receives a report classifies its texts, and the class is replicated with them. All other code reads
//! only the class, so recognizing a new text does not require a higher feature level.

use std::sync::Arc;

use ampora_packaging::Fault;
use ampora_text::CUT;
use serde::{Deserialize, Serialize};

/// The statuses of a collector that starts or stops. A supervisor reports none before its collector runs.
const TRANSIENT_STATUSES: [&str; 4] = ["", "StatusStarting", "StatusStopping", "StatusStopped"];

/// The statuses through which the components of a collector pass during a restart.
const RESTART_STATUSES: [&str; 4] = ["StatusStopping", "StatusStopped", "StatusNone", "StatusStarting"];

/// The statuses of a running collector and its components.
const LASTING_STATUSES: [&str; 4] = ["StatusOK", "StatusRecoverableError", "StatusPermanentError", "StatusFatalError"];

/// The error that a supervisor reports when it shuts down.
pub const SHUTDOWN_ERROR: &str = "Supervisor is shutdown";

/// Part of a supervisor's error when its collector has exited.
const EXITED_PHRASE: &str = "exited unexpectedly";

/// The phrases by which an error states a fact.
const PHRASES: [(&str, ErrorFact); 5] = [
    (EXITED_PHRASE, ErrorFact::Exited),
    ("exit code=-1", ErrorFact::KilledBySignal),
    ("apply timeout exceeded", ErrorFact::TimedOut),
    ("Collector log tail:", ErrorFact::IncludesLog),
    (CUT, ErrorFact::Shortened),
];

/// Something that an agent's error says. The discriminants are stored as bit positions, and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorFact {
    /// The collector has exited.
    Exited = 0,
    /// A signal has ended the collector.
    KilledBySignal = 1,
    /// The collector did not become healthy in time.
    TimedOut = 2,
    /// The end of the collector's log follows.
    IncludesLog = 3,
    /// The server has left out the middle of the error.
    Shortened = 4,
    /// The first line reports an exit, and the log that follows names no cause.
    CauseInFirstLine = 5,
    /// The first line reports an exit, and the last line of the log that follows is its cause.
    CauseInLastLine = 6,
}

/// What an error states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorClass {
    /// One bit for each [`ErrorFact`].
    facts: u8,
    fault: Option<Fault>,
}

impl ErrorClass {
    /// Classifies an error.
    pub fn of(error: &str) -> Self {
        if error.is_empty() {
            return Self::default();
        }
        let stated = PHRASES.into_iter().filter(|(phrase, _)| error.contains(*phrase)).map(|(_, fact)| fact);
        let facts = stated.chain(locate_cause(error)).fold(0_u8, |bits, fact| bits | (1 << (fact as u8)));
        let fault = error.split_once(": ").and_then(|(code, _)| code.parse::<Fault>().ok());
        Self { facts, fault }
    }

    /// Returns `true` if the error states this fact.
    pub fn has(self, fact: ErrorFact) -> bool {
        self.facts & (1 << (fact as u8)) != 0
    }

    /// Returns the fault of the host, if `ampora-supervisor` has written the error with [`Fault::message`].
    pub fn fault(self) -> Option<Fault> {
        self.fault
    }
}

/// Finds the line that explains a crash, to whose report a supervisor has appended its collector's log. The last line
/// of that log is the cause, unless it is an ordinary log line (one that ends with JSON fields), as after `kill -9`.
fn locate_cause(error: &str) -> Option<ErrorFact> {
    let (first_line, log) = error.trim().split_once('\n')?;
    if !first_line.contains(EXITED_PHRASE) {
        return None;
    }
    Some(if log.ends_with('}') { ErrorFact::CauseInFirstLine } else { ErrorFact::CauseInLastLine })
}

/// A stored error, with the class that it got on arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClassifiedError<'a> {
    pub text: &'a Arc<str>,
    pub class: ErrorClass,
}

impl<'a> ClassifiedError<'a> {
    /// Returns the text without the code of its fault.
    pub fn detail(self) -> &'a str {
        let text: &'a str = self.text;
        let detail = self.class.fault.and_then(|fault| text.strip_prefix(fault.message("").as_str()));
        detail.unwrap_or(text)
    }

    /// Returns the line that explains a crash; `None` unless the error reports one and includes a log.
    pub fn crash_cause(self) -> Option<&'a str> {
        let text: &'a str = self.text;
        let mut lines = text.trim().lines();
        if self.class.has(ErrorFact::CauseInLastLine) {
            lines.next_back()
        } else if self.class.has(ErrorFact::CauseInFirstLine) {
            lines.next()
        } else {
            None
        }
    }

    /// Describes a crash in one line that begins with its [cause](Self::crash_cause).
    pub fn crash_summary(self) -> Option<String> {
        let cause = self.crash_cause()?;
        let first_line = self.text.trim().lines().next()?;
        Some(if cause == first_line { cause.to_owned() } else { format!("{cause} ({first_line})") })
    }
}

/// The classification of a health report's status and error. It must fit into two bytes of an agent's record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthClass {
    /// The texts are empty, or those of an agent that starts or stops without an error.
    #[default]
    Transient,
    /// The status counts pods. Holds the number of those that are ready, or 255 if there are more.
    ReadyPods(u8),
    /// Any other texts, with the class of the error.
    Other(ErrorClass),
}

impl HealthClass {
    /// Classifies the texts of a health report.
    pub fn of(status: &str, last_error: &str) -> Self {
        if let Some((ready, _)) = parse_pod_counts(status) {
            Self::ReadyPods(u8::try_from(ready).unwrap_or(u8::MAX))
        } else if TRANSIENT_STATUSES.contains(&status) && ["", SHUTDOWN_ERROR].contains(&last_error) {
            Self::Transient
        } else {
            Self::Other(ErrorClass::of(last_error))
        }
    }

    /// Returns `true` if a status or an error is one of the fixed texts that decide the class.
    pub fn is_keyword(text: &str) -> bool {
        TRANSIENT_STATUSES.contains(&text)
            || LASTING_STATUSES.contains(&text)
            || text == SHUTDOWN_ERROR
            || parse_pod_counts(text).is_some()
    }
}

/// Returns `true` if the status of a component says that it is stopping, stopped or starting.
pub fn is_restart_status(status: &str) -> bool {
    RESTART_STATUSES.contains(&status)
}

/// Returns the numbers of ready and of desired pods in a status that a bridge reports as `READY/DESIRED`.
pub fn parse_pod_counts(status: &str) -> Option<(u32, u32)> {
    let (ready, desired) = status.split_once('/')?;
    ready.parse().ok().zip(desired.parse().ok())
}

/// Returns `true` if the status of a component is one of the errors.
pub fn is_error_status(status: &str) -> bool {
    status.contains("Error")
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXIT: &str = "Agent exited unexpectedly with exit code 1 while applying configuration";

    fn summary_of(error: &str) -> Option<String> {
        ClassifiedError { text: &Arc::from(error), class: ErrorClass::of(error) }.crash_summary()
    }

    #[test]
    fn an_error_can_state_several_facts() {
        let crash = ErrorClass::of("Agent process PID=7 exited unexpectedly, exit code=-1.");
        assert!(crash.has(ErrorFact::Exited) && crash.has(ErrorFact::KilledBySignal));
        assert!(!crash.has(ErrorFact::TimedOut));
        let timeout = ErrorClass::of(&format!("Config apply timeout exceeded\nCollector log tail:\n{CUT}"));
        assert_eq!(timeout.facts, 0b1_1100, "stored classes depend on these bits");
        assert_eq!(ErrorClass::of("exited unexpectedly\n{}").facts, 0b10_0001);
        assert_eq!(ErrorClass::of("exited unexpectedly\nno route").facts, 0b100_0001);
        assert_eq!(ErrorClass::of("unknown setting"), ErrorClass::default());
    }

    #[test]
    fn the_error_of_a_host_begins_with_its_code() {
        for (message, fault, detail) in [
            (Fault::NoSpace.message("free: 4 MB"), Some(Fault::NoSpace), "free: 4 MB"),
            ("yaml: line 3".to_owned(), None, "yaml: line 3"),
        ] {
            let class = ErrorClass::of(&message);
            let text: Arc<str> = message.into();
            assert_eq!(class.fault(), fault);
            assert_eq!(ClassifiedError { text: &text, class }.detail(), detail);
        }
    }

    #[test]
    fn the_summary_of_a_crash_begins_with_its_cause() {
        let cause = "'exporters' unknown type: \"otlpp\"";
        for middle in ["Collector log tail:\nError: failed to get config:\n", CUT] {
            assert_eq!(summary_of(&format!("{EXIT}\n{middle}\n{cause}\n")), Some(format!("{cause} ({EXIT})")));
        }
    }

    #[test]
    fn the_summary_omits_a_log_that_names_no_cause() {
        let killed = format!("{EXIT}\n{CUT}\n{{\"msg\":\"Everything is ready\"}}\n");
        assert_eq!(summary_of(&killed).as_deref(), Some(EXIT));
    }

    #[test]
    fn other_errors_have_no_summary() {
        for error in ["", EXIT, "yaml: unmarshal errors:\n  line 3: no such field", "no\nit exited unexpectedly"] {
            assert_eq!(summary_of(error), None, "{error}");
        }
    }

    #[test]
    fn the_class_of_a_health_report_has_two_bytes() {
        assert_eq!(size_of::<HealthClass>(), 2);
    }

    #[test]
    fn ready_pods_are_counted_up_to_a_limit() {
        assert_eq!(HealthClass::of("0/3", ""), HealthClass::ReadyPods(0));
        assert_eq!(HealthClass::of("256/300", ""), HealthClass::ReadyPods(255));
    }

    #[test]
    fn the_default_is_the_class_of_empty_texts() {
        assert_eq!(HealthClass::of("", ""), HealthClass::default());
    }
}
