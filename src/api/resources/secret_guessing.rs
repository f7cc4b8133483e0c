//! Prevents callers with the viewer role from guessing redacted values. Selectors are matched against unredacted
//! records, so the set of matching agents could reveal secrets.
//!
//! A glob such as `url=~'*:a*'` would reveal a password character by character, even though the
//! name of the label is harmless.

use ampora_changes::names::parse_selector;
use ampora_raft::fleet::Fleet;
use ampora_raft::records::{AgentRecord, Role};
use ampora_raft::selector::{Expr, Field, Key, Term, Test};
use ampora_view::redact;

use crate::http::problem::{Code, Problem};
use crate::resources::agents::authorize_selector;

/// The number of records that are checked before the task yields to the runtime.
const RECORDS_PER_YIELD: usize = 64;

/// Checks that a caller may use a selector. `pointer` is the selector's location in the request.
///
/// # Errors
///
/// Returns 403 if a viewer names a sensitive label, or matches a pattern against a key whose value
/// is redacted for any agent. Returns 422 if a viewer's selector is invalid.
pub(crate) async fn authorize(fleet: &Fleet, selector: Option<&str>, role: Role, pointer: &str) -> Result<(), Problem> {
    authorize_selector(selector, role)?;
    let Some(text) = selector.filter(|_| role == Role::Viewer) else {
        return Ok(());
    };
    let selector = parse_selector(text, pointer)?;
    let keys = pattern_keys(selector.expr());
    if keys.is_empty() {
        return Ok(());
    }
    let mut after = None;
    loop {
        let records: Vec<_> = fleet.agents(after).take(RECORDS_PER_YIELD).collect();
        let Some(last) = records.last() else {
            return Ok(());
        };
        if records.iter().any(|record| keys.iter().any(|key| is_redacted(record, key))) {
            let detail = "matching a pattern against redacted values requires the operator role";
            return Err(Problem::at(Code::Forbidden, pointer, detail));
        }
        after = Some(last.uid);
        tokio::task::yield_now().await;
    }
}

/// Returns the keys that an expression compares with `=~`.
fn pattern_keys(expr: &Expr) -> Vec<&Key> {
    match expr {
        Expr::Term(Term { key, test: Test::Like(_) }) => vec![key],
        Expr::Everyone | Expr::Term(_) => Vec::new(),
        Expr::Not(child) => pattern_keys(child),
        Expr::And(children) | Expr::Or(children) => children.iter().flat_map(pattern_keys).collect(),
    }
}

/// Returns whether the value of `key` is redacted when a viewer reads this agent.
fn is_redacted(record: &AgentRecord, key: &Key) -> bool {
    let description = &record.description;
    match key {
        Key::Field(Field::Name) => redact::hides_part_of(&description.name),
        Key::Field(Field::AgentType) => redact::hides_part_of(&description.agent_type),
        Key::Field(Field::AgentVersion) => redact::hides_part_of(&description.agent_version),
        Key::Label(name) | Key::Reported(name) | Key::Server(name) => {
            let reported = description.labels.iter().map(|label| (&label.key, &label.value));
            let server_labels = record.server_labels.iter().map(|(key, value)| (key, value));
            reported.chain(server_labels).any(|(key, value)| key == name && redact::labelled(key, value) != *value)
        }
    }
}
