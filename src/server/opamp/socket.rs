//! Serves one WebSocket: handles messages in order, writes replies and server-initiated messages (pushes), sends pings,
//! and closes the socket.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::net::UpgradableStream;
use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_time::{BootTime, Clock};
use bytes::Bytes;
use futures_util::FutureExt;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::task::coop::unconstrained;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::exchange::{AgentConnection, AgentHandler, ClientInfo, CloseReason, Push};
use super::frame_reader::FrameReader;
use super::limits::{CLOSE_WAIT, OpampLimits, WRITE_BYTES_PER_SECOND_MIN};
use super::listener::{AdmissionPermit, HttpConnection};
use super::malformed::MalformedLimiter;
use super::wakeup_filter::WakeupFilter;
use super::websocket::WebSocket;

/// Larger messages are fragmented to this size, and this many queued bytes are written at once.
const FRAME_BYTES: usize = 4096;

/// The socket is closed after this many ping intervals without a frame, or without completing a message.
const QUIET_INTERVALS_MAX: u8 = 2;

/// Spawns the task that takes over the connection after the 101 response.
pub(super) fn open<A: AgentHandler>(
    connection: &Arc<HttpConnection<A>>,
    permit: Arc<AdmissionPermit<A>>,
    info: ClientInfo,
    mut request: http::Request<Incoming>,
) {
    let upgrading = hyper::upgrade::on(&mut request);
    let connection = connection.clone();
    let shared = connection.shared.clone();
    // Everything but the waiting is boxed, to keep the task's future small: every idle socket holds one.
    let opening = Box::pin(async move {
        let upgraded = upgrading.await.ok()?;
        let Ok(parts) = upgraded.downcast::<TokioIo<UpgradableStream>>() else {
            tracing::error!("an upgraded connection has an unexpected stream type");
            return None;
        };
        tracing::debug!(connection = info.connection, client.address = %info.client, "a socket opened");
        let shared = &connection.shared;
        let reservation = shared.budget.reservation(shared.handler.quota_key(&info));
        let reader = FrameReader::new(parts.io.into_inner(), parts.read_buf, reservation);
        Some(Socket::new(reader, shared.handler.connect(info), &shared.limits))
    });
    shared.tasks.clone().spawn(async move {
        let Some(mut socket) = opening.await else {
            return;
        };
        let draining = pin!(async {
            shared.tasks.stopping().cancelled().await;
            Box::pin(tokio::time::sleep(shared.drain_delay())).await;
        });
        let reason = socket.serve(draining).await;
        Box::pin(socket.finish(reason)).await;
        drop(permit);
    });
}

/// One WebSocket and its handler.
struct Socket<C, S> {
    stream: WebSocket<S>,
    handler: C,
    write_timeout: Duration,
    limiter: MalformedLimiter,
    ping_timer: Interval,
    /// Filters the polls of `ping_timer` and of the signal to drain.
    timers: WakeupFilter,
    /// Ping intervals since the last frame.
    quiet_intervals: u8,
    /// Ping intervals since the current, incomplete message began.
    unfinished_intervals: u8,
}

/// The reason why a socket's task continues.
enum SocketEvent {
    Incoming(Option<Result<Message, Error>>),
    Push,
    PingDue,
    Drain,
}

