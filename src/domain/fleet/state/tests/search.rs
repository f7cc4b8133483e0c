//! Tests that a search by selector finds the same agents as a full scan, for any fleet and step size.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::*;
use crate::records::{AgentRecord, FleetMeta};
use crate::rows::{Row, RowKey};

const SELECTORS: [&str; 16] = [
    "*",
    "env=a",
    "env=a,team=b",
    "env in (a,b)",
    "env in (a,b), team!=c",
    "env=a || team=b",
    "(env=a || env=b) && (team=a || team=b)",
    "!env",
    "!(env=a)",
    "env=a || !team",
    "server.env=a",
    "reported.env=a",
    "agent_type=b",
    "agent_type=b, env=c",
    "name=\"\"",
    "env=a, env=b",
];

type Labels = std::collections::BTreeMap<Arc<str>, Arc<str>>;

fn labels() -> impl Strategy<Value = Labels> {
    let key = prop::sample::select(vec!["env", "team"]).prop_map(Arc::<str>::from);
    btree_map(key, "[abc]".prop_map(Arc::<str>::from), 0..3)
}

/// Creates a fleet. Each tuple is one agent: its number, its reported labels, whether their values are scalars, and its
/// server labels.
fn fleet(agents: Vec<(u64, Labels, bool, Labels)>) -> Fleet {
    let mut log = Log::with_node();
    log.claim(0);
    let base_record = (**log.fleet.agent_record(uid(0)).unwrap()).clone();
    let mut rows = std::collections::BTreeMap::new();
    for (n, reported, scalar, server) in agents {
        let label = |(key, value): (Arc<str>, Arc<str>)| LabelFields {
            key: key.to_string().into(),
            value: value.to_string().into(),
            scalar,
        };
        let record = AgentRecord {
            uid: uid(n),
            description: Arc::new(
                DescriptionFields {
                    agent_type: reported.get("team").map(ToString::to_string).unwrap_or_default().into(),
                    labels: reported.into_iter().map(label).collect(),
                    ..web_description().unpack()
                }
                .pack(),
            ),

            session: None,
            ..base_record.with_server_labels(server.into_iter().collect())
        };
        rows.insert(RowKey::Agent(record.uid), Row::Agent(Arc::new(record)));
    }
    rows.insert(RowKey::Meta, Row::Meta(Arc::new(FleetMeta::default())));
    Fleet::load(rows.into_iter()).unwrap()
}

fn search_all(fleet: &Fleet, selector: &Selector, scan_limit: usize) -> Vec<InstanceUid> {
    let search = fleet.search(Some(selector));
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let step = search.step(after, scan_limit);
        assert!(step.agents.len() <= scan_limit);
        found.extend(step.agents.iter().map(|record| record.uid));
        match step.next {
            Some(next) => {
                assert!(after.is_none_or(|after| after < next), "each step advances");
                after = Some(next);
            }
            None => return found,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_search_finds_the_same_agents_as_a_full_scan(
        agents in vec((0..40_u64, labels(), prop::bool::weighted(0.8), labels()), 0..40),
        scan_limit in 1..12_usize,
    ) {
        let fleet = fleet(agents);
        for text in SELECTORS {
            let selector = selector(text);
            let scanned: Vec<InstanceUid> = fleet
                .agents(None)
                .filter(|record| selector.matches(record))
                .map(|record| record.uid)
                .collect();
            prop_assert_eq!(search_all(&fleet, &selector, scan_limit), scanned, "{}", text);
        }
    }
}

#[test]
fn only_equality_comparisons_use_the_index() {
    let fleet = Fleet::default();
    let is_indexed = |text: &str| fleet.search(Some(&selector(text))).is_indexed();
    assert!(is_indexed("env=a, !legacy, team =~ x*"));
    assert!(is_indexed("env in (a,b) || agent_version=1"));
    assert!(!is_indexed("env!=a"));
    assert!(!is_indexed("env=a || legacy"));
    assert!(!is_indexed("reported.env=a"));
    assert!(!fleet.search(None).is_indexed());
}

#[test]
fn a_rare_agent_is_found_without_examining_the_others() {
    let agents = (0..500).map(|n| {
        let env = if n == 400 { "rare" } else { "common" };
        let labels = Labels::from([(Arc::from("env"), Arc::from(env))]);
        (n, labels, true, Labels::new())
    });
    let fleet = fleet(agents.collect());
    let rare = selector("env=rare");
    let step = fleet.search(Some(&rare)).step(None, 2);
    assert_eq!(step.agents.len(), 1);
    assert_eq!(step.next, None);
}

#[test]
fn a_search_ends_after_the_highest_uid() {
    let fleet = fleet(Vec::new());
    let env_a = selector("env=a");
    let step = fleet.search(Some(&env_a)).step(Some(InstanceUid::max()), 9);
    assert!(step.agents.is_empty() && step.next.is_none());
}

#[test]
fn agents_that_are_alike_share_their_parts_even_across_entries() {
    let mut log = Log::with_node();
    for number in [1, 2] {
        log.claim(number);
        log.apply_batch(vec![report(number, AgentUpdate { sent_hash: Some(ConfigHash([1; 32])), ..env_update("a") })]);
    }
    let [one, two] = [1, 2].map(|number| log.fleet.agent(uid(number)).unwrap());
    assert!(Arc::ptr_eq(&one.profile, &two.profile) && Arc::ptr_eq(&one.config, &two.config));
    assert!(Arc::ptr_eq(&one.description.shape, &two.description.shape));
}
