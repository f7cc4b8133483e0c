//! Converts rejected proposals and backend errors to API errors ([`Problem`]).
//!
//! The matches are exhaustive, so a new rejection does not compile until it has an error code.

use std::sync::Arc;

use ampora_fleet::outcome::{ApprovalRejection, PackageRejection, RegionRejection, Rejection};
use ampora_fleet::records::Group;
use ampora_fleet::state::Fleet;
use ampora_text::truncate_bytes;

use crate::http::backend::{ClusterError, ProposeError};
use crate::http::problem::{Code, Problem};

/// The maximum length of an unknown name that is compared with the names of groups.
const COMPARED_NAME_BYTES_MAX: usize = 64;

/// Returns a group, or the error of [`unknown_group`].
pub(crate) fn find_group<'a>(fleet: &'a Fleet, name: &str) -> Result<&'a Arc<Group>, Problem> {
    fleet.group(name).ok_or_else(|| unknown_group(fleet, name))
}

/// Returns the error for a group that does not exist. It suggests the group with the most similar name.
pub(crate) fn unknown_group(fleet: &Fleet, name: &str) -> Problem {
    let wanted = truncate_bytes(name, COMPARED_NAME_BYTES_MAX);
    let nearest = fleet.groups(None).min_by_key(|group| strsim::osa_distance(&group.name, wanted));
    let hint = nearest.map(|group| format!("; the nearest is {}", group.name)).unwrap_or_default();
    Problem::new(Code::GroupNotFound, format_args!("there is no group {wanted:?}{hint}"))
}

fn invalid(pointer: &str, detail: impl std::fmt::Display) -> Problem {
    Problem::at(Code::ValidationFailed, pointer, detail)
}

impl From<Rejection> for Problem {
    fn from(rejection: Rejection) -> Problem {
        let code = match &rejection {
            Rejection::AlreadyInitialized
            | Rejection::Fenced(_)
            | Rejection::Gap { .. }
            | Rejection::CursorMoved
            | Rejection::NotForOperators
            | Rejection::LeaseBusy { .. }
            | Rejection::StaleLease(_)
            | Rejection::NotUnderLease
            | Rejection::NodeDraining(_)
            | Rejection::JoinTokenUnknown
            | Rejection::JoinTokenExpired
            | Rejection::JoinTokenSpent
            | Rejection::NotEnrolled(_)
            | Rejection::NodeIdTaken(_)
            | Rejection::TokenExists(_)
            | Rejection::PeerKeyTaken(_) => Code::Internal,
            Rejection::UnknownNode(_) => Code::NodeNotFound,
            Rejection::LevelTooHigh { .. } | Rejection::LevelTooLow { .. } => Code::LevelRefused,
            Rejection::BodyIncomplete(_) | Rejection::BodyMismatch(_) => Code::BodyIncomplete,
            Rejection::KeyReused => Code::IdempotencyKeyReused,
            Rejection::LacksCapability => Code::LacksCapability,
            Rejection::LimitReached { .. } => Code::LimitReached,
            Rejection::NothingBlocked(_) => Code::NothingBlocked,
            Rejection::NothingToRollBack(_) => Code::NothingToRollBack,
            Rejection::ResourceVersionMismatch { .. } => Code::PreconditionFailed,
            Rejection::ChangeOutdated => Code::Overloaded,
            Rejection::SelectorMissing => Code::ValidationFailed,
            Rejection::TooLarge(_) => Code::PayloadTooLarge,
            Rejection::UnknownAgent(_) => Code::AgentNotFound,
            Rejection::UnknownConfiguration(_) => Code::ConfigurationNotFound,
            Rejection::UnknownDispatch(_) => Code::DispatchNotFound,
            Rejection::UnknownGroup(_) => Code::GroupNotFound,
            Rejection::UnknownVersion { .. } => Code::VersionNotFound,
            Rejection::AgentConnected(_) => Code::AgentConnected,
            Rejection::UnknownToken(_) => Code::TokenNotFound,
            Rejection::LastAdminToken => Code::LastAdminToken,
            Rejection::UnknownRollout(_) => Code::RolloutNotFound,
            Rejection::RolloutOver(_) => Code::RolloutOver,
            Rejection::RolloutSettled(_) => Code::RolloutSettled,
            Rejection::RolloutStarted(_) => Code::RolloutStarted,
            Rejection::RolloutPaused(_) => Code::RolloutPaused,
            Rejection::GateExceeded(_) | Rejection::BlindsDataGate(_) => Code::GateExceeded,
            Rejection::NoChange(_) => Code::NoChange,
            Rejection::RevisionBlocked(_) => Code::RevisionBlocked,
            Rejection::RolloutOpen { .. } => Code::RolloutOpen,
            Rejection::InvalidPlan { pointer, detail } => return invalid(pointer, detail),
            Rejection::ConfigurationInUse { .. } => Code::ConfigurationInUse,
            Rejection::UnknownRoleBinding(_) => Code::RoleBindingNotFound,
            Rejection::UnknownPerson(_) => Code::PersonNotFound,
            Rejection::PersonNameTaken(_) | Rejection::OutsideTeam => Code::Forbidden,
            Rejection::Region(rejection) => region_code(rejection),
            Rejection::Approval(rejection) => approval_code(rejection),
            Rejection::Package(rejection) => package_code(rejection),
            Rejection::UnknownSecret(_) => Code::SecretNotFound,
            Rejection::UnknownNotification(_) => Code::NotificationNotFound,
            Rejection::SecretInUse { .. } => Code::SecretInUse,
            Rejection::SecretRevoked(_) => Code::SecretRevoked,
            Rejection::UnknownEnrollmentRule(_) => Code::EnrollmentRuleNotFound,
            Rejection::UnknownPolicy(_) => Code::PolicyNotFound,
            Rejection::UnknownSample(_) => Code::SampleNotFound,
            Rejection::UnknownSource(_) => Code::SourceNotFound,
            Rejection::OwnedBySource(..) => Code::SourceConflict,
            Rejection::UnknownTeam(_) => Code::TeamNotFound,
            Rejection::TeamInUse(..) => Code::TeamInUse,
            Rejection::NameTaken(_) | Rejection::TeamNotNamed(..) | Rejection::TeamRemains(_) => Code::NameTaken,
            Rejection::TeamIsFixed(_) => return invalid("/team", &rejection),
            Rejection::GroupHasTeam(_) => return invalid("/admitted_teams", &rejection),
        };
        Problem::new(code, rejection)
    }
}

