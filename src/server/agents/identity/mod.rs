//! Finds out who sends a message, and which uid the sender may use.
//!
//! `authentication` finds the principal of a request, and `gateway` the principals of the agents behind a gateway.
//! [`enrollment`] binds a uid to a principal, [`issuance`] gives an agent a credential of its own, and [`revocation`]
//! disconnects agents whose token or credential is no longer valid. [`uids`] tells apart two agents that use one uid.

pub(crate) mod authentication;
pub mod enrollment;
pub(crate) mod gateway;
pub mod issuance;
pub mod probe;
pub mod revocation;
pub mod shared_uid;
pub mod sockets;
pub mod uids;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use ampora_base::access::attempts::FailedAttempts;
use ampora_proto::identity::Aliases;
use parking_lot::Mutex;

use self::issuance::Issuance;
use self::sockets::OpenSockets;
use crate::node::LocalNode;
use crate::ownership::Owner;
use crate::reports::Reports;
use crate::sessions::Sessions;

/// The state of this node's principals and agent uids that the fleet does not replicate.
pub struct Identities {
    node: Arc<LocalNode>,
    sessions: Arc<Sessions>,
    reports: Arc<Reports>,
    owner: Arc<Owner>,
    /// Failed authentication attempts by client.
    pub(crate) attempts: FailedAttempts,
    /// Open sockets with their principals.
    pub(crate) sockets: OpenSockets,
    /// The state for issuing credentials.
    pub issuance: Issuance,
    /// Replacement uids issued to agents.
    pub(crate) aliases: Mutex<Aliases>,
    /// Whether `aliases` may have entries. It is only written while `aliases` is locked, and lets most messages avoid
    /// that lock.
    has_aliases: AtomicBool,
}

impl Identities {
    pub(crate) fn new(owner: &Arc<Owner>) -> Self {
        Self {
            node: owner.node.clone(),
            sessions: owner.sessions.clone(),
            reports: owner.reports.clone(),
            owner: owner.clone(),
            attempts: FailedAttempts::default(),
            sockets: OpenSockets::default(),
            issuance: Issuance::new(owner.node.clock.boot_time()),
            aliases: Mutex::default(),
            has_aliases: AtomicBool::default(),
        }
    }
}
