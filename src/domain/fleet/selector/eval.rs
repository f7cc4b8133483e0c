//! Evaluates selectors. The rules must not change, because all nodes must select the same agents.
//!
//! Recursion is bounded by the depth of the tree. An absent key matches `!=`, `notin` and `!`.
//!
//! If an agent's description was truncated to fit into its record, a missing label may have been dropped. A comparison
//! of that label has an unknown result, and an expression that depends on that result does not match.

use std::sync::Arc;

use super::ast::{Expr, Field, Key, Term, Test};
use crate::records::{AgentRecord, Labels, TEAM_LABEL, value_in};

impl Expr {
    /// Returns `true` if the expression holds. `term_result` returns the result of a comparison, or `None` if it is
    /// unknown.
    pub fn holds(&self, term_result: &impl Fn(&Term) -> Option<bool>) -> bool {
        evaluate(self, term_result) == Some(true)
    }

    /// Returns `true` if the expression is false, whatever the unknown results of `term_result` are.
    pub(crate) fn fails(&self, term_result: &impl Fn(&Term) -> Option<bool>) -> bool {
        evaluate(self, term_result) == Some(false)
    }
}

impl Test {
    /// Returns `true` if the condition holds for a value, or for its absence.
    pub fn holds(&self, value: Option<&str>) -> bool {
        holds(self, value)
    }
}

impl Key {
    /// The agent's value for this key: `Some(None)` if it is absent, `None` if truncation may have dropped it.
    pub fn value<'a>(&self, agent: &'a AgentRecord) -> Option<Option<&'a str>> {
        value(self, agent)
    }
}

impl AgentRecord {
    /// The value of a label, in the same form as [`Key::value`]. A server label takes precedence over a reported one.
    pub fn label(&self, key: &str) -> Option<Option<&str>> {
        match server_label(key, self) {
            None if key == TEAM_LABEL => Some(None),
            None => reported_label(key, self),
            found => Some(found),
        }
    }
}

pub(super) fn matches(expr: &Expr, agent: &AgentRecord) -> bool {
    evaluate(expr, &|term| evaluate_term(term, agent)) == Some(true)
}

/// Returns `true` if the expression holds for every agent, regardless of its comparisons.
pub(super) fn is_everyone(expr: &Expr) -> bool {
    evaluate(expr, &|_| None) == Some(true)
}

/// Returns whether the expression matches an agent with these server labels, or `None` if that depends on what the
/// agent reports.
pub(super) fn evaluate_with_server_labels(expr: &Expr, server_labels: &Labels) -> Option<bool> {
    evaluate(expr, &|term| evaluate_term_with(term, server_labels))
}

/// Returns `false` if it is certain that changing the server labels from `old` to `new` cannot change the
/// result of the expression to `wanted`, whatever the agent reports.
pub(super) fn may_become(expr: &Expr, wanted: bool, old: &Labels, new: &Labels) -> bool {
    let old_result = evaluate_with_server_labels(expr, old);
    let new_result = evaluate_with_server_labels(expr, new);
    let reads_changed_label = || match expr {
        Expr::Term(Term { key: Key::Label(key) | Key::Server(key), .. }) => value_in(old, key) != value_in(new, key),
        Expr::Everyone | Expr::Term(_) => false,
        Expr::Not(child) => may_become(child, !wanted, old, new),
        Expr::And(children) | Expr::Or(children) => children.iter().any(|child| may_become(child, wanted, old, new)),
    };
    old_result != Some(wanted) && new_result != Some(!wanted) && reads_changed_label()
}

fn evaluate_term_with(term: &Term, server_labels: &Labels) -> Option<bool> {
    let value = |key| value_in(server_labels, key);
    match &term.key {
        Key::Server(key) => Some(holds(&term.test, value(key))),
        Key::Label(key) if **key == *TEAM_LABEL => Some(holds(&term.test, value(key))),
        Key::Label(key) => value(key).map(|value| holds(&term.test, Some(value))),
        Key::Field(_) | Key::Reported(_) => None,
    }
}

