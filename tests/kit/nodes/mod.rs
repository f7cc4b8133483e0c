//! The part of the kit that runs `ampora` and talks to it.

mod agent;
mod api;
mod calls;
mod cluster;
mod kubernetes;
mod net;
mod node;
mod operations;
mod own_metrics;
mod packages;
pub mod proxy;
pub mod requests;

pub use agent::Agent;
pub use api::{Api, Response, block_on, fetch, http_client, sample, send, sum_of_samples};
pub use calls::{client, is_transient, refusal};
pub use cluster::Cluster;
pub use kubernetes::Kubernetes;
pub use net::Net;
pub use node::{Node, Program, StartingNode};
pub use operations::{is_healthy, label, runs, runs_desired};
pub use own_metrics::Counter;
pub use packages::{Signer, script_of_size};
