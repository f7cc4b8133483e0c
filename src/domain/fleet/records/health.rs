//! The part of an agent's health report that is replicated, and its meaning for the gates.

use std::sync::Arc;

use ampora_ids::BodyHash;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{ErrorClass, HealthClass};

/// A summary of a health report. The complete tree is not replicated; `body` has its hash.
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
    /// The classification of `status` and `last_error`. [`Health::new`] derives it.
    pub class: HealthClass,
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
    /// Creates the summary of a report, and classifies its texts.
    pub fn new(healthy: bool, status: impl Into<Arc<str>>, last_error: impl Into<Arc<str>>) -> Self {
        let status: Arc<str> = status.into();
        let last_error: Arc<str> = last_error.into();
        let class = HealthClass::of(&status, &last_error);
        Self { healthy, status, last_error, class, ..Self::default() }
    }

    /// Returns the meaning of the report.
    pub fn condition(&self) -> Condition {
        match self.class {
            _ if self.healthy => Condition::Healthy,
            HealthClass::Transient => Condition::Starting,
            HealthClass::ReadyPods(_) => Condition::Updating,
            HealthClass::Other(_) => Condition::Failing,
        }
    }

    /// Returns the number of ready pods, at most 255, if the status counts pods.
    pub fn ready_pods(&self) -> Option<u8> {
        if let HealthClass::ReadyPods(ready) = self.class { Some(ready) } else { None }
    }

    /// Returns the class of the error; `None` if the agent starts, stops or counts pods.
    pub fn error_class(&self) -> Option<ErrorClass> {
        if let HealthClass::Other(class) = self.class { Some(class) } else { None }
    }

    /// Returns the failing components, or else the kind of the error; `None` if the agent is healthy or starting.
    pub fn error_fingerprint(&self) -> Option<ErrorFingerprint> {
        match self.condition() {
            Condition::Healthy | Condition::Starting => None,
            Condition::Updating if self.ready_pods() == Some(0) => Some(ErrorFingerprint::of_text("no pod")),
            Condition::Updating => Some(ErrorFingerprint::of_text("some pods")),
            Condition::Failing if self.components.names_components() => Some(self.components),
            Condition::Failing => {
                Some(ErrorFingerprint::of_text(self.last_error.lines().next().unwrap_or(&self.status)))
            }
        }
    }
}

/// A set of failing components, or one kind of error, as a Bloom filter that fits into an agent's record.
///
/// About one pair of different errors in a thousand collides. Fingerprints are stored, so the bits must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ErrorFingerprint(u32);

impl ErrorFingerprint {
    /// The bit that all sets of components have.
    const OF_COMPONENTS: u32 = 1 << 31;

    /// Returns the set with one more component, such as `exporter:kafka`. Only its type counts, because a change may
    /// rename it.
    #[must_use]
    pub fn with_component(self, name: &str) -> Self {
        Self(self.0 | Self::OF_COMPONENTS | bloom_bits(name.split('/').take(1)))
    }

    fn of_text(text: &str) -> Self {
        Self(bloom_bits(normalized_words(text)))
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

fn bloom_bits<'a>(words: impl IntoIterator<Item = &'a str>) -> u32 {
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
    use crate::records::SHUTDOWN_ERROR;

    fn unhealthy(status: &str, last_error: &str) -> Health {
        Health::new(false, status, last_error)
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
