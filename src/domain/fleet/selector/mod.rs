//! Selectors: expressions that select agents for groups and dispatches.
//!
//! Selectors are parsed by the API and evaluated in `apply`. The syntax tree and its evaluation must not change
//! within a feature level.

mod ast;
mod eval;
mod parse;
mod reserved;
mod version;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use ast::{
    DEPTH_MAX, EncodedNode, Expr, Field, InvalidTree, Key, PATTERN_BYTES_MAX, TERMS_MAX, Term, Test, VALUES_MAX,
};
pub(crate) use eval::value;
pub use parse::{SOURCE_BYTES_MAX, SelectorError};
pub use reserved::ReservedKey;
use serde::{Deserialize, Serialize};
pub use version::Relation;

use crate::records::{AgentRecord, Labels};

#[cfg(test)]
mod tests;

/// A parsed selector and its source text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selector {
    /// The source text.
    pub source: Arc<str>,
    /// The parsed expression.
    expr: Expr,
}

impl Selector {
    /// The maximum number of [sets](Self::possible_sets).
    pub const SETS_MAX: usize = 512;

    /// Returns every subset of these selectors that may be exactly the ones that some agent matches; `None` if there
    /// are more than [`Self::SETS_MAX`] such subsets.
    pub fn possible_sets<'a>(selectors: impl IntoIterator<Item = &'a Self>) -> Option<Vec<Vec<&'a Self>>> {
        let selectors: BTreeMap<_, _> = selectors.into_iter().map(|selector| (&selector.source, selector)).collect();
        let mut sets = vec![Vec::new()];
        for selector in selectors.into_values() {
            let possible = sets.iter().filter(|set| set.iter().all(|other: &&Self| other.may_overlap(selector)));
            let added: Vec<_> = possible.map(|set| [&set[..], &[selector]].concat()).collect();
            sets.extend(added);
            (sets.len() <= Self::SETS_MAX).then_some(())?;
        }
        Some(sets)
    }

    /// Parses a selector.
    ///
    /// Comparisons are `key`, `a=b`, `a!=b`, `a in (x, y)`, `a notin (x, y)`, `a =~ glob*` and, for versions, `a<1.2`
    /// with `<`, `<=`, `>` or `>=`. They are combined with `&&` or `,`, `||`, `!` and parentheses, as in
    /// `env in (prod,staging), !legacy, team=core`. `*` selects all agents.
    /// A quoted key always refers to the label with exactly that name.
    ///
    /// # Errors
    /// If the text is not a selector. The error contains the byte offset and the reason.
    pub fn parse(text: &str) -> Result<Self, SelectorError> {
        Ok(Self { source: text.into(), expr: parse::parse(text)? })
    }

    /// Returns the selector `*`.
    pub fn everyone() -> Self {
        Self { source: "*".into(), expr: Expr::Everyone }
    }

    /// Returns `true` if the selector matches an agent. Agents without a description never match, as their labels are
    /// unknown.
    pub fn matches(&self, agent: &AgentRecord) -> bool {
        agent.is_described() && eval::matches(&self.expr, agent)
    }

    /// Returns `true` if the selector has no conditions: it is `*` or equivalent to it.
    pub fn is_everyone(&self) -> bool {
        eval::is_everyone(&self.expr)
    }

    /// Returns `true` if these server labels alone do not decide whether an agent matches, so that its reported
    /// description matters.
    pub fn depends_on_reports(&self, server_labels: &[(Arc<str>, Arc<str>)]) -> bool {
        eval::evaluate_with_server_labels(&self.expr, server_labels).is_none()
    }

    /// Returns `true` if the selector matches every agent with these server labels, whatever it reports.
    pub fn matches_by_server_labels(&self, server_labels: &[(Arc<str>, Arc<str>)]) -> bool {
        eval::evaluate_with_server_labels(&self.expr, server_labels) == Some(true)
    }

    /// Returns `true` if the selector can match an agent with these server labels.
    pub(crate) fn may_match(&self, server_labels: &Labels) -> bool {
        eval::evaluate_with_server_labels(&self.expr, server_labels) != Some(false)
    }

    /// Returns `true` if changing the server labels from `old` to `new` can make some agent start matching
    /// (if `wanted`) or stop matching (otherwise). It may also return `true` if no such agent can exist.
    pub(crate) fn may_become(&self, wanted: bool, old: &Labels, new: &Labels) -> bool {
        eval::may_become(&self.expr, wanted, old, new)
    }

    /// The syntax tree. When printed, it is the selector in canonical form.
    pub fn expr(&self) -> &Expr {
        &self.expr
    }
}