/// Evaluates an expression. `None` means unknown.
fn evaluate(expr: &Expr, term_result: &impl Fn(&Term) -> Option<bool>) -> Option<bool> {
    match expr {
        Expr::Everyone => Some(true),
        Expr::Term(term) => term_result(term),
        Expr::Not(child) => evaluate(child, term_result).map(|result| !result),
        Expr::And(children) => conjunction(children.iter().map(|child| evaluate(child, term_result))),
        Expr::Or(children) => {
            // `a || b` equals `!(!a && !b)`.
            let negated = conjunction(children.iter().map(|child| Some(!evaluate(child, term_result)?)));
            negated.map(|result| !result)
        }
    }
}

/// The conjunction of three-valued results: false if any is false, otherwise unknown if any is unknown.
fn conjunction(operands: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut result = Some(true);
    for operand in operands {
        match operand {
            Some(false) => return operand,
            Some(true) => {}
            None => result = None,
        }
    }
    result
}

fn evaluate_term(term: &Term, agent: &AgentRecord) -> Option<bool> {
    value(&term.key, agent).map(|value| holds(&term.test, value))
}

fn holds(test: &Test, value: Option<&str>) -> bool {
    match test {
        Test::Exists => value.is_some(),
        Test::Is(expected) => value == Some(&**expected),
        Test::IsNot(expected) => value != Some(&**expected),
        Test::In(expected) => value.is_some_and(|value| expected.iter().any(|item| **item == *value)),
        Test::NotIn(expected) => value.is_none_or(|value| expected.iter().all(|item| **item != *value)),
        Test::Like(pattern) => value.is_some_and(|value| matches_glob(pattern, value)),
        Test::Version(relation, bound) => value.is_some_and(|value| relation.holds(value, bound)),
    }
}

/// The agent's value for a key: `Some(None)` if it is absent, `None` if it is unknown.
pub(crate) fn value<'a>(key: &Key, agent: &'a AgentRecord) -> Option<Option<&'a str>> {
    match key {
        Key::Field(field) => {
            let text = match field {
                Field::Name => agent.description.name(),
                Field::AgentType => agent.description.agent_type(),
                Field::AgentVersion => agent.description.agent_version(),
            };
            // Empty fields count as absent.
            Some(Some(text).filter(|text| !text.is_empty()))
        }
        Key::Label(key) => agent.label(key),
        Key::Reported(key) => reported_label(key, agent),
        Key::Server(key) => Some(server_label(key, agent)),
    }
}

fn server_label<'a>(key: &str, agent: &'a AgentRecord) -> Option<&'a str> {
    let found = agent.profile.server_labels.iter().find(|(name, _)| **name == *key);
    found.map(|(_, value)| &**value)
}

/// Returns a reported label in the same form as [`value`]. Arrays and maps count as absent.
fn reported_label<'a>(key: &str, agent: &'a AgentRecord) -> Option<Option<&'a str>> {
    match agent.description.label(key) {
        Some(label) if label.scalar => Some(Some(label.value)),
        Some(label) if !label.is_cut() => Some(None),
        Some(_) | None if agent.description.is_truncated() => None,
        Some(_) | None => Some(None),
    }
}

/// Matches a glob pattern: `*` matches any text, `?` one character.
///
/// It backtracks only to the last `*`, so the number of steps is at most the product of the two lengths.
fn matches_glob(pattern: &Arc<str>, text: &str) -> bool {
    let mut pattern = pattern.chars();
    let mut text = text.chars();
    let mut last_star = None;
    loop {
        let expected = pattern.clone().next();
        let mut rest = text.clone();
        let character = rest.next();
        match (expected, character) {
            (Some('*'), _) => {
                pattern.next();
                last_star = Some((pattern.clone(), text.clone()));
            }
            (Some(expected), Some(character)) if expected == '?' || expected == character => {
                pattern.next();
                text = rest;
            }
            (None, None) => return true,
            (_, _) => {
                let Some((after_star, mut retry_text)) = last_star else {
                    return false;
                };
                if retry_text.next().is_none() {
                    return false;
                }
                pattern = after_star.clone();
                text = retry_text.clone();
                last_star = Some((after_star, retry_text));
            }
        }
    }
}
