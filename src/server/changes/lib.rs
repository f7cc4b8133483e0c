//! Decides what a request does to the fleet, before anything is proposed.
//!
//! A *change* is a request that can alter what agents run, or which group they are in. This crate converts every such
//! request to a [`RequestedChange`], and [`ChangeContext::plan`] then renders its files, tries it on a copy of the fleet,
//! computes its effect and checks it. The crate knows nothing of HTTP and proposes nothing.
//!
//! Large public functions return a boxed future. The body of an `async fn` would be compiled again for its callers.

pub mod apply;
pub mod approval;
mod blocked_revisions;
mod checks;
pub mod collectors;
mod combinations;
pub mod components;
mod content;
mod context;
pub mod diff;
pub mod drafts;
mod effect;
mod error;
pub mod files;
pub mod groups;
mod hidden;
pub mod in_use;
pub mod members;
pub mod names;
pub mod parts;
mod planning;
pub mod policies;
mod possible;
mod render;
pub mod replays;
mod request;
mod restarts;
pub mod revisions;
pub mod rollouts;
pub mod scan;
pub mod secrets;
pub mod settings;
pub mod sources;
pub mod taps;
pub mod versions;

pub use self::context::{Bodies, ChangeContext};
pub use self::error::ChangeError;
pub use self::planning::Planned;
pub use self::request::{OnMissing, RequestedChange, Safeguards};
