//! Serves one WebSocket: handles messages in order, writes replies and server-initiated messages (pushes), sends pings,
//! and closes the socket.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ampora_raft::time::Clock;
use bytes::Bytes;
use futures_util::{FutureExt, SinkExt, StreamExt};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::task::coop::unconstrained;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::exchange::{AgentConnection, AgentHandler, CloseReason, Push};
use super::frame_reader::FrameReader;
use super::limits::{CLOSE_WAIT, WRITE_BYTES_PER_SECOND_MIN};
use super::listener::{AdmissionPermit, HttpConnection, OpampListener};
use super::malformed::MalformedLimiter;
use super::route;
use crate::clock::SystemClock;
use crate::net::UpgradableStream;
use crate::telemetry::frames::{RejectReason, count_rejected};
use crate::telemetry::names;

/// The size of the library's read buffer. It is small because [`FrameReader`] does the buffering.
/// Buffers that grew for a larger message are replaced.
const READ_BUFFER_BYTES: usize = 256;

/// Larger messages are fragmented to this size, which bounds the write buffer.
const FRAME_BYTES: usize = 4096;

/// The socket is closed after this many ping intervals without a frame, or without completing a message.
const QUIET_INTERVALS_MAX: u8 = 2;

/// Spawns the task that takes over the connection after the 101 response.
pub(super) fn open<A: AgentHandler>(
    connection: &Arc<HttpConnection<A>>,
    permit: Arc<AdmissionPermit<A>>,
    token: Option<Arc<str>>,
    mut request: http::Request<Incoming>,
) {
    let upgrading = hyper::upgrade::on(&mut request);
    let client = connection.client(request.headers());
    let connection = connection.clone();
    let shared = connection.shared.clone();
    // Rare paths are boxed, to keep the task's future small: every socket allocates one, even if it is idle.
    let opening = Box::pin(async move {
        let upgraded = upgrading.await.ok()?;
        let Ok(parts) = upgraded.downcast::<TokioIo<UpgradableStream>>() else {
            tracing::error!("an upgraded connection has an unexpected stream type");
            return None;
        };
        let info = route::client_info(&connection, client, token);
        tracing::debug!(connection = info.connection, client.address = %client, "a socket opened");
        let shared = &connection.shared;
        let handler = shared.handler.connect(info);
        let reader = FrameReader::new(parts.io.into_inner(), parts.read_buf, shared.budget.clone());
        Some(Box::new(Socket::new(reader, handler, shared).await))
    });
    shared.tasks.clone().spawn(async move {
        let Some(mut socket) = opening.await else {
            return;
        };
        let mut draining = pin!(async {
            shared.tasks.stopping().cancelled().await;
            tokio::time::sleep(shared.drain_delay()).await;
        });
        while socket.serve(draining.as_mut()).await == AfterServe::ReplaceBuffers {
            socket = Box::pin(socket.replace_buffers()).await;
        }
        Box::pin(socket.finish()).await;
        drop(permit);
    });
}

/// One WebSocket and its handler.
struct Socket<C, S> {
    stream: WebSocketStream<FrameReader<S>>,
    handler: C,
    message_bytes_max: usize,
    write_timeout: Duration,
    limiter: MalformedLimiter,
    ping_timer: Interval,
    /// Ping intervals since the last frame.
    quiet_intervals: u8,
    /// Ping intervals since the current, incomplete message began.
    unfinished_intervals: u8,
    /// Whether the buffers have grown for a large message.
    buffers_grown: bool,
    /// Whether written messages are still buffered. Replies to pipelined messages share a flush.
    needs_flush: bool,
    /// The close reason, valid once the socket has closed.
    close_reason: CloseReason,
}

/// The step after [`Socket::serve`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AfterServe {
    /// Continue with new buffers.
    ReplaceBuffers,
    /// The socket has closed.
    End,
}

