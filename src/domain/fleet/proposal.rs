//! Proposals: the commands that change the fleet, and the Raft log entries made from them.
//!
//! Each kind of proposal is a type with its own file in [`crate::state`]. That file defines who may propose it, its
//! output, and how it is applied. This module lists the kinds by their features, and re-exports their types.
//!
//! Entries are stored, so new variants must be added at the end of an enum. This also applies to the enums inside a
//! proposal.

mod wrapped;

use std::sync::Arc;

use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};
pub(crate) use wrapped::deserialize_inner;

use crate::outcome::{Outcome, Output, Rejection};
pub use crate::state::agents::node_batch::SessionOp;
pub use crate::state::agents::note_read::RawBody;
pub use crate::state::agents::note_silence::SilenceNote;
pub use crate::state::approval::decide_request::Answer;
pub use crate::state::backups::note_access::BackupStep;
pub use crate::state::changes::{
    Arrival, Assign, Edit, ExpectedResourceVersion, PutGroup, PutSecret, Rendered, RevisionOptions, RolloutCommand,
    SetLabels, Start,
};
pub use crate::state::credentials::issue_credential::EnrollmentGrant;
pub use crate::state::dispatches::mark_deliveries::{Mark, MarkTo};
pub use crate::state::dispatches::move_dispatch::DispatchMove;
pub use crate::state::groups::move_overlays::EndedPart;
pub use crate::state::incidents::IncidentStep;
pub use crate::state::regions::change_region::RegionStep;
pub use crate::state::rollouts::move_rollouts::{RolloutMove, Step};
pub use crate::state::rollouts::reverts::LosingAgent;
pub use crate::state::samples::{SampleStep, SampleUse};
pub use crate::state::sources::{Claim, Declaration};
use crate::state::{Context, Feature, Fleet};
use ampora_ids::TraceContext;

/// A log entry: a proposal with its time and origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Fleet time, stamped by the leader.
    pub fleet_time: FleetTime,
    /// The leader's wall clock, for display only.
    pub wall_time: WallTime,
    /// The author of the proposal, and the key that identifies a retry.
    pub origin: Origin,
    pub proposal: Proposal,
}

impl std::fmt::Display for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.proposal.inner().name();
        write!(f, "{name} by {}", self.origin.actor)
    }
}

/// The origin of a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The name of the person or of the token, or `node:<id>` for proposals of the system.
    pub actor: Arc<str>,
    /// The team of the actor. The proposal is rejected unless it stays inside that team.
    pub team: Option<Arc<str>>,
    /// The id of the request that caused it.
    pub request_id: Arc<str>,
    /// Makes retries safe. Set if an operator's request has an idempotency key, supplied or generated.
    pub idempotency: Option<Idempotency>,
    /// The span that made the proposal, if the request is traced.
    pub trace: Option<TraceContext>,
}

/// An idempotency key and the digest of its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotency {
    /// At most 128 bytes.
    pub key: Arc<str>,
    /// SHA-256 over method, path, query, actor and body.
    pub digest: [u8; 32],
}

/// The kind of caller that may make a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposerKind {
    /// Operators. Changes leave an audit record.
    Operator,
    /// Operators, without an audit record. The proposal only prepares or reports on others, which are audited.
    Preparation,
    /// Only nodes.
    System,
}

/// The behavior of one kind of proposal.
pub trait Command: Into<Proposal> {
    /// The kind of caller that may make this proposal.
    const PROPOSER: ProposerKind;

    /// The result of the proposal if it takes effect.
    type Output: Output;

    /// Returns who may make this particular proposal. Override this only if the answer depends on the proposal's
    /// content.
    fn proposer(&self) -> ProposerKind {
        Self::PROPOSER
    }

    /// Changes the fleet. Only [`Fleet::apply`] calls this method.
    ///
    /// # Errors
    /// If the proposal is rejected. All checks must come before the first change, so that a rejection has no effect.
    fn apply<'a>(&'a self, fleet: &mut Fleet, cx: &mut Context<'a>) -> Result<Self::Output, Rejection>;
}

/// The output of a committed proposal of the kind `C`, or why the fleet rejected it.
pub type CommandResult<C> = Result<<C as Command>::Output, Rejection>;

