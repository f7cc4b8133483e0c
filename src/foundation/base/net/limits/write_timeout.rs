//! A write timeout for streams. Without it, a peer that stops reading keeps a response in memory
//! indefinitely.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::{CutReason, count_cut};

/// A stream whose writes fail if they are blocked for too long.
#[derive(Debug)]
pub struct WriteTimeout<S> {
    stream: S,
    listener: &'static str,
    limit: Duration,
    /// The timer that runs while a write is blocked.
    stall_timer: Option<Pin<Box<Sleep>>>,
}

impl<S> WriteTimeout<S> {
    /// Wraps `stream` so that a write fails after `limit` without progress. `listener` is the label in
    /// metrics.
    pub fn new(stream: S, limit: Duration, listener: &'static str) -> Self {
        Self { stream, listener, limit, stall_timer: None }
    }

    /// Passes on the result of a write, unless writes have been blocked for `limit`, which is a timeout error.
    fn check_stall<T>(&mut self, written: Poll<io::Result<T>>, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stall_timer = None;
            return written;
        }
        let limit = self.limit;
        let stall_timer = self.stall_timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
        if stall_timer.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        count_cut(self.listener, CutReason::Unread);
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.check_stall(written, cx)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.check_stall(written, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_peer_that_reads_slowly_is_served() {
        let (mut peer, stream) = tokio::io::duplex(10);
        let mut stream = WriteTimeout::new(stream, Duration::from_secs(60), "test");
        let slow_reader = async {
            for _ in 0..10 {
                tokio::time::sleep(Duration::from_millis(5)).await;
                peer.read_exact(&mut [0; 10]).await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(stream.write_all(&[7; 100]), slow_reader);
        written.unwrap();
        assert!(stream.stall_timer.is_none());
    }

    #[tokio::test]
    async fn a_write_times_out_if_the_peer_stops_reading() {
        let (_peer, stream) = tokio::io::duplex(10);
        let mut stream = WriteTimeout::new(stream, Duration::from_millis(10), "test");
        let error = stream.write_all(&[7; 100]).await.expect_err("the write should time out");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
