//! The certificate authorities that sign the certificates of agents.

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::Sealed;

/// A certificate authority of the cluster. The one with the highest number signs, and all are trusted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// The number, from 1.
    pub number: u64,
    /// The certificate, in DER.
    pub certificate: Vec<u8>,
    /// The private key in PEM, encrypted with a data key; `None` once another authority has replaced this one.
    pub key: Option<Sealed>,
    /// Whether an administrator has supplied the certificate and the key.
    pub is_imported: bool,
    /// Wall time of the creation or import, for display.
    pub created_at: WallTime,
    /// When the certificate expires.
    pub expires_at: WallTime,
    /// No certificate that this authority has signed lasts beyond this time.
    pub needed_until: WallTime,
}
