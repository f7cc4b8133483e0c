//! A reader that never returns bytes past the end of the current WebSocket frame.
//!
//! As a result, the WebSocket library's buffer is empty between messages and can be dropped. Reads go through a
//! thread-local buffer, and only bytes that were read ahead are stored per socket. The reader parses frame lengths
//! (RFC 6455 §5.2) and decodes the simplest kind of message itself; the library validates the rest.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::poll_proceed;

use super::budget::{LARGE_BYTES, Reservation};

/// The maximum number of bytes per read from a socket. A message that arrives in one read needs no budget.
const SCRATCH_BYTES: usize = LARGE_BYTES;

/// The maximum size of a frame header: 2 fixed bytes, 8 for the length and 4 for the mask.
const HEADER_BYTES_MAX: usize = 14;

/// The maximum payload of a control frame (RFC 6455 §5.5).
const CONTROL_BYTES_MAX: u64 = 125;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; SCRATCH_BYTES]);
}

/// The position within the current frame.
#[derive(Clone, Copy, Debug)]
enum FramePosition {
    /// Inside the header: the bytes read so far and their number.
    Header([u8; HEADER_BYTES_MAX], usize),
    /// Inside the payload.
    Payload {
        remaining_bytes: u64,
        /// Whether the frame is a control frame, such as a ping, and therefore not part of a message.
        is_control: bool,
    },
    /// After the header of a control frame that is too large. The library would notice only after it has buffered the
    /// payload, so every further read fails.
    OversizedControl,
}

const FRAME_START: FramePosition = FramePosition::Header([0; HEADER_BYTES_MAX], 0);

/// A stream whose reads end at frame boundaries.
#[derive(Debug)]
pub(super) struct FrameReader<S> {
    stream: S,
    frame: FramePosition,
    /// Bytes of following frames, already read.
    read_ahead: Bytes,
    /// The size of the current message so far. Bytes that a header has only announced do not count.
    message_bytes: usize,
    /// Whether more frames of the message will follow.
    has_more_frames: bool,
    /// The current message's part of the memory budget.
    reservation: Reservation,
    /// Whether the last read had to wait for the memory budget.
    is_waiting_for_budget: bool,
}

impl<S> FrameReader<S> {
    /// Reads from `read_ahead`, then from `stream`.
    pub(super) fn new(stream: S, read_ahead: Bytes, reservation: Reservation) -> Self {
        Self {
            stream,
            frame: FRAME_START,
            // Even an empty slice would keep the buffer of the HTTP server alive.
            read_ahead: Bytes::copy_from_slice(&read_ahead),
            message_bytes: 0,
            has_more_frames: false,
            reservation,
            is_waiting_for_budget: false,
        }
    }

    /// Releases the budget of a message that has been handled.
    pub(super) fn finish_message(&mut self) {
        self.reservation.release();
        self.message_bytes = 0;
    }

