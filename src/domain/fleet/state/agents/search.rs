//! Finds agents by a selector.
//!
//! Equality comparisons use an inverted index, so that a search reads only the records that are likely to match. The
//! index returns candidates, which are then checked with the selector. Selectors without equality comparisons check all
//! agents.

use std::sync::Arc;

use ampora_ids::InstanceUid;

use crate::records::{AgentRecord, TEAM_LABEL};
use crate::selector::{Expr, Field, Key, Selector, Term, Test};
use crate::state::tables::Agents;
use crate::state::tables::postings::{Postings, TermHash, Word, field_hash, label_hash, slots_in, word_of};
use crate::state::{Derived, Fleet, Slot, prefetched};

/// Up to this many candidates are sorted by uid. For more, the search instead filters the sorted uids of all agents,
/// which takes a few milliseconds for a million.
const SORTED_MAX: u32 = if cfg!(test) { 4 } else { 1024 };

/// The maximum number of candidates that [`Search::enrolled_with`] checks. It is bounded because agents can trigger
/// that search.
const ENROLLMENT_CHECKS_MAX: usize = 4096;

/// A search over the agents, sorted by uid.
#[derive(Debug)]
pub struct Search<'a> {
    fleet: &'a Fleet,
    /// An agent must match at least one of these selectors. `None` matches every agent.
    selectors: Option<Vec<&'a Selector>>,
    candidates: Candidates,
}

/// The result of one step of a search.
#[derive(Debug)]
pub struct SearchStep<'a> {
    /// The matching agents.
    pub agents: Vec<&'a Arc<AgentRecord>>,
    /// Where the next step continues; `None` after the last step.
    pub next: Option<InstanceUid>,
}

/// The terms of the inverted index that a search reads, and how they are combined.
#[derive(Debug, PartialEq, Eq)]
enum SearchPlan {
    /// Agents that have this term.
    One(TermHash),
    /// The intersection of the results of these plans.
    All(Vec<SearchPlan>),
    /// The union of the results of these plans.
    Any(Vec<SearchPlan>),
}

/// The agents that a search has to check.
#[derive(Clone, Debug)]
enum Candidates {
    All,
    Sorted(Arc<[(InstanceUid, Slot)]>),
    /// One bit for each slot.
    Bitmap(Arc<[u32]>),
}

impl Fleet {
    /// Searches for agents that match the selector. `None` matches every agent.
    pub fn search<'a>(&'a self, selector: Option<&'a Selector>) -> Search<'a> {
        let candidates = self.candidates(selector.and_then(|selector| SearchPlan::of(selector.expr())));
        Search { fleet: self, selectors: selector.map(|selector| vec![selector]), candidates }
    }

    /// Searches for agents that match at least one of the selectors.
    pub fn search_any<'a>(&'a self, selectors: Vec<&'a Selector>) -> Search<'a> {
        let plans = selectors.iter().map(|selector| SearchPlan::of(selector.expr()));
        let candidates = self.candidates(plans.collect::<Option<_>>().map(SearchPlan::Any));
        Search { fleet: self, selectors: Some(selectors), candidates }
    }

