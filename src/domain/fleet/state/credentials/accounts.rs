//! The *accounts* of agents: the enrollment tokens and rules that admit agents and give them server labels.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::InstanceUid;

use crate::records::{Principal, team_in};
use crate::state::Fleet;

/// A token or rule through which agents can connect.
#[derive(Clone, Copy, Debug)]
pub struct Account<'a> {
    /// The name of the token or rule, or the id of a token that was revoked.
    pub name: &'a str,
    /// Whether it is a rule.
    pub is_rule: bool,
    /// The server labels of its agents. Those of a rule may contain placeholders.
    pub labels: &'a [(Arc<str>, Arc<str>)],
}

impl<'a> Account<'a> {
    /// Returns the team of its agents.
    pub fn team(self) -> Option<&'a Arc<str>> {
        team_in(self.labels)
    }
}

impl Fleet {
    /// Returns the id of the token or the name of the rule that has admitted an agent, if that is still known.
    pub fn account_of(&self, agent: InstanceUid) -> Option<&Arc<str>> {
        match self.credential(agent) {
            Some(credential) => credential.source.quota_account(),
            None => self.enrollment(agent)?.token.as_ref(),
        }
    }

    /// Returns `true` if an agent has a credential or an enrollment, even one that has ended.
    pub fn was_admitted(&self, agent: InstanceUid) -> bool {
        self.credential(agent).is_some() || self.enrollment(agent).is_some()
    }

    /// Returns the team that the token, rule or credential of a connection gives to a new agent.
    pub fn team_of<'a>(&'a self, principal: &'a Principal) -> Option<&'a Arc<str>> {
        team_in(match principal {
            Principal::Token(id) => &self.enrollment_token(id)?.labels,
            Principal::Agent(identity) => match &identity.grant {
                Some(grant) => &grant.labels,
                None => &self.credential(identity.agent)?.labels,
            },
        })
    }

    /// Iterates over the tokens, the rules, and the revoked tokens whose credentials are in use. Finding the revoked
    /// tokens scans the credentials.
    pub fn accounts(&self) -> impl Iterator<Item = Account<'_>> {
        let tokens = self.enrollment_tokens(None).map(|token| Account {
            name: &token.name,
            is_rule: false,
            labels: &token.labels,
        });
        let rules =
            self.enrollment_rules(None).map(|rule| Account { name: &rule.name, is_rule: true, labels: &rule.labels });
        let in_use = (&self.derived.credentialed_count).into_iter().map(|(id, _)| id);
        let mut missing: BTreeSet<_> =
            in_use.filter(|id| self.enrollment_tokens.get_own_or_teamless(*id).is_none()).collect();
        let count = missing.len();
        let revoked = self.credentials().filter_map(move |credential| {
            let id = credential.source.token().filter(|id| missing.remove(id))?;
            Some(Account { name: id, is_rule: false, labels: &credential.labels })
        });
        tokens.chain(rules).chain(revoked.take(count))
    }
}
