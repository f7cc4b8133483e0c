//! A reader that never returns bytes past the end of the current WebSocket frame.
//!
//! As a result, the WebSocket library's buffer is empty between messages. It can therefore be tiny for idle sockets and
//! can be replaced after a large message. Reads go through a thread-local buffer, and only bytes that were read ahead
//! are stored per socket. The reader parses only frame lengths (RFC 6455 §5.2); the library validates the rest.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::poll_proceed;

use super::budget::{MemoryBudget, Reservation};

/// The maximum number of bytes per read from a socket.
const SCRATCH_BYTES: usize = 16 * 1024;

/// The maximum size of a frame header: 2 fixed bytes, 8 for the length and 4 for the mask.
const HEADER_BYTES_MAX: usize = 14;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; SCRATCH_BYTES]);
}

/// The position within the current frame.
#[derive(Clone, Copy, Debug)]
enum FramePosition {
    /// Inside the header: the bytes read so far and their number.
    Header([u8; HEADER_BYTES_MAX], usize),
    /// Inside the payload: the number of remaining bytes.
    Payload(u64),
}

const FRAME_START: FramePosition = FramePosition::Header([0; HEADER_BYTES_MAX], 0);

/// A stream whose reads end at frame boundaries.
#[derive(Debug)]
pub(super) struct FrameReader<S> {
    stream: S,
    budget: MemoryBudget,
    frame: FramePosition,
    /// Bytes of following frames, already read.
    read_ahead: Bytes,
    /// The size of the current message so far, as announced by its frame headers.
    message_bytes: u64,
    /// Whether more frames of the message will follow.
    has_more_frames: bool,
    /// The current message's share of the memory budget. It is allocated only for large messages.
    reservation: Option<Box<Reservation>>,
    /// Whether the last read had to wait for the memory budget.
    is_waiting_for_budget: bool,
}

impl<S> FrameReader<S> {
    /// Reads from `read_ahead`, then from `stream`.
    pub(super) fn new(stream: S, read_ahead: Bytes, budget: MemoryBudget) -> Self {
        Self {
            stream,
            budget,
            frame: FRAME_START,
            // Even an empty slice would keep the buffer of the HTTP server alive.
            read_ahead: Bytes::copy_from_slice(&read_ahead),
            message_bytes: 0,
            has_more_frames: false,
            reservation: None,
            is_waiting_for_budget: false,
        }
    }

    /// Releases the budget of a message that has been handled.
    pub(super) fn finish_message(&mut self) {
        self.reservation = None;
        self.message_bytes = 0;
    }

    /// Whether a complete final frame is buffered, so that the next read will not block.
    pub(super) fn has_buffered_frame(&self) -> bool {
        let header = &self.read_ahead[..self.read_ahead.len().min(HEADER_BYTES_MAX)];
        let frame_bytes = || {
            let payload = usize::try_from(payload_len(header)?).ok()?;
            header_len(header)?.checked_add(payload)
        };
        let is_final = header
            .first()
            .is_some_and(|first_byte| first_byte & FIN != 0);
        is_final && frame_bytes().is_some_and(|bytes| bytes <= self.read_ahead.len())
    }

    /// Whether a message has begun and not ended.
    pub(super) fn is_inside_message(&self) -> bool {
        self.has_more_frames || !matches!(self.frame, FramePosition::Header(_, 0))
    }

    /// Whether the current message is waiting for the memory budget rather than for its sender.
    pub(super) fn is_waiting_for_budget(&self) -> bool {
        self.is_waiting_for_budget
    }

    /// Copies from `source` to `buf` up to the end of the frame. Returns the number of bytes.
    fn copy_frame(&mut self, source: &[u8], buf: &mut ReadBuf<'_>) -> usize {
        let mut copied = 0;
        while copied < source.len() && buf.remaining() > 0 {
            let rest = &source[copied..];
            match &mut self.frame {
                FramePosition::Payload(remaining) => {
                    let count = usize::try_from(*remaining).unwrap_or(usize::MAX);
                    let count = count.min(rest.len()).min(buf.remaining());
                    buf.put_slice(&rest[..count]);
                    copied += count;
                    *remaining -= count as u64;
                    if *remaining == 0 {
                        self.frame = FRAME_START;
                        break;
                    }
                }
                FramePosition::Header(header, length) => {
                    let byte = rest[0];
                    buf.put_slice(&[byte]);
                    copied += 1;
                    header[*length] = byte;
                    *length += 1;
                    let Some(payload) = payload_len(&header[..*length]) else {
                        continue;
                    };
                    let first_byte = header[0];
                    self.begin_frame(first_byte, payload);
                    if payload == 0 {
                        break;
                    }
                }
            }
        }
        copied
    }