impl<C, S> Socket<C, S>
where
    C: AgentConnection,
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    async fn new<A: AgentHandler>(
        reader: FrameReader<S>,
        handler: C,
        shared: &OpampListener<A>,
    ) -> Self {
        let message_bytes_max = shared.limits.message_bytes_max;
        let mut ping_timer = tokio::time::interval(shared.limits.ping_interval);
        ping_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ping_timer.reset();
        Self {
            ping_timer,
            stream: wrap_in_websocket(reader, message_bytes_max).await,
            handler,
            message_bytes_max,
            write_timeout: shared.limits.write_timeout,
            limiter: MalformedLimiter::default(),
            quiet_intervals: 0,
            unfinished_intervals: 0,
            buffers_grown: false,
            needs_flush: false,
            close_reason: CloseReason::Lost,
        }
    }

    /// Serves the socket until it closes, or until buffers that grew for a large message can be replaced.
    async fn serve(&mut self, mut draining: Pin<&mut impl Future<Output = ()>>) -> AfterServe {
        let reason = loop {
            match self.push_and_flush().await {
                // The buffers can be replaced right after a flush, unless they hold part of an incoming message.
                Ok(true) if self.buffers_grown && !self.stream.get_ref().is_inside_message() => {
                    return AfterServe::ReplaceBuffers;
                }
                Ok(_) => {}
                Err(reason) => break reason,
            }
            // If the next message may take seconds to answer, check for a drain first, to avoid delaying it.
            if self.handler.may_wait() && unconstrained(&mut draining).now_or_never().is_some() {
                break self.close_for_drain().await;
            }
            // Incoming messages are polled first, as they are the hot path. The other branches cannot starve: pushes
            // were handled above, and the runtime makes a busy socket yield.
            let result = tokio::select! {
                biased;
                incoming = self.stream.next() => self.handle_incoming(incoming).await,
                () = poll_fn(|cx| self.handler.poll_push(cx)) => Ok(()),
                // Timers must fire even if a busy client exhausts the task's cooperative budget.
                _ = unconstrained(self.ping_timer.tick()) => self.on_ping_interval().await,
                () = unconstrained(&mut draining) => Err(self.close_for_drain().await),
            };
            if let Err(reason) = result {
                break reason;
            }
        };
        self.close_reason = reason;
        AfterServe::End
    }

    /// Notifies the handler immediately, then shuts the connection down gracefully.
    async fn finish(self: Box<Self>) {
        self.handler.on_closed(self.close_reason).await;
        let mut reader = self.stream.into_inner();
        drop(tokio::time::timeout(CLOSE_WAIT, reader.shutdown()).await);
    }

    /// Writes a pending push, and flushes unless the next reply will follow at once. Returns whether it flushed.
    async fn push_and_flush(&mut self) -> Result<bool, CloseReason> {
        // A wakeup may be spurious.
        if self.handler.has_push()
            && let Some(push) = self.handler.next_push().await
        {
            self.push(push).await?;
        }
        let is_reply_next = self.stream.get_ref().has_buffered_frame() && !self.handler.may_wait();
        let must_flush = self.needs_flush && !is_reply_next;
        if must_flush {
            with_timeout(self.write_timeout, self.stream.flush()).await?;
            self.needs_flush = false;
            self.handler.on_written();
        }
        Ok(must_flush)
    }

    async fn handle_incoming(
        &mut self,
        incoming: Option<Result<Message, Error>>,
    ) -> Result<(), CloseReason> {
        self.quiet_intervals = 0;
        match incoming {
            Some(Ok(Message::Binary(payload))) => self.handle_message(payload).await,
            Some(Ok(Message::Text(_))) => {
                count_rejected(RejectReason::Malformed);
                self.close(CloseCode::Unsupported, "messages are binary")
                    .await;
                Err(CloseReason::Violation)
            }
            // The library answers a ping on the next read.
            Some(Ok(Message::Ping(_) | Message::Pong(_))) => {
                self.handler.on_pong();
                Ok(())
            }
            Some(Ok(Message::Close(_))) => {
                self.wait_until_closed().await;
                Err(CloseReason::ByPeer)
            }
            // The library never returns raw frames.
            Some(Ok(Message::Frame(_))) => Ok(()),
            Some(Err(error)) => Err(Box::pin(self.handle_read_error(&error)).await),
            None => Err(CloseReason::Lost),
        }
    }

    async fn handle_message(&mut self, payload: Bytes) -> Result<(), CloseReason> {
        self.unfinished_intervals = 0;
        self.buffers_grown |= payload.len() > READ_BUFFER_BYTES;
        let response = self.handler.message(payload).await;
        self.stream.get_mut().finish_message();
        if response.malformed {
            let delay_ms = self.limiter.record(SystemClock.boot_ms());
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        }
        self.write(response.bytes).await
    }

    async fn push(&mut self, push: Push) -> Result<(), CloseReason> {
        match push {
            Push::Message(bytes) => self.write(bytes).await,
            Push::Ping => {
                let ping = self.stream.send(Message::Ping(Bytes::new()));
                with_timeout(self.write_timeout, ping).await
            }
            Push::Close { code, reason } => {
                self.close(CloseCode::from(code), reason).await;
                Err(CloseReason::ByUs)
            }
        }
    }

    /// Checks the timeouts and sends a ping, once per ping interval.
    async fn on_ping_interval(&mut self) -> Result<(), CloseReason> {
        let reader = self.stream.get_ref();
        if !reader.is_inside_message() {
            self.unfinished_intervals = 0;
        } else if self.unfinished_intervals < QUIET_INTERVALS_MAX {
            self.unfinished_intervals += 1;
        } else {
            count_rejected(if reader.is_waiting_for_budget() {
                RejectReason::Overload
            } else {
                RejectReason::Malformed
            });
            self.close(CloseCode::Policy, "the message took too long")
                .await;
            return Err(CloseReason::Violation);
        }
        if self.quiet_intervals >= QUIET_INTERVALS_MAX {
            return Err(CloseReason::Silent);
        }
        self.quiet_intervals += 1;
        let ping = self.stream.send(Message::Ping(Bytes::new()));
        with_timeout(self.write_timeout, ping).await
    }

    /// Writes one message. Drops it if it is too large (C-034), and fails if the client does not
    /// read (C-028).
    async fn write(&mut self, bytes: Bytes) -> Result<(), CloseReason> {
        if bytes.len() > self.message_bytes_max {
            count_rejected(RejectReason::Oversize);
            tracing::error!(
                bytes = bytes.len(),
                "a message beyond the limit was not sent"
            );
            return Ok(());
        }
        self.buffers_grown |= bytes.len() > READ_BUFFER_BYTES;
        if bytes.len() <= FRAME_BYTES {
            with_timeout(self.write_timeout, self.stream.feed(Message::Binary(bytes))).await?;
        } else {
            let total_timeout = self.write_timeout
                + Duration::from_secs(bytes.len() as u64 / WRITE_BYTES_PER_SECOND_MIN);
            let feeding = Box::pin(tokio::time::timeout(
                total_timeout,
                write_fragments(&mut self.stream, bytes, self.write_timeout),
            ));
            feeding.await.map_err(|_| count_slow_reader())??;
        }
        self.needs_flush = true;
        Ok(())
    }

    async fn close_for_drain(&mut self) -> CloseReason {
        self.close(CloseCode::Away, "this node is stopping").await;
        CloseReason::Draining
    }

    /// Sends a Close frame and waits briefly for the client's.
    async fn close(&mut self, code: CloseCode, reason: &'static str) {
        let frame = CloseFrame {
            code,
            reason: reason.into(),
        };
        let close = self.stream.send(Message::Close(Some(frame)));
        if with_timeout(CLOSE_WAIT, close).await.is_ok() {
            self.wait_until_closed().await;
        }
    }

    /// Reads until the closing handshake completes or times out.
    async fn wait_until_closed(&mut self) {
        let closing = async { while let Some(Ok(_)) = self.stream.next().await {} };
        drop(tokio::time::timeout(CLOSE_WAIT, closing).await);
    }

    /// Handles a read error. Sends a Close frame if the client caused the error.
    async fn handle_read_error(&mut self, error: &Error) -> CloseReason {
        tracing::debug!(%error, "a socket failed");
        let (reason, code, text) = match error {
            Error::Capacity(_) => (
                RejectReason::Oversize,
                CloseCode::Size,
                "larger than opamp.max_message_bytes",
            ),
            // Only text messages are checked for UTF-8, and those are always refused.
            Error::Utf8(_) => (
                RejectReason::Malformed,
                CloseCode::Unsupported,
                "messages are binary",
            ),
            Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => {
                return CloseReason::Lost;
            }
            Error::Protocol(_) => (
                RejectReason::Malformed,
                CloseCode::Protocol,
                "not the WebSocket protocol",
            ),
            Error::ConnectionClosed
            | Error::AlreadyClosed
            | Error::Io(_)
            | Error::Tls(_)
            | Error::WriteBufferFull(_)
            | Error::AttackAttempt
            | Error::Url(_)
            | Error::Http(_)
            | Error::HttpFormat(_) => return CloseReason::Lost,
        };
        count_rejected(reason);
        self.close(code, text).await;
        CloseReason::Violation
    }

    /// Replaces the library's buffers, which never shrink. No data is lost: [`Self::push_and_flush`] has
    /// flushed, and the reader keeps what it read ahead.
    async fn replace_buffers(mut self: Box<Self>) -> Box<Self> {
        let limit = self.message_bytes_max;
        self.stream = wrap_in_websocket(self.stream.into_inner(), limit).await;
        self.buffers_grown = false;
        self
    }
}

