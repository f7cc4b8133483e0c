//! Puts the effect of a change into words.
//!
//! A node sends these sentences, and clients only show them. They follow from the other fields of an [`Effect`] alone,
//! so they reveal nothing more, and can be added to an effect that was stored.

use std::collections::BTreeMap;
use std::fmt::Display;

use ampora_text::pluralize;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::changes::{Effect, EndedRollout, MovedAgents, StartedRollout};
use crate::rollouts::{RolloutPlan, RolloutState};

/// One fact about the effect of a change, without a capital letter or a final stop.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Sentence {
    pub kind: SentenceKind,
    /// The fact as it holds if the change is made.
    pub text: String,
    /// The same fact with "would", for a change that is only previewed.
    pub conditional: String,
}

named_enum! {
    /// The subject of a sentence.
    SentenceKind {
        /// No connected agent gets another configuration.
        Unchanged = "unchanged",
        /// A version has failed in another group.
        FailedElsewhere = "failed_elsewhere",
        Changed = "changed",
        /// Connected agents lose their assignment, and keep what they run.
        Unmanaged = "unmanaged",
        /// Agents get another configuration when they reconnect.
        Offline = "offline",
        /// A group takes agents that had none.
        Joined = "joined",
        /// Agents leave a group.
        Moved = "moved",
        RolloutEnds = "rollout_ends",
        RolloutStarts = "rollout_starts",
        Destination = "destination",
        DeletedCollectors = "deleted_collectors",
    }
}