fn package_code(rejection: &PackageRejection) -> Code {
    match rejection {
        PackageRejection::Unknown(_) => Code::PackageNotFound,
        PackageRejection::InUse(..) => Code::PackageInUse,
        PackageRejection::Differs(..) => Code::PackageDiffers,
    }
}

fn approval_code(rejection: &ApprovalRejection) -> Code {
    match rejection {
        ApprovalRejection::Needed(_) | ApprovalRejection::LabelsProtected(_) => Code::ApprovalRequired,
        ApprovalRejection::UnknownRequest(_) => Code::ChangeRequestNotFound,
        ApprovalRejection::Closed(_) => Code::ChangeRequestClosed,
        ApprovalRejection::OwnChange => Code::OwnChange,
        ApprovalRejection::OtherOwner => Code::Forbidden,
    }
}

fn region_code(rejection: &RegionRejection) -> Code {
    match rejection {
        RegionRejection::UnknownRegion(_) | RegionRejection::UnknownInvitation(_) => Code::RegionNotFound,
        RegionRejection::NameTaken(_) | RegionRejection::SameName(_) | RegionRejection::OtherName { .. } => {
            Code::RegionNameClash
        }
        RegionRejection::OwnCluster | RegionRejection::InvitationExpired | RegionRejection::InvitationUsed => {
            Code::InvitationRefused
        }
        RegionRejection::ForeignRollout(_) | RegionRejection::CannotOverrideGroupPlan(_) => Code::RegionForbidden,
    }
}

impl From<ClusterError> for Problem {
    fn from(error: ClusterError) -> Problem {
        let code = match error {
            ClusterError::Log(error) => return error.into(),
            ClusterError::Listener(_) => Code::PeerListenerClosed,
            ClusterError::Token(_) => Code::ValidationFailed,
            ClusterError::Refused(_) => Code::JoinRefused,
            ClusterError::Unreachable(_) => Code::PeerUnreachable,
            ClusterError::Failed(_) => Code::Internal,
        };
        Problem::new(code, error)
    }
}

impl From<ProposeError> for Problem {
    fn from(error: ProposeError) -> Problem {
        let code = match &error {
            ProposeError::NotLeader { .. } => Code::NotLeader,
            ProposeError::Overloaded => Code::Overloaded,
            ProposeError::OutcomeUnknown => Code::OutcomeUnknown,
            ProposeError::Stopped => Code::NodeStopping,
            ProposeError::Unavailable(_) => Code::Unavailable,
        };
        Problem::new(code, error)
    }
}

/// Logs a failure to read a stored body and returns an internal error.
pub(crate) fn read_error(error: &std::io::Error) -> Problem {
    tracing::error!(%error, "failed to read a stored body");
    Problem::new(Code::Internal, "a stored body could not be read")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposal_with_an_unknown_outcome_may_have_taken_effect() {
        let problem = Problem::from(ProposeError::OutcomeUnknown);
        assert_eq!(problem.code().may_have_taken_effect(), "unknown");
        let problem = Problem::from(ProposeError::Unavailable("no quorum".to_owned()));
        assert_eq!(problem.code().may_have_taken_effect(), "no");
    }
}
