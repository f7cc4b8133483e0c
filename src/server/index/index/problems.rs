//! Aggregates agents that have the same problem and maintains a ranking of the problems, so that a summary does not
//! have to scan all agents.

use std::cmp::Reverse;
use std::sync::Arc;

use ampora_api_types::agents::{Condition, ConfigCondition};
use ampora_fleet::selector::{Key, PATTERN_BYTES_MAX, Term, Test};
use ampora_fleet::state::{keys_in, pairs_in};
use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use immutable_chunkmap::map::Map;
use immutable_chunkmap::set::Set;

use super::{AgentIndex, IndexedAgent, LEAF_SIZE};

/// The maximum number of agent groups listed for a problem.
const GROUPS_MAX: usize = 10;

/// A problem of an agent. An agent is counted only for the first kind that applies, and for the last two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// The group's version, or the rollback target, failed on the agent.
    ConfigFailed,
    /// The agent reports bad health.
    Unhealthy,
    /// The agent has a session but has stopped sending messages.
    Silent,
    /// The agent no longer runs the pipelines of the version that it confirmed.
    Diverged,
    /// The agent has a desired version but accepts no remote configuration.
    NoCapability,
    /// The agent keeps what it runs until an operator starts a rollout.
    Held,
    /// The agent keeps what it runs, because the files of its group cannot be made for it.
    CannotRender,
    /// The agent keeps a withdrawn release for lack of a rollback target.
    Stranded,
    /// The agent keeps a temporary part that has ended, because it can be offered nothing.
    EndedPart,
}

impl ProblemKind {
    /// Returns `true` if the agent itself reports the problem. Problems of the other kinds are warnings.
    pub fn is_error(self) -> bool {
        matches!(self, Self::ConfigFailed | Self::Unhealthy)
    }
}

/// A problem and the agents that have it.
#[derive(Debug, PartialEq, Eq)]
pub struct SharedProblem {
    /// The kind of the problem.
    pub kind: ProblemKind,
    /// The redacted message of the agent that has had the problem longest.
    pub message: Option<Arc<str>>,
    /// The wall time at which the first of the agents got the problem.
    pub since: WallTime,
    /// The number of agents that have the problem.
    pub agents: usize,
    /// The names of the groups to which these agents belong: the first `GROUPS_MAX` in sorted order.
    pub groups: Vec<Arc<str>>,
    /// A filter that matches all of these agents, and possibly others with a similar message.
    pub filter: String,
}

/// Identifies a problem. Agents with the same cause are counted together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cause {
    kind: ProblemKind,
    /// The error message, generalized by [`message_pattern`].
    pattern: Option<Arc<str>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Problems {
    /// The agents of each cause, ordered by the time at which their problem began.
    agents_by_cause: Set<(Cause, WallTime, InstanceUid), LEAF_SIZE>,
    agent_counts: Map<Cause, usize, LEAF_SIZE>,
    /// The number of agents of each cause in each group.
    groups: Map<(Cause, Arc<str>), usize, LEAF_SIZE>,
    /// The causes in descending order of `(is_error, number of agents)`.
    ranking: Set<(Reverse<(bool, usize)>, Cause), LEAF_SIZE>,
}

impl Problems {
    /// Adds an agent if `delta` is 1, and removes it if `delta` is -1.
    pub(super) fn update(&mut self, agent: &IndexedAgent, delta: isize) {
        let further = [
            agent.assignment.is_stranded.then_some(ProblemKind::Stranded),
            agent.assignment.keeps_ended_part.then_some(ProblemKind::EndedPart),
        ];
        let further = further.into_iter().flatten().filter(|_| agent.condition != Condition::Disconnected);
        let further = further.map(|kind| (Cause { kind, pattern: None }, agent.record.last_change));
        for (cause, since) in Cause::of(agent).into_iter().chain(further) {
            self.count(agent, cause, since, delta);
        }
    }

    fn count(&mut self, agent: &IndexedAgent, cause: Cause, since: WallTime, delta: isize) {
        let rank = |size| (Reverse((cause.kind.is_error(), size)), cause.clone());
        let size = adjust_count(&mut self.agent_counts, cause.clone(), delta);
        self.ranking.remove_cow(&rank(size.saturating_add_signed(-delta)));
        if size > 0 {
            self.ranking.insert_cow(rank(size));
        }
        if let Some(group) = &agent.assignment.group {
            adjust_count(&mut self.groups, (cause.clone(), Arc::clone(group)), delta);
        }
        let entry = (cause, since, agent.uid);
        if delta > 0 {
            self.agents_by_cause.insert_cow(entry);
        } else {
            self.agents_by_cause.remove_cow(&entry);
        }
    }

