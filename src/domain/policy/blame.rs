//! Finds the line that causes a violation, by evaluating the clause on parts of the files.

use std::mem::discriminant;

use ampora_collector::endpoints::Security;
use ampora_collector::inventory::Entry;
use ampora_collector::template::Place;
use serde_json::{Value, json};

use crate::expression::Verdict;
use crate::scope::{PolicyClause, Scope};

/// The maximum number of entries, and of settings in one, that are tried to find the line of a violation.
const SUSPECTS_MAX: usize = 256;

const UNKNOWN_ADDRESS: &str = "address unknown; write it into the component's settings, as text or as a variable of the \
    group, or have an administrator exempt the component in the policy";
const UNKNOWN_TLS: &str =
    "use of TLS unknown; state it without a reference, by https:// or in the component's tls settings";

/// The cause of a violation.
pub(crate) struct Cause {
    pub(crate) place: Place,
    /// The fact whose absence breaks the clause, with a remedy.
    pub(crate) unknown: Option<&'static str>,
}

/// Finds the first entry that breaks a clause by itself. Returns the line of the setting whose removal changes the
/// verdict, or else the line of the endpoint that breaks the clause, or else the line of the entry.
pub(crate) fn blame(test: PolicyClause<'_>, scope: &Scope<'_>, suspects: &[&Entry]) -> Option<Cause> {
    let budget = &test.expression.budget;
    let empty_verdict = scope.only(Vec::new()).evaluate(test);
    let (entry, alone) = suspects
        .iter()
        .take(SUSPECTS_MAX)
        .map(|entry| (entry, scope.only(vec![entry])))
        .take_while(|(_, alone)| budget.charge_search(alone.size()))
        .find(|(_, alone)| alone.breaks_by_itself(test, &empty_verdict))?;
    let size = alone.size();
    let can_try = || budget.charge_search(size);
    let cause = blame_endpoint(test, scope, entry, &can_try);
    let cause = cause.unwrap_or_else(|| Cause { place: entry.place.clone(), unknown: None });
    // An expression may fail without the setting that it reads.
    let with_all = discriminant(&alone.evaluate(test));
    for (place, without) in entry.without_each_setting().take(SUSPECTS_MAX) {
        if !can_try() {
            break;
        }
        if discriminant(&scope.only(vec![&without]).evaluate(test)) != with_all {
            return Some(Cause { place, ..cause });
        }
    }
    Some(cause)
}

/// Finds the endpoint that breaks a clause which the component would meet without endpoints.
fn blame_endpoint(
    test: PolicyClause<'_>,
    scope: &Scope<'_>,
    entry: &Entry,
    can_try: &dyn Fn() -> bool,
) -> Option<Cause> {
    if test.clause.reads("config") {
        return None;
    }
    let component = entry.component()?;
    let holds_with = |endpoints: Value| {
        let mut component = component.clone();
        component["endpoints"] = endpoints;
        scope.setting.evaluate_with(test.expression, test.clause, component) == Verdict::Holds
    };
    if !holds_with(json!([])) {
        return None;
    }
    let mut endpoints = component["endpoints"].as_array()?.iter().zip(entry.placed_endpoints()).take(SUSPECTS_MAX);
    let (value, (place, endpoint)) = endpoints.find(|(value, _)| can_try() && !holds_with(json!([value])))?;
    let mut secured = value.clone();
    secured["tls"] = true.into();
    secured["verified"] = true.into();
    let is_about_tls = holds_with(json!([secured]));
    let unknown = if is_about_tls && endpoint.security != Security::Unknown {
        None
    } else if endpoint.has_known_host() {
        is_about_tls.then_some(UNKNOWN_TLS)
    } else {
        Some(UNKNOWN_ADDRESS)
    };
    Some(Cause { place, unknown })
}
