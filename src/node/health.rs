//! Computes the health of each subsystem of this node: Raft, storage, history and OpAMP.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::ownership::capacity;
use ampora_agents::server::AgentServer;
use ampora_api::http::backend::{NodeHealth, SubsystemHealth, SubsystemState};
use ampora_base::net::DateProblem;
use ampora_cluster::explain_no_leader;
use ampora_ids::{KeyId, NodeId};
use ampora_raft::RaftStatus;
use ampora_storage::disk::DiskState;

/// How long a node may lack its lease without being degraded. The first renewal after a start or a join takes a moment.
const LEASE_LOSS_SHOWN_MS: u64 = 3_000;

/// The duration of a flush at which the disk counts as hanging.
const HANGING_FLUSH: Duration = Duration::from_secs(5);

/// The state of the node's parts.
pub(super) struct Observations<'a> {
    pub(super) status: &'a RaftStatus,
    pub(super) unreachable: &'a BTreeSet<NodeId>,
    /// For how long this node has had no liveness lease.
    pub(super) without_lease_ms: u64,
    pub(super) disk: io::Result<DiskState>,
    /// How long the running flush of the store has taken so far.
    pub(super) flush_duration: Duration,
    pub(super) history_error: Option<String>,
    pub(super) postgres_address: Option<Arc<str>>,
    pub(super) lag_reason: Option<String>,
    pub(super) listeners: SubsystemHealth,
    pub(super) started: bool,
    pub(super) draining: bool,
}

/// Computes the node's health from the state of its parts.
pub(super) fn of(observed: Observations<'_>) -> NodeHealth {
    let Observations {
        status,
        unreachable,
        without_lease_ms,
        disk,
        flush_duration,
        history_error,
        postgres_address,
        lag_reason,
        listeners,
        started,
        draining,
    } = observed;
    NodeHealth {
        started,
        // A node that is behind would offer outdated configurations.
        raft: lag_reason.map_or_else(|| raft_health(status, unreachable, without_lease_ms), |reason| failed(&reason)),
        storage: match disk {
            Ok(_) if flush_duration >= HANGING_FLUSH => {
                degraded(&format!("the disk hangs: a flush has not ended after {} s", flush_duration.as_secs()))
            }
            Ok(state) => state.refusal().map_or_else(SubsystemHealth::ok, |reason| degraded(&reason)),
            Err(error) => failed(&format!("the disk does not answer: {error}")),
        },
        // A history error only degrades the node, because the spools still serve history until Postgres recovers.
        history: history_error.map_or_else(SubsystemHealth::ok, |reason| degraded(&reason)),
        opamp: match (started, draining) {
            (true, false) => listeners,
            (false, _) if is_member(status) => failed("the node is starting"),
            (false, _) => failed("the node is joining a cluster and catching up"),
            (true, true) => failed("the node is stopping"),
        },
        postgres_address,
    }
}

/// Returns whether this node is a member according to its own log.
fn is_member(status: &RaftStatus) -> bool {
    let mut members = status.voters.iter().chain(&status.learners);
    members.any(|member| *member == status.node)
}

/// Returns the health of Raft. A missing quorum or lease only degrades the node. It may be missing on all nodes, and operators
/// must then still reach them.
fn raft_health(status: &RaftStatus, unreachable: &BTreeSet<NodeId>, without_lease_ms: u64) -> SubsystemHealth {
    if !status.quorum {
        degraded(&format!("changes are refused and reads may be stale: {}", explain_no_leader(status, unreachable)))
    } else if without_lease_ms >= LEASE_LOSS_SHOWN_MS {
        degraded(
            "this node cannot renew its liveness lease, so it offers nothing: check that it can connect to the leader",
        )
    } else {
        SubsystemHealth::ok()
    }
}

/// Returns the health of the open listeners.
///
/// A problem is reported as degraded, never as failed. It typically affects all nodes at once, so reporting a failure
/// would make the whole cluster unready, although connected agents are still served.
pub(super) fn listeners(
    certificate_problems: Vec<(DateProblem, String)>,
    server: Option<&AgentServer>,
) -> SubsystemHealth {
    let (problems, mut reasons): (Vec<_>, Vec<_>) = certificate_problems.into_iter().unzip();
    let has_invalid_certificate = problems.iter().any(|problem| *problem != DateProblem::ExpiresSoon);
    let is_full = server.is_some_and(|server| capacity::is_full(&server.owner));
    if is_full {
        reasons.push("new agents are refused: raise agents.max or agents.max_per_token".to_owned());
    } else {
        reasons.extend(server.and_then(|server| capacity::nearly_full_warning(&server.node)));
    }
    SubsystemHealth {
        state: if has_invalid_certificate || is_full { SubsystemState::Degraded } else { SubsystemState::Ok },
        reason: reasons.join("; "),
    }
}

/// Returns the health of a node that lacks the secrets key. It is not ready, so that agents use the other members. A
/// node without other members stays in service, because an administrator may have to reach it after a restore.
pub(super) fn without_key(key: KeyId, status: &RaftStatus) -> SubsystemHealth {
    let reason = format!("this node lacks the secrets key {key}, so it offers no configuration that uses a secret");
    if status.voters.len() + status.learners.len() > 1 { failed(&reason) } else { degraded(&reason) }
}

fn degraded(reason: &str) -> SubsystemHealth {
    SubsystemHealth { state: SubsystemState::Degraded, reason: reason.to_owned() }
}

fn failed(reason: &str) -> SubsystemHealth {
    SubsystemHealth { state: SubsystemState::Failed, reason: reason.to_owned() }
}
