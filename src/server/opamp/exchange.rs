//! The interface between the transports (WebSocket and HTTP polling) and the server that handles OpAMP messages.
//!
//! Transports handle framing, limits and timeouts without interpreting messages. [`AgentHandler`] interprets messages
//! and has no access to sockets.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ampora_base::net::limits::{ActiveTeams, QuotaKey};
use ampora_base::observability::names;
use ampora_fleet::records::Principal;
use ampora_ids::InstanceUid;
use ampora_packages::PackageStore;
use ampora_time::{BootTime, WallTime};
use bytes::Bytes;
use http::header::{AUTHORIZATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use rustls::pki_types::CertificateDer;

/// The client at the other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientInfo {
    /// The client's address, as reported by trusted proxies if there are any.
    pub client: IpAddr,
    /// Number of the TCP connection, unique within the process.
    pub connection: u64,
    /// The result of [`AgentHandler::authenticate`]; `None` if tokens are not required.
    pub principal: Option<Principal>,
    /// Whether a client certificate from the cluster's CA would reach this node, with no proxy ending the TLS.
    pub can_use_certificate: bool,
    /// The result of [`AgentHandler::certificate_expiry`].
    pub certificate_expiry: Option<WallTime>,
    /// The URL by which the client reaches the listener, without a path: `opamp.public_url`, or else the one that its
    /// request names.
    pub server_url: Option<Arc<str>>,
}

/// The agent to which the client certificate of a connection belongs, or the reason why it belongs to none.
pub type CertificateCheck = Result<Principal, &'static str>;

/// A host's request for a credential.
#[derive(Debug)]
pub struct CredentialRequest<'a> {
    /// See [`ClientInfo::client`].
    pub client: IpAddr,
    /// The headers, which may authenticate the host.
    pub headers: &'a HeaderMap,
    /// The result of checking the client certificate, if there is one.
    pub certificate_check: Option<&'a CertificateCheck>,
    /// See [`ClientInfo::can_use_certificate`].
    pub can_use_certificate: bool,
    pub body: Bytes,
}

/// The reason why a host gets no credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The status of the response.
    pub status: StatusCode,
    /// The reason, for people.
    pub text: Cow<'static, str>,
    /// The seconds after which another attempt may succeed.
    pub retry_after_seconds: Option<u64>,
}

/// The reason why authentication failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthFailure {
    /// The client sent no valid token.
    Unknown,
    /// The client's credential or certificate is not accepted, for this reason.
    Refused(&'static str),
    /// The client failed too often and may retry after this many seconds.
    TooMany(u64),
}

impl AuthFailure {
    /// Returns the status of the refusal: 401 (C-283), or 429 after repeated failures (C-290).
    pub fn status(self) -> StatusCode {
        match self {
            Self::Unknown | Self::Refused(_) => StatusCode::UNAUTHORIZED,
            Self::TooMany(_) => StatusCode::TOO_MANY_REQUESTS,
        }
    }

    /// Returns the header that accompanies the status (C-284).
    pub fn header(self) -> (HeaderName, HeaderValue) {
        match self {
            Self::Unknown | Self::Refused(_) => {
                (WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"ampora agents\""))
            }
            Self::TooMany(seconds) => (RETRY_AFTER, HeaderValue::from(seconds)),
        }
    }

    /// Returns the text for the log, given the headers of the request.
    pub fn log_text(self, headers: &HeaderMap) -> &'static str {
        match self {
            Self::TooMany(_) => "too many requests without a valid enrollment token",
            Self::Refused(reason) => reason,
            Self::Unknown if headers.contains_key(AUTHORIZATION) => "its enrollment token is not valid",
            Self::Unknown => "it sends no enrollment token",
        }
    }
}

/// The reason why a WebSocket closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum CloseReason {
    /// The client sent a Close frame.
    #[strum(serialize = "client")]
    ByPeer,
    /// The connection was lost without a Close frame: end of stream, reset, or a failed read or write.
    Lost,
    /// No frame arrived for two ping intervals.
    Silent,
    /// The client stopped reading, and the write timed out (C-028).
    SlowReader,
    /// The client broke the WebSocket protocol or a limit and was sent close code 1002, 1003, 1008 or 1009.
    Violation,
    /// The handler requested the close with [`Push::Close`].
    #[strum(serialize = "revoked")]
    ByUs,
    /// This node is draining; the client was sent close code 1001.
    Draining,
}