    pub(super) fn ranked(&self, index: &AgentIndex) -> impl Iterator<Item = SharedProblem> {
        (&self.ranking).into_iter().filter_map(move |(Reverse((_, agents)), cause)| {
            let mut agents_by_age =
                keys_in(&self.agents_by_cause, (cause.clone(), WallTime::ZERO, InstanceUid::nil())..);
            let (_, since, first) = agents_by_age.next()?;
            let groups = pairs_in(&self.groups, (cause.clone(), Arc::<str>::from(""))..);
            let groups =
                groups.map_while(|((group_cause, group), _)| (group_cause == cause).then(|| Arc::clone(group)));
            let message = index.agent(*first)?.error();
            Some(SharedProblem {
                kind: cause.kind,
                message: message.filter(|_| cause.kind.is_error()).cloned(),
                since: *since,
                agents: *agents,
                groups: groups.take(GROUPS_MAX).collect(),
                filter: cause.filter(),
            })
        })
    }
}

/// Adds `delta` to a count and returns the result. A count that reaches 0 is removed.
pub(super) fn adjust_count<K: Ord + Clone>(counts: &mut Map<K, usize, LEAF_SIZE>, key: K, delta: isize) -> usize {
    let count = counts.get(&key).unwrap_or(&0).saturating_add_signed(delta);
    match count {
        0 => counts.remove_cow(&key),
        _ => counts.insert_cow(key, count),
    };
    count
}

impl Cause {
    /// Returns an agent's problem and the wall time at which it began, estimated from the agent's record.
    fn of(agent: &IndexedAgent) -> Option<(Self, WallTime)> {
        let record = &agent.record;
        let (kind, since) = match (agent.condition, agent.config) {
            (Condition::Disconnected, _) => return None,
            (_, ConfigCondition::Failed) => (ProblemKind::ConfigFailed, record.last_change),
            (Condition::Unhealthy, _) => (ProblemKind::Unhealthy, record.health.as_ref()?.since),
            (Condition::Stale, _) => (ProblemKind::Silent, agent.silent_since?),
            (_, ConfigCondition::Diverged) => (ProblemKind::Diverged, record.last_change),
            (_, ConfigCondition::NoCapability) => (ProblemKind::NoCapability, record.last_change),
            (_, ConfigCondition::Held) => (ProblemKind::Held, record.last_change),
            (_, ConfigCondition::CannotRender) => (ProblemKind::CannotRender, record.last_change),
            (_, _) => return None,
        };
        let message = agent.error().filter(|_| kind.is_error());
        let pattern = message.map(|message| message_pattern(message).into());
        Some((Self { kind, pattern }, since))
    }

    /// Returns a filter that matches the agents with this cause.
    fn filter(&self) -> String {
        let conditions = match self.kind {
            ProblemKind::ConfigFailed => "config=failed, state!=disconnected",
            ProblemKind::Unhealthy => "state=unhealthy, config!=failed",
            ProblemKind::Silent => "state=stale, config!=failed",
            ProblemKind::Diverged => "config=diverged, state in (healthy, unknown)",
            ProblemKind::NoCapability => "config=no_capability, state in (healthy, unknown)",
            ProblemKind::Held => "config=held, state in (healthy, unknown)",
            ProblemKind::CannotRender => "config=cannot_render, state in (healthy, unknown)",
            ProblemKind::Stranded => "config=stranded, state!=disconnected",
            ProblemKind::EndedPart => "config=ended_part, state!=disconnected",
        };
        match &self.pattern {
            Some(pattern) => format!("{conditions}, {}", pattern_term(pattern)),
            None if self.kind.is_error() => format!("{conditions}, !error"),
            None => conditions.to_owned(),
        }
    }
}

/// Returns a filter for the agents whose error differs from `message` at most in numbers, uids, addresses and times.
pub fn error_filter(message: &str) -> String {
    pattern_term(&message_pattern(message)).to_string()
}

fn pattern_term(pattern: &str) -> Term {
    let test = if pattern.contains('*') { Test::Like(shorten(pattern).into()) } else { Test::Is(pattern.into()) };
    Term { key: Key::named("error"), test }
}

/// Replaces each word that contains a digit with `*`. This removes numbers, uids, addresses and times.
fn message_pattern(message: &str) -> String {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !".:-_".contains(letter);
    let mut pattern = String::new();
    for piece in message.split_inclusive(is_separator) {
        let (word, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        let has_digit = word.bytes().any(|byte| byte.is_ascii_digit());
        pattern.extend([if has_digit { "*" } else { word }, separator]);
    }
    pattern
}

/// Replaces the middle of a pattern with `*` if it is too long for a filter.
fn shorten(pattern: &str) -> String {
    if pattern.len() <= PATTERN_BYTES_MAX {
        return pattern.to_owned();
    }
    let half = PATTERN_BYTES_MAX / 2 - 1;
    let head = &pattern[..pattern.floor_char_boundary(half)];
    let tail = &pattern[pattern.ceil_char_boundary(pattern.len() - half)..];
    format!("{head}*{tail}")
}
