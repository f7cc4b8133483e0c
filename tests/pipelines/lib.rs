//! Kinds of pipelines and edits of them, each as a collector's configuration and as a simulation of its counters.
//!
//! Both come from one description. The study of the gates runs the simulation, and a nightly test runs the same
//! configurations in real collectors and compares their counters with it.
//!
//! Every item has the attribute `digit`, from 0 to 9, by which filters keep tenths of the traffic.

mod buffer;
mod config;
mod process;

pub use self::config::{Config, Edit, Pipeline};
pub use self::process::{Outage, Process, Weather};
