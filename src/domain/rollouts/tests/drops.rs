//! A declared drop is judged on the sum of the group.

use ampora_fleet::proposal::Change;
use ampora_fleet::records::ExpectedDrop;
use ampora_test_pipelines::Edit as Edited;

use super::data_gate::{ROLLED_BACK, SUCCEEDED, status};
use super::reverts::versions;
use super::traffic::{Demand, Pattern};
use super::*;

const FLOODING_HOSTS: usize = 2;

const HOSTS: usize = 12;

/// Rolls out a filter that removes nine tenths of the logs of the flooding hosts, and is declared to drop 30 %. The
/// flooding hosts are the canaries. Each of the others sends 1 200 items a minute.
fn cut(hosts: usize, flood_per_minute: u64, plan: Option<StagedPlan>) -> World {
    let mut world = World::new();
    world.has_collectors = true;
    world.traffic.pattern = Pattern::ByDemand { percent: 100 };
    world.join(FLOODING_HOSTS, Kind::Supervisor, "env=prod,canary=yes");
    world.join(hosts - FLOODING_HOSTS, Kind::Supervisor, "env=prod");
    for index in 0..hosts {
        let is_flooding = index < FLOODING_HOSTS;
        let items_per_minute = if is_flooding { flood_per_minute } else { 1_200 };
        world.collector(index).demand = Demand { items_per_minute, escapes_filter: !is_flooding, ..Demand::default() };
    }
    world.settle(put("prod").selector("env=prod").flow().version(1));
    world.run(600);
    world.traffic.edits.insert(2, Edited::Filter);
    let expected_drop = Some(ExpectedDrop { logs: 30, ..ExpectedDrop::default() });
    world.change(Change { expected_drop, ..Edit::from(put("prod").version(2).start(plan)).into() }).unwrap();
    world.finish();
    world.run(600);
    world
}

#[test]
fn a_cut_of_a_third_may_remove_nearly_everything_on_the_flooding_hosts_even_if_they_go_first() {
    for plan in [None, Some(canaries_first(0))] {
        let world = cut(HOSTS, 3_000, plan);
        assert_eq!(status(&world), SUCCEEDED);
        assert!((0..HOSTS).all(|index| versions(&world, index) == [2]));
    }
}

#[test]
fn the_same_filter_is_blocked_if_the_flooding_hosts_have_most_of_the_data() {
    let world = cut(HOSTS, 60_000, Some(canaries_first(0)));
    assert_eq!((status(&world), world.running(1)), (ROLLED_BACK, HOSTS));
}

#[test]
fn the_agents_outside_the_sample_count_toward_the_sum() {
    assert_eq!(status(&cut(200, 120_000, Some(canaries_first(0)))), SUCCEEDED);
    assert_eq!(status(&cut(200, 1_200_000, Some(canaries_first(0)))), ROLLED_BACK);
}
