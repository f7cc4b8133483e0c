//! Gives the filters of incidents and dispatches their present keys and values.

use std::slice;
use std::sync::Arc;

use ampora_fleet::records::{Dispatch, Selection, Target};
use ampora_fleet::selector::{Expr, Key, Selector, Term, Test};

/// The values of the key `config` that have a new name.
const RENAMED_CONFIG_VALUES: &[(&str, &str)] = &[
    ("drifted", "outdated"),
    ("ended_part", "expired_part_running"),
    ("no_capability", "remote_config_unsupported"),
    ("quarantined", "revision_blocked"),
];

/// The values of the key `flow` that have a new name.
const RENAMED_FLOW_VALUES: &[(&str, &str)] = &[("no_telemetry", "not_reporting")];

/// With only these values, the key `collector` stood for `collector_state`. Otherwise it was a label.
const COLLECTOR_STATES: [&str; 7] = ["waiting", "downloading", "stored", "starting", "running", "failed", "unmanaged"];

pub(super) fn update_dispatch(dispatch: &mut Dispatch) {
    if let Target::Bulk(bulk) = &mut dispatch.target
        && let Selection::Filter { text, .. } = &mut bulk.selection
    {
        *text = present_filter(text);
    }
}

/// Returns a filter that selects the same agents. It is in canonical form, unless nothing had to be renamed.
pub(super) fn present_filter(filter: &str) -> Arc<str> {
    let Ok(selector) = Selector::parse(filter) else { return filter.into() };
    let mut expr = selector.expr().clone();
    update_expr(&mut expr);
    if expr == *selector.expr() { filter.into() } else { expr.to_string().into() }
}

fn update_expr(expr: &mut Expr) {
    match expr {
        Expr::Everyone => {}
        Expr::Term(term) => update_term(term),
        Expr::Not(child) => update_expr(child),
        Expr::And(children) | Expr::Or(children) => children.iter_mut().for_each(update_expr),
    }
}

fn update_term(Term { key, test }: &mut Term) {
    let values: &mut [Arc<str>] = match test {
        Test::Exists | Test::Like(_) | Test::Version(..) => &mut [],
        Test::Is(value) | Test::IsNot(value) => slice::from_mut(value),
        Test::In(values) | Test::NotIn(values) => values.as_mut_slice(),
    };
    let are_collector_states = !values.is_empty() && values.iter().all(|value| COLLECTOR_STATES.contains(&&**value));
    if *key == Key::named("config") {
        *key = Key::named("config_reason");
        rename_values(values, RENAMED_CONFIG_VALUES);
    } else if *key == Key::named("flow") {
        rename_values(values, RENAMED_FLOW_VALUES);
    } else if *key == Key::named("collector") && are_collector_states {
        *key = Key::named("collector_state");
    }
}

fn rename_values(values: &mut [Arc<str>], renamed: &[(&str, &str)]) {
    for value in values {
        if let Some((_, present)) = renamed.iter().find(|(old, _)| **old == **value) {
            *value = Arc::from(*present);
        }
    }
}
