//! The REST API as types: its endpoints, their requests and responses, and a client.
//!
//! The server, the command line, the links between regions and the tests all use this crate. It depends on no other
//! crate of the server.
//!
//! A resource has one module, which declares its [endpoints](endpoint::Endpoint) and their types. The comments on
//! endpoints, types and fields are their descriptions in the OpenAPI document. Times are texts in RFC 3339 format.
//!
//! A client may be older or newer than the node that it calls. Responses therefore ignore unknown fields, an enum keeps
//! an unknown name, and a field that is added after a release must be optional. Requests reject unknown fields.

#[macro_use]
mod closed_enum;
#[macro_use]
pub mod endpoint;
#[macro_use]
mod named_enum;
#[macro_use]
pub mod paging;

#[cfg(feature = "client")]
pub mod client;
pub mod problem;

pub mod about;
pub mod agents;
pub mod apply;
pub mod audit;
pub mod audit_summary;
pub mod authorities;
pub mod backups;
pub mod between_regions;
pub mod capacity;
pub mod change_requests;
pub mod changes;
pub mod checks;
pub mod cluster;
pub mod configurations;
pub mod data_gate;
pub mod dispatches;
pub mod enrollment_rules;
pub mod enrollment_tokens;
pub mod events;
pub mod flow;
pub mod groups;
pub mod incidents;
pub mod join;
pub mod notifications;
pub mod onboarding;
pub mod packages;
pub mod people;
pub mod policies;
pub mod probes;
pub mod regions;
pub mod replays;
pub mod revisions;
pub mod role_bindings;
pub mod rollout_plans;
pub mod rollout_steps;
pub mod rollouts;
pub mod samples;
pub mod secrets;
pub mod sentences;
pub mod session;
pub mod settings;
pub mod sources;
pub mod starters;
pub mod summary;
pub mod teams;
pub mod timeline;
pub mod tokens;
pub mod volume;

pub use closed_enum::OrOther;
