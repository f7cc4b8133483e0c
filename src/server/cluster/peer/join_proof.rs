//! Authenticates a new node by its join token, the credential that allows it to join the cluster.
//!
//! The joining node derives a key from the token's secret and uses it in the TLS handshake. It then
//! proves possession of its own key by signing keying material exported from that session, so the
//! proof cannot be replayed in another session.

use std::io;

use bytes::Bytes;
use rcgen::{KeyPair, PKCS_ED25519};
use rustls::SignatureScheme;
use rustls::pki_types::PrivatePkcs8KeyDer;
use sha2::{Digest, Sha256};

use super::key::{KeyError, KeyHash, NodeKey};

/// The domain separator for deriving a key from a join token's secret. Changing it invalidates all tokens.
const JOIN_TOKEN_DOMAIN: &[u8] = b"ampora join token: seed of its bearer's Ed25519 key, 1\0";

/// The domain separator for `cluster.secret`. Nodes of different versions must agree on it.
const CLUSTER_SECRET_DOMAIN: &[u8] = b"ampora cluster secret, 1\0";

/// The domain separator for the proof of key possession.
const PROOF_DOMAIN: &[u8] = b"ampora join: proof of a newcomer's key, 1\0";

/// The label under which keying material is exported from a TLS session.
const EXPORT_LABEL: &[u8] = b"EXPORTER-ampora-join-1";

/// The PKCS#8 prefix of an Ed25519 key (RFC 8410). The 32 bytes of the private key follow.
const ED25519_PKCS8_PREFIX: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

/// The `SubjectPublicKeyInfo` prefix of a P-256 key (RFC 5480). The uncompressed point follows.
/// Node keys must have exactly this encoding.
const P256_SPKI_PREFIX: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce,
    0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

/// The position of the algorithm identifier in `P256_SPKI_PREFIX`.
const ALGORITHM_ID_RANGE: std::ops::Range<usize> = 4..23;

/// The size of an uncompressed point.
const P256_POINT_BYTES: usize = 65;

/// A value that identifies one TLS session. It is exported from the session's keys, so only the two ends know it.
pub(super) type ChannelBinding = [u8; 32];

#[derive(Debug)]
pub(super) struct JoinProof {
    pub(super) public_key: Bytes,
    pub(super) signature: Bytes,
}

impl NodeKey {
    /// Derives the handshake key from the secret of a join token.
    ///
    /// # Errors
    /// Fails only if the cryptographic library fails.
    pub fn from_join_secret(secret: &[u8; 32]) -> Result<Self, KeyError> {
        let seed = Sha256::new().chain_update(JOIN_TOKEN_DOMAIN).chain_update(secret);
        let der = [&ED25519_PKCS8_PREFIX[..], &seed.finalize()].concat();
        let der = PrivatePkcs8KeyDer::from(der);
        let pair = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519);
        Self::from_key_pair(&pair.map_err(KeyError::Generate)?)
    }

    /// Derives a key from `cluster.secret`. All nodes that are listed in `cluster.seeds` share this key.
    ///
    /// # Errors
    /// Fails only if the cryptographic library fails.
    pub fn from_cluster_secret(secret: &str) -> Result<Self, KeyError> {
        let digest = Sha256::new().chain_update(CLUSTER_SECRET_DOMAIN).chain_update(secret);
        let mut key = Self::from_join_secret(&digest.finalize().into())?;
        key.is_shared = true;
        Ok(key)
    }

    /// Returns the public key and a signature that proves possession of the private key. The signature is valid only in
    /// the TLS session that `channel` identifies.
    pub(super) fn prove(&self, channel: &ChannelBinding) -> io::Result<JoinProof> {
        let certified = self.certified();
        let wrong_type_error = || io::Error::other("the key of this node is not an ECDSA P-256 key");
        let public_key = certified.key.public_key().ok_or_else(wrong_type_error)?;
        let schemes = [SignatureScheme::ECDSA_NISTP256_SHA256];
        let signer = certified.key.choose_scheme(&schemes).ok_or_else(wrong_type_error)?;
        let signature = signer.sign(&proof_message(channel)).map_err(io::Error::other)?;
        Ok(JoinProof { public_key: Bytes::copy_from_slice(&public_key), signature: signature.into() })
    }
}

