//! Networking shared by all listeners: connection limits, client addresses behind trusted proxies,
//! TLS with certificate reloading, and HTTP/1.1 and HTTP/2.
//!
//! The module that opens a listener handles its requests.

mod accept;
mod acceptor;
mod certificates;
mod forwarded;
pub mod limits;
mod linger;
mod pem;
mod proxy_header;
mod serve;
mod stream;
#[cfg(test)]
mod testing;
pub mod trust;
mod validity;
mod verifier;

pub use accept::accept;
pub use acceptor::{AcceptError, AcceptedConnection, ConnectionAcceptor, begins_tls};
pub use certificates::Certificates;
pub use pem::TlsError;
pub use serve::TaskExecutor;
pub use serve::{HttpLimits, HttpVersion, UpgradableStream, serve_http};
pub use stream::{MaybeTlsStream, PeekableTcp};
pub use validity::DateProblem;
pub use verifier::LeafVerifier;

/// The header in which an agent states the scheme of its endpoint, such as `wss`. A node cannot see whether a load balancer
/// has ended TLS, and needs the scheme for the URLs that it offers.
pub const SCHEME_HEADER: &str = "ampora-scheme";
