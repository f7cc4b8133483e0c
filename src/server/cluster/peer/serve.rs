//! Serves one incoming peer connection. Calls run concurrently within limits and are answered as
//! they complete.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::peers::PeerRejection;
use ampora_storage::codec::{EnvelopeKind, decode_message, encode_message};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite, split};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

use super::calls::{CallRefusal, JoinRequest, PeerAnswer, PeerCall, PeerHandler};
use super::frames::{self, FRAME_BYTES_MAX, FrameError, FrameHeader, FrameKind};
use super::join_proof::{ChannelBinding, verify_proof};
use super::key::KeyHash;
use super::trust::{PeerIdentity, TrustedKeys};

/// The maximum number of concurrent calls per connection. Further calls are not read until a running call completes.
pub(super) const IN_FLIGHT_MAX: usize = 64;

/// Frames up to this size do not count against the memory budget.
pub(super) const SMALL_FRAME_BYTES: usize = 64 * 1024;

/// The listener's memory budget for large incoming frames, and for the responses to `Body` and `History` calls.
const BUFFERED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The separate memory budget for large Raft frames.
const BUFFERED_URGENT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The number of bytes that one semaphore permit represents.
pub(super) const BUDGET_UNIT_BYTES: usize = 1024;

/// The maximum timeout of a call. It is long because the last chunk of a snapshot is answered only after the whole
/// snapshot has been installed.
const CALL_TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// The time limit for receiving a payload, counted from the arrival of its header.
const PAYLOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection is closed after this long without calls. The client normally closes it earlier.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// The identity, handler and limits of one connection.
pub(super) struct ServeContext {
    /// The key that the client presented.
    pub(super) key: KeyHash,
    /// The channel binding of the TLS session.
    pub(super) channel: ChannelBinding,
    pub(super) trust: TrustedKeys,
    pub(super) handler: Arc<dyn PeerHandler>,
    pub(super) memory: CallMemory,
    /// The maximum payload size.
    pub(super) frame_bytes_max: usize,
    /// The maximum number of calls over the lifetime of the connection.
    pub(super) calls_max: u64,
}

/// The memory budgets shared by all connections of a listener.
#[derive(Clone)]
pub(super) struct CallMemory {
    calls: Arc<Semaphore>,
    urgent: Arc<Semaphore>,
}

impl CallMemory {
    pub(super) fn new() -> Self {
        let budget = |bytes| Arc::new(Semaphore::new(bytes / BUDGET_UNIT_BYTES));
        Self { calls: budget(BUFFERED_BYTES_MAX), urgent: budget(BUFFERED_URGENT_BYTES_MAX) }
    }

    /// Waits until `bytes` are available in the budget for `kind`, and reserves them.
    async fn reserve(&self, kind: FrameKind, bytes: usize) -> io::Result<OwnedSemaphorePermit> {
        let budget = match kind {
            FrameKind::Urgent => &self.urgent,
            FrameKind::Call | FrameKind::Answer => &self.calls,
        };
        let permit = budget.clone().acquire_many_owned(permits_for(bytes)).await;
        permit.map_err(io::Error::other)
    }
}

/// A call that has been read and waits to be served.
struct IncomingCall {
    number: u64,
    time_limit: Duration,
    /// The caller and its call, or the reason to refuse the call.
    authorized: Result<(PeerIdentity, PeerCall), CallRefusal>,
    permits: CallPermits,
}

/// The permits that a call holds until its response is written.
struct CallPermits {
    _slot: OwnedSemaphorePermit,
    _call_memory: Option<OwnedSemaphorePermit>,
    _answer_memory: Option<OwnedSemaphorePermit>,
}

/// A response that is ready to be written.
struct CompletedCall {
    number: u64,
    answer: Vec<u8>,
    _permits: CallPermits,
}

/// Returns the number of permits needed for `bytes`.
pub(super) fn permits_for(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(BUDGET_UNIT_BYTES)).unwrap_or(u32::MAX)
}

/// Serves calls until the connection closes or the peer violates the protocol.
pub(super) async fn serve<S: AsyncRead + AsyncWrite>(stream: S, context: &ServeContext) -> io::Result<()> {
    let (mut incoming, mut outgoing) = split(stream);
    let (jobs_tx, jobs) = mpsc::channel(IN_FLIGHT_MAX);
    let (done_tx, mut done_rx) = mpsc::channel::<CompletedCall>(IN_FLIGHT_MAX);
    let writing = async {
        while let Some(done) = done_rx.recv().await {
            // An answer has no time limit, so that field of its header is zero.
            let number = done.number;
            let zero = Duration::ZERO;
            frames::write(&mut outgoing, number, zero, FrameKind::Answer, &done.answer).await?;
        }
        Ok(())
    };
    let handling = async {
        run_calls(context, jobs, done_tx).await;
        Ok(())
    };
    // Closing the connection cancels its calls.
    tokio::select! {
        result = read_calls(&mut incoming, context, jobs_tx) => result,
        result = async { tokio::try_join!(handling, writing) } => result.map(|((), ())| ()),
    }
}

