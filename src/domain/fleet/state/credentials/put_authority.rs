//! `PutAuthority`: introduces the first certificate authority, or replaces the one that signs.

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Authority, Sealed};
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::{AUTHORITIES_MAX, AUTHORITY_BYTES_MAX};
use crate::state::sizes::encoded_bytes;
use crate::state::{Fleet, limit_reached};

/// Makes a new authority the one that signs. Earlier ones lose their keys, and stay trusted while a certificate needs
/// them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutAuthority {
    /// The number of the newest authority that the proposer has seen. The proposal is rejected if there is another.
    pub replaces: Option<u64>,
    /// The certificate, in DER.
    pub certificate: Vec<u8>,
    /// The private key in PEM, encrypted with the newest data key.
    pub key: Sealed,
    /// Whether an administrator has supplied the certificate and the key.
    pub is_imported: bool,
    /// The expiry time of the certificate.
    pub expires_at: WallTime,
}

impl Command for PutAuthority {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let signer = fleet.authorities().next().cloned();
        if signer.as_ref().map(|signer| signer.number) != self.replaces || fleet.keyring.has_lost(&self.key) {
            return Err(Rejection::ChangeOutdated);
        }
        if encoded_bytes(self) > AUTHORITY_BYTES_MAX {
            return Err(Rejection::TooLarge("certificate and key of the authority".into()));
        }
        let now = fleet.trusted_time(cx.fleet_time);
        let unneeded = fleet.authorities().filter(|authority| authority.needed_until <= now);
        let unneeded: Vec<_> = unneeded.map(|authority| authority.number).collect();
        if fleet.authorities.len().saturating_sub(unneeded.len()) >= AUTHORITIES_MAX {
            return Err(limit_reached("authorities whose certificates are still valid", AUTHORITIES_MAX));
        }
        let authority = Authority {
            number: self.replaces.unwrap_or_default().saturating_add(1),
            certificate: self.certificate.clone(),
            key: Some(self.key.clone()),
            is_imported: self.is_imported,
            created_at: cx.wall_time,
            expires_at: self.expires_at,
            needed_until: WallTime::ZERO,
        };
        let action = if signer.is_some() { AuditAction::AuthorityRotate } else { AuditAction::AuthorityCreate };
        cx.audit(action, &authority.number, Json::or_null(signer.as_deref()), Json::from(&authority));
        if let Some(signer) = signer.and_then(|signer| fleet.authorities.get_mut(cx, &signer.number)) {
            signer.key = None;
        }
        for number in unneeded {
            fleet.authorities.remove(cx, &number);
        }
        fleet.authorities.put(cx, authority.number, authority);
        Ok(())
    }
}
