//! Finds agents by a selector.
//!
//! Equality comparisons use an inverted index, so that fetching a page of results takes the same time in a small fleet
//! and in a large one. The index returns candidates, which are then checked with the selector. Selectors without
//! equality comparisons check all agents.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::InstanceUid;

use super::postings::{Postings, TermHash};
use crate::records::{AgentRecord, TEAM_LABEL};
use crate::selector::{Expr, Field, Key, Selector, Term, Test};
use crate::state::{Derived, Fleet, keys_in};

/// A search over the agents, sorted by uid.
#[derive(Debug)]
pub struct Search<'a> {
    fleet: &'a Fleet,
    /// An agent must match at least one of these selectors. `None` matches every agent.
    selectors: Option<Vec<&'a Selector>>,
    /// `None` if the search cannot use the index and has to check all agents.
    plan: Option<SearchPlan>,
}

/// The result of one step of a search.
#[derive(Debug)]
pub struct SearchStep<'a> {
    /// The matching agents.
    pub agents: Vec<&'a Arc<AgentRecord>>,
    /// Where the next step continues; `None` after the last step.
    pub next: Option<InstanceUid>,
}

/// The lists of the inverted index that a search reads, and how they are combined.
#[derive(Debug, PartialEq, Eq)]
enum SearchPlan {
    /// Agents that are in the list of this term.
    One(TermHash),
    /// Agents that are enrolled with the token of this id.
    Enrolled(Arc<str>),
    /// The intersection of the results of these plans.
    All(Vec<SearchPlan>),
    /// The union of the results of these plans.
    Any(Vec<SearchPlan>),
}

impl Fleet {
    /// Searches for agents that match the selector. `None` matches every agent.
    pub fn search<'a>(&'a self, selector: Option<&'a Selector>) -> Search<'a> {
        Search {
            fleet: self,
            selectors: selector.map(|selector| vec![selector]),
            plan: self.within_scope(selector.and_then(|selector| SearchPlan::of(selector.expr()))),
        }
    }

    /// Searches for agents that match at least one of the selectors.
    pub fn search_any<'a>(&'a self, selectors: Vec<&'a Selector>) -> Search<'a> {
        let plans = selectors.iter().map(|selector| SearchPlan::of(selector.expr()));
        let plan = self.within_scope(plans.collect::<Option<_>>().map(SearchPlan::Any));
        Search { fleet: self, plan, selectors: Some(selectors) }
    }

    /// Makes the search of a narrowed fleet skip the agents of other teams, so that its cost does not depend on them.
    fn within_scope(&self, plan: Option<SearchPlan>) -> Option<SearchPlan> {
        let Some(team) = self.scope() else {
            return plan;
        };
        Some(SearchPlan::All(plan.into_iter().chain([SearchPlan::One(label_hash(TEAM_LABEL, team))]).collect()))
    }

    /// Returns `true` if a team has an agent, with or without a description.
    pub(in crate::state) fn has_agents_in(&self, team: &Arc<str>) -> bool {
        let mut candidates = self.postings_of(label_hash(TEAM_LABEL, team));
        candidates.any(|uid| self.agent_record(uid).is_some_and(|agent| agent.team() == Some(team)))
    }

    fn postings_of(&self, term: TermHash) -> impl Iterator<Item = InstanceUid> {
        let seek = move |from| self.derived.postings.seek(term, from);
        std::iter::successors(seek(InstanceUid::nil()), move |uid| successor(*uid).and_then(seek))
    }

    /// Iterates over the agents with this name, sorted by uid.
    pub fn agents_named(&self, name: &str) -> impl Iterator<Item = &Arc<AgentRecord>> {
        self.postings_of(field_hash(Field::Name, name)).filter_map(|uid| self.agent(uid))
    }
}

impl<'a> Search<'a> {
    /// Returns `true` if the search uses the index.
    pub fn is_indexed(&self) -> bool {
        self.plan.is_some()
    }

    /// Narrows the search to the agents that are enrolled with a token. It does not examine the records of others.
    #[must_use]
    pub fn enrolled_with(self, token: &Arc<str>) -> Self {
        // The last plan yields the candidate, which only the selectors check afterwards.
        let plans = self.plan.into_iter().chain([SearchPlan::Enrolled(Arc::clone(token))]).collect();
        Self { plan: Some(SearchPlan::All(plans)), ..self }
    }

