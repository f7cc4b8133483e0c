//! The credential with which one agent sends its own telemetry, and which is good for nothing else.
//!
//! It is [`PREFIX`], the agent's uid and a code, in hexadecimal. The code is computed from the cluster's key, the uid and
//! the agent's enrollment token. Nothing is stored, and every node issues the same credential, also after a restore.

use ampora_base::access::secrets;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use bytes::Bytes;
use memchr::memmem;
use sha2::{Digest, Sha256};

/// The beginning of every credential.
const PREFIX: &str = "ampora_own_";

/// The number of hexadecimal digits after the prefix: those of a uid and of a code.
const DIGITS: usize = 2 * (16 + 32);

/// Returns the credential of an agent. It consists of letters, digits and `_`.
pub fn issue(fleet: &Fleet, uid: InstanceUid) -> String {
    issue_for(fleet, uid, None)
}

/// Returns the credential for a connection that has presented the enrollment token with the id `token`. If that token
/// has just been revoked, so has the credential.
pub(crate) fn issue_for(fleet: &Fleet, uid: InstanceUid, token: Option<&str>) -> String {
    format!("{PREFIX}{}{}", uid.simple(), hex::encode(code(fleet, uid, token)))
}

/// Returns the agent that a credential belongs to, unless the agent was forgotten or its enrollment token revoked.
pub fn verify(fleet: &Fleet, token: &str) -> Option<InstanceUid> {
    let (uid, presented) = token.strip_prefix(PREFIX)?.split_at_checked(32)?;
    let uid = InstanceUid::from_bytes(hex::FromHex::from_hex(uid).ok()?);
    let presented: [u8; 32] = hex::FromHex::from_hex(presented).ok()?;
    (secrets::equal(&presented, &code(fleet, uid, None)) && fleet.agent_record(uid).is_some()).then_some(uid)
}

/// Returns bytes that change whenever the result of [`issue_for`] does, and that tell nothing about it.
pub(crate) fn tag(fleet: &Fleet, uid: InstanceUid, token: Option<&str>) -> [u8; 4] {
    let digest = Sha256::digest(token.unwrap_or_else(|| enrollment_token(fleet, uid)));
    digest.first_chunk().copied().unwrap_or_default()
}

/// Overwrites every credential in an encoded message, wherever the agent has repeated it. The length stays the same, so
/// the encoding stays valid.
pub(crate) fn erase(message: Bytes) -> Bytes {
    if message.len() < PREFIX.len() + DIGITS {
        return message;
    }
    let mut erased = None;
    for start in memmem::find_iter(&message, PREFIX).map(|at| at + PREFIX.len()) {
        let digits = start..start + DIGITS;
        if message.get(digits.clone()).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            erased.get_or_insert_with(|| message.to_vec())[digits].fill(b'x');
        }
    }
    erased.map_or(message, Bytes::from)
}

fn code(fleet: &Fleet, uid: InstanceUid, token: Option<&str>) -> [u8; 32] {
    fleet.meta().hash_key.telemetry_code(uid, token.unwrap_or_else(|| enrollment_token(fleet, uid)))
}

/// Returns the id of the agent's enrollment token; empty if it has none, or the token was revoked.
fn enrollment_token(fleet: &Fleet, uid: InstanceUid) -> &str {
    fleet.enrollment(uid).and_then(|it| fleet.enrollment_token(&it.token)).map_or("", |token| &token.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_erased_and_nothing_else() {
        let credential = issue(&Fleet::default(), InstanceUid::from_u128(7));
        let text = |it: &str| format!("{PREFIX}name: Bearer {it}, {it}");
        assert_eq!(erase(text(&credential).into()), text(&format!("{PREFIX}{}", "x".repeat(DIGITS))));
    }
}
