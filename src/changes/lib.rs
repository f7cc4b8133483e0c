//! Decides what a request does to the fleet, before anything is proposed.
//!
//! A *change* is a request that can alter what agents run: a new version, an edit of a group, a rollout, or `apply`.
//! This crate validates such a request, renders its files, tries its proposals on a copy of the fleet, and finds the
//! agents that it affects. It knows nothing of HTTP and proposes nothing. Its inputs are a view of the fleet and a
//! [`ChangeContext`].

pub mod apply;
pub mod components;
pub mod content;
mod context;
pub mod diff;
mod error;
pub mod files;
pub mod groups;
pub mod impact;
pub mod members;
pub mod names;
pub mod preview;
pub mod render;
pub mod rollouts;
pub mod scan;
pub mod versions;

pub use self::context::{Bodies, ChangeContext, DryRun, Safeguards};
pub use self::error::ChangeError;
