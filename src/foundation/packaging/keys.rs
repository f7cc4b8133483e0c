//! Makes and verifies signatures. The files of keys are those of `openssl genpkey -algorithm ed25519` (RFC 8410).

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use pem::{EncodeConfig, LineEnding, Pem};

use crate::{Manifest, PublicKey, Signature, SyntaxError};

/// The DER before the 32 bytes of a private key (RFC 8410, section 7).
const PRIVATE_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The DER before the 32 bytes of a public key (RFC 8410, section 4).
const PUBLIC_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

/// The key with which an operator signs packages. No node ever has it.
#[derive(Debug)]
pub struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    /// Returns the text of a new key's file. `seed` must be secret and random.
    pub fn new_pem(seed: [u8; 32]) -> String {
        encode("PRIVATE KEY", PRIVATE_PREFIX, seed)
    }

    /// Reads the file of a key.
    ///
    /// # Errors
    /// If the text is not a private key of Ed25519 without a passphrase.
    pub fn from_pem(text: &str) -> Result<Self, SyntaxError> {
        let pair =
            pem::parse(text).ok().and_then(|block| Ed25519KeyPair::from_pkcs8_maybe_unchecked(block.contents()).ok());
        pair.map(Self).ok_or(SyntaxError("a private Ed25519 key in PEM, without a passphrase"))
    }

    /// Returns the key that hosts must trust.
    pub fn public_key(&self) -> PublicKey {
        PublicKey(self.0.public_key().as_ref().try_into().unwrap_or_default())
    }

    /// Signs a manifest.
    pub fn sign(&self, manifest: Manifest) -> Signature {
        let bytes = self.0.sign(manifest.to_string().as_bytes()).as_ref().try_into().unwrap_or([0; 64]);
        Signature { manifest, key: self.public_key(), bytes }
    }
}

impl PublicKey {
    /// Returns the text of the key's file.
    pub fn to_pem(self) -> String {
        encode("PUBLIC KEY", PUBLIC_PREFIX, self.0)
    }

    /// Reads a file with one or more keys.
    ///
    /// # Errors
    /// If the text has no public key of Ed25519, or has anything else, such as a private key.
    pub fn all_from_pem(text: &str) -> Result<Vec<Self>, SyntaxError> {
        let key = |block: &Pem| block.contents().strip_prefix(PUBLIC_PREFIX)?.try_into().ok().map(Self);
        let keys = pem::parse_many(text).ok().and_then(|blocks| blocks.iter().map(key).collect::<Option<Vec<_>>>());
        keys.filter(|keys| !keys.is_empty()).ok_or(SyntaxError("public Ed25519 keys in PEM, and nothing else"))
    }
}

impl Signature {
    /// Returns `true` if the holder of [`Self::key`] has signed the manifest. The caller decides whether to trust that
    /// key.
    pub fn is_genuine(&self) -> bool {
        UnparsedPublicKey::new(&ED25519, self.key.0).verify(self.manifest.to_string().as_bytes(), &self.bytes).is_ok()
    }
}

fn encode(label: &str, prefix: &[u8], key: [u8; 32]) -> String {
    pem::encode_config(&Pem::new(label, [prefix, &key].concat()), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Content, Digest};

    fn key(seed: u8) -> SigningKey {
        SigningKey::from_pem(&SigningKey::new_pem([seed; 32])).unwrap()
    }

    #[test]
    fn a_signature_covers_each_word_of_the_manifest() {
        let content = |byte| Content { size: u64::from(byte), sha256: Digest([byte; 32]) };
        let (package, platform) = ("otelcol@0.164.0".parse().unwrap(), "linux-amd64".parse().unwrap());
        let text = key(1).sign(Manifest { package, platform, file: content(3), program: content(4) }).to_string();
        assert!(text.parse::<Signature>().unwrap().is_genuine());

        let (own, other) = (key(1).public_key().to_string(), key(2).public_key().to_string());
        let edits = [("otelcol", "other"), ("164", "149"), ("amd", "arm"), (" 3 ", " 5 "), (" 4 ", " 5 ")];
        for (old, new) in edits.into_iter().chain([(" 03", " 05"), (" 04", " 05"), (&own, &other)]) {
            assert!(!text.replacen(old, new, 1).parse::<Signature>().unwrap().is_genuine(), "{old}");
        }
    }

    #[test]
    fn a_file_of_trusted_keys_has_only_public_ones() {
        let keys = [key(1).public_key(), key(2).public_key()];
        assert_eq!(PublicKey::all_from_pem(&keys.map(PublicKey::to_pem).concat()), Ok(keys.to_vec()));
        assert!(PublicKey::all_from_pem(&(keys[0].to_pem() + &SigningKey::new_pem([1; 32]))).is_err());
        assert!(PublicKey::all_from_pem("").is_err());
        assert!(SigningKey::from_pem(&keys[0].to_pem()).is_err());
    }
}
