//! Tests of rollouts with the real program, hundreds of simulated agents, and configurations that fail.

mod changes;
mod data_gate;
mod fleet;
mod notifications;
mod parts;
mod reports;
mod shares;
mod stages;
mod telemetry;

use std::time::Duration;

use ampora_api_types::agents::ConfigCondition;
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::groups::{Group, PlanPreset, PutGroup, RETRY_GROUP, ROLL_BACK_GROUP};
use ampora_simulate::Profile;
use ampora_test_kit::requests::{assigning, put_group};
use fleet::{BAD_CONFIG, Fleet, GOOD_CONFIG};

/// Number of agents. The first stage is a small part of them.
const AGENTS: usize = 400;
/// Size of the first stage.
const FIRST_STAGE: u64 = 3;
/// How long a test watches a stopped rollout to verify that it does not continue.
const OBSERVATION_TIME: Duration = Duration::from_secs(5);

/// Returns the number of the group's blocked version.
fn blocked_version(group: &Group) -> Option<u32> {
    group.blocked.as_ref().map(|blocked| blocked.version)
}

/// Returns the number of agents that the open rollout has reached.
fn reached_size(group: &Group) -> Option<u64> {
    group.slow_start.as_ref().map(|progress| progress.agents.into())
}

#[test]
fn a_good_version_spreads_in_growing_stages_and_a_rejected_one_is_rolled_back() {
    let fleet = Fleet::start(AGENTS, Profile::Refusing, &[]);
    let good = fleet.create_version(GOOD_CONFIG);
    fleet.node.call(&put_group("all", &PutGroup { selector: Some("*".to_owned()), ..assigning("edge", None) }));
    let mut reached_sizes = Vec::new();
    fleet.until("all agents run the good version", |group| {
        reached_sizes.extend(reached_size(group));
        let reached = if group.settled.is_some() { AGENTS as u64 } else { reached_sizes.last().copied().unwrap_or(0) };
        assert!(group.up_to_date as u64 <= reached, "{group:?}");
        group.settled.as_ref() == Some(&good) && group.up_to_date == AGENTS
    });
    reached_sizes.dedup();
    // Polling may miss any of the stages, so only check that the observed sizes belong to this sequence.
    let planned = [3, 40, 200, 400];
    assert!(
        !reached_sizes.is_empty()
            && reached_sizes.is_sorted()
            && reached_sizes.iter().all(|size| planned.contains(size)),
        "{reached_sizes:?}"
    );

    fleet.create_version(BAD_CONFIG);
    fleet.assign(None);
    fleet.until("the version is blocked and all agents run the previous one", |group| {
        assert!(fleet.bad_offers() <= FIRST_STAGE, "{group:?}");
        blocked_version(group) == Some(2) && group.up_to_date == AGENTS
    });
    std::thread::sleep(OBSERVATION_TIME);
    assert_eq!(fleet.bad_offers(), FIRST_STAGE);
    let group = fleet.group();
    assert_eq!((group.settled.as_ref(), group.up_to_date), (Some(&good), AGENTS));
    let agent = &fleet.node.agents()[0];
    assert_eq!(agent.config.reason, ConfigCondition::RevisionBlocked.into(), "{agent:?}");
    fleet.until_metric("ampora_groups_blocked", 1.0);

    let before = fleet.bad_offers();
    fleet.node.call(&RETRY_GROUP.at(["all"]));
    fleet.until("the version failed again", |group| {
        assert!(fleet.bad_offers() <= before + FIRST_STAGE, "{group:?}");
        blocked_version(group) == Some(2) && group.up_to_date == AGENTS
    });
    assert!(fleet.bad_offers() >= before + 3, "should be offered again");
    let group = fleet.node.call(&ROLL_BACK_GROUP.at(["all"]));
    assert_eq!((group.next, group.settled), (None, Some(good)));
    fleet.until_metric("ampora_groups_blocked", 0.0);
}

#[test]
fn a_version_that_makes_agents_unhealthy_is_rolled_back() {
    // An agent must stay unhealthy for some time before it counts as failed. This setting caps that time.
    let fleet = Fleet::start_configured(AGENTS, Profile::Breaking, &["rollout.confirm_timeout_seconds=10"]);
    fleet.create_version(BAD_CONFIG);
    fleet.assign(Some(PlanPreset::SlowStart));
    fleet.until("the version is blocked and all agents run the previous one", |group| {
        assert!(fleet.bad_offers() <= FIRST_STAGE, "{group:?}");
        blocked_version(group) == Some(2) && group.up_to_date == AGENTS
    });
    std::thread::sleep(OBSERVATION_TIME);
    assert_eq!(fleet.bad_offers(), FIRST_STAGE);
    fleet.until_metric("ampora_agents_unhealthy", 0.0);
}

#[test]
fn a_rollout_waits_for_silent_agents_and_can_be_rolled_back() {
    let fleet = Fleet::start_configured(AGENTS, Profile::Silent, &["rollout.confirm_timeout_seconds=1"]);
    fleet.create_version(BAD_CONFIG);
    fleet.assign(Some(PlanPreset::SlowStart));
    fleet.until("the first stage has received the version", |_| fleet.bad_offers() == FIRST_STAGE);
    std::thread::sleep(OBSERVATION_TIME);
    let group = fleet.group();
    assert_eq!(reached_size(&group), Some(FIRST_STAGE), "{group:?}");
    assert_eq!(fleet.bad_offers(), FIRST_STAGE);
    let offers = fleet.offers();
    fleet.node.call(&ROLL_BACK_GROUP.at(["all"]));
    fleet.until("the first stage is offered the previous version", |group| {
        fleet.offers() == offers + FIRST_STAGE && group.up_to_date == AGENTS
    });
}

#[test]
fn a_restart_of_the_server_does_not_enlarge_the_stage() {
    let mut fleet = Fleet::start_configured(AGENTS, Profile::Silent, &["rollout.confirm_timeout_seconds=600"]);
    fleet.create_version(BAD_CONFIG);
    fleet.assign(Some(PlanPreset::SlowStart));
    fleet.until("the first stage has received the version", |_| fleet.bad_offers() == FIRST_STAGE);
    fleet.restart();
    std::thread::sleep(OBSERVATION_TIME);
    let group = fleet.group();
    assert_eq!(reached_size(&group), Some(FIRST_STAGE), "{group:?}");
    assert_eq!(group.up_to_date, 0, "{group:?}");
    assert!(fleet.bad_offers() <= 2 * FIRST_STAGE, "the same agents receive it at most twice");
}

/// Agents that no longer exist neither delay a rollout nor count as affected.
#[test]
fn a_rollout_does_not_wait_for_disconnected_agents() {
    // A stage that waited for such an agent would wait for a day, which is far longer than this test does.
    let fleet = Fleet::start_configured(200, Profile::Idle, &["rollout.confirm_timeout_seconds=86400"]);
    let fleet = fleet.shrink_to(20);
    let good = fleet.create_version("good: 2\n");
    let change = put_group("all", &assigning("edge", Some(PlanPreset::SlowStart)));
    let dry_run = change.clone().query(&ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() });
    let effect = fleet.node.call(&dry_run).effect.unwrap();
    assert_eq!((effect.changed, effect.offline), (20, 180));
    fleet.node.call(&change);
    fleet.until("all connected agents run the version", |group| {
        group.settled.as_ref() == Some(&good) && group.up_to_date == 20 && group.disconnected == 180
    });
}
