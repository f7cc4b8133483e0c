//! `agents.*`, `rollout.*`, `cluster.*` and `dispatch.*`: limits on agents, and the settings of rollouts,
//! cluster membership and leases.

use std::{path::PathBuf, time::Duration};

use ampora_raft::consensus::LogLimits;

use super::history::display_secret;
use crate::config::{
    key::{ConfigKey, DisplayValue, KeyStatus},
    raw::{RawValue, Value},
    secret::Secret,
};

/// The upper limit of `agents.forget_after_seconds`: ten years. A larger value is probably in the wrong unit.
const FORGET_SECONDS_MAX: u64 = 315_360_000;

/// The lower limit of `cluster.log_max_bytes`. The log is purged in chunks and must hold at least two chunks.
const LOG_BYTES_MIN: u64 = 8 * 1024 * 1024;
/// The upper limit of `cluster.log_max_bytes`.
const LOG_BYTES_MAX: u64 = 64 * 1024 * 1024 * 1024;

/// Limits on the number of agents and on how long they are retained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentsSection {
    /// Maximum number of agents in the cluster.
    pub max: u32,
    /// Maximum number of agents per enrollment token.
    pub max_per_token: Option<u32>,
    /// How long a disconnected agent is retained; zero means forever, and `None` means a week. Agents that never had a
    /// configuration or a label are retained for at most a day.
    pub forget_after: Option<Duration>,
}

impl Default for AgentsSection {
    fn default() -> Self {
        Self { max: 250_000, max_per_token: Some(200_000), forget_after: None }
    }
}

/// Rollout settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RolloutSection {
    /// The number of agents in a group that must fail before a version is quarantined there.
    pub quarantine_failures: u32,
    /// How long a gradual rollout (slow start) waits for an agent to confirm the new version.
    pub confirm_timeout: Duration,
    /// The URL that is notified of quarantines.
    pub webhook_url: Option<Secret<String>>,
    /// The file that `webhook_url` came from.
    pub webhook_url_file: Option<PathBuf>,
}

impl Default for RolloutSection {
    fn default() -> Self {
        Self {
            quarantine_failures: 3,
            confirm_timeout: Duration::from_secs(60),
            webhook_url: None,
            webhook_url_file: None,
        }
    }
}

/// Settings for cluster membership and the replicated log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSection {
    /// The name under which other clusters know this one.
    pub name: Option<String>,
    /// Maximum number of voters, which must be odd.
    pub voters: u32,
    /// How much of the log is retained for lagging members.
    pub log: LogLimits,
    /// How a new node finds the cluster to join.
    pub join: Option<JoinBy>,
    /// The file that contains the join token.
    pub join_token_file: Option<PathBuf>,
    /// The peer addresses of the seeds. Seeds are the nodes that join with `secret` instead of a join token.
    pub seeds: Vec<String>,
    /// The secret with which seeds authenticate each other.
    pub secret: Option<Secret<String>>,
    /// The file that `secret` came from.
    pub secret_file: Option<PathBuf>,
}

/// The value of `cluster.join`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinBy {
    /// A join token, which includes the cluster's addresses. It is parsed when the node joins.
    Token(Secret<String>),
    /// `host:port` of a member; the token is in `cluster.join_token_file`.
    Address(String),
}

/// The prefix of every join token.
pub const JOIN_TOKEN_PREFIX: &str = "ampj_";

impl Default for ClusterSection {
    fn default() -> Self {
        Self {
            name: None,
            voters: 5,
            log: LogLimits::default(),
            join: None,
            join_token_file: None,
            seeds: Vec::new(),
            secret: None,
            secret_file: None,
        }
    }
}

/// The durations of leases, which are rights that a node holds for a limited time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DispatchSection {
    /// Duration of the lease that a node must renew to count as live. It determines the failover time.
    pub ownership_ttl: Duration,
    /// The lock delay of named leases: how long other nodes must wait before they take over the background task of
    /// a failed node. It is unrelated to the Raft leader.
    pub leader_lease: Duration,
}

impl Default for DispatchSection {
    fn default() -> Self {
        Self { ownership_ttl: Duration::from_secs(10), leader_lease: Duration::from_secs(10) }
    }
}

/// Maximum number of seeds: seven voters and some learners.
const SEEDS_MAX: usize = 16;

/// Minimum length of `cluster.secret`. The secret must be hard to guess, because an attacker can see the public key
/// that is derived from it and test guesses against that key offline.
const SECRET_BYTES_MIN: usize = 32;

