//! A session operation, such as a claim or a report, that is queued until it can be proposed to the Raft log.

use ampora_base::net::limits::QuotaKey;
use ampora_fleet::outcome::OpOutcome;
use ampora_fleet::proposal::SessionOp;
use ampora_ids::InstanceUid;
use tokio::sync::oneshot;

/// Identifies an outstanding enrollment or rename.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RequestKey {
    Enroll(InstanceUid),
    Rename(InstanceUid),
}

/// An operation and the channel for its outcome.
#[derive(Debug)]
pub(super) struct QueuedOp {
    pub(super) op: SessionOp,
    /// The quota key to which the operation is charged.
    pub(super) quota_key: QuotaKey,
    pub(super) outcome_sender: Option<oneshot::Sender<OpOutcome>>,
}

impl QueuedOp {
    /// Returns the agents that the operation concerns.
    pub(super) fn agents(&self) -> impl Iterator<Item = InstanceUid> {
        let (uid, new_uid) = match self.op {
            SessionOp::Claim { uid, .. }
            | SessionOp::Release { uid, .. }
            | SessionOp::Report { uid, .. }
            | SessionOp::Enroll { uid, .. } => (uid, None),
            SessionOp::Rename { from, to } => (from, Some(to)),
        };
        std::iter::once(uid).chain(new_uid)
    }

    /// Returns the agent if this operation is a report.
    pub(super) fn reporting_agent(&self) -> Option<InstanceUid> {
        match self.op {
            SessionOp::Report { uid, .. } => Some(uid),
            SessionOp::Claim { .. }
            | SessionOp::Release { .. }
            | SessionOp::Rename { .. }
            | SessionOp::Enroll { .. } => None,
        }
    }

    pub(super) fn request_key(&self) -> Option<RequestKey> {
        match self.op {
            SessionOp::Enroll { uid, .. } => Some(RequestKey::Enroll(uid)),
            SessionOp::Rename { from, .. } => Some(RequestKey::Rename(from)),
            SessionOp::Claim { .. } | SessionOp::Release { .. } | SessionOp::Report { .. } => None,
        }
    }

    /// Whether the operation stays valid in a new epoch. Reports and releases do not, because their
    /// session has ended.
    pub(super) fn survives_epoch(&self) -> bool {
        match self.op {
            SessionOp::Claim { .. } | SessionOp::Rename { .. } | SessionOp::Enroll { .. } => true,
            SessionOp::Release { .. } | SessionOp::Report { .. } => false,
        }
    }
}

/// The bookkeeping to do once an operation is committed.
pub(super) enum Completion {
    /// A report of this agent is no longer in flight.
    Reported(InstanceUid),
    /// This enrollment or rename is no longer outstanding.
    Requested(RequestKey),
}

impl Completion {
    pub(super) fn reporting_agent(&self) -> Option<InstanceUid> {
        match self {
            Self::Reported(uid) => Some(*uid),
            Self::Requested(_) => None,
        }
    }
}

impl QueuedOp {
    pub(super) fn completion(&self) -> Option<Completion> {
        let completion = || self.request_key().map(Completion::Requested);
        self.reporting_agent().map(Completion::Reported).or_else(completion)
    }
}
