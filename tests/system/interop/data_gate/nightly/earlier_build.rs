//! Takes over the collectors and the open rollout of an earlier build, by a rolling upgrade or from its backup.

use std::time::Duration;
use std::{fs, thread};

use ampora_api_types::agents::AgentState;
use ampora_api_types::rollouts::{RolloutState, StageState};

use super::trials::Trials;
use super::{GOOD, SHORT};
use crate::interop::clients::{Supervisor, SupervisorKind};
use crate::interop::data_gate::site::{GROUP, Layout, Route, Site};
use crate::{AMPORA, OLD_AMPORA};

/// Lets `take_over` replace the earlier build while the canaries wait for an operator. No collector may restart or be
/// offered anything, and the rollout must succeed afterwards.
fn check(route: Route, take_over: impl FnOnce(&mut Site)) {
    let site = Site::start_on(&OLD_AMPORA, &SupervisorKind::Stock, Layout { route, ..SHORT }, &[]);
    let mut trials = Trials::new(site, GOOD);
    let id = trials.start_rollout(&GOOD.replace("200ms", "300ms"), |_| ());
    assert_eq!(trials.until_decided(&id, "the earlier build").stages[0].state, StageState::Waiting);
    let collectors = |site: &Site| (site.processes(), Vec::from_iter(site.supervisors.iter().map(Supervisor::offers)));
    let before = collectors(&trials.site);

    trials.site.cluster.program = AMPORA.clone();
    take_over(&mut trials.site);
    let (site, node) = (&trials.site, trials.site.node());
    node.run(&["cluster", "finalize-upgrade"]);
    node.until_agents("all have returned", |agents| agents.iter().all(|it| it.state == AgentState::Connected.into()));
    site.until_flowing();
    thread::sleep(SHORT.apply_timeout + Duration::from_secs(10));
    assert_eq!(collectors(site), before);

    if node.rollout(&id).state == RolloutState::Paused {
        node.run(&["rollouts", "resume", GROUP]);
    }
    node.run(&["rollouts", "promote", GROUP, "--yes"]);
    let rollout = trials.until(&id, "the rollout has ended", |rollout| rollout.ended_at.is_some());
    assert_eq!((&rollout.state, &rollout.gate), (&RolloutState::Succeeded, &None), "{rollout:#?}");
    assert_eq!(site.processes()[..2], before.0[..2], "the canaries keep their collectors");
}

#[test]
fn a_rolling_upgrade_keeps_the_collectors_and_the_rollout() {
    check(Route::Haproxy, |site| {
        for slot in [3, 2, 1] {
            site.cluster.stop(slot);
            site.cluster.start_again(slot);
            site.cluster[slot].wait_for_three_voters();
        }
    });
}

#[test]
fn a_restore_keeps_the_collectors_and_the_rollout() {
    check(Route::OnlyNode, |site| {
        let (home, data_dir) = (site.cluster.home_of(1), site.node().data_dir());
        site.node().run(&["cluster", "backup", "save", "backup"]);
        site.cluster.stop(1);
        fs::remove_dir_all(data_dir).unwrap();
        AMPORA.run(&home, &["cluster", "backup", "restore", "--data-dir", "data", "backup"]).succeeded();
        site.cluster.start_again(1);
    });
}
