//! TLS client configuration for the command line and for simulated agents.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{CertificateError, ClientConfig, Error, OtherError, RootCertStore};

use super::verifier::LeafVerifier;

/// The maximum file size in bytes. The CA bundle of an operating system has about 250 kB.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The way in which a client verifies the server's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ServerTrust {
    /// Trusts the CAs of the operating system.
    #[default]
    System,
    /// Trusts only the CAs in this PEM file.
    Authorities(PathBuf),
    /// Trusts only the first certificate in this file, without checking its host names or validity period. Used with
    /// the certificate file of a local node.
    Pinned(PathBuf),
}

/// An error in building a TLS client configuration.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// A file cannot be read.
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// A file lacks the expected PEM section.
    #[error("{} holds no {what} in PEM", path.display())]
    MissingPem {
        path: PathBuf,
        /// The kind of section that is missing.
        what: &'static str,
        source: pem::Error,
    },
    /// The TLS library rejects a certificate, a key or the system's trust store.
    #[error("cannot set up TLS")]
    Library(#[from] Error),
}

/// Builds a TLS client configuration that offers HTTP/2 and HTTP/1.1. `identity` is a PEM file with
/// a client certificate chain and its key.
///
/// # Errors
/// Fails if a file cannot be read or is invalid.
pub fn client_settings(trust: &ServerTrust, identity: Option<&Path>) -> Result<ClientConfig, TrustError> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions = [&rustls::version::TLS13, &rustls::version::TLS12];
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions)?;
    let builder = match trust {
        ServerTrust::System => {
            let system = rustls_platform_verifier::Verifier::new(provider)?;
            (builder.dangerous()).with_custom_certificate_verifier(Arc::new(system))
        }
        ServerTrust::Authorities(path) => {
            let mut roots = RootCertStore::empty();
            for authority in read_certificates(path)? {
                roots.add(authority)?;
            }
            builder.with_root_certificates(roots)
        }
        ServerTrust::Pinned(path) => {
            // Report an unreadable file now instead of as a failed handshake.
            read_certificates(path)?;
            let path = path.clone();
            let pinned = LeafVerifier::new(&provider, move |certificate| check_pinned(&path, certificate));
            (builder.dangerous()).with_custom_certificate_verifier(Arc::new(pinned))
        }
    };
    let mut settings =
        match identity {
            None => builder.with_no_client_auth(),
            Some(path) => {
                let key = PrivateKeyDer::from_pem_slice(&read_file(path)?)
                    .map_err(|source| TrustError::MissingPem { path: path.to_owned(), what: "private key", source })?;
                builder.with_client_auth_cert(read_certificates(path)?, key)?
            }
        };
    settings.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(settings)
}

fn read_file(path: &Path) -> Result<Vec<u8>, TrustError> {
    std::fs::File::open(path)
        .and_then(|file| ampora_files::read_without_bom(file, FILE_BYTES_MAX))
        .map_err(|source| TrustError::Read { path: path.to_owned(), source })
}

/// Reads the certificates in a file. Fails if there are none.
fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TrustError> {
    let missing_pem = |source| TrustError::MissingPem { path: path.to_owned(), what: "certificate", source };
    let bytes = read_file(path)?;
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    let parsed = parsed.map_err(missing_pem)?;
    if parsed.is_empty() {
        return Err(missing_pem(pem::Error::NoItemsFound));
    }
    Ok(parsed)
}

/// The server presented a certificate other than the pinned one.
#[derive(Debug, thiserror::Error)]
#[error(
    "the server does not present the certificate in {}; it reloads a changed file within seconds",
    .0.display()
)]
struct CertificateMismatch(PathBuf);

/// Accepts only the first certificate in a file. It rereads the file for every handshake.
fn check_pinned(path: &Path, certificate: &CertificateDer<'_>) -> Result<(), Error> {
    let pinned = read_certificates(path).map_err(|error| Error::General(error.to_string()))?.swap_remove(0);
    if *certificate == pinned {
        return Ok(());
    }
    let why = OtherError(Arc::new(CertificateMismatch(path.to_owned())));
    Err(Error::InvalidCertificate(CertificateError::Other(why)))
}
