//! The REST API, health probes and metrics, served from a [`http::backend::Backend`].
//!
//! The *fleet* is the state machine that Raft replicates, and a *proposal* is a requested change to it.
//!
//! A handler validates the request, submits a proposal and converts the outcome to a response. Handlers do not depend
//! on the consensus adapter, sled or OpAMP messages. All durable state and decisions belong to the fleet.

pub mod http;
mod resources;
mod router;
#[cfg(test)]
mod testing;

pub use self::http::dashboard::Dashboard;
pub use self::http::state::Api;
pub use self::router::openapi::{document as openapi_document, reference};
pub use self::router::serve::serve;
pub use self::router::{OperatorRouters, admin, admin_and_metrics};
