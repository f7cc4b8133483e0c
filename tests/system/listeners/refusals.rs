//! Tests the errors that a node prints when invalid certificate files prevent it from starting.

use super::certificates::{Authority, Home, tls_settings};
use crate::AMPORA;

fn startup_error(home: &Home, more: &[&str]) -> String {
    let tls = tls_settings("opamp");
    let printed = AMPORA.start_failing(home.dir(), &[&tls.each_ref().map(String::as_str), more].concat());
    let has_data_dir = home.path("data").try_exists().unwrap();
    assert!(!has_data_dir, "the data directory should not be created");
    printed
}

#[test]
fn invalid_certificates_are_reported_and_the_node_does_not_start() {
    let home = Home::new();
    let good = home.authority.sign(2040);
    let other = Authority::new().sign(2040);
    for (name, content, expected_text) in [
        ("key.pem", other.key.as_str(), "does not match `opamp.tls.key_file`"),
        ("key.pem", "nonsense", "`opamp.tls.key_file` (key.pem) holds no private key"),
        ("cert.pem", "nonsense", "`opamp.tls.cert_file` (cert.pem) holds no certificate"),
        (
            "cert.pem",
            "-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n",
            "`opamp.tls.cert_file` (cert.pem) is not PEM",
        ),
    ] {
        home.put(&good);
        home.write(name, content);
        let printed = startup_error(&home, &[]);
        assert!(printed.contains("cannot serve TLS: "), "{printed}");
        assert!(printed.contains(expected_text), "{printed}");
        assert!(!printed.contains("panicked"), "{printed}");
    }
    home.put(&good);
    let printed = startup_error(&home, &["opamp.tls.client_ca_file=none.pem"]);
    assert!(printed.contains("`opamp.tls.client_ca_file` (none.pem) cannot be read: No such file"), "{printed}");
}