/// Verifies a proof of key possession. Returns the key's hash if the proof is valid.
pub(super) fn verify_proof(public_key: &[u8], signature: &[u8], channel: &ChannelBinding) -> Option<KeyHash> {
    let point = public_key.strip_prefix(&P256_SPKI_PREFIX)?;
    if point.len() != P256_POINT_BYTES {
        return None;
    }
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let mapping = provider.signature_verification_algorithms.mapping;
    let expected_scheme = SignatureScheme::ECDSA_NISTP256_SHA256;
    let (_, algorithms) = mapping.iter().find(|(scheme, _)| *scheme == expected_scheme)?;
    let algorithm =
        algorithms.iter().find(|candidate| *candidate.public_key_alg_id() == P256_SPKI_PREFIX[ALGORITHM_ID_RANGE])?;
    algorithm.verify_signature(point, &proof_message(channel), signature).ok()?;
    Some(Sha256::digest(public_key).into())
}

fn proof_message(channel: &ChannelBinding) -> Vec<u8> {
    [PROOF_DOMAIN, channel].concat()
}

/// Exports the channel binding of a session after its handshake.
pub(super) fn channel_binding<Data>(session: &rustls::ConnectionCommon<Data>) -> io::Result<ChannelBinding> {
    let exported = session.export_keying_material([0; 32], EXPORT_LABEL, None);
    exported.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANNEL: ChannelBinding = [5; 32];

    fn new_node_key() -> NodeKey {
        let dir = tempfile::tempdir().unwrap();
        NodeKey::load_or_generate(dir.path()).unwrap()
    }

    /// Stored tokens and nodes of other versions depend on this derivation.
    #[test]
    fn key_derivation_is_stable() {
        let hash = NodeKey::from_join_secret(&[7; 32]).unwrap().key_hash();
        assert_eq!(hex::encode(hash), "02930ac8c3aa6af8a92facd07d6927dd5ece440bff263e0f42960edfc1633811");
        let other = NodeKey::from_join_secret(&[8; 32]).unwrap().key_hash();
        assert_ne!(hash, other);
    }

    #[test]
    fn a_proof_is_valid_only_for_its_key_and_session() {
        let (one, two) = (new_node_key(), new_node_key());
        let JoinProof { public_key, signature } = one.prove(&CHANNEL).unwrap();
        assert_eq!(verify_proof(&public_key, &signature, &CHANNEL), Some(one.key_hash()));
        assert_eq!(verify_proof(&public_key, &signature, &[6; 32]), None);
        let other = two.prove(&CHANNEL).unwrap().public_key;
        assert_eq!(verify_proof(&other, &signature, &CHANNEL), None);
    }

    #[test]
    fn truncated_altered_and_foreign_proofs_are_rejected() {
        let JoinProof { public_key, signature } = new_node_key().prove(&CHANNEL).unwrap();
        for end in 0..public_key.len() {
            assert_eq!(verify_proof(&public_key[..end], &signature, &CHANNEL), None, "{end}");
        }
        for index in 0..public_key.len() {
            let mut changed = public_key.to_vec();
            changed[index] ^= 1;
            assert_eq!(verify_proof(&changed, &signature, &CHANNEL), None, "{index}");
        }
        let longer = [&public_key[..], &[0]].concat();
        assert_eq!(verify_proof(&longer, &signature, &CHANNEL), None);
        assert_eq!(verify_proof(&public_key, &[], &CHANNEL), None);
        assert_eq!(verify_proof(&public_key, &signature[1..], &CHANNEL), None);
        // A key derived from a token cannot be a node key.
        let token_key = NodeKey::from_join_secret(&[7; 32]).unwrap();
        let error = token_key.prove(&CHANNEL).expect_err("signing should fail");
        assert_eq!(error.to_string(), "the key of this node is not an ECDSA P-256 key");
    }
}