    /// Performs one step of the search, starting after the uid `after`. Examines at most `scan_limit` records.
    pub fn step(&self, after: Option<InstanceUid>, scan_limit: usize) -> SearchStep<'a> {
        match &self.plan {
            Some(plan) => self.scan_index(plan, after, scan_limit),
            None => self.scan_all(after, scan_limit),
        }
    }

    fn is_match(&self, record: &AgentRecord) -> bool {
        self.selectors.as_ref().is_none_or(|selectors| selectors.iter().any(|selector| selector.matches(record)))
    }

    fn scan_all(&self, after: Option<InstanceUid>, scan_limit: usize) -> SearchStep<'a> {
        let mut agents = Vec::new();
        let mut last = None;
        for (examined, record) in self.fleet.agents(after).enumerate() {
            if examined == scan_limit {
                return SearchStep { agents, next: last };
            }
            last = Some(record.uid);
            if self.is_match(record) {
                agents.push(record);
            }
        }
        SearchStep { agents, next: None }
    }

    fn scan_index(&self, plan: &SearchPlan, after: Option<InstanceUid>, scan_limit: usize) -> SearchStep<'a> {
        let mut agents = Vec::new();
        let mut after = after;
        for _ in 0..scan_limit {
            let Some(from) = after.map_or(Some(InstanceUid::nil()), successor) else {
                return SearchStep { agents, next: None };
            };
            let Some(candidate) = plan.seek(&self.fleet.derived, from) else {
                return SearchStep { agents, next: None };
            };
            let record = self.fleet.agent(candidate);
            agents.extend(record.filter(|record| self.is_match(record)));
            after = Some(candidate);
        }
        SearchStep { agents, next: after }
    }
}

fn successor(uid: InstanceUid) -> Option<InstanceUid> {
    uid.as_u128().checked_add(1).map(InstanceUid::from_u128)
}

impl SearchPlan {
    /// Returns the plan for a selector expression; `None` if the index might miss matching agents.
    fn of(expr: &Expr) -> Option<SearchPlan> {
        match expr {
            Expr::Everyone | Expr::Not(_) => None,
            Expr::Term(term) => SearchPlan::of_term(term),
            Expr::And(children) => {
                let plans: Vec<SearchPlan> = children.iter().filter_map(SearchPlan::of).collect();
                (!plans.is_empty()).then_some(SearchPlan::All(plans))
            }
            Expr::Or(children) => {
                let plans: Option<Vec<SearchPlan>> = children.iter().map(SearchPlan::of).collect();
                plans.map(SearchPlan::Any)
            }
        }
    }

    fn of_term(term: &Term) -> Option<SearchPlan> {
        let hash_of = |value: &str| match &term.key {
            Key::Field(field) => Some(field_hash(*field, value)),
            // A server label overrides a reported label with the same key, so one list serves both kinds of keys.
            Key::Label(key) | Key::Server(key) => Some(label_hash(key, value)),
            // A reported label that a server label overrides is not in the index, so the index could miss agents.
            Key::Reported(_) => None,
        };
        match &term.test {
            Test::Is(value) => hash_of(value).map(SearchPlan::One),
            Test::In(values) => {
                let plans: Option<Vec<SearchPlan>> =
                    values.iter().map(|value| hash_of(value).map(SearchPlan::One)).collect();
                plans.map(SearchPlan::Any)
            }
            Test::Exists | Test::IsNot(_) | Test::NotIn(_) | Test::Like(_) | Test::Version(..) => None,
        }
    }

    /// Returns a candidate that is equal to or greater than `from`. No agent between `from` and the candidate matches.
    fn seek(&self, derived: &Derived, from: InstanceUid) -> Option<InstanceUid> {
        match self {
            SearchPlan::One(term) => derived.postings.seek(*term, from),
            SearchPlan::Enrolled(token) => {
                let range = (Arc::clone(token), from)..=(Arc::clone(token), InstanceUid::max());
                keys_in(&derived.enrolled, range).next().map(|(_, agent)| *agent)
            }
            SearchPlan::All(plans) => plans.iter().try_fold(from, |from, plan| plan.seek(derived, from)),
            SearchPlan::Any(plans) => plans.iter().filter_map(|plan| plan.seek(derived, from)).min(),
        }
    }
}

