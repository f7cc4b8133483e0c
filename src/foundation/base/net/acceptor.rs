//! Prepares an accepted connection for HTTP: reads the PROXY header and performs the TLS handshake.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::HeaderMap;
use ipnet::IpNet;
use rustls::pki_types::CertificateDer;
use rustls::server::Acceptor;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;

use super::certificates::Certificates;
use super::forwarded;
use super::proxy_header::{self, ProxyHeader};
use super::serve::HttpVersion;
use super::stream::{MaybeTlsStream, PeekableTcp};
use crate::observability::names;

/// The first byte of a TLS handshake record.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// The response to a malformed PROXY header.
const BAD_PROXY_HEADER: &str = "the PROXY header cannot be read\n";

/// The response to a plaintext request on a TLS listener.
const TLS_REQUIRED: &str = "this port speaks TLS: use https:// or wss://\n";

/// Returns whether `bytes` start a TLS handshake.
pub fn begins_tls(bytes: &[u8]) -> bool {
    bytes.first() == Some(&TLS_HANDSHAKE_BYTE)
}

/// Prepares the connections of one listener for HTTP.
#[derive(Clone, Debug)]
pub struct ConnectionAcceptor {
    listener: &'static str,
    certificates: Option<Arc<Certificates>>,
    trusted_proxies: Arc<[IpNet]>,
}

/// A connection that is ready for HTTP.
#[derive(Debug)]
pub struct AcceptedConnection {
    /// The byte stream, decrypted if the listener uses TLS.
    pub stream: MaybeTlsStream,
    /// The negotiated HTTP version.
    pub protocol: HttpVersion,
    /// The client address: from the PROXY header if a trusted proxy sent one, otherwise the socket's remote address.
    /// `X-Forwarded-For` may override it for a request.
    pub client: IpAddr,
}

impl AcceptedConnection {
    /// Returns the certificate chain that the client has presented, or an empty slice. The handshake has proven that
    /// the client holds the private key.
    pub fn client_certificates(&self) -> &[CertificateDer<'static>] {
        match &self.stream {
            MaybeTlsStream::Left(_) => &[],
            MaybeTlsStream::Right(tls) => tls.get_ref().1.peer_certificates().unwrap_or_default(),
        }
    }
}

