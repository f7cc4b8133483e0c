//! Node configuration: typed keys, their sources, and validation.
//!
//! Later sources override earlier ones: defaults, one YAML file, the environment, flags. The
//! environment, host name and paths are passed in [`Sources`], so that tests do not depend on the
//! process.

mod cluster_name;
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
    key::{ConfigKey, DisplayValue, KeyStatus},
    load::{Loaded, Sources, default_files, load},
    print::{effective, reference},
    problem::{ConfigError, ConfigProblem, SettingSource},
    secret::{REDACTED, Secret},
    sections::{
        AdminSection, AgentsSection, AuditSection, Auth, BackupSection, ClusterSection, Config,
        DispatchSection, HistorySection, IpNetwork, JOIN_TOKEN_PREFIX, JoinBy, LiveSection,
        LogFormat, LogSection, MetricsSection, NodeSection, OpampSection, PeerSection,
        PostgresSection, PostgresTls, RolloutSection, S3Section, TlsSection, keys,
    },
    target::{TargetNode, locate_admin},
};
pub use cluster_name::{UNNAMED_CLUSTER, check_cluster_name};