impl Derived {
    /// Builds the indices of all agents, which must be sorted by uid.
    pub(in crate::state) fn index_all_agents<'a>(&mut self, agents: impl Iterator<Item = &'a Arc<AgentRecord>>) {
        self.postings = Postings::of(agents.map(|agent| {
            self.index_rollout_history(None, Some(agent));
            self.index_undescribed(None, Some(agent));
            self.index_team(None, Some(agent));
            (agent.uid, term_hashes(agent))
        }));
    }

    /// Updates the indices after an agent changed. `old` is `None` if it was added; `new` is `None` if it was removed.
    pub(in crate::state) fn index_agent(&mut self, old: Option<&AgentRecord>, new: Option<&AgentRecord>) {
        self.index_rollout_history(old, new);
        self.index_undescribed(old, new);
        self.index_team(old, new);
        self.index_terms(old, new);
    }

    fn index_undescribed(&mut self, old: Option<&AgentRecord>, new: Option<&AgentRecord>) {
        let uid_if_undescribed = |record: Option<&AgentRecord>| {
            let record = record.filter(|record| !record.is_described());
            record.map(|record| record.uid)
        };
        match (uid_if_undescribed(old), uid_if_undescribed(new)) {
            (Some(uid), None) => {
                self.undescribed.remove_cow(&uid);
            }
            (None, Some(uid)) => {
                self.undescribed.insert_cow(uid);
            }
            (_, _) => {}
        }
    }

    fn index_terms(&mut self, old: Option<&AgentRecord>, new: Option<&AgentRecord>) {
        if let (Some(old), Some(new)) = (old, new)
            && (Arc::ptr_eq(&old.description, &new.description) || old.description == new.description)
            && old.server_labels == new.server_labels
        {
            return;
        }
        let before = old.map(term_hashes).unwrap_or_default();
        let after = new.map(term_hashes).unwrap_or_default();
        if let Some(old) = old {
            for removed in before.difference(&after) {
                self.postings.remove(*removed, old.uid);
            }
        }
        if let Some(new) = new {
            for added in after.difference(&before) {
                self.postings.insert(*added, new.uid);
            }
        }
    }
}

/// Returns the hashes of all terms under which an agent is indexed.
fn term_hashes(record: &AgentRecord) -> BTreeSet<TermHash> {
    let description = &record.description;
    let fields = [
        (Field::Name, &description.name),
        (Field::AgentType, &description.agent_type),
        (Field::AgentVersion, &description.agent_version),
    ];
    let server = record.server_labels.iter();
    let reported = description.labels.iter().filter(|label| {
        let is_overridden = record.server_labels.iter().any(|(key, _)| *key == label.key);
        label.scalar && !is_overridden && *label.key != *TEAM_LABEL
    });
    fields
        .into_iter()
        .map(|(field, value)| field_hash(field, value))
        .chain(server.map(|(key, value)| label_hash(key, value)))
        .chain(reported.map(|label| label_hash(&label.key, &label.value)))
        .collect()
}

fn field_hash(field: Field, value: &str) -> TermHash {
    let tag = match field {
        Field::Name => 1,
        Field::AgentType => 2,
        Field::AgentVersion => 3,
    };
    hash_term(tag, "", value)
}

pub(in crate::state) fn label_hash(key: &str, value: &str) -> TermHash {
    hash_term(0, key, value)
}

/// Hashes a search term with FNV-1a, and folds the 64-bit result to 32 bits with XOR.
///
/// The byte `0xff` separates the key from the value, because it cannot occur in UTF-8.
fn hash_term(tag: u8, key: &str, value: &str) -> TermHash {
    let bytes = [tag].into_iter().chain(key.bytes());
    let sum = bytes
        .chain([0xff])
        .chain(value.bytes())
        .fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    let [a, b, c, d, e, f, g, h] = sum.to_le_bytes();
    u32::from_le_bytes([a, b, c, d]) ^ u32::from_le_bytes([e, f, g, h])
}