    /// Returns the number of bytes that were read ahead.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.read_ahead.len()
    }

    /// Whether a complete final frame is buffered, so that the next read will not block.
    pub(super) fn has_buffered_frame(&self) -> bool {
        let header = &self.read_ahead[..self.read_ahead.len().min(HEADER_BYTES_MAX)];
        let frame_bytes = || {
            let payload = usize::try_from(payload_len(header)?).ok()?;
            header_len(header)?.checked_add(payload)
        };
        let is_final = header.first().is_some_and(|first_byte| first_byte & FIN != 0);
        let is_at_frame_start = matches!(self.frame, FramePosition::Header(_, 0));
        is_at_frame_start && is_final && frame_bytes().is_some_and(|bytes| bytes <= self.read_ahead.len())
    }

    /// Whether a message has begun and not ended.
    pub(super) fn is_inside_message(&self) -> bool {
        self.has_more_frames || !matches!(self.frame, FramePosition::Header(_, 0))
    }

    /// Whether the current message is waiting for the memory budget rather than for its sender.
    pub(super) fn is_waiting_for_budget(&self) -> bool {
        self.is_waiting_for_budget
    }

    /// Whether reads fail because a control frame has announced too large a payload.
    pub(super) fn has_oversized_control_frame(&self) -> bool {
        matches!(self.frame, FramePosition::OversizedControl)
    }

    /// Drops bytes that were read ahead, and frees their buffer with the last one.
    fn consume(&mut self, count: usize) {
        self.read_ahead.advance(count);
        if self.read_ahead.is_empty() {
            self.read_ahead = Bytes::new();
        }
    }

    /// Copies from `source` to `buf` up to the end of the frame. Returns the number of bytes.
    fn copy_frame(&mut self, source: &[u8], buf: &mut ReadBuf<'_>) -> usize {
        let mut copied = 0;
        while copied < source.len() && buf.remaining() > 0 {
            let rest = &source[copied..];
            match &mut self.frame {
                FramePosition::OversizedControl => break,
                FramePosition::Payload { remaining_bytes: remaining, is_control } => {
                    let count = usize::try_from(*remaining).unwrap_or(usize::MAX);
                    let count = count.min(rest.len()).min(buf.remaining());
                    buf.put_slice(&rest[..count]);
                    copied += count;
                    self.message_bytes += if *is_control { 0 } else { count };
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
        let is_control = first_byte & CONTROL != 0;
        self.frame = match payload {
            0 => FRAME_START,
            bytes if is_control && bytes > CONTROL_BYTES_MAX => FramePosition::OversizedControl,
            remaining_bytes => FramePosition::Payload { remaining_bytes, is_control },
        };
        if is_control {
            return;
        }
        // Opcode 0 continues a message. Any other opcode starts a new one.
        if first_byte & OPCODE != 0 {
            self.message_bytes = 0;
        }
        self.has_more_frames = first_byte & FIN == 0;
    }

    /// Waits until the part of the message that has arrived fits the budget of the node.
    fn poll_budget(&mut self, cx: &Context<'_>) -> Poll<()> {
        let reserved = self.reservation.poll_reserve(self.message_bytes, cx);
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

/// If `bytes` start with a complete, valid binary message of one frame and at most `bytes_max`, returns its payload and
/// the length of the frame.
fn decode_simple_message(bytes: &[u8], bytes_max: usize) -> Option<(Bytes, usize)> {
    const BINARY: u8 = 0x02;
    let [first_byte, second_byte] = *bytes.first_chunk()?;
    if first_byte != FIN | BINARY || second_byte & MASKED == 0 {
        return None;
    }
    let length = usize::try_from(payload_len(bytes)?).ok();
    let length = length.filter(|length| *length <= bytes_max)?;
    let (header, rest) = bytes.split_at_checked(header_len(bytes)?)?;
    let mask: [u8; 4] = *header.last_chunk()?;
    let mut payload = rest.get(..length)?.to_vec();
    let (words, tail) = payload.as_chunks_mut();
    for word in words {
        *word = (u32::from_ne_bytes(*word) ^ u32::from_ne_bytes(mask)).to_ne_bytes();
    }
    for (byte, mask) in tail.iter_mut().zip(mask) {
        *byte ^= mask;
    }
    Some((payload.into(), header.len() + length))
}

impl<S: AsyncRead + Unpin> FrameReader<S> {
    /// Polls for the next message, if it is a single binary frame that has arrived completely. Otherwise returns `None`
    /// and consumes nothing. Call this only between messages.
    pub(super) fn poll_simple_message(
        &mut self,
        cx: &mut Context<'_>,
        bytes_max: usize,
    ) -> Poll<io::Result<Option<Bytes>>> {
        if !self.read_ahead.is_empty() {
            // One read may contain thousands of tiny frames, so yield to other tasks.
            ready!(poll_proceed(cx)).made_progress();
            let (payload, length) = decode_simple_message(&self.read_ahead, bytes_max).unzip();
            self.consume(length.unwrap_or(0));
            return Poll::Ready(Ok(payload));
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let mut read = ReadBuf::new(scratch);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read))?;
            let (payload, length) = decode_simple_message(read.filled(), bytes_max).unzip();
            self.read_ahead = Bytes::copy_from_slice(&read.filled()[length.unwrap_or(0)..]);
            Poll::Ready(Ok(payload))
        })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FrameReader<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.has_oversized_control_frame() {
            return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
        }
        ready!(this.poll_budget(cx));
        if !this.read_ahead.is_empty() {
            // One read may contain thousands of tiny frames, so yield to other tasks.
            ready!(poll_proceed(cx)).made_progress();
            let read_ahead = this.read_ahead.clone();
            let copied = this.copy_frame(&read_ahead, buf);
            this.consume(copied);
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
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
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
mod tests;
