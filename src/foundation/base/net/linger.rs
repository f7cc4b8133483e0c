//! Lingering close: after shutdown, a stream briefly discards the bytes that the peer still sends.
//!
//! Otherwise the kernel answers unread bytes with a reset, and the peer may never see the error
//! response.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// How long incoming bytes are read and discarded after shutdown.
const LINGER_TIME: Duration = Duration::from_secs(1);

/// The maximum number of bytes to discard.
const DISCARDED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A stream with a lingering close.
#[derive(Debug)]
pub struct Linger<S> {
    stream: S,
    linger: Option<LingerState>,
}

#[derive(Debug)]
struct LingerState {
    deadline: Pin<Box<Sleep>>,
    discarded_bytes: usize,
}

impl<S> Linger<S> {
    /// Wraps `stream`.
    pub fn new(stream: S) -> Self {
        Self { stream, linger: None }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Linger<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Linger<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.linger.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(cx))?;
        }
        let linger = this.linger.get_or_insert_with(|| LingerState {
            deadline: Box::pin(tokio::time::sleep(LINGER_TIME)),
            discarded_bytes: 0,
        });
        let mut scratch = [0; 8192];
        while linger.discarded_bytes < DISCARDED_BYTES_MAX {
            let mut buf = ReadBuf::new(&mut scratch);
            match Pin::new(&mut this.stream).poll_read(cx, &mut buf) {
                Poll::Ready(Ok(())) if !buf.filled().is_empty() => {
                    linger.discarded_bytes += buf.filled().len();
                }
                // The peer has closed its side or is gone.
                Poll::Ready(Ok(()) | Err(_)) => return Poll::Ready(Ok(())),
                Poll::Pending => return linger.deadline.as_mut().poll(cx).map(Ok),
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::tasks::Tasks;

    #[tokio::test]
    async fn the_peer_reads_the_reply_although_it_was_still_sending() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut peer = TcpStream::connect(address).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = Linger::new(stream);
        peer.write_all(&[7; 300_000]).await.unwrap();
        stream.write_all(b"too much").await.unwrap();
        let closing = Tasks::new().spawn(async move { stream.shutdown().await });
        let mut reply = Vec::new();
        peer.read_to_end(&mut reply).await.unwrap();
        assert_eq!(reply, b"too much");
        drop(peer);
        closing.await.unwrap().unwrap();
    }
}
