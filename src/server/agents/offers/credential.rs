//! The credential with which one agent sends its own telemetry and downloads packages. It is valid for nothing else.
//!
//! It consists of [`PREFIX`], the agent's uid and an authentication code, in hexadecimal. The code is computed from the
//! cluster's key, the uid and the *basis*: a string that identifies the proof (token, secret or key) with which the
//! agent connects. Nothing is stored, and every node issues the same credential, even after a restore.

use std::sync::LazyLock;

use ampora_base::access::secrets;
use ampora_fleet::records::{Principal, Proof};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use bytes::Bytes;
use memchr::memmem;
use sha2::{Digest, Sha256};

/// The beginning of every credential.
pub(crate) const PREFIX: &str = "ampora_own_";

/// The number of hexadecimal digits after the prefix: those of a uid and of a code.
const DIGITS: usize = 2 * (16 + 32);

/// Returns the credential for an agent that has authenticated as `principal`, or not at all. If the principal's proof
/// has just been revoked, the returned credential is invalid too. It consists of letters, digits and `_`.
pub(crate) fn issue(fleet: &Fleet, uid: InstanceUid, principal: Option<&Principal>) -> String {
    let code = fleet.meta().hash_key.telemetry_code(uid, &basis(fleet, uid, principal));
    format!("{PREFIX}{}{}", uid.simple(), hex::encode(code))
}

/// Returns the agent that a credential belongs to, unless the agent was forgotten or revoked, or its proof was revoked.
///
/// An agent whose token was revoked has no proof, just as before its first enrollment. With `needs_token`, a credential
/// that was issued without a proof is therefore rejected. Without `needs_token` it is accepted, because anybody can get
/// an agent's credential anyway by connecting under its uid.
pub(crate) fn verify(fleet: &Fleet, credential: &str, needs_token: bool) -> Option<InstanceUid> {
    let (uid, presented) = credential.strip_prefix(PREFIX)?.split_at_checked(32)?;
    let uid = InstanceUid::from_bytes(hex::FromHex::from_hex(uid).ok()?);
    let presented: [u8; 32] = hex::FromHex::from_hex(presented).ok()?;
    let mut bases = valid_bases(fleet, uid).peekable();
    let without_proof = (bases.peek().is_none() && !needs_token).then(String::new);
    let is_genuine = |basis: String| secrets::equal(&presented, &fleet.meta().hash_key.telemetry_code(uid, &basis));
    (bases.chain(without_proof).any(is_genuine) && fleet.agent_record(uid).is_some()).then_some(uid)
}

/// Returns a fingerprint that changes whenever the result of [`issue`] does, but reveals nothing about the credential.
pub(super) fn tag(fleet: &Fleet, uid: InstanceUid, principal: Option<&Principal>) -> [u8; 4] {
    let digest = Sha256::new().chain_update(uid.as_bytes()).chain_update(basis(fleet, uid, principal)).finalize();
    digest.first_chunk().copied().unwrap_or_default()
}

/// Overwrites every credential in an encoded message, wherever the agent has repeated it. The length stays the same, so
/// the encoding stays valid.
pub(crate) fn erase(message: Bytes) -> Bytes {
    static FINDER: LazyLock<memmem::Finder<'_>> = LazyLock::new(|| memmem::Finder::new(PREFIX));
    if message.len() < PREFIX.len() + DIGITS {
        return message;
    }
    let mut erased = None;
    for start in FINDER.find_iter(&message).map(|at| at + PREFIX.len()) {
        let digits = start..start + DIGITS;
        if message.get(digits.clone()).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            erased.get_or_insert_with(|| message.to_vec())[digits].fill(b'x');
        }
    }
    erased.map_or(message, Bytes::from)
}

/// Returns the basis of the presented proof, or else of the agent's newest valid proof. Returns an empty string if
/// there is none.
fn basis(fleet: &Fleet, uid: InstanceUid, presented: Option<&Principal>) -> String {
    let of_presented = presented.map(|principal| basis_of(&principal.proof()));
    of_presented.or_else(|| valid_bases(fleet, uid).next()).unwrap_or_default()
}

