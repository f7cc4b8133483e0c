//! Fixtures shared by the system tests: nodes, clusters, agents, proxies and Postgres servers.

pub(crate) mod agent;
pub(crate) mod cluster;
pub(crate) mod front;
pub(crate) mod net;
mod node;
#[expect(dead_code, reason = "shared with the tests of the storage crate")]
pub(crate) mod postgres;
pub(crate) mod proxy;

pub(crate) use node::*;
pub(crate) use postgres::free_port;
