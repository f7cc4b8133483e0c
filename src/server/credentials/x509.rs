//! Reads, writes and verifies certificates.

use std::sync::Arc;
use std::time::Duration;

use ampora_time::WallTime;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::RootCertStore;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The number of bytes in one line of PEM.
const LINE_BYTES: usize = 48;

/// Returns a certificate in PEM.
pub fn to_pem(der: &[u8]) -> String {
    let lines: String = der.chunks(LINE_BYTES).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

/// Returns the certificates in a PEM text, in DER; `None` if there is none, or one is not that of an authority.
pub fn parse_authorities(pem: &str) -> Option<Vec<Vec<u8>>> {
    let authority = |der: CertificateDer<'_>| parse(&der)?.is_ca().then(|| der.to_vec());
    let all = CertificateDer::pem_slice_iter(pem.as_bytes()).map(|der| authority(der.ok()?));
    all.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
}

/// Returns the subject of a certificate; empty if it cannot be read.
pub fn subject(der: &[u8]) -> String {
    parse(der).map(|certificate| certificate.subject().to_string()).unwrap_or_default()
}

/// Returns the SHA-256 of a certificate, in hexadecimal.
pub fn fingerprint(der: &[u8]) -> String {
    hex::encode(Sha256::digest(der))
}

/// Returns the time at which the first certificate of a chain expires; `None` if it has none that can be read.
pub fn earliest_expiry(chain: &[CertificateDer<'_>]) -> Option<WallTime> {
    chain.iter().filter_map(|der| Some(crate::authority::wall_time(parse(der)?.validity().not_after.timestamp()))).min()
}

pub(crate) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate)
}

/// Checks that one of the `authorities` has signed a client's certificate, and that it is valid at the time `now`.
pub(crate) fn verify<'a>(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    authorities: impl Iterator<Item = &'a Vec<u8>>,
    now: WallTime,
) -> Result<(), rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.map(|der| CertificateDer::from(der.as_slice())));
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::new(default_provider())).build();
    let verifier = verifier.map_err(|error| rustls::Error::General(error.to_string()))?;
    // The verifier drops fractions of a second, and would accept a certificate for a second after its end.
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now.as_ms().div_ceil(1_000)));
    verifier.verify_client_cert(leaf, intermediates, now).map(drop)
}