/// Iterates over the bases of the proofs that are valid for the uid, newest first.
fn valid_bases(fleet: &Fleet, uid: InstanceUid) -> impl Iterator<Item = String> {
    let own = fleet.credential(uid).into_iter().flat_map(|credential| credential.proofs().cloned());
    let shared = fleet.enrollment(uid).and_then(|enrollment| enrollment.token.clone()).map(Proof::Token);
    own.chain(shared).filter(move |proof| fleet.is_valid_proof(uid, proof)).map(|proof| basis_of(&proof))
}

/// Returns the basis of a proof. A renewed certificate has the same key and so the same basis, which spares its
/// collector a restart.
fn basis_of(proof: &Proof) -> String {
    match proof {
        Proof::Token(id) => id.to_string(),
        Proof::Secret(hash) | Proof::Key(hash) => hex::encode(hash),
        Proof::ForeignCertificate => "foreign certificate".to_owned(),
        Proof::Absent => "no proof".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ampora_base::net::limits::QuotaKey;
    use ampora_fleet::outcome::{OpOutcome, Outcome};
    use ampora_fleet::proposal::{
        CreateEnrollmentToken, DeleteEnrollmentToken, Edit, ForgetAgent, Proposal, SetLabels,
    };
    use ampora_fleet::records::EnrollmentToken;
    use ampora_time::WallTime;

    use super::*;
    use crate::testing::{TestAgent, TestNodes, run};

    const UID: InstanceUid = InstanceUid::from_u128(7 | 7 << 76 | 8 << 60);

    async fn operate(nodes: &TestNodes, proposal: impl Into<Proposal>) {
        let outcome = nodes.propose(proposal.into().by_operator("".into())).await;
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }

    /// Enrolls the agent with a new token, and returns its credential.
    async fn enroll(nodes: &TestNodes, id: &str) -> String {
        let token = EnrollmentToken {
            id: id.into(),
            name: id.into(),
            hash: Sha256::digest(id).into(),
            max_uses: None,
            expires_at: None,
            exchange_only: false,
            exchanges: 0,
            expires_at_wall: None,
            labels: Vec::new(),
            created_at: WallTime::ZERO,
            created_by: "".into(),
        };
        operate(nodes, CreateEnrollmentToken { token }).await;
        let server = nodes.node(1);
        assert!(matches!(
            server.reports.batches.enroll(UID, QuotaKey::account(id), id.into(), None).await,
            Ok(OpOutcome::Done)
        ));
        issue(&server.node.consensus.view().fleet, UID, Some(&id.into()))
    }

    #[test]
    fn a_credential_ends_with_its_token_and_with_its_agent() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let fleet = || nodes.node(1).node.consensus.view().fleet.clone();
            let is_valid = |credential: &str, needs_token| verify(&fleet(), credential, needs_token) == Some(UID);
            TestAgent::new(nodes.node(1), 7, 1).connect().await;
            let (tokenless, first) = (issue(&fleet(), UID, None), enroll(&nodes, "first").await);
            assert!(is_valid(&first, true) && !is_valid(&tokenless, false));

            // The label keeps the agent's record beyond the revocation.
            operate(&nodes, Edit::SetLabels(SetLabels { agent: UID, labels: vec![("a".into(), "b".into())] })).await;
            operate(&nodes, DeleteEnrollmentToken { id: "first".into() }).await;
            assert!(!is_valid(&first, false) && !is_valid(&tokenless, true) && is_valid(&tokenless, false));

            let second = enroll(&nodes, "second").await;
            assert!(is_valid(&second, true) && !is_valid(&first, true));
            let fence = nodes.session(UID).map(|session| session.fence);
            operate(&nodes, ForgetAgent { agent: UID, fence }).await;
            assert!(!is_valid(&second, true));
        });
    }

    #[test]
    fn another_uid_or_token_gives_another_tag() {
        let of = |uid, token: &str| tag(&Fleet::default(), InstanceUid::from_u128(uid), Some(&token.into()));
        assert!(of(1, "a") != of(2, "a") && of(1, "a") != of(1, "b"));
    }

    #[test]
    fn credentials_are_erased_and_nothing_else() {
        let credential = issue(&Fleet::default(), UID, None);
        let text = |credential: &str| format!("{PREFIX}name: Bearer {credential}, {credential}");
        assert_eq!(erase(text(&credential).into()), text(&format!("{PREFIX}{}", "x".repeat(DIGITS))));
    }
}
