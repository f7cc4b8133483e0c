//! Node configuration: typed keys, their sources, and validation.
//!
//! Later sources override earlier ones: defaults, one YAML file, the environment, flags. The
//! environment, host name and paths are passed in [`Sources`], so that tests do not depend on the
//! process.

mod combinations;
mod file;
mod key;
mod layer;
mod load;
mod npgsql;
mod print;
mod problem;
mod raw;
mod secret;
pub mod sections;
mod spelling;
mod target;
#[cfg(test)]
mod tests;

pub use self::{
    key::{DisplayValue, Effect, Key},
    load::{Loaded, Sources, default_files, load},
    print::{effective, reference},
    problem::{ConfigError, Origin, Problem},
    secret::{REDACTED, Secret},
    sections::{
        Admin, Agents, Audit, Auth, Cluster, Config, Dispatch, History, JOIN_TOKEN_PREFIX, JoinBy,
        Live, Log, LogFormat, Metrics, Network, Node, Opamp, Peer, Postgres, PostgresTls, Rollout,
        Tls, keys,
    },
    target::{Target, locate_admin},
};
