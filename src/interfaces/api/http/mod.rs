//! The lowest layer of the API: what all resources share, such as authentication, extractors, paging and problems.

pub(crate) mod approval;
pub mod auth;
pub mod backend;
pub(crate) mod blocking;
pub(crate) mod browser;
mod changes;
pub(crate) mod dashboard;
pub(crate) mod extract;
pub(crate) mod freshness;
pub mod hosts;
pub mod idempotency;
pub(crate) mod index;
pub mod paging;
pub(crate) mod precondition;
pub mod problem;
pub(crate) mod refusal_log;
pub(crate) mod reject;
pub(crate) mod replay;
pub(crate) mod request_layer;
pub(crate) mod request_span;
pub(crate) mod resource;
pub(crate) mod route;
pub(crate) mod run_change;
pub mod settings;
pub(crate) mod state;
mod team_backend;
mod teams;
