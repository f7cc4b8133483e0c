//! The part of an agent's health report that is replicated.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::ids::BodyHash;

/// A summary of a health report. The complete tree is stored as a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// Whether the agent is healthy.
    pub healthy: bool,
    /// Whether the agent has been unhealthy since before its last offer, so that the offer is not the cause. Only
    /// `apply` sets it, at [`crate::fleet::SCALE_LEVEL`] or higher.
    pub precedes_offer: bool,
    /// The agent's status text, at most 512 bytes.
    pub status: Arc<str>,
    /// The agent's error text, at most 512 bytes.
    pub last_error: Arc<str>,
    /// Wall time at which the server saw `healthy` change to this value.
    pub since_ms: u64,
    /// The hash of the complete health tree.
    pub body: Option<BodyHash>,
}

// `healthy` and `precedes_offer` share the first byte of the encoding. Older versions decode that byte as `healthy`.
const UNHEALTHY: u8 = 0;
const HEALTHY: u8 = 1;
const UNHEALTHY_BEFORE_OFFER: u8 = 2;

impl Serialize for Health {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let state = match (self.healthy, self.precedes_offer) {
            (true, _) => HEALTHY,
            (false, false) => UNHEALTHY,
            (false, true) => UNHEALTHY_BEFORE_OFFER,
        };
        (state, &self.status, &self.last_error, self.since_ms, &self.body).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Health {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (state, status, last_error, since_ms, body): (u8, _, _, _, _) = Deserialize::deserialize(deserializer)?;
        if state > UNHEALTHY_BEFORE_OFFER {
            return Err(de::Error::custom(format_args!("unknown health state {state}")));
        }
        Ok(Self {
            healthy: state == HEALTHY,
            precedes_offer: state == UNHEALTHY_BEFORE_OFFER,
            status,
            last_error,
            since_ms,
            body,
        })
    }
}
