//! Determines who may make a proposal, and the feature level that it requires.

use super::{Proposal, RolloutMove};
use crate::fleet::{SAFETY_LEVEL, SCALE_LEVEL};

/// The kind of caller that may make a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposerKind {
    /// Operators. Changes leave an audit record.
    Operator,
    /// Operators, without an audit record. The proposal only prepares a later one, which is audited.
    Preparation,
    /// Only nodes.
    System,
}

impl Proposal {
    /// Returns who may make this proposal.
    pub fn proposer(&self) -> ProposerKind {
        match self {
            Self::CreateVersion(_)
            | Self::PutGroup(_)
            | Self::DeleteGroup { .. }
            | Self::CreateDispatch(_)
            | Self::CancelDispatch { .. }
            | Self::PutToken { .. }
            | Self::NoteRead(_)
            | Self::SetLabels(_)
            | Self::ForgetAgent { .. }
            | Self::CreateVersionAfter { .. }
            | Self::LiftQuarantine { .. }
            | Self::RevertGroup { .. }
            | Self::CreateToken { .. }
            | Self::DeleteToken { .. }
            | Self::CreateEnrollmentToken { .. }
            | Self::DeleteEnrollmentToken { .. }
            | Self::NoteSnapshot(_)
            | Self::CreateJoinToken { .. }
            | Self::RemoveNode { .. }
            | Self::SetFeatureLevel { .. }
            | Self::SetMemberRole { .. }
            | Self::TransferLeader { .. }
            | Self::NoteVersionRead(_)
            | Self::DeleteJoinToken { .. }
            | Self::ChangeBrowserSessions(..)
            | Self::SteerRollout { .. }
            | Self::PutRenderedGroup(..)
            | Self::StartRollout(_)
            | Self::DeleteConfiguration { .. } => ProposerKind::Operator,
            Self::ChangeRegion(change) if change.step.is_roster_update() => ProposerKind::System,
            Self::ChangeRegion(_) => ProposerKind::Operator,
            Self::StageBody(_) => ProposerKind::Preparation,
            Self::Initialize { .. }
            | Self::RegisterNode(_)
            | Self::NodeBatch(_)
            | Self::ExpandDispatch { .. }
            | Self::MoveDispatch { .. }
            | Self::MarkDeliveries(_)
            | Self::ExpireDeliveries { .. }
            | Self::ByOperator { .. }
            | Self::NoteWallTime { .. }
            | Self::TrimAudit { .. }
            | Self::Retention(_)
            | Self::MoveRollout(_)
            | Self::ForgetFailures(_)
            | Self::PutRolloutRules { .. }
            | Self::SweepTokens { .. }
            | Self::LeaderStart { .. }
            | Self::Tick { .. }
            | Self::DrainNode { .. }
            | Self::LeaveNode { .. }
            | Self::AcquireLease { .. }
            | Self::ReleaseLease { .. }
            | Self::UnderLease { .. }
            | Self::PutPeer { .. }
            | Self::RedeemJoinToken { .. }
            | Self::NoteBackup(..)
            | Self::NoteProgress(_)
            | Self::NoteClock(_)
            | Self::NoteSilence(_)
            | Self::NoteRollouts(_) => ProposerKind::System,
        }
    }

    /// The lowest feature level at which every voter can apply this proposal. It must not be proposed below that
    /// level.
    pub fn level(&self) -> u16 {
        // Rust 1.95 miscompiles the recursive form. See findings/rustc-misjudges-recursive-max.sh.
        let (mut layer, mut level) = (self, self.own_level());
        while let Self::ByOperator { proposal, .. } | Self::UnderLease { proposal, .. } = layer {
            layer = proposal;
            level = level.max(layer.own_level());
        }
        level
    }

    /// The feature level of this proposal, without that of a proposal which it wraps.
    fn own_level(&self) -> u16 {
        match self {
            Self::ByOperator { .. } => 1,
            Self::UnderLease { .. } => 2,
            Self::NodeBatch(batch) => batch.level(),
            Self::CreateDispatch(create) if create.target.bulk().is_some() => SAFETY_LEVEL,
            Self::CreateVersion(_)
            | Self::PutGroup(_)
            | Self::DeleteGroup { .. }
            | Self::CreateDispatch(_)
            | Self::CancelDispatch { .. }
            | Self::PutToken { .. }
            | Self::NoteRead(_)
            | Self::SetLabels(_)
            | Self::ForgetAgent { .. }
            | Self::CreateVersionAfter { .. }
            | Self::LiftQuarantine { .. }
            | Self::RevertGroup { .. }
            | Self::CreateToken { .. }
            | Self::DeleteToken { .. }
            | Self::CreateEnrollmentToken { .. }
            | Self::DeleteEnrollmentToken { .. }
            | Self::NoteSnapshot(_)
            | Self::SetFeatureLevel { .. }
            | Self::StageBody(_)
            | Self::Initialize { .. }
            | Self::RegisterNode(_)
            | Self::ExpandDispatch { .. }
            | Self::MarkDeliveries(_)
            | Self::ExpireDeliveries { .. }
            | Self::NoteWallTime { .. }
            | Self::TrimAudit { .. }
            | Self::Retention(_)
            | Self::ForgetFailures(_)
            | Self::PutRolloutRules { .. }
            | Self::SweepTokens { .. } => 1,
            Self::MoveRollout(step) => match step.to {
                RolloutMove::Window { .. } | RolloutMove::Settle => 1,
                RolloutMove::Count { .. }
                | RolloutMove::FirstBatch(_)
                | RolloutMove::Stage(_)
                | RolloutMove::Fail => SAFETY_LEVEL,
            },
            Self::CreateJoinToken { .. }
            | Self::RemoveNode { .. }
            | Self::LeaderStart { .. }
            | Self::Tick { .. }
            | Self::DrainNode { .. }
            | Self::LeaveNode { .. }
            | Self::AcquireLease { .. }
            | Self::ReleaseLease { .. }
            | Self::PutPeer { .. }
            | Self::RedeemJoinToken { .. } => 2,
            Self::NoteBackup(..) => SCALE_LEVEL,
            Self::SetMemberRole { .. } | Self::TransferLeader { .. } => 3,
            Self::NoteProgress(_)
            | Self::MoveDispatch { .. }
            | Self::NoteClock(_)
            | Self::NoteSilence(_)
            | Self::NoteVersionRead(_)
            | Self::DeleteJoinToken { .. }
            | Self::ChangeBrowserSessions(..)
            | Self::NoteRollouts(_)
            | Self::SteerRollout { .. }
            | Self::PutRenderedGroup(..)
            | Self::StartRollout(_)
            | Self::DeleteConfiguration { .. } => SAFETY_LEVEL,
            Self::ChangeRegion(_) => SCALE_LEVEL,
        }
    }
}
