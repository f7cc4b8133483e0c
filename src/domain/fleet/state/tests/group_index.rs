//! Tests that the group index finds the same group as evaluating every selector would, while it evaluates fewer
//! selectors.

use std::cmp::Reverse;

use proptest::prelude::*;

use super::*;

fn any_selector() -> impl Strategy<Value = String> {
    let term = r"(env|team|server\.env|reported\.env|name)(=a|=b|!=a|=web-1| in \(a,b,c,d,e\)| =~ a\*|)";
    term.prop_recursive(3, 12, 2, |inner| {
        prop_oneof![
            3 => (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("({a}, {b})")),
            2 => (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("({a} || {b})")),
            1 => inner.prop_map(|a| format!("!({a})")),
        ]
    })
}

proptest! {
    #[test]
    fn the_index_agrees_with_the_selectors(
        groups in prop::collection::vec(("[p-u]", 0..3, any_selector()), 1..12),
        env in "[abz]",
        server_labels in prop::collection::vec(("env|team", "[ab]"), 0..3),
    ) {
        let mut log = Log::with_node();
        log.add_agent(1, &env);
        let labels = server_labels.into_iter().map(|(key, value)| (key.into(), value.into()));
        log.apply(Edit::SetLabels(SetLabels { agent: uid(1), labels: labels.collect() }).into());
        for (name, priority, text) in groups {
            log.put_group(&name, priority, &text, Assign::Keep);
            let agent = log.fleet.agent(uid(1)).unwrap();
            let matching = log.fleet.groups(None).filter(|group| group.selector.matches(agent));
            let expected = matching.min_by_key(|group| Reverse(group.priority)).cloned();
            prop_assert_eq!(log.fleet.desired(agent).group, expected);
        }
    }
}

#[test]
fn the_index_narrows_800_groups_down_to_one_candidate() {
    let mut log = Log::with_node();
    for n in 0..800 {
        let text = format!("name=web-1, env in (s{n}, t{n}), !legacy");
        log.put_group(&format!("g{n}"), 0, &text, Assign::Keep);
    }
    log.add_agent(1, "t799");
    let agent = log.fleet.agent(uid(1)).unwrap();
    let candidates = log.fleet.derived.groups.candidates(agent);
    let names: Vec<_> = candidates.flat_map(|groups| groups.values().map(|group| &*group.name)).collect();
    assert_eq!(names, ["g799"]);
}