impl Effect {
    /// Returns the effect with the sentences that follow from its other fields.
    #[must_use]
    pub fn with_sentences(self) -> Self {
        let [facts, conditionals] = [Mood::Indicative, Mood::Conditional].map(|mood| facts(&self, mood));
        let sentence = |((kind, text), (_, conditional))| Sentence { kind, text, conditional };
        Self { sentences: facts.into_iter().zip(conditionals).map(sentence).collect(), ..self }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mood {
    Indicative,
    Conditional,
}

impl Mood {
    /// Conjugates a regular verb whose subject is singular.
    fn verb(self, infinitive: &str) -> String {
        match self {
            Self::Indicative => format!("{infinitive}s"),
            Self::Conditional => format!("would {infinitive}"),
        }
    }
}

type Facts = Vec<(SentenceKind, String)>;

fn facts(effect: &Effect, mood: Mood) -> Facts {
    let mut facts: Facts =
        effect.failures.iter().map(|failure| (SentenceKind::FailedElsewhere, failure.to_string())).collect();
    facts.extend(agent_facts(effect, mood));
    if group_left_by_unmanaged(effect).is_none() {
        facts.extend(move_facts(&effect.moved, mood));
    }
    facts.extend(effect.ends.iter().map(|ended| (SentenceKind::RolloutEnds, end_text(ended, mood))));
    facts.extend(effect.starts.iter().map(|started| (SentenceKind::RolloutStarts, start_text(started, mood))));
    for (verb, places) in [("start", &effect.destinations.added), ("stop", &effect.destinations.removed)] {
        if !places.is_empty() {
            let text = format!("data {} going to {}", mood.verb(verb), enumerated(places));
            facts.push((SentenceKind::Destination, text));
        }
    }
    if !effect.deleted_collectors.is_empty() {
        let collectors = enumerated(&effect.deleted_collectors);
        let text = format!("the bridge of the Kubernetes operator {} {collectors}", mood.verb("delete"));
        facts.push((SentenceKind::DeletedCollectors, text));
    }
    facts
}

/// Returns the group that the unmanaged agents leave, if they end up in none and no other agent moves.
fn group_left_by_unmanaged(effect: &Effect) -> Option<&str> {
    match &effect.moved[..] {
        [MovedAgents { from, to: None, agents }] if *agents == effect.unmanaged => from.as_deref(),
        _ => None,
    }
}

fn agent_facts(effect: &Effect, mood: Mood) -> Facts {
    let Effect { changed, at_once, offline, unmanaged, .. } = *effect;
    let will = if mood == Mood::Conditional { "would" } else { "will" };
    let (kind, subject) = match changed {
        0 => (SentenceKind::Unchanged, "no connected agent".to_owned()),
        _ => (SentenceKind::Changed, agents(changed)),
    };
    let pace = match at_once {
        0 => String::new(),
        _ if at_once == changed => " at once".to_owned(),
        // The first stage may open at once too, but its agents are not counted.
        _ => format!(", {} of them without waiting for a stage", number(at_once)),
    };
    let mut facts = vec![(kind, format!("{subject} {will} get another configuration{pace}"))];
    if unmanaged > 0 {
        let they_run = pluralize(unmanaged, "it runs", "they run");
        let them = pluralize(unmanaged, "it", "them");
        let cause = group_left_by_unmanaged(effect).map(|from| format!(", because no group takes {them} from {from}"));
        let agents = agents(unmanaged);
        let cause = cause.unwrap_or_default();
        let text = format!("{agents} {will} become unmanaged and keep what {they_run}{cause}");
        facts.push((SentenceKind::Unmanaged, text));
    }
    if offline > 0 {
        let are = pluralize(offline, "is", "are");
        let they_return = pluralize(offline, "it returns", "they return");
        let text = format!("{} {are} offline and {will} get another configuration when {they_return}", agents(offline));
        facts.push((SentenceKind::Offline, text));
    }
    facts
}

/// Returns one fact for each group that takes agents, and one for each group whose agents are left without a group.
fn move_facts(moved: &[MovedAgents], mood: Mood) -> Facts {
    let mut gains = BTreeMap::<&str, (SentenceKind, Vec<String>)>::new();
    let mut losses = Vec::new();
    for MovedAgents { from, to, agents: count } in moved {
        if let Some(to) = to {
            let (kind, sources) = gains.entry(to).or_insert((SentenceKind::Joined, Vec::new()));
            let count = if sources.is_empty() { agents(*count) } else { number(*count) };
            if let Some(from) = from {
                *kind = SentenceKind::Moved;
                sources.push(format!("{count} from {from}"));
            } else {
                sources.push(format!("{count} without a group"));
            }
        } else if let Some(from) = from {
            let text = format!("{from} {} {} without a group", mood.verb("leave"), agents(*count));
            losses.push((SentenceKind::Moved, text));
        }
    }
    let takes = mood.verb("take");
    let gains = gains.into_iter().map(|(to, (kind, sources))| (kind, format!("{to} {takes} {}", enumerated(&sources))));
    gains.chain(losses).collect()
}

fn end_text(EndedRollout { rollout, started_by, group, state }: &EndedRollout, mood: Mood) -> String {
    let outcome = if *state == RolloutState::RollingBack {
        format!("{} back", mood.verb("roll"))
    } else {
        format!("{} as {}", mood.verb("end"), state.as_str().replace('_', " "))
    };
    format!("the open rollout of {group} (id {rollout}), started by {started_by}, {outcome}")
}

fn start_text(started: &StartedRollout, mood: Mood) -> String {
    let StartedRollout { group, plan, to, renewed_secrets, starts_at, plan_of } = started;
    let secrets = match &renewed_secrets[..] {
        _ if to.revision_number.is_some() => String::new(),
        [] => String::new(),
        [secret] => format!(" with a new value of {secret}"),
        secrets => format!(" with new values of {}", enumerated(secrets)),
    };
    let manner = match plan {
        RolloutPlan::SlowStart => "by slow start".to_owned(),
        RolloutPlan::AllAtOnce => "all at once".to_owned(),
        RolloutPlan::Staged => "in stages".to_owned(),
        RolloutPlan::Other(name) => format!("by {name}"),
    };
    let origin = plan_of.as_ref().map(|_| ", with the plan of the open rollout from its first stage");
    let time = starts_at.as_ref().map_or("now".to_owned(), |time| format!("at {time}"));
    let rolls = mood.verb("roll");
    let origin = origin.unwrap_or_default();
    let summary = to.revision_summary.as_ref().map(|summary| format!(" ({summary})")).unwrap_or_default();
    format!("{group} {rolls} out {}{summary}{secrets} {manner}{origin}, starting {time}", to.short_name())
}

/// Writes a number of agents with its noun.
pub fn agents(count: usize) -> String {
    format!("{} {}", number(count), pluralize(count, "agent", "agents"))
}

/// Writes a number in groups of three digits.
pub fn number(count: usize) -> String {
    if count < 1000 { count.to_string() } else { format!("{} {:03}", number(count / 1000), count % 1000) }
}

/// Joins items as in a sentence, such as `a, b and c`.
pub fn enumerated(items: &[impl Display]) -> String {
    let mut items: Vec<_> = items.iter().map(ToString::to_string).collect();
    let last = items.pop().unwrap_or_default();
    if items.is_empty() { last } else { format!("{} and {last}", items.join(", ")) }
}
