//! The node's private key, generated once and stored in a file. Peers identify the node by the hash
//! of its public key.
//!
//! A self-signed certificate is generated at each start. Its names and dates are never checked.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The key file in the data directory. It is never replaced, because the key identifies the node.
const KEY_FILE: &str = "peer.key";

/// The maximum size of the key file in bytes.
const FILE_BYTES_MAX: u64 = 16 * 1024;

/// The identity of a node: the SHA-256 hash of its `SubjectPublicKeyInfo`.
pub type KeyHash = [u8; 32];

/// The key of a node, and a certificate for it.
#[derive(Clone, Debug)]
pub struct NodeKey {
    certified: Arc<CertifiedKey>,
    hash: KeyHash,
    /// Whether the key is derived from `cluster.secret`. Both ends of a connection present such a key.
    pub(super) is_shared: bool,
}

/// An error in loading or generating the node's key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The file cannot be read or written.
    #[error("cannot read or write the node's key in {KEY_FILE}")]
    Io(#[from] io::Error),
    /// The file does not contain a valid key.
    #[error("{KEY_FILE} is damaged")]
    Damaged(#[source] rcgen::Error),
    /// Generating the key or its certificate failed.
    #[error("cannot generate a key for this node")]
    Generate(#[source] rcgen::Error),
    /// TLS cannot use the key.
    #[error("cannot use the key of this node")]
    Unusable(#[from] rustls::Error),
}

impl NodeKey {
    /// Loads the key from the data directory, or generates and stores one. Blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be read or written, or is damaged. A damaged file is never
    /// replaced.
    pub fn load_or_generate(data_dir: &Path) -> Result<Self, KeyError> {
        let path = data_dir.join(KEY_FILE);
        match read_key_file(&path) {
            Ok(pem) => Self::from_key_pair(&KeyPair::from_pem(&pem).map_err(KeyError::Damaged)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let pair = KeyPair::generate().map_err(KeyError::Generate)?;
                ampora_files::replace(&path, pair.serialize_pem().as_bytes())?;
                Self::from_key_pair(&pair)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Creates a node key with a self-signed certificate for `pair`.
    pub(super) fn from_key_pair(pair: &KeyPair) -> Result<Self, KeyError> {
        let params = CertificateParams::new(vec!["ampora-node".to_owned()]);
        let signed = params.and_then(|params| params.self_signed(pair));
        let certificate = CertificateDer::from(signed.map_err(KeyError::Generate)?);
        let hash = public_key_hash(&certificate)?;
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(pair.serialize_der()));
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let certified = CertifiedKey::from_der(vec![certificate], key, &provider)?;
        Ok(Self { certified: Arc::new(certified), hash, is_shared: false })
    }

    /// Returns the hash by which peers identify this node.
    pub fn key_hash(&self) -> KeyHash {
        self.hash
    }

    /// Returns the certificate and signing key for handshakes.
    pub(super) fn certified(&self) -> Arc<CertifiedKey> {
        self.certified.clone()
    }
}

/// Returns the hash of the certificate's public key.
pub(super) fn public_key_hash(certificate: &CertificateDer<'_>) -> Result<KeyHash, rustls::Error> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|_| rustls::Error::InvalidCertificate(rustls::CertificateError::BadEncoding))?;
    Ok(Sha256::digest(parsed.public_key().raw).into())
}

fn read_key_file(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    let file = std::fs::File::open(path)?;
    io::Read::read_to_string(&mut io::Read::take(file, FILE_BYTES_MAX), &mut text)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use rcgen::PublicKeyData;

    use super::*;

    #[test]
    fn a_key_is_generated_once_and_only_its_owner_can_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let generated = NodeKey::load_or_generate(dir.path()).unwrap();
        let reloaded = NodeKey::load_or_generate(dir.path()).unwrap();
        assert_eq!(generated.key_hash(), reloaded.key_hash());
        let path = dir.path().join(KEY_FILE);
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let names: Vec<_> = std::fs::read_dir(dir.path()).unwrap().collect();
        assert_eq!(names.len(), 1, "{names:?}");
        let pair = KeyPair::from_pem(&read_key_file(&path).unwrap()).unwrap();
        let expected: KeyHash = Sha256::digest(pair.subject_public_key_info()).into();
        assert_eq!(generated.key_hash(), expected);
    }

    #[test]
    fn a_damaged_key_is_reported_and_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(KEY_FILE);
        for damaged in ["", "-----BEGIN PRIVATE KEY-----\nAAAA\n"] {
            std::fs::write(&path, damaged).unwrap();
            let error = NodeKey::load_or_generate(dir.path()).expect_err("loading should fail");
            assert!(error.to_string().contains(KEY_FILE), "{error}");
            assert_eq!(std::fs::read_to_string(&path).unwrap(), damaged);
        }
    }
}
