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
    ($($record:ty: $it:pat => $audience:expr,)+) => {
        $(impl HasAudience for $record {
            fn audience(&self) -> Audience<'_> {
                let $it = self;
                $audience
            }
        })+
    };
}

audiences! {
    Team: it => Audience::Team(&it.name),
    AgentRecord: it => Audience::private(it.team()),
    ApplySource: it => Audience::private(it.team.as_ref()),
    ChangeRequest: it => Audience::private(it.team.as_ref()),
    Credential: it => Audience::private(team_in(&it.labels)),
    Dispatch: it => Audience::private(it.team.as_ref()),
    Enrollment: it => Audience::private(team_in(&it.labels)),
    EnrollmentRule: it => Audience::private(it.team()),
    EnrollmentToken: it => Audience::private(it.team()),
    ForgottenAgent: it => Audience::private(team_in(&it.labels)),
    Group: it => Audience::private(it.team.as_ref()),
    Notice: it => Audience::private(it.team.as_ref()),
    Notification: it => Audience::private(it.settings.team.as_ref()),
    Revision: it => Audience::private(it.release.reference.team.as_ref()),
    RoleBinding: it => Audience::private(it.team.as_ref()),
    Rollout: it => Audience::private(it.to.team.as_ref()),
    Sample: it => Audience::private(it.team.as_ref()),
    Secret: it => Audience::private(it.team.as_ref()),
    Token: it => Audience::private(it.team.as_ref()),

    // A team uses configurations and obeys policies without a team, and its agents may be members of a group without one.
    Configuration: it => Audience::shared(it.team.as_ref()),
    Policy: it => Audience::shared(it.team.as_ref()),
    Quarantines: it => Audience::shared(it.team()),
    Release: it => Audience::shared(it.reference.team.as_ref()),

    Incident: it => match &it.alert {
        Alert { is_for_all_teams: true, .. } => Audience::AllTeams,
        Alert { team, .. } => Audience::private(team.as_ref()),
    },

    Package: _ => Audience::AllTeams,
    // Callers reach these only by a key that they have found in another record. A node decrypts all values together.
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
