//! Networking shared by all listeners: connection limits, client addresses behind trusted proxies,
//! TLS with certificate reloading, and HTTP/1.1 and HTTP/2.
//!
//! The module that opens a listener handles its requests.

mod accept;
mod certificates;
mod entrance;
mod forwarded;
pub mod limits;
mod linger;
mod pem;
mod proxy_header;
mod speak;
mod stream;
#[cfg(test)]
mod testing;
pub mod trust;
mod validity;

pub use accept::accept;
pub use certificates::Certificates;
pub use entrance::{Entered, Entrance, Unwelcome, begins_tls};
pub use pem::TlsError;
pub use speak::{Held, HttpLimits, Protocol, speak};
pub use stream::{Stream, Wire};
