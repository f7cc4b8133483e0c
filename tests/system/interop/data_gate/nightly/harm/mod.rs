//! Measures at the backend what a bad revision costs with default settings, if nobody intervenes.
//!
//! The tests mostly wait, so all can run at once. With `--nocapture`, they print their losses.

mod hosts;
mod records;

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use ampora_api_types::rollouts::{Gate, RolloutState};
use ampora_test_kit::Stopwatch;

use self::hosts::{DEAD_END, FIRST, Hosts, revision_of};
use self::records::Routing;
use crate::interop::clients::Supervisor;
use crate::interop::data_gate::site::GROUP;

/// The time after which a collector with the second revision is killed, which is after the success of the rollout.
const LIFETIME: Duration = Duration::from_secs(150);

/// Rolls out a wrong endpoint, and asserts that the data gate blocks it.
fn check_wrong_endpoint(name: &str, gateways: usize, routing: Routing) {
    let hosts = Hosts::start(gateways, routing);
    let offers_before: Vec<_> = hosts.supervisors.iter().map(Supervisor::offers).collect();
    let id = hosts.roll_out(&FIRST.replace("${env:BACKEND}", DEAD_END));
    let rollout = hosts.until_state(&id, &RolloutState::RolledBack, || ());
    hosts.assert_loss_has_ended(name, 40);
    assert_eq!((&rollout.gate, hosts.revisions()), (&Some(Gate::Data), vec![1; gateways]), "{rollout:#?}");
    assert!(hosts.node.group(GROUP).blocked.is_some());
    let offers = hosts.supervisors.iter().zip(offers_before).map(|(supervisor, before)| supervisor.offers() - before);
    let offers: Vec<_> = offers.collect();
    assert!(offers.contains(&0), "no gateway was spared: {offers:?}");
    assert!(offers.iter().all(|count| *count <= 4), "a gateway was restarted too often: {offers:?}");
}

#[test]
fn the_only_canary_of_two_gateways_goes_back_from_a_wrong_endpoint() {
    check_wrong_endpoint("two gateways, wrong endpoint", 2, Routing::Fixed);
}

/// A gateway is idle after each restart, so the loss shows only when another one restarts. Each wait for an idle
/// gateway takes three minutes, and there are three.
#[test]
fn a_wrong_endpoint_is_blocked_although_the_senders_leave_each_gateway_that_restarts() {
    check_wrong_endpoint("three gateways with long connections, wrong endpoint", 3, Routing::Balanced);
}

/// One harmed agent blocks nothing in a group of four.
#[test]
fn the_zone_that_cannot_reach_the_new_endpoint_goes_back_and_the_others_keep_it() {
    let hosts = Hosts::start(4, Routing::Fixed);
    let id = hosts.roll_out(&FIRST.replace("${env:BACKEND}", "${env:NEW_BACKEND}"));
    let rollout = hosts.until_state(&id, &RolloutState::PartlyReverted, || ());
    hosts.assert_loss_has_ended("one zone of four cannot reach the endpoint", 20);
    assert_eq!((rollout.counts.failed, hosts.revisions()), (1, vec![1, 2, 2, 2]), "{rollout:#?}");
}

#[test]
fn collectors_that_keep_exiting_after_the_success_roll_their_revision_back() {
    let hosts = Hosts::start(2, Routing::Fixed);
    let id = hosts.roll_out(FIRST);
    let mut ages = BTreeMap::new();
    let kill_old_collectors = || {
        let flawed = hosts.supervisors.iter().filter(|supervisor| revision_of(supervisor) == 2);
        for pid in flawed.filter_map(Supervisor::collector) {
            if ages.entry(pid).or_insert_with(Stopwatch::now).elapsed() >= LIFETIME {
                Command::new("sh").args(["-c", &format!("kill -KILL {pid}")]).status().unwrap();
            }
        }
    };
    let rollout = hosts.until_state(&id, &RolloutState::RolledBack, kill_old_collectors);
    hosts.assert_loss_has_ended("two hosts, each collector is killed after 150 s", 20);
    assert_eq!((&rollout.gate, hosts.revisions()), (&Some(Gate::Unhealthy), vec![1, 1]), "{rollout:#?}");
    assert!(hosts.node.group(GROUP).blocked.is_some());
}