/// Reads calls until the peer closes the connection.
async fn read_calls(
    stream: &mut (impl AsyncRead + Unpin),
    context: &ServeContext,
    jobs: mpsc::Sender<IncomingCall>,
) -> io::Result<()> {
    let slots = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let mut last_number = 0;
    for _ in 0..context.calls_max {
        let slot = slots.clone().acquire_owned().await;
        let slot = slot.map_err(io::Error::other)?;
        // The connection is idle if the only slot in use is the one reserved above for the next call.
        let is_idle = || slots.available_permits() == IN_FLIGHT_MAX - 1;
        let Some(header) = next_header(stream, context.frame_bytes_max, is_idle).await? else {
            return Ok(());
        };
        if header.kind == FrameKind::Answer {
            PeerRejection::Unsolicited.count();
            return Err(protocol_error("received a response instead of a call"));
        }
        if header.number <= last_number {
            PeerRejection::Replayed.count();
            return Err(protocol_error("the call number was already used"));
        }
        last_number = header.number;
        let job = timeout(PAYLOAD_TIMEOUT, read_call(stream, context, &header, slot)).await??;
        if jobs.send(job).await.is_err() {
            return Ok(());
        }
    }
    // The call limit is reached. Let the remaining calls finish.
    drop(jobs);
    std::future::pending().await
}

/// Reads the next header. Returns `None` if the connection is closed or has been idle too long.
async fn next_header(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
    is_idle: impl Fn() -> bool,
) -> io::Result<Option<FrameHeader>> {
    let mut reading = pin!(frames::read_header(stream, bytes_max));
    loop {
        match timeout(IDLE_TIMEOUT, reading.as_mut()).await {
            Ok(read) => return read.map_err(count_frame_error),
            Err(_) if is_idle() => return Ok(None),
            Err(_) => {}
        }
    }
}

/// Reads the payload of a call and authorizes it.
async fn read_call(
    stream: &mut (impl AsyncRead + Unpin),
    context: &ServeContext,
    header: &FrameHeader,
    slot: OwnedSemaphorePermit,
) -> io::Result<IncomingCall> {
    let call_permit = match header.payload_bytes {
        ..=SMALL_FRAME_BYTES => None,
        bytes => Some(context.memory.reserve(header.kind, bytes).await?),
    };
    let body = frames::read_body(stream, header.payload_bytes, || {}).await?;
    // Membership can change while a connection is open.
    let Some(caller) = context.trust.identify(&context.key) else {
        PeerRejection::Key.count();
        return Err(io::ErrorKind::PermissionDenied.into());
    };
    let authorized = authorize(caller, &body);
    // These calls can have large responses, so reserve memory for the largest possible frame.
    let answer_permit = match &authorized {
        Ok((_, PeerCall::Body(_) | PeerCall::History(_))) => {
            Some(context.memory.reserve(FrameKind::Call, FRAME_BYTES_MAX).await?)
        }
        Ok(_) | Err(_) => None,
    };
    Ok(IncomingCall {
        number: header.number,
        time_limit: header.time_limit.min(CALL_TIMEOUT_MAX),
        authorized: authorized.map(|(_, call)| (caller, call)),
        permits: CallPermits { _slot: slot, _call_memory: call_permit, _answer_memory: answer_permit },
    })
}

/// Decodes a call, and checks that the caller may make it and that it is within the size limits.
fn authorize(caller: PeerIdentity, body: &Bytes) -> Result<(PeerIdentity, PeerCall), CallRefusal> {
    let Ok(call) = decode_message::<PeerCall>(EnvelopeKind::PeerCall, body) else {
        PeerRejection::Malformed.count();
        return Err(CallRefusal::Unreadable);
    };
    match caller {
        PeerIdentity::TokenHolder(_) if !call.allows_non_members() => {
            PeerRejection::NotAMember.count();
            Err(CallRefusal::NotAMember)
        }
        PeerIdentity::TokenHolder(_) | PeerIdentity::Member(_) | PeerIdentity::Removed(_)
            if !call.is_within_limits() =>
        {
            PeerRejection::Oversize.count();
            Err(CallRefusal::TooLarge)
        }
        PeerIdentity::TokenHolder(_) | PeerIdentity::Member(_) | PeerIdentity::Removed(_) => Ok((caller, call)),
    }
}

