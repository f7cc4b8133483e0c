//! Evaluates filters: label selectors with additional keys that test the state of an agent.
//! See `docs/reference/selectors.md`.

use std::slice;
use std::sync::Arc;

use ampora_api_types::agents::{AgentState, Condition, ConfigCondition, ConfigState};
use ampora_api_types::flow::FlowState;
use ampora_api_types::packages::CollectorState;
use ampora_fleet::records::Role;
use ampora_fleet::selector::{Expr, ReservedKey, Selector, Term, Test};
use ampora_ids::InstanceUid;

use super::{Column, contains_ignoring_case};
use crate::index::{AgentIndex, IndexedAgent, Trigrams};

/// The maximum number of values for `text` in one filter. Each is searched for in every agent.
const TEXTS_MAX: usize = 8;

/// The value of `config_reason` that matches every agent whose field `config.outdated` is set.
const OUTDATED: &str = "outdated";

/// The value of `config_reason` that matches every agent that keeps a withdrawn revision for lack of a rollback target.
const STRANDED: &str = "stranded";

/// The value of `config_reason` that matches every agent that keeps a temporary part after its end.
const EXPIRED_PART_RUNNING: &str = "expired_part_running";

/// A filter that is evaluated only on the data that one role is allowed to read.
#[derive(Clone, Debug)]
pub struct AgentFilter {
    /// All of these must hold. Values of `text` are in lower case.
    conditions: Vec<Expr>,
    /// The trigrams of the search texts that every matching agent must contain.
    trigrams: Trigrams,
    pub(super) role: Role,
}

impl AgentFilter {
    /// Returns the filter that matches all agents.
    pub fn all(role: Role) -> Self {
        Self { conditions: Vec::new(), trigrams: Trigrams::default(), role }
    }

    /// Adds the conditions of an expression.
    ///
    /// # Errors
    /// Returns a message for the user if a reserved key is refused or compared with an impossible value, or `text` has
    /// too many values.
    pub fn and(mut self, expr: &Expr) -> Result<Self, String> {
        let mut text_count = 0;
        for term in expr.terms() {
            Column::of(&term.key).check().map_err(|rule| format!("a filter {rule}"))?;
            check_values(term)?;
            if term.key.reserved() == Some(ReservedKey::Text) {
                text_count += values(&term.test).len().max(1);
            }
        }
        if text_count > TEXTS_MAX {
            return Err(format!("a filter has at most {TEXTS_MAX} values for `text`"));
        }
        let mut expr = expr.clone();
        normalize(&mut expr);
        self.push(expr);
        Ok(self)
    }

    fn push(&mut self, expr: Expr) {
        if let Expr::Term(Term { key, test: Test::Is(text) }) = &expr
            && key.reserved() == Some(ReservedKey::Text)
        {
            self.trigrams.add(text);
        }
        match expr {
            Expr::Everyone => {}
            Expr::And(children) => children.into_iter().for_each(|child| self.push(child)),
            Expr::Term(_) | Expr::Not(_) | Expr::Or(_) => self.conditions.push(expr),
        }
    }

