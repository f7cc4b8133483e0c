//! TLS for connections to Postgres.
//!
//! Supports the modes of libpq, except the two that silently fall back to plain text.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ampora_base::config::postgres_url::{Authorities, PostgresTls};
use ampora_base::net::LeafVerifier;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error as TlsError, RootCertStore, SignatureScheme,
};

use super::Error;

/// Largest file of certificate authorities, in bytes. The complete list of an operating system has about 250 kB.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Returns the TLS configuration for a mode, or `None` for [`PostgresTls::Disable`].
///
/// # Errors
/// Fails if the file of authorities cannot be used, or if the operating system has no authorities.
pub(super) fn settings(mode: PostgresTls, authorities: Option<&Authorities>) -> Result<Option<ClientConfig>, Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let trusted = authorities.unwrap_or(&Authorities::System);
    let verifier: Arc<dyn ServerCertVerifier> = match (mode, authorities) {
        (PostgresTls::Disable, _) => return Ok(None),
        // This protects against eavesdropping, but not against a man in the middle.
        (PostgresTls::Require, None) => Arc::new(LeafVerifier::accept_any(&provider)),
        (PostgresTls::Require | PostgresTls::VerifyCa, _) => {
            Arc::new(IgnoreHostName(full_verifier(trusted, &provider)?))
        }
        (PostgresTls::VerifyFull, _) => full_verifier(trusted, &provider)?,
    };
    let versions = [&rustls::version::TLS13, &rustls::version::TLS12];
    let settings = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(Error::TlsSettings)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    Ok(Some(settings))
}

/// Returns a verifier that checks the certificate chain and the host name.
fn full_verifier(
    authorities: &Authorities,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    match authorities {
        Authorities::System => {
            let system = rustls_platform_verifier::Verifier::new(Arc::clone(provider));
            Ok(Arc::new(system.map_err(Error::TlsSettings)?))
        }
        Authorities::File(path) => {
            let mut roots = RootCertStore::empty();
            for authority in read_certificates(path)? {
                roots.add(authority).map_err(Error::TlsSettings)?;
            }
            let provider = Arc::clone(provider);
            let builder = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
            let built = builder.build();
            Ok(built.map_err(|error| Error::TlsSettings(TlsError::General(error.to_string())))?)
        }
    }
}

/// Reads the certificates of a file. It must contain at least one.
fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let unusable = |source: io::Error| Error::CaFile { path: path.to_owned(), source };
    let bytes = std::fs::File::open(path).and_then(|file| ampora_files::read_without_bom(file, FILE_BYTES_MAX));
    let bytes = bytes.map_err(unusable)?;
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    let parsed = parsed.map_err(|error| unusable(io::Error::other(error.to_string())))?;
    if parsed.is_empty() {
        return Err(unusable(io::Error::other("it holds no certificate in PEM")));
    }
    Ok(parsed)
}

/// Verifies the certificate chain but ignores the host name. The inner verifier must check the name last, so that a
/// name mismatch implies a valid chain.
#[derive(Debug)]
struct IgnoreHostName(Arc<dyn ServerCertVerifier>);

impl ServerCertVerifier for IgnoreHostName {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        let checked = self.0.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        let is_name_mismatch = |error: &TlsError| {
            let TlsError::InvalidCertificate(cause) = error else {
                return false;
            };
            *cause == CertificateError::NotValidForName
                || matches!(cause, CertificateError::NotValidForNameContext { .. })
        };
        match checked {
            Err(error) if is_name_mismatch(&error) => Ok(ServerCertVerified::assertion()),
            checked => checked,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        self.0.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