async fn wrap_in_websocket<S: AsyncRead + AsyncWrite + Unpin>(
    reader: FrameReader<S>,
    message_bytes_max: usize,
) -> WebSocketStream<FrameReader<S>> {
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(FRAME_BYTES)
        .max_message_size(Some(message_bytes_max))
        .max_frame_size(Some(message_bytes_max));
    WebSocketStream::from_raw_socket(reader, Role::Server, Some(config)).await
}

/// Writes a message in fragments, each of which must be accepted within `fragment_timeout`.
async fn write_fragments<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut WebSocketStream<FrameReader<S>>,
    bytes: Bytes,
    fragment_timeout: Duration,
) -> Result<(), CloseReason> {
    let last = bytes.len().div_ceil(FRAME_BYTES) - 1;
    for (index, part) in bytes.chunks(FRAME_BYTES).enumerate() {
        let data = if index == 0 {
            Data::Binary
        } else {
            Data::Continue
        };
        let frame = Frame::message(bytes.slice_ref(part), OpCode::Data(data), index == last);
        with_timeout(fragment_timeout, stream.feed(Message::Frame(frame))).await?;
    }
    Ok(())
}

/// Runs a write with a timeout. The timer starts only if the write has to wait, which is rare.
async fn with_timeout(
    limit: Duration,
    mut write: impl Future<Output = Result<(), Error>> + Unpin,
) -> Result<(), CloseReason> {
    let written = match poll_fn(|cx| Poll::Ready(Pin::new(&mut write).poll(cx))).await {
        Poll::Ready(written) => Ok(written),
        Poll::Pending => Box::pin(tokio::time::timeout(limit, write)).await,
    };
    match written {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(CloseReason::Lost),
        Err(_) => Err(count_slow_reader()),
    }
}

fn count_slow_reader() -> CloseReason {
    metrics::counter!(names::SLOW_READERS).increment(1);
    CloseReason::SlowReader
}

#[cfg(test)]
mod tests;
