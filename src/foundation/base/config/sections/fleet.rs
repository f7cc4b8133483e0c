//! `agents.*`, `rollout.*`, `cluster.*` and `dispatch.*`: limits on agents, and the settings of rollouts,
//! cluster membership and leases.

use std::{path::PathBuf, time::Duration};

use crate::config::{
    Secret, check_cluster_name,
    key::{DisplayValue, section},
    raw::RawValue,
    syntax::{Syntax, integer, list, path, seconds, secret, text},
};

/// The upper limit of the times in `agents.*`: ten years. A larger value is probably in the wrong unit.
const AGENT_SECONDS_MAX: u64 = 315_360_000;

/// The lower limit of `cluster.log_max_bytes`. The log is purged in chunks and must hold at least two chunks.
const LOG_BYTES_MIN: u64 = 8 * 1024 * 1024;
/// The upper limit of `cluster.log_max_bytes`.
const LOG_BYTES_MAX: u64 = 64 * 1024 * 1024 * 1024;

/// Maximum number of seeds: seven voters and some learners.
const SEEDS_MAX: usize = 16;

/// Minimum length of `cluster.secret`. The secret must be hard to guess, because an attacker can see the public key
/// that is derived from it and test guesses against that key offline.
const SECRET_BYTES_MIN: usize = 32;

/// The prefix of every join token.
pub const JOIN_TOKEN_PREFIX: &str = "ampj_";

section! {
    /// Limits on the number of agents and on how long they are retained.
    AgentsSection {
        /// Maximum number of agents in the cluster. Further agents replace disconnected ones, or receive UNAVAILABLE
        /// and are counted.
        max: u32 = 1_000_000 => integer("number", 1..=10_000_000);
        /// Maximum number of agents per enrollment token, so that one token cannot exhaust `agents.max`. Further agents
        /// replace disconnected ones, or receive UNAVAILABLE and are counted.
        max_per_token: Option<u32> = Some(800_000) => integer("number", 1..=10_000_000).optional();
        /// Time after which a disconnected agent is removed; at most a day if it never had a configuration or a label.
        /// 0 disables removal.
        forget_after as forget_after_seconds: Option<Duration> => seconds(0..=AGENT_SECONDS_MAX)
            .or("604800 (agents that never had a configuration or a label: 86400)");
        /// Lifetime of the certificates that the cluster issues to agents.
        certificate_lifetime as certificate_lifetime_seconds: Duration = Duration::from_secs(30 * 86_400)
            => seconds(1..=AGENT_SECONDS_MAX);
        /// The image of the supervised collector in the recipes for Kubernetes.
        collector_image: Option<String> => text().or("ampora-collector:VERSION");
    }
}

section! {
    /// Rollout settings.
    RolloutSection {
        /// Number of failing agents that blocks a revision in a group until an operator retries it. By default,
        /// the revision must also fail on 5 % of the agents that it has reached.
        block_after_failures: u32 = 3 => integer("number", 1..=1_000);
        /// Time that a stage waits for its agents to confirm a revision. Failures also count for up to this long
        /// between the last stage and the success.
        confirm_timeout as confirm_timeout_seconds: Duration = Duration::from_secs(60) => seconds(1..=86_400);
    }
}

section! {
    /// Settings for cluster membership and the replicated log.
    ClusterSection {
        /// The name of this cluster among regions. The first invitation stores it in the log; without it, the cluster
        /// takes the name that the other side uses.
        name: Option<String> => cluster_name().optional();
        /// Maximum number of voters. A second node stays a learner until a third one joins.
        voters: u32 = 5 => odd_number(1, 7);
        /// The cluster to join at the first start: a token from `ampora cluster join-token`, or a member's address
        /// together with `cluster.join_token_file`. A member also uses it to find peers whose addresses have changed.
        join: Option<JoinBy> => join_by().optional();
        /// File with the join token; read when the node joins.
        join_token_file: Option<PathBuf> => path().optional();
        /// The `peer.advertise` of every node, in the same order on all of them. Empty nodes then form or join the
        /// cluster without tokens. Requires `cluster.secret`.
        seeds: Vec<String> => list("addresses", SEEDS_MAX, RawValue::host_and_port)
            .documented_as(format!("list of host:port, ≤ {SEEDS_MAX}"));
        /// Random text that all seeds share. It allows joining the cluster and reading all its data.
        secret: Option<Secret<String>> => secret(&format!("text, ≥ {SECRET_BYTES_MIN} bytes"), check_cluster_secret);
        /// Size of the log retained for lagging members. A member that is further behind receives a snapshot.
        log_max_bytes: u64 = 512 * 1024 * 1024 => integer("bytes", LOG_BYTES_MIN..=LOG_BYTES_MAX);
        /// Number of log entries retained for lagging members, unless `cluster.log_max_bytes` is reached first.
        log_max_entries: u64 = 100_000 => integer("number", 1_000..=10_000_000);
    }
}

section! {
    /// The durations of leases, which are rights that a node holds for a limited time. They are unrelated to the Raft
    /// leader.
    DispatchSection {
        /// Duration of the liveness lease: the time after which a failed node loses ownership of its agents.
        ownership_ttl as ownership_ttl_seconds: Duration = Duration::from_secs(10) => seconds(1..=3_600);
        /// Time after a node fails before another node takes over its background tasks.
        leader_lease as leader_lease_seconds: Duration = Duration::from_secs(10) => seconds(1..=3_600);
    }
}

/// The value of `cluster.join`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinBy {
    /// A join token, which includes the cluster's addresses. It is parsed when the node joins.
    Token(Secret<String>),
    /// `host:port` of a member; the token is in `cluster.join_token_file`.
    Address(String),
}

fn join_by() -> Syntax<JoinBy> {
    let parse = |raw: &RawValue| {
        if raw.text()?.starts_with(JOIN_TOKEN_PREFIX) {
            raw.secret().map(JoinBy::Token)
        } else {
            raw.host_and_port().map(JoinBy::Address)
        }
    };
    Syntax::new("join token, or host:port", parse, |join_by| match join_by {
        JoinBy::Token(_) => DisplayValue::Redacted,
        JoinBy::Address(address) => DisplayValue::Text(address.clone()),
    })
}

fn cluster_name() -> Syntax<String> {
    text().documented_as("a-z, 0-9 and -, ≤ 31 bytes").checked(|name| Ok(check_cluster_name(name)?))
}

fn odd_number(low: u32, high: u32) -> Syntax<u32> {
    integer("odd number", low..=high).checked(move |number| {
        if number.is_multiple_of(2) {
            return Err(format!("expected an odd number from {low} to {high}, found `{number}`"));
        }
        Ok(())
    })
}

fn check_cluster_secret(secret: &str) -> Result<(), String> {
    if secret.len() < SECRET_BYTES_MIN {
        return Err(format!(
            "expected at least {SECRET_BYTES_MIN} random characters, such as from `openssl rand -hex 32`"
        ));
    }
    Ok(())
}
