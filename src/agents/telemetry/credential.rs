//! The credential with which one agent sends its own telemetry, and which is good for nothing else.
//!
//! It is [`PREFIX`], the agent's uid and a code, in hexadecimal. The code is computed from the cluster's key, the uid and
//! the agent's enrollment token. Nothing is stored, and every node issues the same credential, also after a restore.

use ampora_base::access::secrets;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use sha2::{Digest, Sha256};

/// The beginning of every credential.
const PREFIX: &str = "ampora_own_";

/// Returns the credential of an agent. It consists of letters, digits and `_`.
pub fn issue(fleet: &Fleet, uid: InstanceUid) -> String {
    format!("{PREFIX}{}{}", uid.simple(), hex::encode(code(fleet, uid)))
}

/// Returns the agent that a credential belongs to, unless the agent was forgotten or its enrollment token revoked.
pub fn verify(fleet: &Fleet, token: &str) -> Option<InstanceUid> {
    let (uid, presented) = token.strip_prefix(PREFIX)?.split_at_checked(32)?;
    let uid = InstanceUid::from_bytes(hex::FromHex::from_hex(uid).ok()?);
    let presented: [u8; 32] = hex::FromHex::from_hex(presented).ok()?;
    (secrets::equal(&presented, &code(fleet, uid)) && fleet.agent_record(uid).is_some()).then_some(uid)
}

/// Returns a number that changes whenever the credential of an agent does, and that tells nothing about it.
pub(crate) fn tag(fleet: &Fleet, uid: InstanceUid) -> u32 {
    u32::from_le_bytes(Sha256::digest(enrollment_token(fleet, uid)).first_chunk().copied().unwrap_or_default())
}

fn code(fleet: &Fleet, uid: InstanceUid) -> [u8; 32] {
    fleet.meta().hash_key.telemetry_code(uid, enrollment_token(fleet, uid))
}

/// Returns the id of the agent's enrollment token; empty if it has none, or the token was revoked.
fn enrollment_token(fleet: &Fleet, uid: InstanceUid) -> &str {
    fleet.enrollment(uid).and_then(|it| fleet.enrollment_token(&it.token)).map_or("", |token| &token.id)
}