impl<C, S> Socket<C, S>
where
    C: AgentConnection,
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    fn new(reader: FrameReader<S>, handler: C, limits: &OpampLimits) -> Box<Self> {
        let mut ping_timer = tokio::time::interval(limits.ping_interval);
        ping_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ping_timer.reset();
        Box::new(Self {
            stream: WebSocket::new(reader, limits.message_bytes_max),
            handler,
            write_timeout: limits.write_timeout,
            limiter: MalformedLimiter::default(),
            ping_timer,
            timers: WakeupFilter::default(),
            quiet_intervals: 0,
            unfinished_intervals: 0,
        })
    }

    /// Serves the socket until it closes.
    async fn serve(&mut self, mut draining: Pin<&mut impl Future<Output = ()>>) -> CloseReason {
        loop {
            if let Err(reason) = self.push_and_flush().await {
                return reason;
            }
            if self.stream.reader.buffered_bytes() == 0
                && let Some(pause) = self.handler.take_read_pause()
            {
                Box::pin(tokio::time::sleep(pause)).await;
            }
            let result = match poll_fn(|cx| self.poll_event(cx, draining.as_mut())).await {
                SocketEvent::Incoming(Some(Ok(Message::Binary(payload)))) => {
                    Box::pin(self.handle_message(payload)).await
                }
                SocketEvent::Incoming(other) => Box::pin(self.handle_other(other)).await,
                SocketEvent::Push => Ok(()),
                SocketEvent::PingDue => Box::pin(self.on_ping_interval()).await,
                SocketEvent::Drain => Err(Box::pin(self.close_for_drain()).await),
            };
            if let Err(reason) = result {
                return reason;
            }
        }
    }

    /// Polls for incoming messages first, as they are the hot path. The other events cannot starve: the caller handles
    /// a push after every message, and the runtime makes a busy socket yield.
    fn poll_event(&mut self, cx: &mut Context<'_>, draining: Pin<&mut impl Future<Output = ()>>) -> Poll<SocketEvent> {
        // If the next message may take seconds to answer, check for a drain first, to avoid delaying it.
        let may_wait = self.handler.may_wait();
        let mut poll_timers = {
            // Timers must fire even if a busy client exhausts the task's cooperative budget.
            let mut draining = unconstrained(draining);
            let timers = &mut self.timers;
            let ping_timer = &mut self.ping_timer;
            move |cx: &Context<'_>| {
                timers.poll(cx, |cx| {
                    if draining.poll_unpin(cx).is_ready() {
                        return Poll::Ready(SocketEvent::Drain);
                    }
                    let mut tick = unconstrained(poll_fn(|cx| ping_timer.poll_tick(cx)));
                    tick.poll_unpin(cx).map(|_| SocketEvent::PingDue)
                })
            }
        };
        if may_wait && let Poll::Ready(event) = poll_timers(cx) {
            return Poll::Ready(event);
        }
        if let Poll::Ready(incoming) = self.stream.poll_message(cx) {
            self.quiet_intervals = 0;
            return Poll::Ready(SocketEvent::Incoming(incoming));
        }
        if self.handler.poll_push(cx).is_ready() {
            return Poll::Ready(SocketEvent::Push);
        }
        poll_timers(cx)
    }

    /// Notifies the handler immediately, then shuts the connection down gracefully.
    async fn finish(self: Box<Self>, reason: CloseReason) {
        reason.counter().increment(1);
        self.handler.on_closed(reason).await;
        let mut reader = self.stream.reader;
        drop(tokio::time::timeout(CLOSE_WAIT, reader.shutdown()).await);
    }

    /// Queues a pending push, and flushes unless the next reply will follow at once and can share the flush.
    async fn push_and_flush(&mut self) -> Result<(), CloseReason> {
        if self.handler.has_push() {
            Box::pin(self.push()).await?;
        }
        let unsent_bytes = self.stream.unsent_bytes();
        let is_reply_next = self.stream.reader.has_buffered_frame() && !self.handler.may_wait();
        if unsent_bytes >= FRAME_BYTES || unsent_bytes > 0 && !is_reply_next {
            self.flush(self.write_timeout).await?;
            self.handler.on_written();
        }
        Ok(())
    }

    /// Writes the queued frames with a timeout. The timer starts only if the write has to wait, which is rare.
    async fn flush(&mut self, limit: Duration) -> Result<(), CloseReason> {
        let written = match poll_fn(|cx| Poll::Ready(self.stream.poll_flush(cx))).await {
            Poll::Ready(written) => Ok(written),
            Poll::Pending => {
                let flush = poll_fn(|cx| self.stream.poll_flush(cx));
                Box::pin(tokio::time::timeout(limit, flush)).await
            }
        };
        match written {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) if error.kind() != ErrorKind::TimedOut => Err(CloseReason::Lost),
            // The stream has a write timeout of its own, which usually expires first.
            Ok(Err(_)) | Err(_) => Err(CloseReason::SlowReader),
        }
    }

    /// Handles anything that the socket has read, except a binary message.
    async fn handle_other(&mut self, incoming: Option<Result<Message, Error>>) -> Result<(), CloseReason> {
        match incoming {
            Some(Ok(Message::Text(_))) => {
                count_rejected(RejectReason::Malformed);
                self.close(CloseCode::Unsupported, "messages are binary").await;
                Err(CloseReason::Violation)
            }
            // The answer to a ping is already queued.
            Some(Ok(Message::Ping(_))) => {
                self.handler.on_pong(None);
                Ok(())
            }
            Some(Ok(Message::Pong(payload))) => {
                let pinged_at = payload[..].try_into().ok().map(|ms| BootTime::from_ms(u64::from_be_bytes(ms)));
                self.handler.on_pong(pinged_at.filter(|at| *at <= SystemClock.boot_time()));
                Ok(())
            }
            Some(Ok(Message::Close(_))) => {
                // The answer is already queued, and the socket closes even if it cannot be written.
                let flush = poll_fn(|cx| self.stream.poll_flush(cx));
                drop(tokio::time::timeout(CLOSE_WAIT, flush).await);
                Err(CloseReason::ByPeer)
            }
            // The library never returns raw frames.
            Some(Ok(Message::Frame(_) | Message::Binary(_))) => Ok(()),
            Some(Err(error)) => Err(self.handle_read_error(&error).await),
            None => Err(CloseReason::Lost),
        }
    }

    async fn handle_message(&mut self, payload: Bytes) -> Result<(), CloseReason> {
        self.unfinished_intervals = 0;
        let response = self.handler.message(payload).await;
        self.stream.reader.finish_message();
        if response.malformed {
            let delay_ms = self.limiter.record(SystemClock.boot_time());
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        }
        if response.bytes.is_empty() { Ok(()) } else { self.write(response.bytes).await }
    }

    async fn push(&mut self) -> Result<(), CloseReason> {
        match self.handler.next_push().await {
            // A wakeup may be spurious.
            None => Ok(()),
            Some(Push::Message(bytes)) => self.write(bytes).await,
            Some(Push::Ping) => {
                self.queue_ping();
                Ok(())
            }
            Some(Push::Close { code, reason }) => {
                Box::pin(self.close(CloseCode::from(code), reason)).await;
                Err(CloseReason::ByUs)
            }
        }
    }

    /// Queues a ping that carries the current time. The pong repeats it, and so tells which ping it answers.
    fn queue_ping(&mut self) {
        let opcode = OpCode::Control(Control::Ping);
        self.stream.queue_frame(opcode, true, &SystemClock.boot_time().as_ms().to_be_bytes());
    }

    /// Checks the timeouts and sends a ping, once per ping interval.
    async fn on_ping_interval(&mut self) -> Result<(), CloseReason> {
        let reader = &self.stream.reader;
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
            self.close(CloseCode::Policy, "the message took too long").await;
            return Err(CloseReason::Violation);
        }
        if self.quiet_intervals >= QUIET_INTERVALS_MAX {
            return Err(CloseReason::Silent);
        }
        self.quiet_intervals += 1;
        self.queue_ping();
        Ok(())
    }

    /// Queues one message. Drops it if it is too large (C-034), and fails if the client does not
    /// read (C-028).
    async fn write(&mut self, bytes: Bytes) -> Result<(), CloseReason> {
        if bytes.len() > self.stream.message_bytes_max {
            count_rejected(RejectReason::Oversize);
            tracing::error!(bytes = bytes.len(), "a message beyond the limit was not sent");
            return Ok(());
        }
        if bytes.len() <= FRAME_BYTES {
            let opcode = OpCode::Data(Data::Binary);
            self.stream.queue_frame(opcode, true, &bytes);
            return Ok(());
        }
        let total_timeout = self.write_timeout + Duration::from_secs(bytes.len() as u64 / WRITE_BYTES_PER_SECOND_MIN);
        let writing = tokio::time::timeout(total_timeout, self.write_fragments(&bytes));
        Box::pin(writing).await.map_err(|_| CloseReason::SlowReader)?
    }

    /// Writes a message in fragments, each of which must be accepted within the write timeout. The last fragment is
    /// only queued.
    async fn write_fragments(&mut self, bytes: &[u8]) -> Result<(), CloseReason> {
        let last = bytes.len().div_ceil(FRAME_BYTES) - 1;
        for (index, part) in bytes.chunks(FRAME_BYTES).enumerate() {
            let data = if index == 0 {
                Data::Binary
            } else {
                self.flush(self.write_timeout).await?;
                Data::Continue
            };
            self.stream.queue_frame(OpCode::Data(data), index == last, part);
        }
        Ok(())
    }

    async fn close_for_drain(&mut self) -> CloseReason {
        self.close(CloseCode::Away, "this node is stopping").await;
        CloseReason::Draining
    }

    /// Sends a Close frame and waits briefly for the client's.
    async fn close(&mut self, code: CloseCode, reason: &'static str) {
        let frame = CloseFrame { code, reason: reason.into() };
        self.stream.queue_close(frame);
        if self.flush(CLOSE_WAIT).await.is_ok() {
            let closing = async { while let Some(Ok(_)) = poll_fn(|cx| self.stream.poll_message(cx)).await {} };
            drop(tokio::time::timeout(CLOSE_WAIT, closing).await);
        }
    }

    /// Handles a read error. Sends a Close frame if the client caused the error.
    async fn handle_read_error(&mut self, error: &Error) -> CloseReason {
        tracing::debug!(%error, "a socket failed");
        let (reason, code, text) = match error {
            Error::Capacity(_) => (RejectReason::Oversize, CloseCode::Size, "larger than opamp.max_message_bytes"),
            // Only text messages are checked for UTF-8, and those are always refused.
            Error::Utf8(_) => (RejectReason::Malformed, CloseCode::Unsupported, "messages are binary"),
            Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => {
                return CloseReason::Lost;
            }
            Error::Protocol(_) => (RejectReason::Malformed, CloseCode::Protocol, "not the WebSocket protocol"),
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
}

#[cfg(test)]
mod tests;
