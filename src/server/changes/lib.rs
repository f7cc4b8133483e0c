//! Decides what a request does to the fleet (the cluster's replicated state), before anything is proposed.
//!
//! A *change* is a request that can alter what agents run, or which group they are in. This crate converts every such
//! request to a [`RequestedChange`], and [`ChangeContext::plan`] then renders its files, tries it on a copy of the fleet,
//! computes its effect and checks it. The crate knows nothing of HTTP and proposes nothing.
//!
//! Terms used throughout the crate:
//!
//! - A *spec* is the content of a revision, without its number. Groups can share one.
//! - A *layer* is the configuration or one part of a revision. An agent's layers are merged into its files.
//! - A group's *settled* revision is the last one that was fully rolled out.
//! - A *withdrawn* revision is one that an operator has rolled back or cancelled.
//! - A *protected* group is one whose changes can need approval.
//! - A *switch* (`impact::Switch`) is the step of some agents from one revision to another.
//! - A *viewer* is a caller with the read-only role. Nothing in the result of a viewer's dry run may depend on a secret
//!   or on the value of a variable, or the viewer could use it to confirm a guess.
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
mod flow;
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
pub mod returns;
pub mod revisions;
pub mod rollouts;
pub mod scan;
pub mod secrets;
pub mod settings;
pub mod sources;
pub mod taps;
pub mod validation;
pub mod versions;

pub use self::context::{Bodies, ChangeContext};
pub use self::error::ChangeError;
pub use self::planning::Planned;
pub use self::request::{OnMissing, RequestedChange, Safeguards};
