//! Says which teams see the records of each table. A table with keys does not compile without a line here.

use std::sync::Arc;

use crate::proposal::StageEdits;
use crate::records::*;

/// The callers with a team that see a record. Callers without a team see all records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::state) enum Audience<'a> {
    AllTeams,
    Team(&'a Arc<str>),
    NoTeam,
}

impl<'a> Audience<'a> {
    /// The audience of a record that only its own team sees.
    fn private(team: Option<&'a Arc<str>>) -> Self {
        team.map_or(Self::NoTeam, Self::Team)
    }

    /// The audience of a record that all teams see if it belongs to none.
    fn shared(team: Option<&'a Arc<str>>) -> Self {
        team.map_or(Self::AllTeams, Self::Team)
    }

    pub(super) fn includes(self, team: &Arc<str>) -> bool {
        self == Self::AllTeams || self == Audience::Team(team)
    }
}

/// A record that has an audience.
pub(in crate::state) trait HasAudience {
    fn audience(&self) -> Audience<'_>;
}

macro_rules! audiences {
    ($($record:ty: $name:pat => $audience:expr,)+) => {
        $(impl HasAudience for $record {
            fn audience(&self) -> Audience<'_> {
                let $name = self;
                $audience
            }
        })+
    };
}

audiences! {
    Team: team => Audience::Team(&team.name),
    AgentRecord: agent => Audience::private(agent.team()),
    ApplySource: source => Audience::private(source.team.as_ref()),
    ChangeRequest: request => Audience::private(request.team.as_ref()),
    Credential: credential => Audience::private(team_in(&credential.labels)),
    Dispatch: dispatch => Audience::private(dispatch.team.as_ref()),
    Enrollment: enrollment => Audience::private(team_in(&enrollment.labels)),
    EnrollmentRule: rule => Audience::private(rule.team()),
    EnrollmentToken: token => Audience::private(token.team()),
    ForgottenAgent: agent => Audience::private(team_in(&agent.labels)),
    Group: group => Audience::private(group.team.as_ref()),
    Notice: notice => Audience::private(notice.team.as_ref()),
    Notification: notification => Audience::private(notification.settings.team.as_ref()),
    Revision: revision => Audience::private(revision.spec.reference.team.as_ref()),
    RoleBinding: binding => Audience::private(binding.team.as_ref()),
    Rollout: rollout => Audience::private(rollout.to.team.as_ref()),
    Sample: sample => Audience::private(sample.team.as_ref()),
    Secret: secret => Audience::private(secret.team.as_ref()),
    Token: token => Audience::private(token.team.as_ref()),

    // A team uses configurations and obeys policies without a team, and its agents may be members of a group without
    // one.
    Configuration: configuration => Audience::shared(configuration.team.as_ref()),
    Policy: policy => Audience::shared(policy.team.as_ref()),
    BlockedRevisions: blocked_revisions => Audience::shared(blocked_revisions.team()),
    RevisionSpec: spec => Audience::shared(spec.reference.team.as_ref()),

    Incident: incident => match &incident.alert {
        Alert { is_for_all_teams: true, .. } => Audience::AllTeams,
        Alert { team, .. } => Audience::private(team.as_ref()),
    },

    Package: _ => Audience::AllTeams,
    // Callers reach these records only by a key from another record, which is filtered by team. Secret values are not
    // filtered because a node decrypts all of them together.
    BodyMeta: _ => Audience::AllTeams,
    BrowserSessions: _ => Audience::AllTeams,
    Delivery: _ => Audience::AllTeams,
    GroupTaps: _ => Audience::AllTeams,
    IdempotencyRow: _ => Audience::AllTeams,
    LogStream: _ => Audience::AllTeams,
    SecretValue: _ => Audience::AllTeams,
    Silence: _ => Audience::AllTeams,

    // The state of an agent depends on that of the cluster.
    Liveness: _ => Audience::AllTeams,
    MemberNote: _ => Audience::AllTeams,
    Node: _ => Audience::AllTeams,
    Peer: _ => Audience::AllTeams,

    Authority: _ => Audience::NoTeam,
    JoinToken: _ => Audience::NoTeam,
    Lease: _ => Audience::NoTeam,
    Person: _ => Audience::NoTeam,
    StageEdits: _ => Audience::NoTeam,
}