/// Declares [`Proposal`] from one list of `Variant(Payload) in module` for each [`Feature`].
///
/// The module, a path below [`crate::state`], defines a type that has the variant's name and implements [`Command`].
/// The payload is that type, or a `Box` of it.
macro_rules! proposals {
    ($($feature:ident { $($(#[$cfg:meta])? $name:ident($payload:ty) in $($module:ident)::+,)+ })+) => {
        proposals! { @flat $($($(#[$cfg])? $feature $name($payload) in $($module)::+,)+)+ }
    };
    (@flat $($(#[$cfg:meta])? $feature:ident $name:ident($payload:ty) in $($module:ident)::+,)+) => {
        $($(#[$cfg])? pub use crate::state::$($module)::+::$name;)+

        /// A change to the fleet.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Proposal {
            $(
                $(#[$cfg])?
                #[doc = concat!("See [`", stringify!($name), "`].")]
                $name($payload),
            )+
        }

        impl Proposal {
            /// The names of all variants.
            pub const NAMES: &[&str] = &[$($(#[$cfg])? stringify!($name),)+];

            /// The name of the variant.
            pub fn name(&self) -> &'static str {
                match self {
                    $($(#[$cfg])? Self::$name(_) => stringify!($name),)+
                }
            }

            /// Returns who may make this proposal.
            pub fn proposer(&self) -> ProposerKind {
                match self {
                    $($(#[$cfg])? Self::$name(payload) => payload.proposer(),)+
                }
            }

            /// The lowest feature level at which every voter can apply this proposal, ignoring any proposal that it
            /// wraps.
            fn own_level(&self) -> u16 {
                match self {
                    $($(#[$cfg])? Self::$name(_) => Feature::$feature.level(),)+
                }
            }

            /// See [`Command::apply`].
            pub(crate) fn apply<'a>(&'a self, fleet: &mut Fleet, cx: &mut Context<'a>) -> Result<Outcome, Rejection> {
                match self {
                    $($(#[$cfg])? Self::$name(payload) => payload.apply(fleet, cx).map(Output::into_outcome),)+
                }
            }
        }

        $(
            $(#[$cfg])?
            impl From<$name> for Proposal {
                fn from(payload: $name) -> Self {
                    Self::$name(payload.into())
                }
            }
        )+
    };
}

// The position in this list is the encoded tag. Append new proposals under a new feature, and never remove or
// reorder any.
proposals! {
    Base {
        Initialize(Initialize) in cluster::initialize,
        RegisterNode(RegisterNode) in cluster::register_node,
        NodeBatch(NodeBatch) in agents::node_batch,
        StageBody(StageBody) in configurations::stage_body,
        CreateVersion(CreateVersion) in configurations::create_version,
        StageEdits(StageEdits) in changes::stage_edits,
        Change(Change) in changes,
        CreateDispatch(CreateDispatch) in dispatches::create_dispatch,
        ExpandDispatch(ExpandDispatch) in dispatches::expand_dispatch,
        MarkDeliveries(MarkDeliveries) in dispatches::mark_deliveries,
        CancelDispatch(CancelDispatch) in dispatches::cancel_dispatch,
        ExpireDeliveries(ExpireDeliveries) in dispatches::expire_deliveries,
        PutToken(PutToken) in tokens::put_token,
        ByOperator(ByOperator) in audit::by_operator,
        TrimAudit(TrimAudit) in audit::trim_audit,
        NoteRead(NoteRead) in agents::note_read,
        ForgetAgent(ForgetAgent) in agents::forget_agent,
        Retention(Retention) in retention,
        MoveRollouts(MoveRollouts) in rollouts::move_rollouts,
        PutRolloutRules(PutRolloutRules) in rollouts::put_rollout_rules,
        CreateToken(CreateToken) in tokens::create_token,
        DeleteToken(DeleteToken) in tokens::delete_token,
        CreateEnrollmentToken(CreateEnrollmentToken) in tokens::create_enrollment_token,
        DeleteEnrollmentToken(DeleteEnrollmentToken) in tokens::delete_enrollment_token,
        SweepTokens(SweepTokens) in tokens::sweep_tokens,
        NoteBackupAccess(NoteBackupAccess) in backups::note_access,
        LeaderStart(LeaderStart) in cluster::leader_start,
        Tick(Tick) in cluster::tick,
        DrainNode(DrainNode) in cluster::drain_node,
        LeaveNode(LeaveNode) in cluster::leave_node,
        AcquireLease(AcquireLease) in leases::acquire_lease,
        ReleaseLease(ReleaseLease) in leases::release_lease,
        UnderLease(UnderLease) in leases::under_lease,
        PutPeer(PutPeer) in cluster::put_peer,
        CreateJoinToken(CreateJoinToken) in cluster::create_join_token,
        RedeemJoinToken(RedeemJoinToken) in cluster::redeem_join_token,
        RemoveNode(RemoveNode) in cluster::remove_node,
        SetFeatureLevel(SetFeatureLevel) in cluster::set_feature_level,
        SetMemberRole(SetMemberRole) in cluster::set_member_role,
        TransferLeader(TransferLeader) in cluster::transfer_leader,
        NoteProgress(NoteProgress) in cluster::note_progress,
        NoteClock(NoteClock) in cluster::note_clock,
        NoteVersionRead(NoteVersionRead) in configurations::note_version_read,
        DeleteJoinToken(DeleteJoinToken) in cluster::delete_join_token,
        DeleteConfiguration(DeleteConfiguration) in configurations::delete_configuration,
        ChangeBrowserSessions(ChangeBrowserSessions) in tokens::change_browser_sessions,
        NoteSilence(NoteSilence) in agents::note_silence,
        MoveDispatch(MoveDispatch) in dispatches::move_dispatch,
        ChangeRegion(Box<ChangeRegion>) in regions::change_region,
        NoteBackup(NoteBackup) in backups::note_backup,
        StreamLogs(StreamLogs) in agents::stream_logs,
        MoveOverlays(MoveOverlays) in groups::move_overlays,
        PutKeyring(PutKeyring) in secrets::put_keyring,
        NoteKeyExport(NoteKeyExport) in secrets::note_key_export,
        PutTeam(PutTeam) in teams::put_team,
        DeleteTeam(DeleteTeam) in teams::delete_team,
        PutRoleBinding(PutRoleBinding) in people::put_role_binding,
        DeleteRoleBinding(DeleteRoleBinding) in people::delete_role_binding,
        SignInPerson(SignInPerson) in people::sign_in_person,
        DeletePerson(DeletePerson) in people::delete_person,
        PutNotification(PutNotification) in notifications::put_notification,
        DeleteNotification(DeleteNotification) in notifications::delete_notification,
        NoteAttempt(NoteAttempt) in notifications::note_attempt,
        DropNotices(DropNotices) in notifications::drop_notices,
        RequestChange(Box<RequestChange>) in approval::request_change,
        DecideRequest(DecideRequest) in approval::decide_request,
        IssueCredential(Box<IssueCredential>) in credentials::issue_credential,
        RevokeAgents(RevokeAgents) in credentials::revoke_agents,
        ResetCredential(ResetCredential) in credentials::reset_credential,
        PutEnrollmentRule(Box<PutEnrollmentRule>) in credentials::put_enrollment_rule,
        DeleteEnrollmentRule(DeleteEnrollmentRule) in credentials::delete_enrollment_rule,
        PutAuthority(PutAuthority) in credentials::put_authority,
        NoteIncidents(NoteIncidents) in incidents,
        PutPolicy(PutPolicy) in policies,
        DeletePolicy(DeletePolicy) in policies,
        DeleteSource(DeleteSource) in sources,
        TakeSample(TakeSample) in samples,
        UseSample(UseSample) in samples,
        MoveSamples(MoveSamples) in samples,
        PutPackage(PutPackage) in packages,
        DeletePackage(DeletePackage) in packages,
        NoteHistoryGap(NoteHistoryGap) in history_gaps,
        NoteSourceAttempt(NoteSourceAttempt) in source_status,
        SuspendSource(SuspendSource) in source_status,
    }
    TestOnly {
        #[cfg(test)]
        NextFeature(NextFeature) in tests::levels,
    }
}

impl Proposal {
    /// The lowest feature level at which every voter can apply this proposal. It must not be proposed below that
    /// level.
    pub(crate) fn level(&self) -> u16 {
        // Rust 1.95 miscompiles the recursive form. See findings/rustc-misjudges-recursive-max.sh.
        let mut layer = self;
        let mut level = self.own_level();
        while let Some(proposal) = layer.wrapped() {
            layer = proposal;
            level = level.max(layer.own_level());
        }
        level
    }
}