impl CloseReason {
    /// Returns the counter of the sockets that have closed for this reason.
    pub(crate) fn counter(self) -> metrics::Counter {
        metrics::counter!(names::SOCKETS_CLOSED, "reason" => <&str>::from(self))
    }
}

/// A server-initiated action on a socket. This is more general than the dispatch that operators call a push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Push {
    /// Sends a complete OpAMP message, including the header byte that precedes each message on a WebSocket.
    Message(Bytes),
    /// Sends a ping, to check that the client is alive.
    Ping,
    /// Closes the socket, for example because its token was revoked.
    Close {
        /// Close code of RFC 6455, such as 1008.
        code: u16,
        /// The text for the client's log. It is truncated to 123 bytes.
        reason: &'static str,
    },
}

/// The reply to one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageReply {
    /// The reply, framed for the transport. On a WebSocket, it is empty if the reply follows later as a push.
    pub bytes: Bytes,
    /// Whether the message was malformed. A client that sends many malformed messages is throttled (C-298).
    pub malformed: bool,
}

/// Tells a polling client to retry after this many seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryAfter(pub u64);

/// The kind of telemetry that a collector exports about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportKind {
    /// Its own metrics.
    Metrics,
    /// Its own log.
    Logs,
    /// A batch of its records from a *tap*: an exporter that Ampora adds to take a sample.
    Tap,
    /// The counts of its records.
    Volume,
}

impl ExportKind {
    /// Returns `true` if the size of the export depends on the records that pass the collector.
    pub(crate) fn is_about_records(self) -> bool {
        matches!(self, Self::Tap | Self::Volume)
    }
}

/// The authenticated sender of an *export*: an OTLP request in which a collector sends telemetry about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportSender {
    /// The agents for which the credential of the export may send.
    pub origin: ExportOrigin,
    /// The party that is charged for the export.
    pub quota_key: QuotaKey,
    /// The value of [`ampora_flow::TAP_POINTS_HEADER`], which names the places in the pipelines that the data comes
    /// from.
    pub tap_points: Option<http::HeaderValue>,
}

/// The agents that an export may come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExportOrigin {
    /// The agent that Ampora asked for its telemetry, and to which it offered the export's credential.
    OfferedCredential(InstanceUid),
    /// An agent that sends its metrics unasked, with its OpAMP credential. The body of the export must name the agent.
    OpampCredential {
        /// The holder of that credential; `None` if agents need none.
        principal: Option<Principal>,
        /// The address of the client.
        client: IpAddr,
    },
}

/// The reason why the handler refuses an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadExport {
    /// The body is not a request of OTLP.
    Malformed,
    /// The export names no agent for which its credential is valid.
    OtherAgent,
    /// The sender's team has used up its share of CPU time.
    Overload,
}