    /// Starts a frame whose header is complete.
    fn begin_frame(&mut self, first_byte: u8, payload: u64) {
        const OPCODE: u8 = 0x0F;
        const CONTROL: u8 = 0x08;
        self.frame = match payload {
            0 => FRAME_START,
            bytes => FramePosition::Payload(bytes),
        };
        // Control frames, such as pings, are not part of a message.
        if first_byte & CONTROL != 0 {
            return;
        }
        // Opcode 0 continues a message. Any other opcode starts a new one.
        if first_byte & OPCODE != 0 {
            self.message_bytes = 0;
        }
        self.message_bytes = self.message_bytes.saturating_add(payload);
        self.has_more_frames = first_byte & FIN == 0;
    }

    /// Waits until the message fits the budget of the node.
    fn poll_budget(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.message_bytes <= u64::try_from(SCRATCH_BYTES).unwrap_or(u64::MAX) {
            return Poll::Ready(());
        }
        let budget = &self.budget;
        let reservation = self
            .reservation
            .get_or_insert_with(|| Box::new(budget.reservation()));
        let reserved = reservation.poll_reserve(self.message_bytes, cx);
        self.is_waiting_for_budget = reserved.is_pending();
        reserved
    }
}

/// The bit in the first header byte that marks the last frame of a message.
const FIN: u8 = 0x80;

/// The bit in the second header byte that marks a masked payload.
const MASKED: u8 = 0x80;

/// Returns the size of the extended payload length, which follows the second byte.
fn length_field_len(second_byte: u8) -> usize {
    match second_byte & !MASKED {
        126 => 2,
        127 => 8,
        _ => 0,
    }
}

/// Returns the length of a header, given at least its first two bytes.
fn header_len(header: &[u8]) -> Option<usize> {
    let second_byte = *header.get(1)?;
    let mask_bytes = if second_byte & MASKED == 0 { 0 } else { 4 };
    Some(2 + length_field_len(second_byte) + mask_bytes)
}