/// The reason why a connection was not established.
#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    /// The client closed the connection early.
    #[error("the connection ended")]
    Closed(#[source] io::Error),
    /// A trusted proxy sent a header that cannot be read.
    #[error("the PROXY header is malformed")]
    ProxyHeader,
    /// The client sent plaintext to a TLS listener.
    #[error("the client does not use TLS")]
    NotTls,
    /// The listener has no capacity for another handshake.
    #[error("the listener is too busy for another handshake")]
    Overloaded,
    /// The required client certificate is missing or not trusted.
    #[error("the client certificate is missing or not trusted")]
    UntrustedClient(#[source] io::Error),
    /// The handshake failed for another reason, for example because the client does not trust the
    /// server.
    #[error("the TLS handshake failed")]
    Handshake(#[source] io::Error),
}

impl AcceptError {
    fn from_handshake(error: io::Error) -> Self {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
        if matches!(inner, Some(rustls::Error::NoCertificatesPresented | rustls::Error::InvalidCertificate(_))) {
            Self::UntrustedClient(error)
        } else {
            Self::Handshake(error)
        }
    }
}

impl ConnectionAcceptor {
    /// Creates an acceptor. `listener` is the listener's name in the configuration, such as `opamp`.
    pub fn new(listener: &'static str, certificates: Option<Arc<Certificates>>, trusted_proxies: &[IpNet]) -> Self {
        if certificates.is_some() {
            metrics::counter!(names::TLS_HANDSHAKE_FAILURES, "listener" => listener).absolute(0);
        }
        Self { listener, certificates, trusted_proxies: trusted_proxies.into() }
    }

    /// Returns the name of the listener, which is its label in metrics.
    pub fn listener(&self) -> &'static str {
        self.listener
    }

    /// Returns whether the listener has no TLS.
    pub fn is_plaintext(&self) -> bool {
        self.certificates.is_none()
    }

    /// Returns the client address of a request on a connection from `last_hop`.
    pub fn client_address(&self, last_hop: IpAddr, headers: &HeaderMap) -> IpAddr {
        forwarded::client_address(last_hop, headers, |address| self.is_trusted(address))
    }

    /// Returns `true` if the address belongs to a trusted proxy. IPv4-mapped addresses are treated as IPv4.
    pub fn is_trusted(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// Reads the PROXY header and performs the TLS handshake, where they apply.
    ///
    /// `has_capacity` is called after the `ClientHello`, before any expensive work. The caller must
    /// apply a timeout.
    ///
    /// # Errors
    /// Fails if the connection cannot carry HTTP. Unexpected plaintext and malformed PROXY headers
    /// get a 400 response first.
    pub async fn establish(
        &self,
        tcp: TcpStream,
        peer: SocketAddr,
        has_capacity: impl FnOnce(IpAddr) -> bool,
    ) -> Result<AcceptedConnection, AcceptError> {
        let mut socket = PeekableTcp::new(tcp);
        let peer = peer.ip().to_canonical();
        let client = if self.is_trusted(peer) { read_proxy_header(&mut socket).await?.unwrap_or(peer) } else { peer };
        let Some(certificates) = &self.certificates else {
            return Ok(AcceptedConnection {
                stream: MaybeTlsStream::Left(socket),
                protocol: HttpVersion::Http1,
                client,
            });
        };
        if socket.buffered().is_empty() {
            socket.read_ahead(1).await.map_err(AcceptError::Closed)?;
        }
        if !begins_tls(socket.buffered()) {
            send_bad_request(&mut socket, TLS_REQUIRED).await;
            return Err(AcceptError::NotTls);
        }
        let handshake = tls_handshake(socket, certificates, || has_capacity(client)).await;
        if matches!(handshake, Err(AcceptError::Handshake(_) | AcceptError::UntrustedClient(_))) {
            metrics::counter!(names::TLS_HANDSHAKE_FAILURES, "listener" => self.listener).increment(1);
        }
        let (stream, protocol) = handshake?;
        Ok(AcceptedConnection { stream, protocol, client })
    }
}

async fn tls_handshake(
    socket: PeekableTcp,
    certificates: &Certificates,
    has_capacity: impl FnOnce() -> bool,
) -> Result<(MaybeTlsStream, HttpVersion), AcceptError> {
    let hello = LazyConfigAcceptor::new(Acceptor::default(), socket);
    let hello = hello.await.map_err(AcceptError::Handshake)?;
    if !has_capacity() {
        return Err(AcceptError::Overloaded);
    }
    let handshake = hello.into_stream(certificates.current());
    let stream = handshake.await.map_err(AcceptError::from_handshake)?;
    let protocol = match stream.get_ref().1.alpn_protocol() {
        Some(b"h2") => HttpVersion::Http2,
        Some(_) | None => HttpVersion::Http1,
    };
    Ok((MaybeTlsStream::Right(Box::new(stream)), protocol))
}

/// Reads the optional PROXY header and returns its client address.
async fn read_proxy_header(socket: &mut PeekableTcp) -> Result<Option<IpAddr>, AcceptError> {
    loop {
        match proxy_header::parse(socket.buffered()) {
            ProxyHeader::Absent => return Ok(None),
            ProxyHeader::Present { bytes, client } => {
                socket.discard(bytes);
                return Ok(client);
            }
            ProxyHeader::Incomplete => {
                let read = socket.read_ahead(proxy_header::BYTES_MAX).await;
                read.map_err(AcceptError::Closed)?;
            }
            ProxyHeader::Malformed => {
                send_bad_request(socket, BAD_PROXY_HEADER).await;
                return Err(AcceptError::ProxyHeader);
            }
        }
    }
}

/// Sends a plaintext 400 response and closes the connection.
async fn send_bad_request(socket: &mut PeekableTcp, why: &str) {
    let length = why.len();
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n\
         Content-Length: {length}\r\n\r\n{why}"
    );
    // Best effort: the client may be gone.
    drop(socket.write_all(response.as_bytes()).await);
    drop(socket.shutdown().await);
}
