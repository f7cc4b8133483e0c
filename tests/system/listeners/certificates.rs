//! Creates certificate authorities and certificates for tests, and the files from which a node reads them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use ampora_test_kit::Node;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};

use crate::AMPORA;

/// A certificate authority.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(crate) pem: String,
}

/// A certificate and its key in PEM format.
#[derive(Clone)]
pub(crate) struct CertifiedPem {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        let issuer = Issuer::new(params, key);
        Self { issuer, pem }
    }

    /// Issues a certificate for this machine that expires on 1 January of `expiry_year`.
    pub(crate) fn sign(&self, expiry_year: i32) -> CertifiedPem {
        self.issue(&["localhost", "127.0.0.1"], expiry_year)
    }

    /// Issues a certificate for other names.
    pub(crate) fn sign_for(&self, names: &[&str]) -> CertifiedPem {
        self.issue(names, 2040)
    }

    fn issue(&self, names: &[&str], expiry_year: i32) -> CertifiedPem {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.not_after = date_time_ymd(expiry_year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        CertifiedPem { certificate: certificate.pem(), key: key.serialize_pem() }
    }
}

/// The home directory of a node with the files for its listeners.
pub(crate) struct Home {
    dir: tempfile::TempDir,
    pub(crate) authority: Authority,
}

/// Returns the TLS settings of a listener whose files are in the home directory.
pub(crate) fn tls_settings(listener: &str) -> [String; 2] {
    ["cert", "key"].map(|key| format!("{listener}.tls.{key}_file={key}.pem"))
}

impl Home {
    /// Creates a directory with a valid certificate.
    pub(crate) fn new() -> Self {
        let home = Self { dir: tempfile::tempdir().unwrap(), authority: Authority::new() };
        home.put(&home.authority.sign(2040));
        home.write("ca.pem", &home.authority.pem);
        home
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).unwrap();
    }

    /// Writes the certificate and key to the files that the node reads.
    pub(crate) fn put(&self, pair: &CertifiedPem) {
        self.write("cert.pem", &pair.certificate);
        self.write("key.pem", &pair.key);
    }

    /// Starts a node in this directory, with TLS enabled on the named `listeners`.
    pub(crate) fn start(&self, listeners: &[&str], settings: &[&str]) -> Node {
        let tls: Vec<String> = listeners.iter().flat_map(|listener| tls_settings(listener)).collect();
        let settings: Vec<&str> = tls.iter().map(String::as_str).chain(settings.iter().copied()).collect();
        AMPORA.start_in(self.dir(), &settings)
    }
}
