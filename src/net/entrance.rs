//! Prepares an accepted connection for HTTP: reads the PROXY header and performs the TLS handshake.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::HeaderMap;
use rustls::server::Acceptor;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;

use super::certificates::Certificates;
use super::forwarded;
use super::proxy_header::{self, Header};
use super::speak::Protocol;
use super::stream::{Stream, Wire};
use crate::config::Network;
use crate::telemetry::names;

/// The first byte of a TLS handshake record.
const HANDSHAKE: u8 = 0x16;

/// The response to a malformed PROXY header.
const BAD_PROXY_HEADER: &str = "the PROXY header cannot be read\n";

/// The response to a plaintext request on a TLS listener.
const SPEAK_TLS: &str = "this port speaks TLS: use https:// or wss://\n";

/// Returns whether `bytes` start a TLS handshake.
pub fn begins_tls(bytes: &[u8]) -> bool {
    bytes.first() == Some(&HANDSHAKE)
}

/// Prepares the connections of one listener for HTTP.
#[derive(Clone, Debug)]
pub struct Entrance {
    door: &'static str,
    certificates: Option<Arc<Certificates>>,
    trusted: Arc<[Network]>,
}

/// A connection that is ready for HTTP.
#[derive(Debug)]
pub struct Entered {
    /// The byte stream, decrypted if the listener uses TLS.
    pub stream: Stream,
    /// The negotiated HTTP version.
    pub protocol: Protocol,
    /// The address of the peer, or the one in the PROXY header of a trusted proxy.
    /// `X-Forwarded-For` may override it for a request.
    pub client: IpAddr,
}

/// The reason why a connection was not established.
#[derive(Debug, thiserror::Error)]
pub enum Unwelcome {
    /// The client closed the connection early.
    #[error("the connection ended")]
    Gone(#[source] io::Error),
    /// A trusted proxy sent a header that cannot be read.
    #[error("the PROXY header is malformed")]
    ProxyHeader,
    /// The client sent plaintext to a TLS listener.
    #[error("the client does not use TLS")]
    NotTls,
    /// The listener has no capacity for another handshake.
    #[error("the listener is too busy for another handshake")]
    Crowded,
    /// The required client certificate is missing or not trusted.
    #[error("the client certificate is missing or not trusted")]
    Stranger(#[source] io::Error),
    /// The handshake failed for another reason, for example because the client does not trust the
    /// server.
    #[error("the TLS handshake failed")]
    Handshake(#[source] io::Error),
}

impl Unwelcome {
    fn of_handshake(error: io::Error) -> Self {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
        if matches!(
            inner,
            Some(rustls::Error::NoCertificatesPresented | rustls::Error::InvalidCertificate(_))
        ) {
            Self::Stranger(error)
        } else {
            Self::Handshake(error)
        }
    }
}

impl Entrance {
    /// Creates the acceptor for the listener with this name in the configuration.
    pub fn new(
        door: &'static str,
        certificates: Option<Arc<Certificates>>,
        trusted: &[Network],
    ) -> Self {
        if certificates.is_some() {
            metrics::counter!(names::TLS_HANDSHAKE_FAILURES, "door" => door).absolute(0);
        }
        Self {
            door,
            certificates,
            trusted: trusted.into(),
        }
    }

    /// Returns whether the listener has no TLS.
    pub fn is_plain(&self) -> bool {
        self.certificates.is_none()
    }

    /// Returns the client address of a request on a connection from `nearest`.
    pub fn client(&self, nearest: IpAddr, headers: &HeaderMap) -> IpAddr {
        forwarded::client(nearest, headers, |address| self.is_trusted(address))
    }

    fn is_trusted(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|network| network.contains(address))
    }

    /// Reads the PROXY header and performs the TLS handshake, where they apply.
    ///
    /// `has_room` is called after the `ClientHello`, before any expensive work. The caller must
    /// apply a timeout.
    ///
    /// # Errors
    /// Fails if the connection cannot carry HTTP. Unexpected plaintext and malformed PROXY headers
    /// get a 400 response first.
    pub async fn enter(
        &self,
        tcp: TcpStream,
        peer: SocketAddr,
        has_room: impl FnOnce(IpAddr) -> bool,
    ) -> Result<Entered, Unwelcome> {
        let mut wire = Wire::new(tcp);
        let peer = peer.ip().to_canonical();
        let client = if self.is_trusted(peer) {
            proxied(&mut wire).await?.unwrap_or(peer)
        } else {
            peer
        };
        let Some(certificates) = &self.certificates else {
            return Ok(Entered {
                stream: Stream::Left(wire),
                protocol: Protocol::Http1,
                client,
            });
        };
        if wire.ahead().is_empty() {
            wire.read_ahead(1).await.map_err(Unwelcome::Gone)?;
        }
        if !begins_tls(wire.ahead()) {
            refuse(&mut wire, SPEAK_TLS).await;
            return Err(Unwelcome::NotTls);
        }
        let handshake = secure(wire, certificates, || has_room(client)).await;
        if matches!(
            handshake,
            Err(Unwelcome::Handshake(_) | Unwelcome::Stranger(_))
        ) {
            metrics::counter!(names::TLS_HANDSHAKE_FAILURES, "door" => self.door).increment(1);
        }
        let (stream, protocol) = handshake?;
        Ok(Entered {
            stream,
            protocol,
            client,
        })
    }
}

async fn secure(
    wire: Wire,
    certificates: &Certificates,
    has_room: impl FnOnce() -> bool,
) -> Result<(Stream, Protocol), Unwelcome> {
    let hello = LazyConfigAcceptor::new(Acceptor::default(), wire);
    let hello = hello.await.map_err(Unwelcome::Handshake)?;
    if !has_room() {
        return Err(Unwelcome::Crowded);
    }
    let handshake = hello.into_stream(certificates.current());
    let stream = handshake.await.map_err(Unwelcome::of_handshake)?;
    let protocol = match stream.get_ref().1.alpn_protocol() {
        Some(b"h2") => Protocol::Http2,
        Some(_) | None => Protocol::Http1,
    };
    Ok((Stream::Right(Box::new(stream)), protocol))
}

/// Reads the optional PROXY header and returns its client address.
async fn proxied(wire: &mut Wire) -> Result<Option<IpAddr>, Unwelcome> {
    loop {
        match proxy_header::read(wire.ahead()) {
            Header::Absent => return Ok(None),
            Header::Present { bytes, client } => {
                wire.discard(bytes);
                return Ok(client);
            }
            Header::More => {
                let read = wire.read_ahead(proxy_header::BYTES_MAX).await;
                read.map_err(Unwelcome::Gone)?;
            }
            Header::Broken => {
                refuse(wire, BAD_PROXY_HEADER).await;
                return Err(Unwelcome::ProxyHeader);
            }
        }
    }
}

/// Sends a plaintext 400 response and closes the connection.
async fn refuse(wire: &mut Wire, why: &str) {
    let length = why.len();
    let answer = format!(
        "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n\
         Content-Length: {length}\r\n\r\n{why}"
    );
    // Best effort: the client may be gone.
    drop(wire.write_all(answer.as_bytes()).await);
    drop(wire.shutdown().await);
}
