//! Notices: events that stay in the replicated state until they have been delivered to every *notification* (a
//! configured webhook) that subscribes to them.
//!
//! A notice holds facts. The crate `notifications` puts them into words, so a new wording changes no stored byte.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_ids::{ChangeRequestId, NodeId, RolloutId};
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{Incident, PolicyMode, RevisionName};

/// An event to which at least one notification subscribed when it happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// The position among all notices, from 1.
    pub seq: u64,
    /// The lineage of the cluster (the random id of its log) at the time. With `seq`, it identifies the notice across
    /// clusters and restores.
    pub lineage: u128,
    /// Wall time of the event, for display.
    pub at: WallTime,
    /// Fleet time of the event.
    pub at_fleet: FleetTime,
    pub kind: NoticeKind,
    /// The team that the event concerns.
    pub team: Option<Arc<str>>,
    /// The group that the event concerns.
    pub group: Option<Arc<str>>,
    /// The facts.
    pub subject: Subject,
    /// If set, only the notifications that are limited to one of these groups get the notice. This is used when an
    /// incident spreads to these groups, because all other notifications already know of it.
    pub only_for_groups: Option<Vec<Arc<str>>>,
}

impl Notice {
    /// Returns `true` if a notification of this team may get the notice. `None` stands for a notification without a
    /// team.
    pub(super) fn is_for(&self, team: Option<&Arc<str>>) -> bool {
        self.team.as_ref() == team
            || team.is_none() && !matches!(self.subject, Subject::Approval { is_excerpt: true, .. })
    }

    /// Returns `true` if a notification that is limited to this group may get the notice. `None` stands for a
    /// notification without such a limit.
    pub(super) fn concerns(&self, group: Option<&Arc<str>>) -> bool {
        let Some(group) = group else { return self.only_for_groups.is_none() };
        if let Some(groups) = &self.only_for_groups {
            return groups.contains(group);
        }
        self.group.as_ref() == Some(group)
            || matches!(&self.subject, Subject::Approval { groups, .. } if groups.contains(group))
            || matches!(&self.subject, Subject::Incident(incident) if incident.alert.affects(group))
    }

    /// Iterates over the kinds of the notices that announce the same start or end, and take precedence over this one.
    pub(super) fn superseding_kinds(&self) -> impl Iterator<Item = NoticeKind> {
        let incident = if let Subject::Incident(incident) = &self.subject { Some(incident) } else { None };
        let kinds = incident.into_iter().flat_map(|incident| incident.equivalent_notices());
        kinds.take_while(|kind| *kind != self.kind)
    }
}

/// Declares [`NoticeKind`] from a list of `Variant = "name"`.
macro_rules! kinds {
    ($($(#[$doc:meta])+ $variant:ident = $name:literal,)+) => {
        /// The kind of a notice. New variants must be added at the end.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum NoticeKind {
            $($(#[$doc])+ $variant,)+
        }

        impl NoticeKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the name in messages and patterns.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

kinds! {
    /// A rollout was created.
    RolloutStarted = "rollout.started",
    /// A stage has passed, and waits for an operator.
    RolloutWaiting = "rollout.waiting",
    /// An operator, a gate or a restore paused a rollout.
    RolloutPaused = "rollout.paused",
    /// A paused rollout continues.
    RolloutResumed = "rollout.resumed",
    /// An operator or a gate began a rollback.
    RolloutRollingBack = "rollout.rolling_back",
    /// Every connected agent has been restored.
    RolloutRolledBack = "rollout.rolled_back",
    /// A rollback left agents without a rollback target.
    RolloutFailed = "rollout.failed",
    /// The group runs the revision.
    RolloutSucceeded = "rollout.succeeded",
    /// A rollout was withdrawn.
    RolloutCancelled = "rollout.cancelled",
    /// A later rollout took the place of a rollout.
    RolloutReplaced = "rollout.replaced",
    /// Agents of a group lose data.
    DataLoss = "data_loss",
    /// The agents of a group no longer report lost data.
    DataLossEnded = "data_loss.ended",
    /// A node was declared dead.
    NodeDown = "node.down",
    /// A node that was declared dead has returned.
    NodeUp = "node.up",
    /// A change waits for approval.
    RequestOpened = "change_request.opened",
    /// A change request was approved.
    RequestApplied = "change_request.applied",
    /// A change request was rejected.
    RequestRejected = "change_request.rejected",
    /// A change request was withdrawn.
    RequestWithdrawn = "change_request.withdrawn",
    /// The preconditions of a change request have changed.
    RequestOutdated = "change_request.outdated",
    /// A change request has expired without a decision.
    RequestExpired = "change_request.expired",
    /// An administrator has made a change without the approval that it needs.
    SkipApproval = "change_request.skip_approval",
    /// An incident has opened, or has returned.
    IncidentOpened = "incident.opened",
    /// The cause of an incident has ended.
    IncidentClosed = "incident.closed",
    /// A policy was created or changed.
    PolicySaved = "policy.saved",
    /// A policy was deleted.
    PolicyDeleted = "policy.deleted",
}

impl NoticeKind {
    /// Returns `true` if `pattern` is `*`, the name of the kind, or the first word of the name followed by `.*`.
    pub fn matches(self, pattern: &str) -> bool {
        let name = self.as_str();
        pattern == "*" || pattern == name || pattern.strip_suffix(".*") == name.split('.').next()
    }
}

/// The facts of a notice. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// A rollout.
    Rollout {
        id: RolloutId,
        /// The configuration that it rolls out.
        configuration: Arc<str>,
        /// The number of the version.
        version: u32,
        /// The revision that it rolls out, unless that has been removed.
        revision: Option<RevisionName>,
        /// The actor that caused the event.
        actor: Arc<str>,
        /// See [`Rollout::reason`](super::Rollout::reason). It may quote an agent.
        reason: Arc<str>,
        /// The number of agents that ran the revision when they were last counted.
        confirmed: u32,
        /// The number of agents that keep the revision after a rollback.
        stranded: u32,
    },
    /// A node.
    Node {
        id: NodeId,
        /// The display name.
        name: Arc<str>,
    },
    /// A change that needs approval.
    Approval {
        /// The id and the title of its request; `None` if the approval was skipped.
        request: Option<(ChangeRequestId, Arc<str>)>,
        /// The first [`crate::state::limits::NOTICE_GROUPS_MAX`] groups that demand approval, and each further one that
        /// a notification asks for.
        groups: Vec<Arc<str>>,
        /// The number of the other groups that demand approval.
        omitted: u32,
        /// The actor that caused the event, if any.
        actor: Option<Arc<str>>,
        /// The actor's comment, or the reason for the event.
        comment: Arc<str>,
        /// Whether this is one team's share of a wider change. Notifications without a team get the whole instead.
        is_excerpt: bool,
    },
    /// An incident, without its events.
    Incident(Arc<Incident>),
    /// A policy.
    Policy {
        name: Arc<str>,
        mode: PolicyMode,
        message: Arc<str>,
        /// The actor that saved or deleted it.
        actor: Arc<str>,
    },
}

/// The counters of all notices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbox {
    /// The position of the latest notice; 0 before the first.
    pub last: u64,
    /// The number of messages that were dropped undelivered, by notification. Notifications without any are omitted.
    pub dropped: BTreeMap<Arc<str>, u64>,
}
