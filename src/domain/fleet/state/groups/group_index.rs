//! Finds the group of an agent without evaluating every selector.
//!
//! A group is indexed by the label values that its selector requires. For example, `env=prod, service in (a, b)` has
//! the keys `(env, service)` and is indexed under the values `(prod, a)` and `(prod, b)`. An agent is looked up once
//! for each combination of keys; a typical fleet has only a few combinations. The index only yields candidates, whose
//! selectors are then evaluated. Selectors without an equality are indexed under the empty list of keys, so they are
//! candidates for every agent. The group of a team also requires the label of that team.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use immutable_chunkmap::map::Map;

use crate::records::{AgentRecord, Group, Membership, TEAM_LABEL};
use crate::selector::{self, Expr, Key, Selector, Test};
use crate::state::CHUNK;
use crate::state::tables::postings::label_hash;

/// The maximum number of index buckets per group. Conditions that would lead to more are not indexed.
const BUCKETS_MAX: usize = 64;

/// The order of precedence: highest priority first, then groups with conditions, then the smallest name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::state) struct Rank {
    priority: Reverse<i32>,
    selects_everyone: bool,
    name: Arc<str>,
}

/// The groups in one bucket, in the order of precedence.
type Candidates = Arc<BTreeMap<Rank, Arc<Group>>>;

/// The label values that an agent needs in order to match. It must have all of them.
type RequiredValues<'a> = BTreeMap<&'a Key, &'a str>;

/// An index of groups, first by the label keys that their selectors compare, then by the hash of the required values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::state) struct GroupIndex(Map<Vec<Key>, Map<u32, Candidates, CHUNK>, CHUNK>);

impl GroupIndex {
    pub(in crate::state) fn insert(&mut self, group: &Arc<Group>) {
        self.change_buckets(group, |candidates, rank| candidates.insert(rank, Arc::clone(group)));
    }

    pub(in crate::state) fn remove(&mut self, group: &Group) {
        self.change_buckets(group, |candidates, rank| candidates.remove(&rank));
    }

    /// Returns the matching group that takes precedence.
    pub(in crate::state) fn find(&self, agent: &AgentRecord) -> Option<&Arc<Group>> {
        let matching =
            self.candidates(agent).filter_map(|candidates| candidates.iter().find(|(_, group)| group.selects(agent)));
        matching.min_by_key(|(rank, _)| *rank).map(|(_, group)| group)
    }

    /// The groups whose selectors may match the agent.
    pub(in crate::state) fn candidates<'a>(&'a self, agent: &AgentRecord) -> impl Iterator<Item = &'a Candidates> {
        (&self.0).into_iter().filter_map(|(keys, by_values)| {
            let mut values = keys.iter().map(|key| selector::value(key, agent).flatten());
            by_values.get(&values.try_fold(0, |sum, value| Some(add_to_hash(sum, value?)))?)
        })
    }

    /// Changes each bucket of a group. Empty buckets are removed, so that equal groups give equal indices.
    fn change_buckets(
        &mut self,
        group: &Group,
        change: impl Fn(&mut BTreeMap<Rank, Arc<Group>>, Rank) -> Option<Arc<Group>>,
    ) {
        let rank = rank(group);
        let team_key = Key::Server(TEAM_LABEL.into());
        for mut required in alternatives(group.selector.expr()) {
            required.extend(group.team.as_deref().map(|team| (&team_key, team)));
            let keys: Vec<Key> = required.keys().copied().cloned().collect();
            let values_hash = required.into_values().fold(0, add_to_hash);
            let mut by_values = self.0.remove_cow(&keys).unwrap_or_default();
            let mut candidates = by_values.remove_cow(&values_hash).unwrap_or_default();
            change(Arc::make_mut(&mut candidates), rank.clone());
            if !candidates.is_empty() {
                by_values.insert_cow(values_hash, candidates);
            }
            if by_values.len() > 0 {
                self.0.insert_cow(keys, by_values);
            }
        }
    }
}

impl Group {
    /// Returns `true` unless it is certain that this group takes no agent that `other` selects, now or in future.
    pub fn may_take_from(&self, other: &Self) -> bool {
        let shares_a_team = [(self, other), (other, self)].iter().any(|(one, other)| other.admits(one.team.as_ref()));
        self.precedes(other) && shares_a_team && self.selector.may_overlap(&other.selector)
    }

    /// Returns `true` if an agent that both groups select belongs to this one.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        rank(self) < rank(other)
    }

    /// Returns `true` unless it is certain that this group selects no agent of `other`, now or in future.
    pub(crate) fn may_overlap(&self, other: &Membership) -> bool {
        (self.admits(other.team.as_ref()) || other.admits(self.team.as_ref()))
            && self.selector.may_overlap(&other.selector)
    }
}

impl Selector {
    /// Returns `true` unless it is certain that no agent matches both selectors.
    pub fn may_overlap(&self, other: &Self) -> bool {
        !excludes(self.expr(), other.expr()) && !excludes(other.expr(), self.expr())
    }
}

/// Returns `true` if the values that `one` requires are enough to make `other` false.
fn excludes(one: &Expr, other: &Expr) -> bool {
    alternatives(one)
        .iter()
        .all(|required| other.fails(&|term| required.get(&term.key).map(|value| term.test.holds(Some(value)))))
}

fn rank(group: &Group) -> Rank {
    Rank {
        priority: Reverse(group.priority),
        selects_everyone: group.selector.is_everyone(),
        name: Arc::clone(&group.name),
    }
}

fn add_to_hash(sum: u32, value: &str) -> u32 {
    let no_key = "";
    sum.rotate_left(5) ^ label_hash(no_key, value)
}

/// Returns at most [`BUCKETS_MAX`] sets of values. An agent that matches has all values of at least one set.
fn alternatives(expr: &Expr) -> Vec<RequiredValues<'_>> {
    let unconstrained = || vec![RequiredValues::new()];
    let value_sets = match expr {
        Expr::Everyone | Expr::Not(_) => unconstrained(),
        Expr::Term(term) => {
            let values = match &term.test {
                Test::Is(value) => std::slice::from_ref(value),
                Test::In(values) => values,
                Test::Exists | Test::IsNot(_) | Test::NotIn(_) | Test::Like(_) | Test::Version(..) => {
                    return unconstrained();
                }
            };
            values.iter().map(|value| RequiredValues::from([(&term.key, &**value)])).collect()
        }
        Expr::Or(children) => children.iter().flat_map(alternatives).collect(),
        Expr::And(children) => children.iter().map(alternatives).fold(unconstrained(), combine),
    };
    if value_sets.len() > BUCKETS_MAX { unconstrained() } else { value_sets }
}

/// Combines each set on the left with each on the right, or returns only `left` if there would be too many.
fn combine<'a>(left: Vec<RequiredValues<'a>>, right: Vec<RequiredValues<'a>>) -> Vec<RequiredValues<'a>> {
    if left.len() * right.len() > BUCKETS_MAX {
        return left;
    }
    let pairs = left.iter().flat_map(|one| right.iter().map(move |other| one.iter().chain(other)));
    pairs.map(|both| both.map(|(key, value)| (*key, *value)).collect()).collect()
}
