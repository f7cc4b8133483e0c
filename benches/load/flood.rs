//! Misbehaving clients that consume server resources without sending a valid message.
//!
//! They connect again as soon as they are disconnected.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

/// Number of connections that share a source address.
const SOCKETS_PER_SOURCE: usize = 4_000;

/// Interval between the bytes of a slow client.
const DRIP_INTERVAL: Duration = Duration::from_secs(1);

/// The behaviour of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FloodKind {
    /// It sends nothing.
    Silent,
    /// It sends one byte of a header per second.
    SlowHeader,
    /// It sends one chunk of a body per second.
    SlowBody,
    /// It sends one chunk per second of a compressed body that expands a thousandfold.
    SlowGzipBomb,
    /// It sends one message in an endless number of fragments.
    Fragments,
    /// It sends one message in an endless number of empty fragments.
    EmptyFragments,
    /// It sends requests but never reads the responses.
    NeverReads,
    /// It sends invalid messages as fast as they are answered.
    Malformed,
    /// It opens one WebSocket connection after the other, regardless of the response.
    Reconnects,
}

impl FloodKind {
    /// All kinds with their names and the number of connections.
    pub(crate) const ALL: [(Self, &'static str, usize); 9] = [
        (Self::Silent, "silent", 6_000),
        (Self::SlowHeader, "dripping_header", 4_000),
        (Self::SlowBody, "dripping_body", 1_000),
        (Self::SlowGzipBomb, "dripping_bomb", 1_000),
        (Self::Fragments, "fragments", 50),
        (Self::EmptyFragments, "empty_fragments", 50),
        (Self::NeverReads, "unread", 500),
        (Self::Malformed, "malformed", 100),
        (Self::Reconnects, "connects", 200),
    ];
}

/// Misbehaving clients that run until they are dropped.
pub(crate) struct Flood {
    opened: Arc<AtomicU64>,
    _clients: JoinSet<()>,
}

impl Flood {
    /// Starts clients of one kind.
    pub(crate) fn start(kind: FloodKind, sockets: usize, server: SocketAddr) -> Self {
        let opened = Arc::new(AtomicU64::new(0));
        let mut clients = JoinSet::new();
        for number in 0..sockets {
            let opened = opened.clone();
            clients.spawn(async move {
                loop {
                    match connect(server, number).await {
                        Ok(stream) => {
                            opened.fetch_add(1, Ordering::Relaxed);
                            // open another connection regardless of the result
                            drop(misbehave(kind, stream).await);
                        }
                        Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                    }
                }
            });
        }
        Self { opened, _clients: clients }
    }

    /// Returns the number of connections that were opened so far.
    pub(crate) fn opened(&self) -> u64 {
        self.opened.load(Ordering::Relaxed)
    }
}

async fn connect(server: SocketAddr, number: usize) -> std::io::Result<TcpStream> {
    let source = u32::try_from(number / SOCKETS_PER_SOURCE).unwrap_or_default();
    let source = Ipv4Addr::from(u32::from(Ipv4Addr::new(127, 0, 2, 1)) + source);
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((source, 0)))?;
    socket.connect(server).await
}

const POST: &str =
    "POST /v1/opamp HTTP/1.1\r\nHost: a\r\nContent-Type: application/x-protobuf\r\nTransfer-Encoding: chunked\r\n";

const UPGRADE: &str = "GET /v1/opamp HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==\r\n\r\n";

/// The start of a gzip file.
const GZIP_HEADER: [u8; 10] = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 255];

async fn misbehave(kind: FloodKind, mut stream: TcpStream) -> std::io::Result<()> {
    match kind {
        FloodKind::Silent => {
            stream.read_u8().await?;
            Ok(())
        }
        FloodKind::SlowHeader => {
            let head = "GET /v1/opamp HTTP/1.1\r\nX-Long: ";
            drip(stream, head.as_bytes(), b"x").await
        }
        FloodKind::SlowBody => {
            let head = format!("{POST}\r\n");
            drip(stream, head.as_bytes(), b"1\r\nx\r\n").await
        }
        FloodKind::SlowGzipBomb => {
            let mut head = format!("{POST}Content-Encoding: gzip\r\n\r\na\r\n").into_bytes();
            head.extend(GZIP_HEADER);
            // the gzip data can stay incomplete, because the server decompresses a body only after receiving all of it
            drip(stream, &head, b"\r\n4\r\n\x63\x60\x18\x05").await
        }
        FloodKind::Fragments => {
            stream.write_all(UPGRADE.as_bytes()).await?;
            let first = frame(0x02, &[0; 1_000]);
            let more = frame(0x00, &[0; 1_000]).repeat(64);
            send_endlessly(stream, &first, &more).await
        }
        FloodKind::EmptyFragments => {
            stream.write_all(UPGRADE.as_bytes()).await?;
            let more = frame(0x00, &[]).repeat(1_000);
            send_endlessly(stream, &frame(0x02, &[]), &more).await
        }
        FloodKind::NeverReads => {
            let request = "GET /nothing HTTP/1.1\r\nHost: a\r\n\r\n".repeat(100);
            send_endlessly(stream, b"", request.as_bytes()).await
        }
        FloodKind::Malformed => {
            stream.write_all(UPGRADE.as_bytes()).await?;
            let message = frame(0x82, &[0xFF; 100]);
            loop {
                stream.write_all(&message).await?;
                if stream.read(&mut [0; 4_096]).await? == 0 {
                    return Ok(());
                }
            }
        }
        FloodKind::Reconnects => {
            stream.write_all(UPGRADE.as_bytes()).await?;
            stream.read_u8().await?;
            Ok(())
        }
    }
}

/// Sends `head`, then `chunk` repeatedly until the connection is closed.
async fn drip(mut stream: TcpStream, head: &[u8], chunk: &[u8]) -> std::io::Result<()> {
    stream.write_all(head).await?;
    loop {
        tokio::time::sleep(DRIP_INTERVAL).await;
        stream.write_all(chunk).await?;
    }
}

/// Sends `first`, then `more` as fast as possible, and never reads.
async fn send_endlessly(mut stream: TcpStream, first: &[u8], more: &[u8]) -> std::io::Result<()> {
    stream.write_all(first).await?;
    loop {
        stream.write_all(more).await?;
    }
}

/// Returns a WebSocket frame with an all-zero mask. `first_byte` contains the FIN bit and the opcode.
fn frame(first_byte: u8, payload: &[u8]) -> Vec<u8> {
    let mut out = vec![first_byte];
    match u8::try_from(payload.len()) {
        Ok(short) if short < 126 => out.push(0x80 | short),
        Ok(_) | Err(_) => {
            out.push(0x80 | 126);
            let long = u16::try_from(payload.len()).unwrap_or(u16::MAX);
            out.extend(long.to_be_bytes());
        }
    }
    out.extend([0; 4]);
    out.extend(payload);
    out
}
