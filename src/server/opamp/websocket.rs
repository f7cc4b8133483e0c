//! Reads and writes the messages of a WebSocket, without keeping any buffer while the socket is idle.
//!
//! Almost every message of an agent is one small binary frame that arrives in one piece. [`FrameReader`] takes such a
//! frame directly. Everything else goes to the WebSocket library, which validates it: large or fragmented messages,
//! control frames and protocol errors. The library's state exists only until that message is complete.

use std::io::{self, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::OpCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig, WebSocketContext};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::frame_reader::FrameReader;

/// The smallest and the largest number of bytes that the library reads at a time. In between, it reads as many as have
/// arrived, so a client that has sent little holds little memory. A fragment of opamp-go has 4 KiB.
const READ_BYTES_MIN: usize = 256;
const READ_BYTES_MAX: usize = 5 * 1024;

/// The server's end of a WebSocket.
pub(super) struct WebSocket<S> {
    pub(super) reader: FrameReader<S>,
    pub(super) message_bytes_max: usize,
    /// The library's state, while it reads a message and once the closing handshake has begun.
    library: Option<Box<WebSocketContext>>,
    /// Frames that have not been written to the stream yet. The caller limits them by flushing.
    unsent: Vec<u8>,
    /// Whether reading has failed or the closing handshake is complete.
    has_ended: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> WebSocket<S> {
    /// Wraps a connection whose opening handshake is complete.
    pub(super) fn new(reader: FrameReader<S>, message_bytes_max: usize) -> Self {
        Self { reader, message_bytes_max, library: None, unsent: Vec::new(), has_ended: false }
    }

    /// Polls for the next message. Returns `None` after the closing handshake or an error.
    ///
    /// The answer to a Ping or Close frame is queued for the next flush.
    pub(super) fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Message, Error>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let read = if self.library.is_some() {
            ready!(self.poll_library(cx))
        } else {
            match ready!(self.reader.poll_simple_message(cx, self.message_bytes_max)) {
                Ok(Some(payload)) => Ok(Message::Binary(payload)),
                Ok(None) => ready!(self.poll_library(cx)),
                Err(error) => Err(error.into()),
            }
        };
        self.has_ended = read.is_err();
        Poll::Ready(match read {
            Err(Error::ConnectionClosed | Error::AlreadyClosed) => None,
            read => Some(read),
        })
    }

    fn poll_library(&mut self, cx: &mut Context<'_>) -> Poll<Result<Message, Error>> {
        let (library, mut stream) = self.library_and_stream(cx);
        let message = match library.read(&mut stream) {
            Err(Error::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                return Poll::Pending;
            }
            Err(Error::Io(_)) if stream.reader.has_oversized_control_frame() => {
                return Poll::Ready(Err(ProtocolError::ControlFrameTooBig.into()));
            }
            read => read?,
        };
        // This only appends to `unsent`. It fails if the closing handshake is complete, which the next read reports.
        drop(library.flush(&mut stream));
        // A control frame may arrive between the fragments of a message.
        if library.can_write() && !self.reader.is_inside_message() {
            self.library = None;
        }
        Poll::Ready(Ok(message))
    }

    fn library_and_stream<'a, 'b>(
        &'a mut self,
        cx: &'a mut Context<'b>,
    ) -> (&'a mut WebSocketContext, LibraryStream<'a, 'b, S>) {
        let library = self.library.get_or_insert_with(|| {
            let config = WebSocketConfig::default()
                .read_buffer_size(self.reader.buffered_bytes().clamp(READ_BYTES_MIN, READ_BYTES_MAX))
                .max_message_size(Some(self.message_bytes_max))
                .max_frame_size(Some(self.message_bytes_max));
            Box::new(WebSocketContext::new(Role::Server, Some(config)))
        });
        let stream = LibraryStream { reader: &mut self.reader, unsent: &mut self.unsent, cx };
        (library, stream)
    }

    /// Queues a frame for the next flush.
    pub(super) fn queue_frame(&mut self, opcode: OpCode, is_final: bool, payload: &[u8]) {
        let header = FrameHeader { is_final, opcode, ..FrameHeader::default() };
        let length = payload.len() as u64;
        self.unsent.reserve(header.len(length) + payload.len());
        // Writing to a vector cannot fail.
        drop(header.format(length, &mut self.unsent));
        self.unsent.extend_from_slice(payload);
    }

    /// Queues a Close frame, unless the closing handshake has already begun.
    pub(super) fn queue_close(&mut self, frame: CloseFrame) {
        // Closing does not read, so it never waits.
        let mut cx = Context::from_waker(Waker::noop());
        let (library, mut stream) = self.library_and_stream(&mut cx);
        drop(library.close(&mut stream, Some(frame)));
    }

    /// Returns the size of the queued frames.
    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.len()
    }

    /// Writes the queued frames.
    pub(super) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.reader).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written if written == self.unsent.len() => self.unsent = Vec::new(),
                written => drop(self.unsent.drain(..written)),
            }
        }
        Pin::new(&mut self.reader).poll_flush(cx)
    }
}

/// The stream as the library sees it: a read that has to wait fails with `WouldBlock`, and writes are only queued.
struct LibraryStream<'a, 'b, S> {
    reader: &'a mut FrameReader<S>,
    unsent: &'a mut Vec<u8>,
    cx: &'a mut Context<'b>,
}

impl<S: AsyncRead + Unpin> Read for LibraryStream<'_, '_, S> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let mut buf = ReadBuf::new(buf);
        match Pin::new(&mut *self.reader).poll_read(self.cx, &mut buf) {
            Poll::Ready(read) => read.map(|()| buf.filled().len()),
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

impl<S> Write for LibraryStream<'_, '_, S> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.unsent.write(buf)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