/// Returns the length of the payload, given a complete header.
fn payload_len(header: &[u8]) -> Option<u64> {
    if header.len() < header_len(header)? {
        return None;
    }
    let second_byte = header[1];
    match length_field_len(second_byte) {
        0 => Some(u64::from(second_byte & !MASKED)),
        bytes => {
            let big_endian = header[2..2 + bytes].iter();
            Some(big_endian.fold(0, |sum, byte| (sum << 8) | u64::from(*byte)))
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FrameReader<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        ready!(this.poll_budget(cx));
        if !this.read_ahead.is_empty() {
            // One read may contain thousands of tiny frames, so yield to other tasks.
            ready!(poll_proceed(cx)).made_progress();
            let read_ahead = this.read_ahead.clone();
            let copied = this.copy_frame(&read_ahead, buf);
            this.read_ahead.advance(copied);
            if this.read_ahead.is_empty() {
                this.read_ahead = Bytes::new();
            }
            return Poll::Ready(Ok(()));
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let mut read = ReadBuf::new(scratch);
            ready!(Pin::new(&mut this.stream).poll_read(cx, &mut read))?;
            let source = read.filled();
            let copied = this.copy_frame(source, buf);
            if copied < source.len() {
                this.read_ahead = Bytes::copy_from_slice(&source[copied..]);
            }
            Poll::Ready(Ok(()))
        })
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FrameReader<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::tasks::Tasks;

    const LIMIT: usize = 64 * 1024 * 1024;

    /// Builds a masked frame as a client sends it. `first_byte` is the FIN bit (0x80) plus the opcode: 0 for a
    /// continuation, 2 for binary, 9 for a ping.
    ///
    /// The mask is zero, so that the payload stays readable.
    fn frame(first_byte: u8, payload: &[u8]) -> Vec<u8> {
        let mut out = vec![first_byte];
        match payload.len() {
            short @ 0..126 => out.push(0x80 | u8::try_from(short).expect("the length should fit")),
            medium @ 126..65_536 => {
                out.push(0x80 | 126);
                out.extend(
                    u16::try_from(medium)
                        .expect("the length should fit")
                        .to_be_bytes(),
                );
            }
            long => {
                out.push(0x80 | 127);
                out.extend((long as u64).to_be_bytes());
            }
        }
        out.extend([0; 4]);
        out.extend(payload);
        out
    }

    #[tokio::test]
    async fn no_read_passes_the_end_of_a_frame_however_the_bytes_arrive() {
        let frames = [
            frame(0x82, b"hello"),
            frame(0x89, b""),
            frame(0x02, &[1; 126]),
            frame(0x80, &[2; 70_000]),
            frame(0x82, b"x"),
        ];
        let all_bytes: Vec<u8> = frames.concat();
        let ends: Vec<usize> = frames
            .iter()
            .scan(0, |end, frame| {
                *end += frame.len();
                Some(*end)
            })
            .collect();
        for (chunk_bytes, capacity) in [(1, 256), (7, 3), (1000, 256), (all_bytes.len(), 4096)] {
            let (mut client, server) = tokio::io::duplex(1 << 20);
            let mut reader = FrameReader::new(server, Bytes::new(), MemoryBudget::new(LIMIT));
            let sent = all_bytes.clone();
            let sender = Tasks::new().spawn(async move {
                for chunk in sent.chunks(chunk_bytes) {
                    client
                        .write_all(chunk)
                        .await
                        .expect("the write should succeed");
                }
                client
            });
            let mut received: Vec<u8> = Vec::new();
            let mut saw_buffered_frame = false;
            let mut buf = vec![0; capacity];
            while received.len() < all_bytes.len() {
                let read = reader
                    .read(&mut buf)
                    .await
                    .expect("the read should succeed");
                let before = received.len();
                received.extend(&buf[..read]);
                let crossed = ends
                    .iter()
                    .any(|end| before < *end && received.len() > *end);
                assert!(!crossed, "a read crossed the end of a frame");
                saw_buffered_frame |= reader.has_buffered_frame();
            }
            assert!(
                saw_buffered_frame || chunk_bytes < 1000,
                "large chunks should leave a complete frame in the read-ahead buffer"
            );
            assert_eq!(received, all_bytes);
            assert!(!reader.is_inside_message());
            drop(sender.await.expect("the sender should finish"));
        }
    }

    /// Performs one read of at most `capacity` bytes and returns the number of bytes read.
    async fn read_once(
        reader: &mut FrameReader<tokio::io::DuplexStream>,
        capacity: usize,
    ) -> usize {
        let mut buf = vec![0; capacity];
        reader
            .read(&mut buf)
            .await
            .expect("the read should succeed")
    }

    #[tokio::test]
    async fn a_message_is_incomplete_until_its_last_frame() {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut reader = FrameReader::new(server, Bytes::new(), MemoryBudget::new(LIMIT));
        client
            .write_all(&frame(0x02, b"a"))
            .await
            .expect("the write should succeed");
        assert!(read_once(&mut reader, 256).await > 0);
        assert!(reader.is_inside_message());
        client
            .write_all(&frame(0x89, b""))
            .await
            .expect("the write should succeed");
        assert!(read_once(&mut reader, 256).await > 0);
        assert!(
            reader.is_inside_message(),
            "a ping does not end the message"
        );
        client
            .write_all(&frame(0x80, b"b"))
            .await
            .expect("the write should succeed");
        assert!(read_once(&mut reader, 256).await > 0);
        assert!(!reader.is_inside_message());
    }

    #[tokio::test]
    async fn a_large_message_waits_for_the_budget() {
        let budget = MemoryBudget::new(LIMIT);
        let mut other = budget.reservation();
        other.reserve(256 * 1024 * 1024).await;
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut reader = FrameReader::new(server, Bytes::new(), budget);
        client
            .write_all(&frame(0x82, &[0; 100_000]))
            .await
            .expect("the write should succeed");
        assert_eq!(read_once(&mut reader, 14).await, 14, "the header");
        let blocked_read =
            tokio::time::timeout(Duration::from_millis(20), read_once(&mut reader, 256));
        assert!(blocked_read.await.is_err() && reader.is_waiting_for_budget());
        drop(other);
        assert_eq!(read_once(&mut reader, 256).await, 256);
        assert!(!reader.is_waiting_for_budget());
        reader.finish_message();
        read_once(&mut reader, 256).await;
        assert!(reader.reservation.is_none());
    }

    #[tokio::test]
    async fn a_slow_sender_of_a_large_message_does_not_wait_for_the_budget() {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut reader = FrameReader::new(server, Bytes::new(), MemoryBudget::new(LIMIT));
        client
            .write_all(&frame(0x82, &[0; 100_000])[..14])
            .await
            .expect("the write should succeed");
        assert_eq!(read_once(&mut reader, 256).await, 14, "the header");
        assert!(read_once(&mut reader, 256).now_or_never().is_none());
        assert!(reader.is_inside_message() && reader.reservation.is_some());
        assert!(!reader.is_waiting_for_budget());
    }
}