    /// Iterates over the slots of the agents that may match a selector, sorted by uid and starting after the uid
    /// `after`. It reads few records or none, so the caller must check each agent, and also its team.
    pub fn candidate_slots(
        &self,
        selector: Option<&Selector>,
        after: Option<InstanceUid>,
    ) -> impl Iterator<Item = Slot> + use<'_> {
        let candidates = self.candidates(selector.and_then(|selector| SearchPlan::of(selector.expr())));
        candidates.after(&self.agents, after).map(|(_, slot)| slot)
    }

    /// Returns [`Self::agent_at`] for each slot. The records are [`prefetched`].
    pub fn agents_at(&self, slots: impl Iterator<Item = Slot>) -> impl Iterator<Item = Option<&Arc<AgentRecord>>> {
        let records = slots.map(|slot| self.agents.at(slot));
        let loaded = prefetched(records, |record| record.map_or(0, |record| record.touch()));
        loaded.map(|record| record.filter(|record| record.is_described()))
    }

    /// Returns the candidates of a plan. If the fleet has a team filter, the agents of other teams are skipped.
    fn candidates(&self, plan: Option<SearchPlan>) -> Candidates {
        let of_team = self.scope().map(|team| SearchPlan::One(label_hash(TEAM_LABEL, team)));
        if plan.is_none() && of_team.is_none() {
            return Candidates::All;
        }
        let words = SearchPlan::All(plan.into_iter().chain(of_team).collect()).words(self.agents.postings());
        if words.iter().map(|(_, bits)| bits.count_ones()).sum::<u32>() > SORTED_MAX {
            let mut bitmap = vec![0; words.last().map_or(0, |(position, _)| *position as usize + 1)];
            words.into_iter().for_each(|(position, bits)| bitmap[position as usize] = bits);
            return Candidates::Bitmap(bitmap.into());
        }
        self.sorted(words.into_iter().flat_map(slots_in), |_| true)
    }

    fn sorted(&self, slots: impl Iterator<Item = Slot>, is_wanted: impl Fn(InstanceUid) -> bool) -> Candidates {
        let agents = slots.filter_map(|slot| Some((self.agents.at(slot)?.uid, slot)));
        let mut sorted: Vec<_> = agents.filter(|(uid, _)| is_wanted(*uid)).collect();
        sorted.sort_unstable();
        Candidates::Sorted(sorted.into())
    }

    /// Iterates over the slots of a team's agents, in no particular order. A hash collision can add agents of other
    /// teams.
    pub fn slots_of_team(&self, team: &str) -> impl Iterator<Item = Slot> + use<'_> {
        self.agents.postings().words(label_hash(TEAM_LABEL, team)).flat_map(slots_in)
    }

    /// Returns `true` if a team has an agent, with or without a description.
    pub(in crate::state) fn has_agents_in(&self, team: &Arc<str>) -> bool {
        self.slots_of_team(team).any(|slot| self.agents.at(slot).is_some_and(|agent| agent.team() == Some(team)))
    }

    /// Iterates over the agents with this name, sorted by uid.
    pub fn agents_named(&self, name: &str) -> impl Iterator<Item = &Arc<AgentRecord>> {
        let candidates =
            self.candidates(Some(SearchPlan::One(field_hash(Field::Name, name)))).after(&self.agents, None);
        candidates.filter_map(|(_, slot)| self.agent_at(slot)).filter(move |agent| agent.description.name() == name)
    }
}

impl Candidates {
    /// Iterates over the candidates whose uids are greater than `after`, sorted by uid.
    fn after(
        self,
        agents: &Agents,
        after: Option<InstanceUid>,
    ) -> Box<dyn Iterator<Item = (InstanceUid, Slot)> + Send + '_> {
        match self {
            Self::All => Box::new(agents.slots_after(after)),
            Self::Sorted(sorted) => {
                let start = sorted.partition_point(|(uid, _)| Some(*uid) <= after);
                Box::new((start..sorted.len()).map(move |at| sorted[at]))
            }
            Self::Bitmap(bitmap) => Box::new(agents.slots_after(after).filter(move |(_, slot)| {
                let (position, bit) = word_of(*slot);
                bitmap.get(position as usize).is_some_and(|bits| bits & bit != 0)
            })),
        }
    }
}

impl<'a> Search<'a> {
    /// Returns `true` if the search uses the index.
    #[cfg(test)]
    pub(crate) fn is_indexed(&self) -> bool {
        !matches!(self.candidates, Candidates::All)
    }

    /// Narrows the search to the agents that are enrolled with a token. It checks only the first few thousand
    /// candidates, which are not necessarily those with the lowest uids.
    #[must_use]
    pub fn enrolled_with(self, token: &Arc<str>) -> Self {
        let slots: Box<dyn Iterator<Item = Slot>> = match &self.candidates {
            Candidates::Bitmap(bitmap) => Box::new(
                (0..).zip(bitmap.iter().copied()).filter(|indexed_word| indexed_word.1 != 0).flat_map(slots_in),
            ),
            others @ (Candidates::All | Candidates::Sorted(_)) => {
                Box::new(others.clone().after(&self.fleet.agents, None).map(|(_, slot)| slot))
            }
        };
        let is_enrolled = |uid| self.fleet.derived.enrolled.contains(&(Arc::clone(token), uid));
        Self { candidates: self.fleet.sorted(slots.take(ENROLLMENT_CHECKS_MAX), is_enrolled), ..self }
    }

