//! The OpAMP listener with its WebSocket and plain HTTP transports. It also receives collectors' own telemetry, and
//! serves the files of packages.
//!
//! This crate only transports messages. An implementation of [`AgentHandler`] interprets them. Numbers such as C-037
//! refer to the rules in `docs/internals/conformance.md`.

mod admission;
mod budget;
mod coding;
mod download;
mod exchange;
mod frame_reader;
mod handshake;
mod issuance;
mod limits;
mod listener;
mod malformed;
mod memory;
mod otlp;
mod poll;
mod reply;
mod route;
mod server_url;
mod socket;
mod tls_failures;
mod wakeup_filter;
mod websocket;

pub use download::PACKAGES_PATH;
pub use exchange::{
    AgentConnection, AgentHandler, AuthFailure, BadExport, CertificateCheck, ClientInfo, CloseReason,
    CredentialRequest, Denial, ExportKind, ExportOrigin, ExportSender, MessageReply, Push, RetryAfter,
};
pub use listener::serve;
pub use route::is_from_browser;