/// Runs calls concurrently until `jobs` is closed and all are answered.
async fn run_calls(context: &ServeContext, mut jobs: mpsc::Receiver<IncomingCall>, done: mpsc::Sender<CompletedCall>) {
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(job) = jobs.recv() => running.push(answer_call(context, job)),
            Some(completed) = running.next() => {
                // The channel is never full: it has room for one response per slot, and each call holds its slot
                // until its response is written.
                if done.send(completed).await.is_err() {
                    break;
                }
            }
            else => break,
        }
    }
}

async fn answer_call(context: &ServeContext, job: IncomingCall) -> CompletedCall {
    let answer = match job.authorized {
        Err(refusal) => PeerAnswer::Refused(refusal),
        Ok((caller, call)) => {
            let served = timeout(job.time_limit, route(context, caller, call)).await;
            served.unwrap_or(PeerAnswer::Refused(CallRefusal::TimedOut))
        }
    };
    let answer = encode_message(EnvelopeKind::PeerAnswer, &answer)
        .or_else(|error| {
            PeerRejection::Oversize.count();
            tracing::warn!(%error, "an answer to another node is too large");
            encode_message(EnvelopeKind::PeerAnswer, &PeerAnswer::Refused(CallRefusal::TooLarge))
        })
        .unwrap_or_default();
    CompletedCall { number: job.number, answer, _permits: job.permits }
}

async fn route(context: &ServeContext, caller: PeerIdentity, call: PeerCall) -> PeerAnswer {
    let handler = &context.handler;
    match (caller, call) {
        // A removed node gets this response to every call.
        (PeerIdentity::Removed(notice), _) => PeerAnswer::Removed(notice),
        (caller, PeerCall::Hello(hello)) => PeerAnswer::Hello(handler.hello(caller, hello).await),
        (PeerIdentity::TokenHolder(token), PeerCall::Join(join)) => handle_join(context, token, join).await,
        (PeerIdentity::Member(_), PeerCall::Join(_)) => PeerAnswer::Refused(CallRefusal::NoToken),
        (PeerIdentity::TokenHolder(_), _) => PeerAnswer::Refused(CallRefusal::NotAMember),
        (PeerIdentity::Member(from), PeerCall::Raft(request)) => PeerAnswer::Raft(handler.raft(from, request).await),
        (PeerIdentity::Member(from), PeerCall::AnnounceAddress(address)) => {
            PeerAnswer::Members(handler.record_address(from, address).await)
        }
        (PeerIdentity::Member(from), PeerCall::Exchange(poll)) => {
            PeerAnswer::Exchanged(handler.exchange(from, poll).await)
        }
        (PeerIdentity::Member(from), PeerCall::LastSeen(uids)) => {
            PeerAnswer::LastSeen(handler.last_seen(from, uids).await)
        }
        (PeerIdentity::Member(_), PeerCall::Probe { uid, within_ms }) => {
            PeerAnswer::Probed(handler.probe(uid, within_ms))
        }
        (PeerIdentity::Member(from), PeerCall::Telemetry(message)) => {
            PeerAnswer::Telemetry(handler.telemetry(from, message).await)
        }
        (PeerIdentity::Member(_), PeerCall::Packages(message)) => PeerAnswer::Packages(handler.packages(message).await),
        (PeerIdentity::Member(_), PeerCall::FetchKey(id)) => PeerAnswer::Key(handler.fetch_key(id)),
        (PeerIdentity::Member(_), PeerCall::AcquireKey(id)) => PeerAnswer::HasKey(handler.acquire_key(id).await),
        (PeerIdentity::Member(_), PeerCall::Usage) => PeerAnswer::Usage(handler.usage().await),
        (PeerIdentity::Member(from), PeerCall::Body(hash)) => PeerAnswer::Body(handler.body(from, hash).await),
        (PeerIdentity::Member(from), PeerCall::History(query)) => {
            PeerAnswer::History(handler.history(from, query).await)
        }
    }
}

/// Handles a join request if its signature proves, for this TLS session, that the caller holds the key it names.
async fn handle_join(context: &ServeContext, token: KeyHash, join: JoinRequest) -> PeerAnswer {
    match verify_proof(&join.public_key, &join.signature, &context.channel) {
        Some(key) => PeerAnswer::Redeemed(context.handler.join(token, key, join).await),
        None => {
            PeerRejection::Key.count();
            PeerAnswer::Refused(CallRefusal::Unproven)
        }
    }
}

fn count_frame_error(error: FrameError) -> io::Error {
    match &error {
        FrameError::Oversize(_) => PeerRejection::Oversize.count(),
        FrameError::Malformed => PeerRejection::Malformed.count(),
        FrameError::Io(_) => {}
    }
    error.into_io()
}

fn protocol_error(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
