//! The byte stream of a connection, with optional TLS and a read-ahead buffer for protocol
//! detection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

/// A TCP connection with bytes that were read ahead.
#[derive(Debug)]
pub struct PeekableTcp {
    tcp: TcpStream,
    /// The read-ahead buffer. It is boxed and freed once consumed, so that idle connections use little memory.
    buffer: Option<Box<ReadAhead>>,
}

#[derive(Debug, Default)]
struct ReadAhead {
    bytes: Vec<u8>,
    consumed_bytes: usize,
}

impl PeekableTcp {
    pub(super) fn new(tcp: TcpStream) -> Self {
        Self { tcp, buffer: None }
    }

    /// Returns the buffered bytes that have not been consumed.
    pub(super) fn buffered(&self) -> &[u8] {
        let rest = self.buffer.as_ref().map(|buffer| &buffer.bytes[buffer.consumed_bytes..]);
        rest.unwrap_or_default()
    }

    /// Reads more bytes into the buffer, up to a total of `limit`.
    ///
    /// # Errors
    /// Fails if the connection fails or is closed.
    pub(super) async fn read_ahead(&mut self, limit: usize) -> io::Result<()> {
        let buffer = self.buffer.get_or_insert_default();
        let remaining = limit.saturating_sub(buffer.bytes.len());
        let mut limited_reader = (&mut self.tcp).take(remaining as u64);
        match limited_reader.read_buf(&mut buffer.bytes).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }

    /// Consumes `count` buffered bytes.
    pub(super) fn discard(&mut self, count: usize) {
        if let Some(buffer) = &mut self.buffer {
            buffer.consumed_bytes = buffer.bytes.len().min(buffer.consumed_bytes + count);
            if buffer.consumed_bytes == buffer.bytes.len() {
                self.buffer = None;
            }
        }
    }
}

impl AsyncRead for PeekableTcp {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.buffer.is_some() {
            let count = self.buffered().len().min(buf.remaining());
            buf.put_slice(&self.buffered()[..count]);
            self.discard(count);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.tcp).poll_read(cx, buf)
    }
}

impl AsyncWrite for PeekableTcp {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }
}

/// An accepted connection, either plaintext or TLS.
pub type MaybeTlsStream = Either<PeekableTcp, Box<TlsStream<PeekableTcp>>>;
