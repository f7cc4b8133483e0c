//! Classifies the status and error texts that supervisors, collectors and the Kubernetes operator's bridge report.
//!
//! The node that receives a report classifies its texts, and the class is replicated with them. Gates read only the
//! class, so recognizing a new text does not require a higher feature level.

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
}

/// The set of facts that an error states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorClass(u8);

impl ErrorClass {
    /// Classifies an error.
    pub fn of(error: &str) -> Self {
        let stated = PHRASES.into_iter().filter(|(phrase, _)| error.contains(*phrase));
        Self(stated.fold(0, |bits, (_, fact)| bits | (1 << (fact as u8))))
    }

    /// Returns `true` if the error states this fact.
    pub fn has(self, fact: ErrorFact) -> bool {
        self.0 & (1 << (fact as u8)) != 0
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

/// An error of `ampora-supervisor` about the collector of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostError<'a> {
    pub fault: Fault,
    /// The text after the code of the fault.
    pub detail: &'a str,
}

impl<'a> HostError<'a> {
    /// Reads a message that [`Fault::message`] has written. Returns `None` for any other text.
    pub fn of(message: &'a str) -> Option<Self> {
        let (code, detail) = message.split_once(": ")?;
        Some(Self { fault: code.parse().ok()?, detail })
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

/// Returns `true` if a line of an error reports the collector's exit.
///
/// This decides which line a rollout quotes as its reason. That happens in `Fleet::apply`, so a change here, unlike a
/// new entry in [`PHRASES`], needs a feature level.
pub(super) fn reports_exit(line: &str) -> bool {
    line.contains(EXITED_PHRASE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_can_state_several_facts() {
        let crash = ErrorClass::of("Agent process PID=7 exited unexpectedly, exit code=-1.");
        assert!(crash.has(ErrorFact::Exited) && crash.has(ErrorFact::KilledBySignal));
        assert!(!crash.has(ErrorFact::TimedOut));
        let timeout = ErrorClass::of(&format!("Config apply timeout exceeded\nCollector log tail:\n{CUT}"));
        assert_eq!(timeout, ErrorClass(0b1_1100), "stored classes depend on these bits");
        assert_eq!(ErrorClass::of("unknown setting"), ErrorClass::default());
    }

    #[test]
    fn the_error_of_a_host_begins_with_its_code() {
        let message = Fault::NoSpace.message("free: 4 MB");
        assert_eq!(HostError::of(&message), Some(HostError { fault: Fault::NoSpace, detail: "free: 4 MB" }));
        assert_eq!(HostError::of("yaml: line 3"), None);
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