fn parse_seeds(raw: &RawValue) -> Result<Vec<String>, String> {
    let seeds = raw.list();
    if seeds.len() > SEEDS_MAX {
        return Err(format!("expected at most {SEEDS_MAX} addresses"));
    }
    let to_raw_value = |seed| RawValue { value: Value::Text(seed), base_dir: PathBuf::new() };
    seeds.into_iter().map(|seed| to_raw_value(seed).host_and_port()).collect()
}

fn validate_cluster_secret(secret: Secret<String>) -> Result<Secret<String>, String> {
    if secret.expose().len() < SECRET_BYTES_MIN {
        return Err(format!(
            "expected at least {SECRET_BYTES_MIN} random characters, such as from `openssl rand -hex 32`"
        ));
    }
    Ok(secret)
}

/// Validates the URL of a webhook. The error omits the URL, which is a secret.
fn validate_webhook_url(secret: Secret<String>) -> Result<Secret<String>, String> {
    match url::Url::parse(secret.expose()) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(secret),
        Ok(_) | Err(_) => Err("expected a URL that starts with https:// or http://".to_owned()),
    }
}

pub(super) const KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "agents.max",
        accepts: "number, 1 to 10000000",
        default: "250000",
        description: "Maximum number of agents in the cluster. Further agents replace disconnected ones, or receive UNAVAILABLE and are \
             counted.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=10_000_000).map(|max| config.agents.max = max),
        get: |config| DisplayValue::number(config.agents.max),
    },
    ConfigKey {
        name: "agents.max_per_token",
        accepts: "number, 1 to 10000000",
        default: "200000",
        description: "Maximum number of agents per enrollment token, so that one token cannot exhaust \
             `agents.max`. Further agents replace disconnected ones, or receive UNAVAILABLE and are counted.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=10_000_000).map(|max| config.agents.max_per_token = Some(max)),
        get: |config| DisplayValue::optional(config.agents.max_per_token, DisplayValue::number),
    },
    ConfigKey {
        name: "agents.forget_after_seconds",
        accepts: "seconds, 0 to 315360000",
        default: "604800 (agents that never had a configuration or a label: 86400)",
        description: "Time after which a disconnected agent is removed; at most a day if it never had a \
             configuration or a label. 0 disables removal.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(0..=FORGET_SECONDS_MAX).map(|after| config.agents.forget_after = Some(after)),
        get: |config| DisplayValue::optional(config.agents.forget_after, DisplayValue::seconds),
    },
    ConfigKey {
        name: "rollout.quarantine_failures",
        accepts: "number, 1 to 1000",
        default: "3",
        description: "Number of failing agents that quarantines a version in a group until an operator \
             lifts the quarantine. A settled version must also fail on 5 % of the connected \
             agents.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=1_000).map(|failures| config.rollout.quarantine_failures = failures),
        get: |config| DisplayValue::number(config.rollout.quarantine_failures),
    },
    ConfigKey {
        name: "rollout.confirm_timeout_seconds",
        accepts: "seconds, 1 to 86400",
        default: "60",
        description: "Time that slow start waits for an agent to confirm. After it, the agent leaves the \
             batch without enlarging the next one.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=86_400).map(|timeout| config.rollout.confirm_timeout = timeout),
        get: |config| DisplayValue::seconds(config.rollout.confirm_timeout),
    },
    ConfigKey {
        name: "rollout.webhook_url",
        accepts: "URL, secret",
        default: "none",
        description: "Receives a POST request with JSON when a version is quarantined. Set it on every node.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            config.rollout.webhook_url = Some(validate_webhook_url(raw.secret()?)?);
            Ok(())
        },
        get: |config| display_secret(config.rollout.webhook_url.as_ref(), config.rollout.webhook_url_file.as_ref()),
    },
    ConfigKey {
        name: "rollout.webhook_url_file",
        accepts: "path",
        default: "none",
        description: "File that holds `rollout.webhook_url`.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let (path, text) = raw.secret_file()?;
            config.rollout.webhook_url = Some(validate_webhook_url(text)?);
            config.rollout.webhook_url_file = Some(path);
            Ok(())
        },
        get: |config| DisplayValue::optional(config.rollout.webhook_url_file.as_deref(), DisplayValue::path),
    },
    ConfigKey {
        name: "cluster.name",
        accepts: "a-z, 0-9 and -, ≤ 31 bytes",
        default: "none",
        description: "The name of this cluster among regions. The first invitation stores it in the log; \
             without it, the cluster takes the name that the other side uses.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let name = raw.text()?;
            crate::config::check_cluster_name(name)?;
            config.cluster.name = Some(name.to_owned());
            Ok(())
        },
        get: |config| DisplayValue::optional(config.cluster.name.as_deref(), DisplayValue::text),
    },
    ConfigKey {
        name: "cluster.voters",
        accepts: "odd number, 1 to 7",
        default: "5",
        description: "Maximum number of voters. A second node stays a learner until a third one joins.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let voters = raw.count(1..=7)?;
            if voters % 2 == 0 {
                return Err(format!("expected an odd number from 1 to 7, found `{voters}`"));
            }
            config.cluster.voters = voters;
            Ok(())
        },
        get: |config| DisplayValue::number(config.cluster.voters),
    },
    ConfigKey {
        name: "cluster.join",
        accepts: "join token, or host:port",
        default: "none",
        description: "The cluster to join at the first start: a token from `ampora cluster join-token`, \
             or a member's address together with `cluster.join_token_file`. A member also uses it \
             to find peers whose addresses have changed.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let join_by = if raw.text()?.starts_with(JOIN_TOKEN_PREFIX) {
                raw.secret().map(JoinBy::Token)?
            } else {
                raw.host_and_port().map(JoinBy::Address)?
            };
            config.cluster.join = Some(join_by);
            Ok(())
        },
        get: |config| {
            DisplayValue::optional(config.cluster.join.as_ref(), |join_by| match join_by {
                JoinBy::Token(_) => DisplayValue::Redacted,
                JoinBy::Address(address) => DisplayValue::text(address),
            })
        },
    },
    ConfigKey {
        name: "cluster.join_token_file",
        accepts: "path",
        default: "none",
        description: "File with the join token; read when the node joins.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.cluster.join_token_file = Some(path)),
        get: |config| DisplayValue::optional(config.cluster.join_token_file.as_ref(), |path| DisplayValue::path(path)),
    },
    ConfigKey {
        name: "cluster.seeds",
        accepts: "list of host:port, ≤ 16",
        default: "none",
        description: "The `peer.advertise` of every node, in the same order on all of them. Empty nodes \
             then form or join the cluster without tokens. Requires `cluster.secret`.",
        status: KeyStatus::Implemented,
        set: |config, raw| parse_seeds(raw).map(|seeds| config.cluster.seeds = seeds),
        get: |config| match &config.cluster.seeds[..] {
            [] => DisplayValue::Unset,
            seeds => DisplayValue::List(seeds.to_vec()),
        },
    },
    ConfigKey {
        name: "cluster.secret",
        accepts: "text, ≥ 32 bytes, secret",
        default: "none",
        description: "Random text that all seeds share. It allows joining the cluster and reading all its data.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            config.cluster.secret = Some(validate_cluster_secret(raw.secret()?)?);
            Ok(())
        },
        get: |config| display_secret(config.cluster.secret.as_ref(), config.cluster.secret_file.as_ref()),
    },
    ConfigKey {
        name: "cluster.secret_file",
        accepts: "path",
        default: "none",
        description: "File that holds `cluster.secret`.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let (path, text) = raw.secret_file()?;
            config.cluster.secret = Some(validate_cluster_secret(text)?);
            config.cluster.secret_file = Some(path);
            Ok(())
        },
        get: |config| DisplayValue::optional(config.cluster.secret_file.as_deref(), DisplayValue::path),
    },
    ConfigKey {
        name: "cluster.log_max_bytes",
        accepts: "bytes, 8388608 to 68719476736",
        default: "536870912",
        description: "Size of the log retained for lagging members. A member that is further behind \
             receives a snapshot.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.integer(LOG_BYTES_MIN..=LOG_BYTES_MAX).map(|bytes| config.cluster.log.bytes = bytes),
        get: |config| DisplayValue::number(config.cluster.log.bytes),
    },
    ConfigKey {
        name: "cluster.log_max_entries",
        accepts: "number, 1000 to 10000000",
        default: "100000",
        description: "Number of log entries retained for lagging members, unless `cluster.log_max_bytes` \
             is reached first.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.integer(1_000..=10_000_000).map(|entries| config.cluster.log.entries = entries),
        get: |config| DisplayValue::number(config.cluster.log.entries),
    },
    ConfigKey {
        name: "dispatch.ownership_ttl_seconds",
        accepts: "seconds, 1 to 3600",
        default: "10",
        description: "Duration of the liveness lease: the time after which a failed node loses ownership \
             of its agents.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=3_600).map(|ttl| config.dispatch.ownership_ttl = ttl),
        get: |config| DisplayValue::seconds(config.dispatch.ownership_ttl),
    },
    ConfigKey {
        name: "dispatch.leader_lease_seconds",
        accepts: "seconds, 1 to 3600",
        default: "10",
        description: "Time after a node fails before another node takes over its background tasks.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=3_600).map(|lease| config.dispatch.leader_lease = lease),
        get: |config| DisplayValue::seconds(config.dispatch.leader_lease),
    },
];
