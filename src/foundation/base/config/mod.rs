//! Node configuration: typed keys, their sources, and validation.
//!
//! The sources are the defaults, one YAML file, the environment and flags. Later sources override earlier ones.
//! The caller passes the environment, the host name and the paths in [`Sources`], so that tests can choose their own.

mod cluster_name;
mod combinations;
mod file;
mod key;
mod layer;
mod load;
mod npgsql;
pub mod postgres_url;
mod print;
mod problem;
mod raw;
mod secret;
pub mod sections;
mod spelling;
mod syntax;
mod target;
#[cfg(test)]
mod tests;

pub use cluster_name::{UNNAMED_CLUSTER, check_cluster_name};

pub use self::{
    key::{ConfigKey, DisplayValue},
    load::{Loaded, Sources, default_files, load, load_without_listeners},
    print::{format_key_reference, format_yaml},
    problem::{ConfigError, ConfigProblem, SettingSource},
    secret::{REDACTED, Secret},
    sections::{
        AdminSection, AgentsSection, AuditSection, Auth, BackupSection, ClusterSection, Config, DispatchSection,
        HistorySection, JOIN_TOKEN_PREFIX, JoinBy, LiveSection, LogFormat, LogSection, MetricsSection, NodeSection,
        OidcSection, OpampSection, PeerSection, PostgresSection, RolloutSection, S3Section, TlsSection,
        USUAL_HEARTBEAT_INTERVAL, check_issuer, is_https_or_loopback, keys,
    },
    target::{TargetNode, admin_token_path, locate_admin},
};
