//! A client that connects to the peer listener of a node and sends arbitrary bytes, with any TLS settings.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ampora_cluster::peer::KeyHash;
use ampora_test_kit::TIMEOUT;
use bytes::Bytes;
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519, PublicKeyData, SigningKey};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme, SupportedProtocolVersion};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// A key and certificates for it.
pub(crate) struct Key {
    pair: KeyPair,
}

impl Key {
    pub(crate) fn new() -> Self {
        Self { pair: KeyPair::generate().unwrap() }
    }

    /// Returns the key that belongs to the secret of a join token. The derivation is implemented independently, so
    /// that the test detects changes.
    pub(crate) fn from_join_secret(secret: [u8; 32]) -> Self {
        let domain = b"ampora join token: seed of its bearer's Ed25519 key, 1\0";
        let seed = Sha256::digest([&domain[..], &secret].concat());
        let header = hex::decode("302e020100300506032b657004220420").unwrap();
        let der = PrivatePkcs8KeyDer::from([&header[..], &seed].concat());
        let pair = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519);
        Self { pair: pair.unwrap() }
    }

    /// Returns the public key and the signature that prove possession of this key in the TLS session `channel`.
    pub(crate) fn prove(&self, channel: &[u8; 32]) -> (Bytes, Bytes) {
        let public = self.pair.subject_public_key_info();
        let domain = b"ampora join: proof of a newcomer's key, 1\0";
        let signature = self.pair.sign(&[&domain[..], channel].concat());
        (public.into(), signature.unwrap().into())
    }

    pub(crate) fn hash(&self) -> KeyHash {
        Sha256::digest(self.pair.subject_public_key_info()).into()
    }

    /// Returns an expired certificate for this key, issued to `name`. Nodes check only the key, so they must ignore the
    /// name and the expiry.
    fn certificate(&self, name: &str) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(1999, 1, 1);
        params.not_after = rcgen::date_time_ymd(2000, 1, 1);
        params.self_signed(&self.pair).unwrap().into()
    }

    fn private(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(self.pair.serialize_der().into())
    }
}

/// Returns TLS settings with a client key, a protocol version and an ALPN protocol.
pub(crate) fn settings(
    key: Option<&Key>,
    version: &'static SupportedProtocolVersion,
    protocol: Option<&str>,
) -> ClientConfig {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate));
    let mut settings = match key {
        Some(key) => builder.with_client_auth_cert(vec![key.certificate("expired.example")], key.private()).unwrap(),
        None => builder.with_no_client_auth(),
    };
    settings.alpn_protocols = protocol.map(|name| name.as_bytes().to_vec()).into_iter().collect();
    settings
}

/// Returns the TLS settings that nodes use.
pub(crate) fn as_node(key: &Key) -> ClientConfig {
    settings(Some(key), &rustls::version::TLS13, Some("ampora-peer/3"))
}

/// Returns settings that send the certificate of one key and sign with another.
pub(crate) fn with_stolen_certificate(certificate_key: &Key, signing_key: &Key) -> ClientConfig {
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let signing = provider.key_provider.load_private_key(signing_key.private());
    let signing = signing.unwrap();
    let certified = CertifiedKey::new(vec![certificate_key.certificate("stolen.example")], signing);
    let mut settings = as_node(signing_key);
    settings.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified));
    settings
}

/// A TLS connection.
pub(crate) struct Client {
    stream: TlsStream<TcpStream>,
}

impl Client {
    pub(crate) async fn open(address: SocketAddr, settings: ClientConfig) -> io::Result<Self> {
        let tcp = TcpStream::connect(address).await?;
        let name = ServerName::try_from("anything.example").unwrap();
        let connecting = TlsConnector::from(Arc::new(settings)).connect(name, tcp);
        let stream = tokio::time::timeout(TIMEOUT, connecting).await??;
        Ok(Self { stream })
    }

    /// Returns the value that binds a proof to this TLS session.
    pub(crate) fn channel_binding(&self) -> [u8; 32] {
        let session = self.stream.get_ref().1;
        let exported = session.export_keying_material([0; 32], b"EXPORTER-ampora-join-1", None);
        exported.unwrap()
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        // the node may have closed the connection already
        drop(self.stream.write_all(bytes).await);
        drop(self.stream.flush().await);
    }

    /// Returns the number and the content of the next response.
    pub(crate) async fn read_response(&mut self) -> io::Result<(u64, Vec<u8>)> {
        let reading = async {
            let length = self.stream.read_u32().await?;
            let number = self.stream.read_u64().await?;
            let _timeout_ms = self.stream.read_u32().await?;
            assert_eq!(self.stream.read_u8().await?, 2, "expected a response frame");
            let mut body = vec![0; usize::try_from(length).unwrap()];
            self.stream.read_exact(&mut body).await?;
            Ok((number, body))
        };
        tokio::time::timeout(TIMEOUT, reading).await?
    }

    /// Reads until the node closes the connection.
    pub(crate) async fn wait_for_close(tcp: &mut TcpStream) {
        let mut rest = Vec::new();
        let read = tokio::time::timeout(TIMEOUT, tcp.read_to_end(&mut rest)).await;
        drop(read.unwrap());
    }

    /// Returns the error with which the node closed the connection.
    pub(crate) async fn read_error(&mut self) -> io::Error {
        self.read_response().await.expect_err("the node should close the connection without a response")
    }
}

/// Encodes a frame of the peer protocol. `kind` is 1 for a request and 2 for a response.
pub(crate) fn frame(number: u64, kind: u8, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).unwrap();
    [&header(length, number, kind)[..], body].concat()
}

/// Returns the header of a frame.
pub(crate) fn header(length: u32, number: u64, kind: u8) -> Vec<u8> {
    let timeout_ms = 30_000_u32.to_be_bytes();
    let (length, number) = (length.to_be_bytes(), number.to_be_bytes());
    [&length[..], &number, &timeout_ms, &[kind]].concat()
}

/// Accepts every server certificate.
#[derive(Debug)]
struct AcceptAnyCertificate;

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        (provider.signature_verification_algorithms).supported_schemes()
    }
}
