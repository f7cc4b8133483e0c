//! Builds a TLS server configuration from PEM files. Errors name the configuration key and the
//! file.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{InconsistentKeys, RootCertStore, ServerConfig};
use sha2::{Digest, Sha256};

use super::validity::Validity;
use super::verifier::LeafVerifier;
use crate::config::TlsSection;

/// The maximum file size in bytes. The CA bundle of an operating system has about 250 kB.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The maximum number of certificates in one file.
const CERTIFICATES_MAX: usize = 1000;

/// A file path and the configuration key that names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredFile {
    config_key: String,
    path: PathBuf,
}

impl fmt::Display for ConfiguredFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ({})", self.config_key, self.path.display())
    }
}

/// An error in the TLS files of a listener.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{0} cannot be read")]
    Read(ConfiguredFile, #[source] io::Error),
    /// A file exceeds the size limit.
    #[error("{0} has more than {FILE_BYTES_MAX} bytes, too many for a certificate or key")]
    TooLarge(ConfiguredFile),
    /// A file is not PEM.
    #[error("{0} is not PEM")]
    NotPem(ConfiguredFile, #[source] pem::Error),
    /// A file contains no certificate.
    #[error("{0} holds no certificate in PEM")]
    NoCertificate(ConfiguredFile),
    /// A file contains too many certificates.
    #[error("{0} holds more than {CERTIFICATES_MAX} certificates")]
    TooMany(ConfiguredFile),
    /// The key is missing or encrypted.
    #[error("{0} holds no private key in PEM that can be read without a password")]
    NoKey(ConfiguredFile),
    /// The key is for another certificate.
    #[error("{0} does not match {1}: the certificate belongs to a different key")]
    Mismatch(ConfiguredFile, ConfiguredFile),
    /// The TLS library rejects the certificate or key.
    #[error("{0} cannot be used")]
    Unusable(ConfiguredFile, #[source] rustls::Error),
    /// A PEM section is not a valid X.509 certificate.
    #[error("{0} contains an invalid certificate")]
    NotCertificate(ConfiguredFile),
    /// The client CA certificates cannot be used.
    #[error("{0} cannot be used")]
    ClientCaFile(ConfiguredFile, #[source] rustls::server::VerifierBuilderError),
}

/// The configured TLS files of a listener.
#[derive(Clone, Debug)]
pub(super) struct TlsFiles {
    certificate: ConfiguredFile,
    key: ConfiguredFile,
    client_cas: Option<ConfiguredFile>,
    /// Whether clients may present any certificate or none, unless `client_cas` demands one.
    pub(super) asks_for_certificate: bool,
}

/// The contents of the TLS files.
pub(super) struct TlsFileContents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    client_cas: Option<Vec<u8>>,
}

impl TlsFiles {
    /// Returns the files of a listener, or `None` if it has no TLS.
    pub(super) fn of(listener: &str, tls: &TlsSection) -> Option<Self> {
        let configured_file = |key: &str, path: &Path| ConfiguredFile {
            config_key: format!("{listener}.tls.{key}"),
            path: path.to_owned(),
        };
        Some(Self {
            certificate: configured_file("cert_file", tls.cert_file.as_deref()?),
            key: configured_file("key_file", tls.key_file.as_deref()?),
            client_cas: (tls.client_ca_file.as_deref()).map(|path| configured_file("client_ca_file", path)),
            asks_for_certificate: false,
        })
    }

    /// Reads all files. Blocks.
    pub(super) fn read(&self) -> Result<TlsFileContents, TlsError> {
        Ok(TlsFileContents {
            certificate: read_file(&self.certificate)?,
            key: read_file(&self.key)?,
            client_cas: self.client_cas.as_ref().map(read_file).transpose()?,
        })
    }

    /// Builds the TLS configuration from `contents`, and returns it with the validity period of the certificate chain.
    pub(super) fn server_config(&self, contents: &TlsFileContents) -> Result<(ServerConfig, Validity), TlsError> {
        let chain = parse_certificates(&self.certificate, &contents.certificate)?;
        let validity = Validity::of(&chain).ok_or_else(|| TlsError::NotCertificate(self.certificate.clone()))?;
        let key = PrivateKeyDer::from_pem_slice(&contents.key).map_err(|error| {
            if matches!(error, pem::Error::NoItemsFound) {
                TlsError::NoKey(self.key.clone())
            } else {
                TlsError::NotPem(self.key.clone(), error)
            }
        })?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let versions = [&rustls::version::TLS13, &rustls::version::TLS12];
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(|error| TlsError::Unusable(self.certificate.clone(), error))?;
        let builder = match (&self.client_cas, &contents.client_cas) {
            (Some(configured_file), Some(bytes)) => {
                builder.with_client_cert_verifier(client_verifier(configured_file, bytes, provider)?)
            }
            (Some(_) | None, _) if self.asks_for_certificate => {
                // The listener's handler checks the certificate, because the trusted authorities are replicated state,
                // and a refusal in HTTP can give a reason, which a TLS alert cannot.
                builder.with_client_cert_verifier(Arc::new(LeafVerifier::accept_any(&provider)))
            }
            (Some(_) | None, _) => builder.with_no_client_auth(),
        };
        let mut server_config = builder.with_single_cert(chain, key).map_err(|error| self.key_error(error))?;
        server_config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok((server_config, validity))
    }

    /// Attributes an error from combining the certificate and the key to the file that caused it.
    fn key_error(&self, error: rustls::Error) -> TlsError {
        let certificate = self.certificate.clone();
        let key = self.key.clone();
        if error == rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) {
            TlsError::Mismatch(certificate, key)
        } else if matches!(error, rustls::Error::InvalidCertificate(_)) {
            TlsError::Unusable(certificate, error)
        } else {
            TlsError::Unusable(key, error)
        }
    }
}

impl TlsFileContents {
    /// Returns a hash of the contents, to detect changes.
    pub(super) fn fingerprint(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        let client_cas = self.client_cas.as_deref().unwrap_or_default();
        for part in [&self.certificate, &self.key, client_cas] {
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        hash.finalize().into()
    }
}

fn read_file(configured_file: &ConfiguredFile) -> Result<Vec<u8>, TlsError> {
    let read_error = |error| TlsError::Read(configured_file.clone(), error);
    let file = std::fs::File::open(&configured_file.path).map_err(read_error)?;
    ampora_files::read_without_bom(file, FILE_BYTES_MAX).map_err(|error| {
        let is_too_large = error.kind() == io::ErrorKind::FileTooLarge;
        if is_too_large { TlsError::TooLarge(configured_file.clone()) } else { read_error(error) }
    })
}

fn parse_certificates(
    configured_file: &ConfiguredFile,
    bytes: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let mut found = Vec::new();
    for certificate in CertificateDer::pem_slice_iter(bytes) {
        if found.len() == CERTIFICATES_MAX {
            return Err(TlsError::TooMany(configured_file.clone()));
        }
        found.push(certificate.map_err(|error| TlsError::NotPem(configured_file.clone(), error))?);
    }
    if found.is_empty() {
        return Err(TlsError::NoCertificate(configured_file.clone()));
    }
    Ok(found)
}

fn client_verifier(
    configured_file: &ConfiguredFile,
    bytes: &[u8],
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn rustls::server::danger::ClientCertVerifier>, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in parse_certificates(configured_file, bytes)? {
        roots.add(authority).map_err(|error| TlsError::Unusable(configured_file.clone(), error))?;
    }
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
        .build()
        .map_err(|error| TlsError::ClientCaFile(configured_file.clone(), error))
}

#[cfg(test)]
mod tests;