/// The handler to which the transports pass agents' messages.
pub trait AgentHandler: Send + Sync + 'static {
    /// The state of one WebSocket.
    type Connection: AgentConnection;

    /// Identifies the agent by the certificate chain of a new connection. TLS has proven that the client has the key.
    ///
    /// # Errors
    /// Fails if the certificate belongs to no agent. A token may still authenticate the connection's requests.
    fn identify_certificate(&self, chain: &[CertificateDer<'_>]) -> CertificateCheck;

    /// Returns the time from which a client can no longer connect with these certificates; `None` if there are none.
    fn certificate_expiry(&self, chain: &[CertificateDer<'_>]) -> Option<WallTime>;

    /// Authenticates a request and returns its principal, or `None` if tokens are not required.
    ///
    /// Each poll is authenticated separately, because credentials may change between polls (C-285).
    ///
    /// # Errors
    /// Fails if a token is required and the request has no valid one.
    fn authenticate(
        &self,
        client: IpAddr,
        headers: &HeaderMap,
        certificate_check: Option<&CertificateCheck>,
    ) -> Result<Option<Principal>, AuthFailure>;

    /// Returns the party that is charged for a client's use of shared limits.
    fn quota_key(&self, client: &ClientInfo) -> QuotaKey;

    /// Returns the shared count of active teams. The listener sets it to the number of teams with a connection.
    fn active_teams(&self) -> ActiveTeams;

    /// Answers a request for a credential, and returns the body of the response.
    ///
    /// # Errors
    /// Fails if the request is refused, or cannot be served now.
    fn issue(&self, request: CredentialRequest<'_>) -> impl Future<Output = Result<Bytes, Denial>> + Send;

    /// Whether the client recently failed to authenticate several times.
    fn is_suspect(&self, client: IpAddr) -> bool;

    /// Waits until a new WebSocket may be accepted. Returns `false` if the client has to try again later.
    fn admit_socket(&self, _client: &ClientInfo) -> impl Future<Output = bool> + Send {
        std::future::ready(true)
    }

    /// Creates the state for an accepted WebSocket.
    fn connect(&self, client: ClientInfo) -> Self::Connection;

    /// Answers one poll. The reply is sent with status 200, even if the request is malformed (C-037, C-293).
    ///
    /// `body` is uncompressed and has no header byte. The future is dropped if the client
    /// disconnects.
    ///
    /// # Errors
    /// Fails if the poll cannot be served now and the client should retry.
    fn poll(&self, client: ClientInfo, body: Bytes) -> impl Future<Output = Result<MessageReply, RetryAfter>> + Send;

    /// Reports that a poll was refused with the retry delay `wait`. `uid` is the instance UID from the request header.
    fn poll_deferred(&self, uid: &str, wait: Duration);

    /// Returns whether a polling client should open a new connection, which may reach another node. `opened_at` is the boot time
    /// at which it opened the present one.
    fn should_shed(&self, _opened_at: BootTime) -> bool {
        false
    }

    /// Returns the sender of an export, or `None` if the request has no valid credential.
    fn authenticate_export(&self, client: IpAddr, headers: &HeaderMap) -> Option<ExportSender>;

    /// Returns the store of package files. Any client that `authenticate_export` accepts may download them.
    fn packages(&self) -> Option<&Arc<PackageStore>> {
        None
    }

    /// Reports that a wanted export was dropped or refused, by the listener or by the handler.
    fn export_dropped(&self, _sender: &ExportSender, _kind: ExportKind) {}

    /// Returns `false` if the export is not needed, so that its body is not read. The handler then counts it.
    fn wants(&self, _sender: &ExportSender, _kind: ExportKind) -> bool {
        true
    }

    /// Handles an uncompressed export of an agent's own telemetry, without blocking.
    ///
    /// # Errors
    /// Fails if the body cannot be decoded, belongs to another agent, or is dropped under overload.
    fn export(&self, sender: &ExportSender, kind: ExportKind, body: Bytes) -> Result<(), BadExport>;
}

/// The handler of one WebSocket.
///
/// One task owns it and calls one method at a time. Futures of [`AgentConnection::message`] always
/// run to completion.
pub trait AgentConnection: Send + Sync + 'static {
    /// Answers one binary message. Both the message and the reply include the header byte.
    ///
    /// Messages are handled one at a time, in order (C-024). A reply must not exceed
    /// `opamp.max_message_bytes`, or it is dropped and counted (C-034).
    fn message(&mut self, payload: Bytes) -> impl Future<Output = MessageReply> + Send;

    /// Whether answering the next message may take seconds. If so, the transport flushes earlier replies first.
    fn may_wait(&self) -> bool;

    /// Takes the time for which the transport should not read, so that the next messages arrive together.
    fn take_read_pause(&mut self) -> Option<Duration> {
        None
    }

    /// Whether a push may be pending.
    fn has_push(&self) -> bool;

    /// Polls until a push may be pending.
    fn poll_push(&mut self, cx: &mut Context<'_>) -> Poll<()>;

    /// Takes the next push; `None` if it has become unnecessary. The future always runs to
    /// completion.
    fn next_push(&mut self) -> impl Future<Output = Option<Push>> + Send;

    /// Called when all replies and pushes so far have been written. If a write fails,
    /// [`AgentConnection::on_closed`] is called instead.
    fn on_written(&mut self);

    /// Called when a ping or pong arrives. If it answers a ping of this node, `pinged_at` is the boot time at which
    /// that ping was sent.
    fn on_pong(&mut self, pinged_at: Option<BootTime>);

    /// Called exactly once, when the socket has closed.
    fn on_closed(self, reason: CloseReason) -> impl Future<Output = ()> + Send;
}
