//! Certificate requests. The cluster takes only the public key from a request, and chooses everything else itself.

use ampora_fleet::records::Proof;
use ampora_ids::InstanceUid;
use rcgen::{PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519, PKCS_RSA_SHA256, PublicKeyData};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateSigningRequestDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509CertificationRequest};

/// The maximum size of a request in PEM. One with an RSA key of 8192 bits has about 3 kB.
const REQUEST_BYTES_MAX: usize = 8 * 1024;

/// The Ed25519 keys of small order, without the bit for the sign of x. Anybody can sign for such a key.
const SMALL_ORDER_KEYS: [&str; 7] = [
    "0000000000000000000000000000000000000000000000000000000000000000",
    "0100000000000000000000000000000000000000000000000000000000000000",
    "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
    "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
    "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
];

/// A verified certificate request. Its signature proves that the sender has the private key.
#[derive(Clone, Debug)]
pub struct CertificateRequest {
    key: Vec<u8>,
    algorithm: &'static rcgen::SignatureAlgorithm,
}

/// The fault in a certificate request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.text())]
pub enum RequestError {
    /// The text is too long, or is not a request in PEM.
    Malformed,
    /// The key is of another type than those that are accepted.
    UnsupportedKey,
    /// The signature is wrong, or it or the key is weak.
    Signature,
    /// The request names another agent.
    OtherAgent,
}

impl RequestError {
    /// Returns the text for the agent and for the log.
    pub fn text(self) -> &'static str {
        match self {
            Self::Malformed => "the certificate request is not PKCS #10 in PEM of at most 8 KiB",
            Self::UnsupportedKey => "the key of the certificate request is not P-256, P-384, Ed25519 or RSA",
            Self::Signature => {
                "the signature of the certificate request is wrong or weak: RSA needs 2048 bits, and SHA-1 is refused"
            }
            Self::OtherAgent => "the certificate request names another instance uid",
        }
    }
}

impl CertificateRequest {
    /// Checks the request of an agent.
    ///
    /// # Errors
    /// Fails if the request is malformed, weak or not signed by its key, or if one of its names is another uid.
    pub fn parse(pem: &[u8], agent: InstanceUid) -> Result<Self, RequestError> {
        let der = (pem.len() <= REQUEST_BYTES_MAX).then(|| CertificateSigningRequestDer::from_pem_slice(pem).ok());
        let der = der.flatten().ok_or(RequestError::Malformed)?;
        let (_, request) = X509CertificationRequest::from_der(&der).map_err(|_| RequestError::Malformed)?;
        let info = &request.certification_request_info;

        let algorithms = [&PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384, &PKCS_ED25519, &PKCS_RSA_SHA256];
        let mut keys = algorithms
            .into_iter()
            .map(|algorithm| Self { key: info.subject_pki.subject_public_key.data.to_vec(), algorithm });
        let key = keys.find(|key| key.subject_public_key_info() == info.subject_pki.raw);
        let key = key.ok_or(RequestError::UnsupportedKey)?;

        // These are the algorithms of TLS handshakes, so a key that passes can also connect.
        let strong = default_provider().signature_verification_algorithms.all;
        let is_signed = strong.iter().any(|algorithm| {
            let id = algorithm.public_key_alg_id();
            info.subject_pki.raw.windows(id.len()).any(|bytes| *bytes == *id)
                && algorithm.verify_signature(&key.key, info.raw, &request.signature_value.data).is_ok()
        });
        if !is_signed || key.has_small_order() {
            return Err(RequestError::Signature);
        }
        let is_other = |name: &str| InstanceUid::try_parse(name).is_ok_and(|named| named != agent);
        if names(&request).into_iter().any(is_other) { Err(RequestError::OtherAgent) } else { Ok(key) }
    }

    fn has_small_order(&self) -> bool {
        let Some((last, rest)) = self.key.split_last() else { return false };
        let unsigned = format!("{}{:02x}", hex::encode(rest), last & 0x7f);
        self.algorithm == &PKCS_ED25519 && SMALL_ORDER_KEYS.contains(&unsigned.as_str())
    }

    /// Returns the hash of the public key, by which the agent's credential recognizes certificates for it.
    pub fn proof(&self) -> Proof {
        key_proof(&self.subject_public_key_info())
    }
}

impl PublicKeyData for CertificateRequest {
    fn der_bytes(&self) -> &[u8] {
        &self.key
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        self.algorithm
    }
}

/// Returns the proof for a `SubjectPublicKeyInfo` in DER.
pub(crate) fn key_proof(key_info: &[u8]) -> Proof {
    Proof::Key(Sha256::digest(key_info).into())
}

/// Returns the values of the subject, and the alternative names.
fn names<'a>(request: &'a X509CertificationRequest<'a>) -> Vec<&'a str> {
    let subject = request.certification_request_info.subject.iter_attributes();
    let mut names: Vec<_> = subject.filter_map(|attribute| attribute.as_str().ok()).collect();
    for extension in request.requested_extensions().into_iter().flatten() {
        if let ParsedExtension::SubjectAlternativeName(alternatives) = extension {
            names.extend(alternatives.general_names.iter().filter_map(text_of));
        }
    }
    names
}

/// Returns an alternative name if it is a URI or a DNS name.
pub(crate) fn text_of<'a>(name: &GeneralName<'a>) -> Option<&'a str> {
    if let GeneralName::URI(text) | GeneralName::DNSName(text) = name { Some(text) } else { None }
}
