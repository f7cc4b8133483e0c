//! Tests of loading PEM files and of the error messages.

use super::*;
use crate::net::testing::{TestCa, TlsDir};

fn load(tls: &TlsSection) -> Result<Validity, TlsError> {
    let files = TlsFiles::of("opamp", tls).unwrap();
    let (settings, validity) = files.server_config(&files.read()?)?;
    assert_eq!(settings.alpn_protocols, [&b"h2"[..], b"http/1.1"]);
    Ok(validity)
}

/// Returns the message with which loading fails, with the temporary directory replaced by `D`.
fn load_error(tls_dir: &TlsDir, tls: &TlsSection) -> String {
    let error = load(tls).expect_err("loading should fail").to_string();
    error.replace(&tls_dir.dir().display().to_string(), "D")
}

#[test]
fn a_key_pair_loads_with_and_without_client_cas() {
    let authority = TestCa::new();
    let tls_dir = TlsDir::new(&authority.sign("a.example"));
    let validity = load(&tls_dir.settings()).unwrap();
    assert!(validity.from_s < validity.until_s);
    tls_dir.write("ca.pem", authority.pem.repeat(3));
    let tls = TlsSection { client_ca_file: Some(tls_dir.path("ca.pem")), ..tls_dir.settings() };
    load(&tls).unwrap();
    assert!(TlsFiles::of("opamp", &TlsSection::default()).is_none());
}

#[test]
fn errors_name_the_configuration_key_and_the_file() {
    let authority = TestCa::new();
    let (pair, other) = (authority.sign("a.example"), authority.sign("b.example"));
    let tls_dir = TlsDir::new(&pair);
    let tls = tls_dir.settings();
    tls_dir.write("key.pem", &other.key);
    assert_eq!(
        load_error(&tls_dir, &tls),
        "`opamp.tls.cert_file` (D/cert.pem) does not match `opamp.tls.key_file` (D/key.pem): \
         the certificate belongs to a different key"
    );
    tls_dir.write("key.pem", "not a key");
    let no_key = "`opamp.tls.key_file` (D/key.pem) holds no private key in PEM that can be read without a password";
    assert_eq!(load_error(&tls_dir, &tls), no_key);
    let encrypted = pair.key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    tls_dir.write("key.pem", encrypted);
    assert_eq!(load_error(&tls_dir, &tls), no_key);
    tls_dir.write("key.pem", "-----BEGIN PRIVATE KEY-----\nAAAA\n");
    let broken = load_error(&tls_dir, &tls);
    assert_eq!(broken, "`opamp.tls.key_file` (D/key.pem) is not PEM");
    tls_dir.write("key.pem", &pair.key);
    tls_dir.write("cert.pem", &pair.key);
    let no_certificate = "`opamp.tls.cert_file` (D/cert.pem) holds no certificate in PEM";
    assert_eq!(load_error(&tls_dir, &tls), no_certificate);
    tls_dir.write("cert.pem", "");
    assert_eq!(load_error(&tls_dir, &tls), no_certificate);
    tls_dir.write("cert.pem", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    let invalid_certificate = load_error(&tls_dir, &tls);
    assert!(invalid_certificate.ends_with("contains an invalid certificate"));
    tls_dir.write("cert.pem", pair.certificate.repeat(CERTIFICATES_MAX + 1));
    assert!(load_error(&tls_dir, &tls).ends_with("holds more than 1000 certificates"));
    tls_dir.write("cert.pem", vec![b'x'; 1024 * 1024 + 1]);
    assert!(load_error(&tls_dir, &tls).contains("has more than 1048576 bytes"));
    std::fs::remove_file(tls_dir.path("cert.pem")).unwrap();
    assert_eq!(load_error(&tls_dir, &tls), "`opamp.tls.cert_file` (D/cert.pem) cannot be read");
}

#[test]
fn an_empty_client_ca_file_is_an_error() {
    let tls_dir = TlsDir::new(&TestCa::new().sign("a.example"));
    tls_dir.write("ca.pem", "");
    let tls = TlsSection { client_ca_file: Some(tls_dir.path("ca.pem")), ..tls_dir.settings() };
    assert_eq!(load_error(&tls_dir, &tls), "`opamp.tls.client_ca_file` (D/ca.pem) holds no certificate in PEM");
}
