//! Certificates and certificate files for tests.

use std::path::{Path, PathBuf};

use rcgen::{CertificateParams, IsCa, Issuer, KeyPair};

use crate::config::TlsSection;

/// A certificate authority.
pub(super) struct TestCa {
    issuer: Issuer<'static, KeyPair>,
    /// The CA's own certificate in PEM format.
    pub(super) pem: String,
}

/// A certificate and its key in PEM format.
pub(super) struct CertificatePair {
    pub(super) certificate: String,
    pub(super) key: String,
}

impl TestCa {
    pub(super) fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        let issuer = Issuer::new(params, key);
        Self { issuer, pem }
    }

    /// Issues a certificate for `name`.
    pub(super) fn sign(&self, name: &str) -> CertificatePair {
        let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        CertificatePair { certificate: certificate.pem(), key: key.serialize_pem() }
    }
}

/// A temporary directory with the TLS files of a listener.
pub(super) struct TlsDir {
    dir: tempfile::TempDir,
}

impl TlsDir {
    pub(super) fn new(pair: &CertificatePair) -> Self {
        let tls_dir = Self { dir: tempfile::tempdir().unwrap() };
        tls_dir.write_pair(pair);
        tls_dir
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), content).unwrap();
    }

    /// Writes a certificate and its key.
    pub(super) fn write_pair(&self, pair: &CertificatePair) {
        self.write("cert.pem", &pair.certificate);
        self.write("key.pem", &pair.key);
    }

    /// Returns TLS settings that refer to these files.
    pub(super) fn settings(&self) -> TlsSection {
        TlsSection {
            cert_file: Some(self.path("cert.pem")),
            key_file: Some(self.path("key.pem")),
            client_ca_file: None,
        }
    }

    pub(super) fn dir(&self) -> &Path {
        self.dir.path()
    }
}
