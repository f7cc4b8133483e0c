//! Tests of the sums of groups and destinations.

use super::*;
use crate::{
    Kind, Reading, Track,
    testing::{encoded_bytes, healthy, reading, second},
};

/// Returns the minute of an agent that accepts 600 items and has one exporter for each destination.
fn agent(destinations: impl IntoIterator<Item = String>, failed: u64) -> Delta {
    let mut sample = healthy(0, 60, 600);
    sample.readings.truncate(1);
    sample.readings.extend(destinations.into_iter().enumerate().map(|(n, destination)| Reading {
        destination: Some(destination.into()),
        ..reading(Kind::Exporter, &format!("out/{n}"), 600 - failed, failed)
    }));
    Track::new(second(0)).record(&sample, second(60)).unwrap()
}

#[test]
fn merged_sums_equal_the_sums_of_all_agents() {
    let agents = [("eu", ["a", "a"], 0), ("eu", ["a", "b"], 300), ("us", ["b", "c"], 0)];
    let (mut all, mut merged) = (Sums::default(), Sums::default());
    for (group, destinations, failed) in agents {
        let (delta, mut node) = (agent(destinations.map(String::from), failed), Sums::default());
        all.add(Some(&group.into()), &delta);
        node.add(Some(&group.into()), &delta);
        encoded_bytes(&node);
        merged.merge(&node);
    }
    assert_eq!(all, merged);
    let eu = &all.groups()[&Some("eu".into())];
    assert_eq!((eu.reporting, eu.losing, eu.signals.logs.rates.accepted, eu.signals.traces.agents), (2, 1, 20.0, 0));
    let Sum { rates, agents, losing, .. } = eu.destinations["a"].logs;
    assert_eq!((rates.sent, rates.failed, agents, losing), (25.0, 5.0, 2, 1));
    assert_eq!((all.destinations()["b"].logs.rates.sent, all.total().logs.rates.accepted), (15.0, 30.0));
}

#[test]
fn destinations_beyond_the_limits_count_together() {
    let mut sums = Sums::default();
    for n in 0..20 {
        sums.add(Some(&"eu".into()), &agent((0..50).map(|host| format!("{n}-{host}")), 0));
        assert!(sums.destinations().len() <= (n + 1) * MAX_DESTINATIONS_PER_AGENT + 1);
    }
    assert!(sums.destinations().len() <= MAX_DESTINATIONS + 1 && sums.destinations().contains_key(OTHER_DESTINATIONS));
    assert_eq!(sums.destinations().values().map(|sum| sum.logs.rates.sent).sum::<f64>(), 20.0 * 50.0 * 10.0);
}

#[test]
fn the_destinations_of_one_node_take_no_name_from_those_of_another() {
    let [mut flooded, mut quiet] = [(); 2].map(|()| Sums::default());
    (0..20).for_each(|n| flooded.add(Some(&"eu".into()), &agent((0..50).map(|host| format!("{n}-{host}")), 0)));
    quiet.add(Some(&"us".into()), &agent(["backend".to_owned()], 0));
    flooded.merge(&quiet);
    assert!(flooded.of_groups(|_| true).destinations().contains_key("backend"));
}

#[test]
fn agents_without_a_group_are_summed_apart_from_every_name() {
    let mut sums = Sums::default();
    sums.add(None, &agent(["a".to_owned()], 0));
    sums.add(Some(&"".into()), &agent(["b".to_owned()], 0));
    let ungrouped = sums.of_groups(|group| group.is_none());
    assert!(ungrouped.destinations().contains_key("a") && !ungrouped.destinations().contains_key("b"));
}
