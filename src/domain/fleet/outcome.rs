//! Outcomes: the results of applying an entry.
//!
//! A committed entry always has an outcome. A rejection is an outcome too, not an error. New variants must be added at
//! the end, because outcomes are stored with idempotency keys.

mod batch;
mod regions;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use ampora_ids::refusal::EnrollmentRefusal;

pub use self::batch::OpOutcome;
pub use self::regions::RegionRejection;
use crate::records::{Dispatch, Ending, EnrollmentToken, Group, Token, Version};
pub use crate::state::approval::ApprovalRejection;
pub use crate::state::packages::PackageRejection;
use ampora_ids::{ChangeRequestId, ConfigHash, DispatchId, Epoch, Fence, InstanceUid, NodeId, RolloutId};

/// The result of a proposal that takes effect. Each such type corresponds to one variant of [`Outcome`].
pub trait Output: Sized {
    /// Converts the value to the form in which it is stored and sent to other nodes.
    fn into_outcome(self) -> Outcome;

    /// Returns the value, or `None` if the outcome is of another type.
    fn from_outcome(outcome: Outcome) -> Option<Self>;
}

/// Declares [`Outcome`], and implements [`Output`] for the content of each variant.
///
/// `Variant(Type)` holds an existing type. `Variant as Name { fields }` also declares the struct `Name`.
macro_rules! outcomes {
    ($(
        #[$doc:meta]
        $variant:ident $(($value:ty))? $(as $name:ident { $($(#[$field_doc:meta])* $field:ident: $kind:ty,)+ })?,
    )+) => {
        /// The result of an entry.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Outcome {
            $(#[$doc] $variant $(($value))? $({ $($(#[$field_doc])* $field: $kind,)+ })?,)+
        }

        $($(
            impl Output for $value {
                fn into_outcome(self) -> Outcome {
                    Outcome::$variant(self)
                }

                fn from_outcome(outcome: Outcome) -> Option<Self> {
                    if let Outcome::$variant(value) = outcome { Some(value) } else { None }
                }
            }
        )?)+

        $($(
            #[$doc]
            #[derive(Clone, Debug, PartialEq, Eq)]
            pub struct $name {
                $($(#[$field_doc])* pub $field: $kind,)+
            }

            impl Output for $name {
                fn into_outcome(self) -> Outcome {
                    Outcome::$variant { $($field: self.$field,)+ }
                }

                fn from_outcome(outcome: Outcome) -> Option<Self> {
                    if let Outcome::$variant { $($field,)+ } = outcome { Some(Self { $($field,)+ }) } else { None }
                }
            }
        )?)+
    };
}

outcomes! {
    /// The entry took effect and has no result. Also used for blank and membership entries.
    Done,
    /// The node is registered with a new epoch.
    Registered as Registration {
        epoch: Epoch,
    },
    /// One result for each operation of a batch.
    Batch(Vec<OpOutcome>),
    /// The version exists.
    Version as StoredVersion {
        version: Arc<Version>,
        /// False if the newest version already had the same content.
        created: bool,
    },
    /// The change took effect, or there was nothing to change.
    Changed as Changed {
        /// The group that was edited last, without its variables.
        group: Option<Arc<Group>>,
        /// Whether that group was created.
        created: bool,
        /// The latest rollout of that group, or the rollout that a command addressed.
        rollout: Option<RolloutId>,
    },
    /// The dispatch after the change.
    Dispatch(Arc<Dispatch>),
    /// The result for a set of deliveries.
    Deliveries as ChangedDeliveries {
        /// The positions of the marks (changes to the state of deliveries) that took effect, in order. For a proposal
        /// without marks, only the length matters: it is the number of changed deliveries.
        taken: Vec<u16>,
        /// Whether deliveries remain because the entry reached its limit.
        more: bool,
    },
    /// The entry was rejected and changed nothing.
    Rejected(Rejection),
    /// Items were removed.
    Removed as Removal {
        /// The number of removed items.
        count: u32,
        /// Whether items remain because the entry reached its limit.
        more: bool,
    },
    /// The token was created.
    Token(Arc<Token>),
    /// The enrollment token was created.
    EnrollmentToken(Arc<EnrollmentToken>),
    /// The result of a tick, the entry that renews the liveness leases of nodes.
    Ticked as TickResult {
        /// Nodes whose renewal was rejected because their epoch is not live. All other renewals took effect.
        fenced: Vec<NodeId>,
    },
    /// The node holds the lease.
    Lease as AcquiredLease {
        /// The fence of the lease.
        fence: Fence,
    },
    /// The join token with this id was created.
    JoinToken(Arc<str>),
    /// The node may join, or has already joined with the same key.
    Joined as JoinGrant {
        /// The id of the node.
        node: NodeId,
        /// The lineage of the cluster: the random id of its Raft log.
        lineage: u128,
    },
    /// The transfer of leadership was recorded.
    LeaderAsked as RequestedTransfer {
        /// The last term in which the transfer may be carried out.
        term: u64,
    },
    /// The change waits for approval in this change request.
    Requested(ChangeRequestId),
    /// The change request has ended in this way.
    Decided(Ending),
}

impl Output for () {
    fn into_outcome(self) -> Outcome {
        Outcome::Done
    }

    fn from_outcome(outcome: Outcome) -> Option<Self> {
        matches!(outcome, Outcome::Done).then_some(())
    }
}

/// For a proposal whose result depends on another proposal or step that it carries.
impl Output for Outcome {
    fn into_outcome(self) -> Outcome {
        self
    }

    fn from_outcome(outcome: Outcome) -> Option<Self> {
        Some(outcome)
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Self::Rejected(rejection) = self { write!(f, "rejected: {rejection}") } else { f.write_str("done") }
    }
}

impl Outcome {
    /// Checks that the proposal took effect, whatever its output is.
    ///
    /// # Errors
    /// If the proposal was rejected.
    pub fn check(&self) -> Result<(), Rejection> {
        if let Self::Rejected(rejection) = self { Err(rejection.clone()) } else { Ok(()) }
    }

    /// Returns the output of the proposal that had this outcome.
    ///
    /// # Errors
    /// If the proposal was rejected. An outcome of another type can only have been stored for another request with the
    /// same idempotency key, and counts as [`Rejection::KeyReused`].
    pub fn into_result<T: Output>(self) -> Result<T, Rejection> {
        self.check()?;
        T::from_outcome(self).ok_or(Rejection::KeyReused)
    }
}

/// Why an entry was rejected. Each reason maps to one stable error code of the REST API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The fleet has already been initialized.
    #[error("the fleet already exists")]
    AlreadyInitialized,
    /// The epoch is no longer live.
    #[error("epoch {0} of this node has ended")]
    Fenced(Epoch),
    /// The batch before this one is missing.
    #[error("a batch is missing: the last applied one is {last}")]
    Gap {
        /// The number of the last applied batch.
        last: u64,
    },
    /// The entry has more operations, marks, files or bytes than allowed.
    #[error("a size limit is exceeded: {0}")]
    TooLarge(Arc<str>),
    /// Parts of the body are missing.
    #[error("the body of {0} is incomplete")]
    BodyIncomplete(ConfigHash),
    /// This part of an upload does not match the earlier parts.
    #[error("the upload of body {0} started with another number of parts")]
    BodyMismatch(ConfigHash),
    /// The configuration does not exist.
    #[error("there is no configuration {0}")]
    UnknownConfiguration(Arc<str>),
    /// The version does not exist.
    #[error("there is no version {version} of configuration {configuration}")]
    UnknownVersion {
        configuration: Arc<str>,
        /// The number.
        version: u32,
    },
    /// The group does not exist.
    #[error("there is no group {0}")]
    UnknownGroup(Arc<str>),
    /// A new group needs a selector.
    #[error("a new group needs a selector")]
    SelectorMissing,
    /// The operator expected another resource version.
    #[error("the resource version is {current}, not {expected}")]
    ResourceVersionMismatch {
        /// The current resource version; 0 if there is none.
        current: u64,
        /// The expected resource version.
        expected: u64,
    },
    /// The agent does not exist.
    #[error("there is no agent {0}")]
    UnknownAgent(InstanceUid),
    /// The agent does not have the required capability.
    #[error("the agent does not have the required capability")]
    LacksCapability,
    /// The dispatch does not exist.
    #[error("there is no restart, push or message {0}")]
    UnknownDispatch(DispatchId),
    /// The step does not match the state of the dispatch, usually because another proposal advanced it first.
    #[error("another proposal expanded the dispatch first")]
    CursorMoved,
    /// The idempotency key belongs to another request.
    #[error("this idempotency key was used for another request")]
    KeyReused,
    /// The collection is full.
    #[error("there can be at most {max} {what}")]
    LimitReached {
        /// The collection.
        what: Arc<str>,
        /// Its limit.
        max: u32,
    },
    /// Only nodes may make this proposal, not operators.
    #[error("this proposal is reserved for the system")]
    NotForOperators,
    /// A live node owns the agent's session.
    #[error("agent {0} is connected")]
    AgentConnected(InstanceUid),
    /// The group has no blocked version.
    #[error("nothing is blocked in group {0}")]
    NothingBlocked(Arc<str>),
    /// The group has no earlier version to roll back to.
    #[error("group {0} has nothing to go back to, or has that revision already")]
    NothingToRollBack(Arc<str>),
    /// The token does not exist.
    #[error("there is no token {0}")]
    UnknownToken(Arc<str>),
    /// A token with this id exists.
    #[error("token {0} already exists")]
    TokenExists(Arc<str>),
    /// The token is the admin token that expires last. Revoking it could lock all administrators out.
    #[error("the longest-lived admin token cannot be revoked: first create one that lasts as long")]
    LastAdminToken,
    /// The lease is held, or its lock delay has not passed.
    #[error("the lease is held by node {node}")]
    LeaseBusy {
        /// The holder.
        node: NodeId,
        fence: Fence,
    },
    /// The proposer does not hold the lease under this fence.
    #[error("lease {0} is not held under this fence")]
    StaleLease(Arc<str>),
    /// The proposal cannot be made under a lease, because it is reserved for operators or is already wrapped.
    #[error("this proposal cannot be made under a lease")]
    NotUnderLease,
    /// The node is shutting down and accepts no leases.
    #[error("node {0} is draining")]
    NodeDraining(NodeId),
    /// The node does not exist.
    #[error("there is no node {0}")]
    UnknownNode(NodeId),
    /// The join token does not exist.
    #[error("there is no such join token")]
    JoinTokenUnknown,
    /// The join token has expired.
    #[error("the join token has expired")]
    JoinTokenExpired,
    /// The join token was used as often as it allows.
    #[error("the join token is used up")]
    JoinTokenSpent,
    /// The id belongs to another node, or did in the past.
    #[error("node id {0} is taken: ids are never reused")]
    NodeIdTaken(NodeId),
    /// Another node has the same key.
    #[error("node {0} already has this key")]
    PeerKeyTaken(NodeId),
    /// A node cannot apply the feature level.
    #[error("feature level {level} is too high: some nodes only support level {highest}")]
    LevelTooHigh {
        /// The requested level.
        level: u16,
        /// The highest level that every node can apply.
        highest: u16,
    },
    /// The level is lower than the fleet's.
    #[error("feature level {level} is too low: the fleet is at {current}")]
    LevelTooLow {
        /// The requested level, or the highest that the node can apply.
        level: u16,
        /// The fleet's level.
        current: u16,
    },
    /// The rollout does not exist.
    #[error("there is no rollout {0}")]
    UnknownRollout(RolloutId),
    /// The rollout has ended or is rolling back.
    #[error("rollout {0} is over")]
    RolloutOver(RolloutId),
    /// All agents of the group are already offered the version.
    #[error("rollout {0} has reached every agent: it can only be rolled back")]
    RolloutSettled(RolloutId),
    /// A group uses the configuration.
    #[error("group {group} uses configuration {configuration}")]
    ConfigurationInUse {
        configuration: Arc<str>,
        /// The first group that uses it.
        group: Arc<str>,
    },
    /// The state from which the change was planned is no longer current.
    #[error("other changes were made at the same time")]
    ChangeOutdated,
    /// The plan of a rollout has a mistake.
    #[error("{detail}")]
    InvalidPlan {
        /// The location of the mistake, as a JSON pointer into the request.
        pointer: Arc<str>,
        /// The rule that it breaks.
        detail: Arc<str>,
    },
    /// The group already has an open rollout.
    #[error("rollout {rollout}, started by {started_by}, is still open")]
    RolloutOpen {
        /// The open rollout.
        rollout: RolloutId,
        /// The actor that started it.
        started_by: Arc<str>,
    },
    /// The version is already fully rolled out in the group.
    #[error("no agent would change: group {0} already runs this version")]
    NoChange(Arc<str>),
    /// The version is blocked in the group.
    #[error("this revision is blocked in group {0}")]
    RevisionBlocked(Arc<str>),
    /// The rollout cannot be cancelled, because it may already have offered the version to agents.
    #[error("rollout {0} has started: it can be rolled back, not cancelled")]
    RolloutStarted(RolloutId),
    /// An operator paused the rollout.
    #[error("rollout {0} is paused: resume it first")]
    RolloutPaused(RolloutId),
    /// A gate of the rollout has reached its limit.
    #[error("a gate has stopped rollout {0}: resume it or roll it back")]
    GateExceeded(RolloutId),
    /// The change would roll out the files that the data gate has stopped, but with flow switched off, so that the gate
    /// could not see their loss.
    #[error("the data gate has stopped rollout {0}, and would not see its loss without flow: roll it back first")]
    BlindsDataGate(RolloutId),
    /// The link to another cluster cannot be changed in this way.
    #[error(transparent)]
    Region(#[from] RegionRejection),
    /// The secret does not exist.
    #[error("there is no secret {0}")]
    UnknownSecret(Arc<str>),
    /// A group uses the secret, or its open rollout may return to it.
    #[error("group {group} uses secret {secret}")]
    SecretInUse {
        secret: Arc<str>,
        /// The first group that uses it.
        group: Arc<str>,
    },
    /// The revision to which a group would return uses a secret whose value was revoked, or which no longer allows one
    /// of its hosts.
    #[error(
        "the earlier revision of group {0} has a secret that was revoked or has lost a host: name its version to get the current value"
    )]
    SecretRevoked(Arc<str>),
    /// The team does not exist, or is not that of the proposer.
    #[error("there is no team {0}")]
    UnknownTeam(Arc<str>),
    /// The team cannot be deleted. Holds its name, and the first kind of object that it has, as a plural noun.
    #[error("team {0} still has {1}")]
    TeamInUse(Arc<str>, Arc<str>),
    /// The name of a group, a configuration or a notification is in use outside the team.
    #[error("the name {0} is in use outside the team")]
    NameTaken(Arc<str>),
    /// The proposer has a team, and the proposal concerns more than that team.
    #[error("a caller with a team cannot change anything outside that team")]
    OutsideTeam,
    /// The object exists, and has another team than the proposal names.
    #[error("{0} exists outside this team, and its team cannot be changed: choose another name")]
    TeamIsFixed(Arc<str>),
    /// A group would have both `team` and `admitted_teams`.
    #[error("group {0} has a team, so it cannot admit the agents of other teams")]
    GroupHasTeam(Arc<str>),
    /// The role binding does not exist.
    #[error("there is no role binding {0}")]
    UnknownRoleBinding(Arc<str>),
    /// No person has this id.
    #[error("there is no person {0}")]
    UnknownPerson(Arc<str>),
    /// The name belongs to another account of the same provider.
    #[error("another account has already signed in as {0}; an administrator can remove that person")]
    PersonNameTaken(Arc<str>),
    /// The notification does not exist.
    #[error("there is no notification {0}")]
    UnknownNotification(Arc<str>),
    /// A new team would inherit the records of a deleted one.
    #[error("the cluster still keeps rollouts or restarts of a deleted team {0}: choose another name")]
    TeamRemains(Arc<str>),
    /// The proposal breaks a rule of approval.
    #[error(transparent)]
    Approval(#[from] ApprovalRejection),
    /// The agent may not have the credential.
    #[error(transparent)]
    NotEnrolled(#[from] EnrollmentRefusal),
    /// The enrollment rule does not exist.
    #[error("there is no enrollment rule {0}")]
    UnknownEnrollmentRule(Arc<str>),
    /// The object exists and has a team, but the proposal and its proposer have none. Holds its name and its team.
    #[error("{0} belongs to the team {1}: name that team to change it, or choose another name")]
    TeamNotNamed(Arc<str>, Arc<str>),
    /// The policy does not exist.
    #[error("there is no policy {0}")]
    UnknownPolicy(Arc<str>),
    /// The source does not exist.
    #[error("there is no source {0}")]
    UnknownSource(Arc<str>),
    /// Another source defines the object. Holds the kind and name of the object, and the name of that source.
    #[error(
        "the {0} belongs to the source {1}: to move it, run `ampora admin sources suspend {1}`, apply this directory, \
         remove the old file, and resume {1}"
    )]
    OwnedBySource(Arc<str>, Arc<str>),
    /// The sample does not exist.
    #[error("there is no sample {0}: a group keeps its last four for an hour, which `ampora samples list` shows")]
    UnknownSample(Arc<str>),
    /// The package cannot be used, changed or deleted.
    #[error(transparent)]
    Package(#[from] PackageRejection),
}
