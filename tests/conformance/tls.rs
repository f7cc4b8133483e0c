//! Starts a server whose agent listener uses TLS, and sends raw bytes to it with a chosen list of ALPN protocols.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use ampora_proto::wire::ServerToAgent;
use prost::Message;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::TempDir;

use crate::agent::{PROTOBUF, read_body};
use crate::deadline::WAIT_TIMEOUT;
use crate::http::head;
use crate::messages;
use crate::server::Server;
use crate::ws::UPGRADE;

/// Returns the bytes of an HTTP/1.1 request that posts `body` to the OpAMP endpoint.
pub(crate) fn poll(body: &[u8]) -> Vec<u8> {
    let length = body.len().to_string();
    let mut bytes = head("POST", Server::PATH, &[PROTOBUF, ("Content-Length", &length)]);
    bytes.extend_from_slice(b"\r\n");
    bytes.extend_from_slice(body);
    bytes
}

/// Returns the opening handshake of a WebSocket.
pub(crate) fn upgrade() -> Vec<u8> {
    let mut bytes = head("GET", Server::PATH, &UPGRADE);
    bytes.extend_from_slice(b"\r\n");
    bytes
}

/// Wraps a message in a client WebSocket frame: FIN, binary, a mask of zeros, and the OpAMP header byte.
fn frame(message: &[u8]) -> Vec<u8> {
    let length = u8::try_from(message.len() + 1).expect("a short message");
    [&[0x82, 0x80 | length, 0, 0, 0, 0, 0][..], message].concat()
}

fn strip_http_head(response: &[u8]) -> &[u8] {
    let end = response.windows(4).position(|end| end == b"\r\n\r\n");
    &response[end.expect("a complete HTTP head") + 4..]
}

/// A server with TLS for agents, and its certificate.
pub(crate) struct TlsServer {
    pub(crate) server: Server,
    certificate: CertificateDer<'static>,
    _files: TempDir,
}

impl TlsServer {
    pub(crate) fn start(settings: &[&str]) -> TlsServer {
        let files = TempDir::new().unwrap();
        let names = ["localhost".to_owned()];
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(names).unwrap();
        let write = |key: &str, pem: String| {
            let path = files.path().join(key);
            fs::write(&path, pem).expect("the PEM file is written");
            format!("opamp.tls.{key}={}", path.display())
        };
        let tls = [write("cert_file", cert.pem()), write("key_file", signing_key.serialize_pem())];
        TlsServer {
            server: Server::start(&[&tls.each_ref().map(String::as_str), settings].concat()),
            certificate: cert.der().clone(),
            _files: files,
        }
    }

    /// Opens a WebSocket and sends a message. Returns the negotiated protocol.
    pub(crate) fn open(&self, protocols: &[&str]) -> Option<String> {
        let message = messages::bare(messages::uid(), 0).encode_to_vec();
        let frame = frame(&message);
        let request = [upgrade(), frame].concat();
        let (negotiated, response) = self.send_body(protocols, &request, |response| {
            let head = response.windows(4).position(|end| end == b"\r\n\r\n");
            head.is_some_and(|end| {
                let frame = &response[end + 4..];
                frame.len() > 2 && frame.len() >= 2 + usize::from(frame[1])
            })
        });
        assert!(response.starts_with(b"HTTP/1.1 101 "), "{response:?}");
        let frame = strip_http_head(&response);
        assert_eq!(frame[0], 0x82, "one binary frame");
        assert!(messages::error(&read_body(&frame[3..])).is_none());
        negotiated
    }

    /// Polls like a client that prefers HTTP/2.
    pub(crate) fn poll_by_h2(&self, body: &[u8]) -> ServerToAgent {
        self.poll_as(None, None, body).unwrap()
    }

    /// Polls on a new connection, with a token, and with a client certificate and its key in PEM. Fails with the status
    /// of a refusal.
    #[expect(clippy::unwrap_in_result, reason = "an error is a refusal, not a failure of the test")]
    pub(crate) fn poll_as(
        &self,
        token: Option<&str>,
        identity: Option<&str>,
        body: &[u8],
    ) -> Result<ServerToAgent, u16> {
        let certificate = reqwest::Certificate::from_der(&self.certificate).unwrap();
        let mut client = reqwest::Client::builder().no_proxy().timeout(WAIT_TIMEOUT).tls_certs_only([certificate]);
        if let Some(pem) = identity {
            client = client.identity(reqwest::Identity::from_pem(pem.as_bytes()).unwrap());
        }
        let polling = async {
            let mut request = client.build().unwrap().post(self.url()).header(PROTOBUF.0, PROTOBUF.1);
            if let Some(token) = token {
                request = request.bearer_auth(token);
            }
            let response = request.body(body.to_vec()).send().await.unwrap();
            assert_eq!(response.version(), reqwest::Version::HTTP_2);
            match response.status().as_u16() {
                200 => Ok(read_body(&response.bytes().await.expect("a body"))),
                status => Err(status),
            }
        };
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(polling)
    }

    /// Returns the URL at which agents poll.
    pub(crate) fn url(&self) -> String {
        format!("https://localhost:{}{}", self.server.opamp_addr.port(), Server::PATH)
    }

    /// Sends bytes over TLS and reads until `is_complete` returns true. Returns the negotiated protocol and the
    /// response.
    pub(crate) fn send_body(
        &self,
        protocols: &[&str],
        bytes: &[u8],
        is_complete: impl Fn(&[u8]) -> bool,
    ) -> (Option<String>, Vec<u8>) {
        let mut stream = self.connect(self.server.opamp_addr, protocols);
        stream.write_all(bytes).unwrap();
        let mut response = Vec::new();
        while !is_complete(&response) {
            let mut part = [0; 4096];
            match stream.read(&mut part) {
                Ok(0) => break,
                Ok(read) => response.extend_from_slice(&part[..read]),
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                Err(error) => panic!("{error}: {}", String::from_utf8_lossy(&response)),
            }
        }
        let negotiated = stream.conn.alpn_protocol();
        let negotiated = negotiated.map(|name| String::from_utf8_lossy(name).into_owned());
        (negotiated, response)
    }

    fn connect(&self, endpoint: SocketAddr, protocols: &[&str]) -> StreamOwned<ClientConnection, TcpStream> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.clone()).expect("a valid root certificate");
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut settings = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(rustls::ALL_VERSIONS)
            .expect("supported TLS versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        settings.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        let name = ServerName::try_from("localhost").expect("a valid server name");
        let session = ClientConnection::new(Arc::new(settings), name).expect("a TLS client");
        let tcp = TcpStream::connect(endpoint).unwrap();
        tcp.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a valid timeout");
        StreamOwned::new(session, tcp)
    }
}
