//! Teams: the owners of agents, groups, configurations, secrets and tokens. See `docs/guides/access.md`.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{AgentRecord, BlockedRevisions, EnrollmentToken, Group};
use crate::selector::Selector;

/// The key of the server label that names the team of an agent. A reported label with this key means nothing.
pub const TEAM_LABEL: &str = "ampora.team";

/// The item of [`Group::admitted_teams`] that stands for every team.
pub const ALL_TEAMS: &str = "*";

/// The name of the configuration that switches on debug logs in the groups without a team.
pub const DEBUG_PART: &str = "debug-logs";

/// Returns the name of the configuration that switches on debug logs in the groups of a team. The name is reserved for
/// that team.
pub fn debug_part(team: Option<&str>) -> String {
    team.map_or_else(|| DEBUG_PART.to_owned(), |team| format!("{DEBUG_PART}.{team}"))
}

/// The owner of a share of the fleet. Callers with a team see only that share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Team {
    /// The name, which matches `[a-z0-9][a-z0-9._-]{0,62}`.
    pub name: Arc<str>,
    /// A text for people, at most 512 bytes.
    pub description: Arc<str>,
    /// The index of the Raft log entry that created the team.
    pub created_index: u64,
    /// Wall time of the creation, for display.
    pub created_at: WallTime,
    /// The actor that created the team.
    pub created_by: Arc<str>,
    /// The number of the last audit record before the creation. The team sees only later ones, because a deleted team
    /// may have had its name.
    pub audit_after: u64,
}

/// The server labels of an agent.
pub(crate) type Labels = [(Arc<str>, Arc<str>)];

/// Returns the value of a server label.
pub(crate) fn value_in<'a>(labels: &'a Labels, key: &str) -> Option<&'a str> {
    labels.iter().find(|(name, _)| **name == *key).map(|(_, value)| &**value)
}

/// Returns the team that server labels name.
pub(crate) fn team_in(labels: &Labels) -> Option<&Arc<str>> {
    labels.iter().find(|(key, _)| **key == *TEAM_LABEL).map(|(_, team)| team)
}

impl AgentRecord {
    /// Returns the team that the agent belongs to.
    pub fn team(&self) -> Option<&Arc<str>> {
        team_in(&self.profile.server_labels)
    }
}

impl EnrollmentToken {
    /// Returns the team of the token and of the agents that enroll with it.
    pub fn team(&self) -> Option<&Arc<str>> {
        team_in(&self.labels)
    }
}

impl BlockedRevisions {
    /// Returns the team of the group, which may have been deleted.
    pub(crate) fn team(&self) -> Option<&Arc<str>> {
        self.revisions.first()?.spec.team.as_ref()
    }
}

/// The agents that a group selects, whether or not another group takes precedence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// See [`Group::selector`].
    pub selector: Selector,
    /// See [`Group::team`].
    pub team: Option<Arc<str>>,
    /// See [`Group::admitted_teams`].
    pub admitted_teams: Vec<Arc<str>>,
}

impl Membership {
    pub(crate) fn of(group: &Group) -> Self {
        Self {
            selector: group.selector.clone(),
            team: group.team.clone(),
            admitted_teams: group.admitted_teams.clone(),
        }
    }

    /// See [`Group::admits`].
    pub(crate) fn admits(&self, team: Option<&Arc<str>>) -> bool {
        admits(self.team.as_ref(), &self.admitted_teams, team)
    }
}

fn admits(owner: Option<&Arc<str>>, admitted_teams: &[Arc<str>], team: Option<&Arc<str>>) -> bool {
    team == owner || team.is_some_and(|team| admitted_teams.iter().any(|name| name == team || **name == *ALL_TEAMS))
}

impl Group {
    /// Returns `true` if agents of this team, or agents without a team, can be members.
    pub fn admits(&self, team: Option<&Arc<str>>) -> bool {
        admits(self.team.as_ref(), &self.admitted_teams, team)
    }

    /// Returns `true` if the agent is a member, unless another group takes precedence.
    pub fn selects(&self, agent: &AgentRecord) -> bool {
        self.admits(agent.team()) && self.selector.matches(agent)
    }

    /// Returns the settings that decide which agents are members, in order to compare them.
    pub fn membership(&self) -> impl PartialEq {
        (&self.selector, self.priority, &self.team, &self.admitted_teams)
    }
}
