//! Tests of the TLS modes with servers that support, require or lack TLS.

use std::fs;
use std::path::Path;

use ampora_base::config::postgres_url::PostgresTls;
use ampora_storage_history::postgres::{Error, Postgres};
use ampora_test_kit::postgres::{Listen, Server, Version};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair};
use tokio_postgres::SimpleQueryMessage;

use crate::observer::options;

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem }
    }

    /// Issues a certificate for a name. Returns it with its key.
    fn issue(&self, name: &str) -> (String, String) {
        let params = CertificateParams::new([name.to_owned()]).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        (certificate.pem(), key.serialize_pem())
    }
}

/// Starts a server that supports TLS and requires it for the database `strict`.
fn start_tls_server(version: Version, authority: &Authority, name: &str) -> Server {
    let server = Server::start(version, Listen::Loopback, &[]);
    let (certificate, key) = authority.issue(name);
    server.sql("postgres", "CREATE DATABASE strict");
    server.write("server.crt", &certificate);
    server.write("server.key", &key);
    server
        .write("pg_hba.conf", "local all all trust\nhostnossl strict all all reject\nhost all all all scram-sha-256\n");
    server.stop();
    server.configure("ssl = on");
    server.start_again();
    server
}

/// Connects to the server and returns whether the connection is encrypted.
async fn connect(url: &str, tls: Option<PostgresTls>) -> Result<bool, Error> {
    let mut settings = options(url);
    settings.tls = tls;
    let connection = Postgres::new(&settings)?.primary().await?;
    let sql = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let purpose = ampora_storage_history::postgres::Purpose::Read;
    let rows = connection.without_transaction("ssl", purpose, sql).await?;
    let is_ssl_on = |message| matches!(message, SimpleQueryMessage::Row(row) if row.get(0) == Some("t"));
    Ok(rows.into_iter().any(is_ssl_on))
}

fn write_pem(dir: &Path, name: &str, pem: &str) -> String {
    let path = dir.join(name);
    fs::write(&path, pem).unwrap();
    path.display().to_string()
}

#[tokio::test]
async fn each_tls_mode_performs_its_certificate_checks() {
    let server_ca = Authority::new("ours.example");
    let other_ca = Authority::new("theirs.example");
    let dir = tempfile::tempdir().unwrap();
    let ca_file = write_pem(dir.path(), "ours.pem", &server_ca.pem);
    let other_ca_file = write_pem(dir.path(), "theirs.pem", &other_ca.pem);
    for version in Version::ALL {
        let server = start_tls_server(version, &server_ca, "db.example");
        let url = |host: &str, database: &str, root: &str| {
            let url = server.tcp_url(database).replace("127.0.0.1", host);
            let root = if root.is_empty() { String::new() } else { format!("&sslrootcert={root}") };
            format!("{url}?hostaddr=127.0.0.1{root}")
        };
        let right_host = |root: &str| url("db.example", "strict", root);
        let wrong_host = |root: &str| url("other.example", "strict", root);
        let (full, ca, require) =
            (Some(PostgresTls::VerifyFull), Some(PostgresTls::VerifyCa), Some(PostgresTls::Require));
        for (url, tls) in [
            (right_host(&ca_file), full),
            (right_host(&ca_file), ca),
            (wrong_host(&ca_file), ca),
            (right_host(""), require),
            (wrong_host(&ca_file), require),
            (right_host(&ca_file) + "&sslmode=verify-full", None),
        ] {
            let is_encrypted = connect(&url, tls).await;
            assert!(is_encrypted.unwrap_or_else(|error| panic!("{tls:?}: {}", error.reason())));
        }
        for (url, tls, expected_text) in [
            (wrong_host(&ca_file), full, "not valid for name"),
            (right_host(&other_ca_file), full, "UnknownIssuer"),
            (right_host(&other_ca_file), ca, "UnknownIssuer"),
            (right_host(&other_ca_file), require, "UnknownIssuer"),
            (right_host(""), full, "UnknownIssuer"),
            (right_host(""), ca, "UnknownIssuer"),
            (wrong_host(&ca_file) + "&sslmode=verify-full", None, "not valid for name"),
        ] {
            let error = connect(&url, tls).await.expect_err("the connection must fail");
            let text = format!("{} {error:?}", error.reason());
            assert!(matches!(error, Error::Tls { .. }), "{text}");
            assert!(text.contains(expected_text) && !text.contains("hunter2"), "{tls:?}: {text}");
            assert!(!error.is_transient());
        }
        // the server requires TLS, but the client does not use it
        let error = connect(&right_host(""), Some(PostgresTls::Disable)).await.unwrap_err();
        assert!(
            matches!(&error, Error::Refused { server_error, .. } if server_error.contains("no encryption")),
            "{error}"
        );
        // by default, TLS is not used for loopback addresses
        let is_encrypted = connect(&url("db.example", "postgres", ""), None).await;
        assert!(!is_encrypted.unwrap());
    }
}

#[tokio::test]
async fn a_server_without_tls_is_an_error_if_tls_is_required() {
    let server = Server::start(Version::Newest, Listen::Loopback, &[]);
    let url = server.tcp_url("postgres");
    for tls in [PostgresTls::Require, PostgresTls::VerifyFull] {
        let error = connect(&url, Some(tls)).await.unwrap_err();
        assert!(error.reason().contains("server does not support TLS"), "{}", error.reason());
        assert!(matches!(error, Error::Tls { .. }));
    }
    assert!(!connect(&url, None).await.unwrap());
    assert!(matches!(connect(&(url + "?sslmode=require"), None).await, Err(Error::Tls { .. })));
    // Postgres does not support TLS on Unix sockets, and no data leaves the machine
    let socket = server.url("postgres");
    assert!(!connect(&socket, Some(PostgresTls::VerifyFull)).await.unwrap());
}
