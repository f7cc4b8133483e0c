//! TLS connections to and from regions, which are other Ampora clusters. They use the same listener as the members of
//! this cluster, but a different ALPN protocol name.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ampora_base::net::limits::WriteTimeout;
use futures_util::future::BoxFuture;
use rustls::pki_types::ServerName;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client, server};

use super::key::{KeyHash, NodeKey};
use super::trust::{REGION_PROTOCOL, client_settings};

/// An authenticated connection from another cluster.
pub type RegionStream = server::TlsStream<WriteTimeout<TcpStream>>;

/// Serves other clusters. Their keys never authorize the calls that are reserved for members.
pub trait RegionHandler: Send + Sync + 'static {
    /// Returns `true` if the key belongs to an invitation or to a node of an invited cluster.
    fn trusts(&self, key: &KeyHash) -> bool;

    /// Serves a connection. Dropping the future closes it.
    fn serve(&self, stream: RegionStream, key: KeyHash, peer: SocketAddr) -> BoxFuture<'static, ()>;
}

/// Connects to a node of another cluster that has one of the `expected` keys. The caller must apply a timeout.
///
/// # Errors
/// Fails if the node is unreachable, presents an unexpected key, or does not accept `key`.
pub async fn connect_region(
    address: &str,
    key: &NodeKey,
    expected: &[KeyHash],
) -> io::Result<client::TlsStream<TcpStream>> {
    let mut settings = client_settings(key, expected.to_vec()).map_err(io::Error::other)?;
    settings.alpn_protocols = vec![REGION_PROTOCOL.to_vec()];
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::from(stream.peer_addr()?.ip());
    let mut stream = TlsConnector::from(Arc::new(settings)).connect(name, stream).await?;
    // In TLS 1.3, a server rejects a key only after the client has finished the handshake. Wait for the server's
    // first bytes, which prove that it accepted the key.
    if stream.fill_buf().await?.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(stream)
}
