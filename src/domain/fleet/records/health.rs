//! The part of an agent's health report that is replicated, and its meaning for the gates.

use std::sync::Arc;

use ampora_ids::BodyHash;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The statuses of a collector that starts or stops. A supervisor reports none before its collector runs.
const TRANSIENT_STATUSES: [&str; 4] = ["", "StatusStarting", "StatusStopping", "StatusStopped"];

/// The other statuses of a collector and its components.
const LASTING_STATUSES: [&str; 4] = ["StatusOK", "StatusRecoverableError", "StatusPermanentError", "StatusFatalError"];

/// The error with which a supervisor says goodbye.
pub const SHUTDOWN_ERROR: &str = "Supervisor is shutdown";

/// A summary of a health report. The complete tree is stored as a body.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether the agent is healthy. A bridge is healthy if all pods of its collectors are ready.
    pub healthy: bool,
    /// The agent's status text, at most 512 bytes. That of a bridge is `READY/DESIRED`, in pods.
    pub status: Arc<str>,
    /// The agent's error text, at most 512 bytes.
    pub last_error: Arc<str>,
    /// Wall time at which the server saw `healthy` change to this value.
    pub since: WallTime,
    /// The hash of the complete health tree.
    pub body: Option<BodyHash>,
    /// The components that report an error.
    pub components: ErrorFingerprint,
}

/// The meaning of a health report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The agent is healthy, or reports no health.
    Healthy,
    /// The agent starts or stops, and reports no error.
    Starting,
    /// The agent is a bridge, and some pods of its collectors are not ready.
    Updating,
    /// The agent reports an error.
    Failing,
}

impl Health {
    /// Returns `true` if a status or an error is one of the fixed texts by which gates judge an agent.
    pub fn is_keyword(text: &str) -> bool {
        TRANSIENT_STATUSES.contains(&text)
            || LASTING_STATUSES.contains(&text)
            || text == SHUTDOWN_ERROR
            || pods(text).is_some()
    }

    /// Returns the meaning of the report.
    pub fn condition(&self) -> Condition {
        if self.healthy {
            Condition::Healthy
        } else if pods(&self.status).is_some() {
            Condition::Updating
        } else if TRANSIENT_STATUSES.contains(&&*self.status) && ["", SHUTDOWN_ERROR].contains(&&*self.last_error) {
            Condition::Starting
        } else {
            Condition::Failing
        }
    }

    /// Returns the failing components, or else the kind of the error; `None` if the agent is healthy or starting.
    pub fn error_fingerprint(&self) -> Option<ErrorFingerprint> {
        match self.condition() {
            Condition::Healthy | Condition::Starting => None,
            Condition::Updating if self.status.starts_with("0/") => Some(ErrorFingerprint::of_text("no pod")),
            Condition::Updating => Some(ErrorFingerprint::of_text("some pods")),
            Condition::Failing if self.components.names_components() => Some(self.components),
            Condition::Failing => {
                Some(ErrorFingerprint::of_text(self.last_error.lines().next().unwrap_or(&self.status)))
            }
        }
    }
}

/// Returns the numbers of ready and of desired pods in a status that a bridge reports as `READY/DESIRED`.
pub fn pods(status: &str) -> Option<(u32, u32)> {
    let (ready, desired) = status.split_once('/')?;
    ready.parse().ok().zip(desired.parse().ok())
}

/// A set of failing components, or one kind of error, as a Bloom filter that fits into an agent's record.
///
/// About one different error in a thousand is taken for the same. Sets are stored, so the bits must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ErrorFingerprint(u32);

impl ErrorFingerprint {
    /// The bit that all sets of components have.
    const OF_COMPONENTS: u32 = 1 << 31;

    /// Returns the set with another component, such as `exporter:kafka`. Only its type counts, because a change may
    /// rename it.
    #[must_use]
    pub fn with_component(self, name: &str) -> Self {
        Self(self.0 | Self::OF_COMPONENTS | bits(name.split('/').take(1)))
    }

    fn of_text(text: &str) -> Self {
        Self(bits(normalized_words(text)))
    }

    /// Returns `true` if the agent has named the failing components.
    pub fn names_components(self) -> bool {
        self.0 & Self::OF_COMPONENTS != 0
    }

    /// Returns `true` if `other` is the same error, or a part of it.
    pub fn includes(self, other: Self) -> bool {
        self == other || other.names_components() && self.0 & other.0 == other.0
    }
}

fn bits<'a>(words: impl IntoIterator<Item = &'a str>) -> u32 {
    let hash = words.into_iter().fold(Sha256::new(), |hash, word| hash.chain_update(word).chain_update([0]));
    hash.finalize().iter().take(3).fold(0, |bits, byte| bits | 1 << (byte % 31))
}

/// Splits an error into words, and replaces every word that contains a digit, such as an address, with `0`.
pub fn normalized_words(text: &str) -> impl Iterator<Item = &str> {
    let is_word_char = |c: char| c.is_alphanumeric() || matches!(c, '.' | ':' | '-' | '_');
    let words = text.split(move |c| !is_word_char(c)).filter(|word| !word.is_empty());
    words.map(|word| if word.bytes().any(|byte| byte.is_ascii_digit()) { "0" } else { word })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unhealthy(status: &str, last_error: &str) -> Health {
        Health { status: status.into(), last_error: last_error.into(), ..Health::default() }
    }

    #[test]
    fn only_an_error_counts_as_failing() {
        for (status, error, expected) in [
            ("", "", Condition::Starting),
            ("StatusStopping", "", Condition::Starting),
            ("", SHUTDOWN_ERROR, Condition::Starting),
            ("11/12", "", Condition::Updating),
            ("StatusRecoverableError", "", Condition::Failing),
            ("StatusStarting", "the port is in use", Condition::Failing),
        ] {
            assert_eq!(unhealthy(status, error).condition(), expected, "{status} {error}");
        }
    }

    #[test]
    fn an_error_is_known_by_its_components_or_else_by_its_words() {
        let kafka = ErrorFingerprint::default().with_component("exporter:kafka");
        let both = kafka.with_component("receiver:otlp/renamed");
        assert_eq!(both, ErrorFingerprint(2_215_117_840), "stored sets depend on these bits");
        assert!(both.includes(kafka) && !kafka.includes(both));
        let of = |error| unhealthy("", error).error_fingerprint().unwrap();
        assert!(of("process 7 exited\nlog").includes(of("process 12 exited\nanother log")));
        assert!(!of("process 7 exited").includes(of("no broker")) && !both.includes(of("no broker")));
    }
}
