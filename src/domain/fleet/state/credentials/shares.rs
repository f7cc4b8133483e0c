//! The quota keys of agents, and the shares of teams in the tables that agents fill.

use std::net::IpAddr;
use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_ids::quota::{QuotaKey, Shares};

use crate::records::{AgentRecord, Principal, team_in};
use crate::state::eviction::add_to;
use crate::state::{Derived, Fleet};

/// A team's share of `agents.max`.
const AGENTS_PERCENT: usize = 95;

impl Fleet {
    /// Returns the party that is charged for an agent, or for a connection whose agent is not known yet.
    ///
    /// The team is that of the agent's record, or else the one that `principal` gives. The account is the token or rule
    /// of `principal`, or else the one that has admitted the agent, or else the network of `client`.
    pub fn quota_key(
        &self,
        agent: Option<InstanceUid>,
        principal: Option<&Principal>,
        client: Option<IpAddr>,
    ) -> QuotaKey {
        let account = principal.and_then(Principal::quota_account).or_else(|| self.account_of(agent?)).cloned();
        let team = agent.and_then(|uid| self.agent_record(uid)?.team()).or_else(|| self.team_of(principal?));
        QuotaKey::of(account, client).in_team(team.cloned())
    }

    /// Returns whether another agent fits into a team's share of `agents_max`. A team may use all of `agents_max` if it
    /// is the only team and no other agents exist.
    pub fn has_room_in(&self, team: &Arc<str>, agents_max: u32) -> bool {
        let own = self.derived.team_sizes.get(team).map_or(0, |size| *size as usize);
        let others = self.agent_records_len().saturating_sub(own);
        let mut shares = Shares::new(agents_max as usize, AGENTS_PERCENT);
        shares.force_take(&QuotaKey::default(), others);
        own < shares.share_of(team) || others == 0 && self.teams.len() == 1
    }

    /// Returns the credential to evict among those without an agent record: the oldest of the team and account that
    /// have the most. A flood of agents from one account thus evicts only that account's credentials.
    pub(in crate::state) fn credential_to_evict(&self) -> Option<InstanceUid> {
        let team_of = |uid| team_in(&self.credentials.get(&uid)?.labels).cloned();
        self.derived.absent_credentials.next_to_evict(team_of)
    }
}

impl Derived {
    /// Updates the sizes of the teams after an agent has changed.
    pub(in crate::state) fn index_team(&mut self, old: Option<&AgentRecord>, new: Option<&AgentRecord>) {
        let old = old.and_then(AgentRecord::team);
        let new = new.and_then(AgentRecord::team);
        if old != new {
            old.into_iter().for_each(|team| add_to(&mut self.team_sizes, team, -1));
            new.into_iter().for_each(|team| add_to(&mut self.team_sizes, team, 1));
        }
    }
}