    /// Performs one step of the search, starting after the uid `after`. Examines at most `scan_limit` records.
    pub fn step(&self, after: Option<InstanceUid>, scan_limit: usize) -> SearchStep<'a> {
        let mut candidates = self.candidates.clone().after(&self.fleet.agents, after);
        let examined: Vec<_> = candidates.by_ref().take(scan_limit).collect();
        let last = examined.last().map(|(uid, _)| *uid);
        let records = self.fleet.agents_at(examined.into_iter().map(|(_, slot)| slot));
        let agents = records.flatten().filter(|record| self.is_match(record)).collect();
        SearchStep { agents, next: candidates.next().and(last) }
    }

    /// Examines all candidates in the order of their slots, and yields `None` for each that does not match, so that the
    /// caller can pause at even intervals. That order reads memory in sequence, but differs between nodes.
    pub fn unordered(self) -> impl Iterator<Item = Option<&'a Arc<AgentRecord>>> + Send {
        let slots: Box<dyn Iterator<Item = Slot> + Send> = match self.candidates.clone() {
            Candidates::All => Box::new(self.fleet.agents.occupied_slots()),
            Candidates::Sorted(sorted) => Box::new((0..sorted.len()).map(move |at| sorted[at].1)),
            Candidates::Bitmap(bitmap) => Box::new((0..).zip(bitmap.to_vec()).flat_map(slots_in)),
        };
        self.fleet.agents_at(slots).map(move |record| record.filter(|record| self.is_match(record)))
    }

    fn is_match(&self, record: &AgentRecord) -> bool {
        self.selectors.as_ref().is_none_or(|selectors| selectors.iter().any(|selector| selector.matches(record)))
    }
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

    /// Returns the bitmap of the candidates, in order.
    fn words(&self, postings: &Postings) -> Vec<Word> {
        match self {
            Self::One(term) => postings.words(*term).collect(),
            Self::All(plans) => {
                let smallest = plans.iter().min_by_key(|plan| plan.estimate(postings));
                let mut words = smallest.map(|plan| plan.words(postings)).unwrap_or_default();
                for plan in plans.iter().filter(|plan| Some(*plan) != smallest) {
                    words.iter_mut().for_each(|(position, bits)| *bits &= plan.bits(postings, *position));
                    words.retain(|(_, bits)| *bits != 0);
                }
                words
            }
            Self::Any(plans) => {
                let mut words: Vec<_> = plans.iter().flat_map(|plan| plan.words(postings)).collect();
                words.sort_unstable();
                let runs = words.chunk_by(|a, b| a.0 == b.0);
                runs.map(|run| (run[0].0, run.iter().fold(0, |sum, (_, bits)| sum | bits))).collect()
            }
        }
    }

    /// Returns one word of [`Self::words`].
    fn bits(&self, postings: &Postings, position: u32) -> u32 {
        match self {
            Self::One(term) => postings.bits(*term, position),
            Self::All(plans) => plans.iter().fold(u32::MAX, |sum, plan| sum & plan.bits(postings, position)),
            Self::Any(plans) => plans.iter().fold(0, |sum, plan| sum | plan.bits(postings, position)),
        }
    }

    /// Estimates the number of words in the plan's bitmap. It counts at most `SORTED_MAX` words for each term.
    fn estimate(&self, postings: &Postings) -> usize {
        match self {
            Self::One(term) => postings.words(*term).take(SORTED_MAX as usize).count(),
            Self::All(plans) => plans.iter().map(|plan| plan.estimate(postings)).min().unwrap_or(0),
            Self::Any(plans) => plans.iter().map(|plan| plan.estimate(postings)).sum(),
        }
    }
}

impl Derived {
    /// Updates the indices after an agent changed. `old` is `None` if it was added; `new` is `None` if it was removed.
    pub(in crate::state) fn index_agent(&mut self, old: Option<&AgentRecord>, new: Option<&AgentRecord>) {
        self.index_rollout_history(old, new);
        self.index_undescribed(old, new);
        self.index_team(old, new);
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
}