    /// Returns `true` if the filter has no conditions, and so matches all agents.
    pub fn is_all(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Returns the name of the group if the filter is nothing but `group=NAME`.
    pub fn only_group(&self) -> Option<&Arc<str>> {
        let [Expr::Term(Term { key, test: Test::Is(name) })] = &self.conditions[..] else { return None };
        (key.reserved() == Some(ReservedKey::Group)).then_some(name)
    }

    /// Returns `true` if the agent meets all conditions.
    pub fn matches(&self, agent: &IndexedAgent) -> bool {
        agent.trigrams.may_contain(&self.trigrams)
            && self.conditions.iter().all(|expr| expr.holds(&|term| self.evaluate(term, agent)))
    }

    /// Removes the conditions that concern only this column, and returns them.
    pub(super) fn split_off(&mut self, column: &Column) -> Self {
        let concerns_only_column = |expr: &mut Expr| expr.terms().iter().all(|term| Column::of(&term.key) == *column);
        Self {
            conditions: self.conditions.extract_if(.., concerns_only_column).collect(),
            trigrams: if *column == Column::Reserved(ReservedKey::Text) {
                std::mem::take(&mut self.trigrams)
            } else {
                Trigrams::default()
            },
            role: self.role,
        }
    }

    /// Returns, in uid order, the first `limit` agents after `after` that satisfy both the filter and `accepts`.
    ///
    /// Equality tests on labels use the fleet's search index instead of a scan.
    pub fn first(
        &self,
        index: &AgentIndex,
        after: Option<InstanceUid>,
        limit: usize,
        accepts: impl Fn(&IndexedAgent) -> bool,
    ) -> Vec<IndexedAgent> {
        let matches = |agent: &IndexedAgent| self.matches(agent) && accepts(agent);
        index.first(self.equality_selector().as_ref(), after, limit, matches).into_iter().cloned().collect()
    }

    /// Builds a selector from the filter's equality tests. It matches the unredacted record of every agent that the
    /// filter matches, and possibly others.
    fn equality_selector(&self) -> Option<Selector> {
        let equalities = self.conditions.iter().filter(|expr| {
            matches!(expr, Expr::Term(Term { key, test: Test::Is(_) | Test::In(_) }) if key.reserved().is_none())
        });
        let texts = equalities.map(Expr::to_string);
        // A redacted value does not occur in the unredacted record.
        let texts: Vec<_> = texts.filter(|text| !text.contains(ampora_redact::REPLACEMENT)).collect();
        Selector::parse(&texts.join(",")).ok()
    }

    /// Evaluates one comparison for an agent. `None` means that the result is unknown.
    fn evaluate(&self, Term { key, test }: &Term, agent: &IndexedAgent) -> Option<bool> {
        let record = agent.visible_to(self.role);
        let Some(column) = key.reserved().map(Column::Reserved) else {
            return key.value(record).map(|value| test.holds(value));
        };
        let is_negative = matches!(test, Test::IsNot(_) | Test::NotIn(_));
        // A key with several values matches `=` if one of them does, and `!=` if all of them do. A hit is a value
        // that satisfies the positive form of the test.
        let is_hit = |value: Option<&str>| test.holds(value) != is_negative;
        let has_hit = if column == Column::Reserved(ReservedKey::Text) {
            let mut buffer = InstanceUid::encode_buffer();
            let uid = &*agent.uid().hyphenated().encode_lower(&mut buffer);
            let texts = [record.description.name(), uid, record.description.agent_type()];
            texts
                .into_iter()
                .any(|text| is_hit(Some(text)) || values(test).iter().any(|part| contains_ignoring_case(text, part)))
        } else {
            let runs_expired_part =
                column == Column::Reserved(ReservedKey::ConfigReason) && agent.assignment.runs_expired_part;
            runs_expired_part && is_hit(Some(EXPIRED_PART_RUNNING))
                || is_hit(broader_value(&column, agent))
                || is_hit(column.value(agent, self.role).as_deref())
        };
        Some(has_hit != is_negative)
    }
}

/// Returns a more general value that also matches the agent in this column: for example, `connected` in addition to
/// `healthy`, or a configuration name without the version.
fn broader_value<'a>(column: &Column, agent: &'a IndexedAgent) -> Option<&'a str> {
    if *column == Column::Reserved(ReservedKey::State) {
        return Some(agent.state.as_str());
    }
    if *column == Column::Reserved(ReservedKey::ConfigReason) {
        // A stranded agent has no desired version, and so is not outdated.
        return agent.config.is_outdated().then_some(OUTDATED).or(agent.assignment.is_stranded.then_some(STRANDED));
    }
    if *column == Column::Reserved(ReservedKey::Configuration) {
        return agent.assignment.desired.as_ref().map(|version| &*version.configuration);
    }
    None
}

/// Returns the literal values of a comparison.
fn values(test: &Test) -> &[Arc<str>] {
    match test {
        Test::Exists | Test::Like(_) | Test::Version(..) => &[],
        Test::Is(value) | Test::IsNot(value) => slice::from_ref(value),
        Test::In(values) | Test::NotIn(values) => values,
    }
}

/// Rejects unknown values for `state`, `config_reason` and `flow`: `state!=helthy` would otherwise select the whole
/// fleet for a restart.
fn check_values(Term { key, test }: &Term) -> Result<(), String> {
    let allowed: Vec<&str> = match key.reserved() {
        Some(_) if matches!(test, Test::Version(..)) => {
            return Err(format!("`{key}` is not a version; the version of an agent's software is `agent_version`"));
        }
        Some(ReservedKey::State) => {
            let conditions = Condition::ALL.iter().map(|condition| condition.as_str());
            conditions.chain([AgentState::Connected.as_str()]).collect()
        }
        Some(ReservedKey::ConfigReason) => ConfigCondition::ALL
            .iter()
            .map(|config| config.as_str())
            .chain([OUTDATED, STRANDED, EXPIRED_PART_RUNNING])
            .collect(),
        Some(ReservedKey::ConfigState) => ConfigState::ALL.iter().map(|state| state.as_str()).collect(),
        Some(ReservedKey::CollectorState) => CollectorState::ALL.iter().map(|state| state.as_str()).collect(),
        Some(ReservedKey::Flow) => FlowState::ALL.iter().map(|state| state.as_str()).collect(),
        _ => return Ok(()),
    };
    if values(test).iter().all(|value| allowed.contains(&&**value)) {
        return Ok(());
    }
    let allowed = allowed.join(", ");
    Err(format!("`{key}` is one of {allowed}; for a label of this name write `reported.{key}` or `server.{key}`"))
}

/// Puts the values of `text` into lower case.
fn normalize(expr: &mut Expr) {
    let lower = |value: &mut Arc<str>| *value = value.to_lowercase().into();
    match expr {
        Expr::Term(term) if term.key.reserved() == Some(ReservedKey::Text) => match &mut term.test {
            Test::Exists | Test::Like(_) | Test::Version(..) => {}
            Test::Is(value) | Test::IsNot(value) => lower(value),
            Test::In(values) | Test::NotIn(values) => values.iter_mut().for_each(lower),
        },
        Expr::Everyone | Expr::Term(_) => {}
        Expr::Not(child) => normalize(child),
        Expr::And(children) | Expr::Or(children) => children.iter_mut().for_each(normalize),
    }
}
