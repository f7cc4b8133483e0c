//! Enrollment tokens, with which agents authenticate, and the records that bind each agent to its token.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_time::{DeadlineTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{CredentialSource, value_in};

/// The key of the server label with the seconds after which a disconnected agent is forgotten.
///
/// It is a label so that agents inherit it from their token or rule, and keep it after that is deleted.
pub const FORGET_AFTER_LABEL: &str = "ampora.forget_after_seconds";

/// The values of [`FORGET_AFTER_LABEL`]. Within the first minute, incidents still count a disconnected agent.
pub const FORGET_AFTER_SECONDS: RangeInclusive<u64> = 60..=315_360_000;

/// Returns the valid value of [`FORGET_AFTER_LABEL`] among some server labels.
pub fn forget_after_seconds(labels: &[(Arc<str>, Arc<str>)]) -> Option<u64> {
    value_in(labels, FORGET_AFTER_LABEL)?.parse().ok().filter(|seconds| FORGET_AFTER_SECONDS.contains(seconds))
}

/// An enrollment token. Only the hash of its secret is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrollmentToken {
    /// The id. It is not secret and never reused.
    pub id: Arc<str>,
    /// The display name.
    pub name: Arc<str>,
    /// SHA-256 of the secret.
    pub hash: [u8; 32],
    /// How many agents can enroll; `None` for any number.
    pub max_uses: Option<u32>,
    /// Whether the token can only be exchanged for credentials, and cannot be used to connect.
    pub exchange_only: bool,
    /// How many uses were spent by exchanging the token for an agent's own credential.
    pub exchanges: u32,
    /// Deadline time after which no new agents can enroll; `None` for never.
    pub expires_at: Option<DeadlineTime>,
    /// The same deadline as wall time, for display.
    pub expires_at_wall: Option<WallTime>,
    /// Labels that enrolled agents receive, sorted by key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    /// Wall time of the creation, for display.
    pub created_at: WallTime,
    /// The actor that created the token; set by `Fleet::apply`.
    pub created_by: Arc<str>,
}

/// The enrollment of an agent. The agent cannot use another token while its current token exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrollment {
    pub agent: InstanceUid,
    /// The id of the token. `None` if the enrollment only keeps the labels of a token or credential that has ended.
    pub token: Option<Arc<str>>,
    /// The labels that the agent received. They are removed when it enrolls with another token.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    /// Wall time of the enrollment, for display.
    pub enrolled_at: WallTime,
}

impl Enrollment {
    /// Returns the source of a credential that takes the place of this enrollment.
    pub(crate) fn source(&self) -> CredentialSource {
        self.token.clone().map_or(CredentialSource::Unknown, CredentialSource::Token)
    }
}
