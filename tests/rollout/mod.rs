//! Tests of rollouts with the real program, hundreds of simulated agents, and configurations that fail.

mod fleet;
mod stages;
mod webhook;

use std::time::Duration;

use ampora_simulate::Profile;
use fleet::{BAD_CONFIG, Fleet, GOOD_CONFIG};
use serde_json::json;

/// Number of agents. The first batch is a small part of them.
const AGENTS: usize = 400;
/// Size of the first batch.
const FIRST_BATCH: u64 = 10;
/// How long a test watches a stopped rollout to verify that it does not continue.
const OBSERVATION_TIME: Duration = Duration::from_secs(5);
/// How long a batch waits for an agent that does not respond. A rollout that finishes sooner cannot have waited for
/// such an agent.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_good_version_spreads_in_growing_batches_and_a_rejected_one_is_reverted() {
    let fleet = Fleet::start(AGENTS, Profile::Refusing, &[]);
    let good = fleet.create_version(GOOD_CONFIG);
    fleet.put_group(&json!({"selector": "*", "configuration": {"name": "edge"}}));
    let mut batch_sizes = Vec::new();
    fleet.until("all agents run the good version", |group| {
        if let Some(window) = group["window"]["agents"].as_u64() {
            batch_sizes.push(window);
        }
        assert!(
            group["confirmed"].as_u64()
                <= batch_sizes.last().copied().or(Some(0)).max(group["settled"].is_object().then_some(AGENTS as u64))
        );
        group["settled"] == good && group["confirmed"] == AGENTS
    });
    batch_sizes.dedup();
    // Polling may miss any of the batches, so only check that the observed sizes belong to this sequence.
    let doubling = [10, 20, 40, 80, 160, 320, 400];
    assert!(
        !batch_sizes.is_empty() && batch_sizes.is_sorted() && batch_sizes.iter().all(|size| doubling.contains(size)),
        "{batch_sizes:?}"
    );

    fleet.create_version(BAD_CONFIG);
    fleet.put_group(&json!({"configuration": {"name": "edge"}}));
    fleet.until("the version is quarantined and all agents run the previous one", |group| {
        assert!(fleet.bad_offers() <= FIRST_BATCH, "{group}");
        group["quarantined"]["version"] == 2 && group["confirmed"] == AGENTS
    });
    std::thread::sleep(OBSERVATION_TIME);
    assert!((3..=FIRST_BATCH).contains(&fleet.bad_offers()));
    let group = fleet.group();
    assert_eq!((&group["settled"], &group["confirmed"]), (&good, &json!(AGENTS)));
    let agent = &fleet.node.get("/agents?limit=1")["items"][0];
    assert_eq!(agent["config"]["why"], "quarantined", "{agent}");
    fleet.until_metric("ampora_config_quarantined", 1.0);

    let before = fleet.bad_offers();
    fleet.group_action("quarantine/lift");
    fleet.until("the version failed again", |group| {
        assert!(fleet.bad_offers() <= before + FIRST_BATCH, "{group}");
        group["quarantined"]["version"] == 2 && group["confirmed"] == AGENTS
    });
    assert!(fleet.bad_offers() >= before + 3, "should be offered again");
    let group = fleet.group_action("revert");
    assert_eq!((&group["next"], &group["settled"]), (&json!(null), &good));
    fleet.until_metric("ampora_config_quarantined", 0.0);
}

#[test]
fn a_version_that_makes_agents_unhealthy_is_reverted() {
    // An agent must stay unhealthy for some time before it counts as failed. This setting caps that time.
    let fleet = Fleet::start_configured(AGENTS, Profile::Breaking, &["rollout.confirm_timeout_seconds=10"]);
    fleet.create_version(BAD_CONFIG);
    fleet.put_group(&json!({"configuration": {"name": "edge"}, "pace": "slow-start"}));
    fleet.until("the version is quarantined and all agents run the previous one", |group| {
        assert!(fleet.bad_offers() <= FIRST_BATCH, "{group}");
        group["quarantined"]["version"] == 2 && group["confirmed"] == AGENTS
    });
    std::thread::sleep(OBSERVATION_TIME);
    assert!((3..=FIRST_BATCH).contains(&fleet.bad_offers()));
    fleet.until_metric("ampora_agents_unhealthy", 0.0);
}

#[test]
fn a_rollout_waits_for_silent_agents_and_can_be_reverted() {
    let fleet = Fleet::start_configured(AGENTS, Profile::Silent, &["rollout.confirm_timeout_seconds=1"]);
    fleet.create_version(BAD_CONFIG);
    fleet.put_group(&json!({"configuration": {"name": "edge"}, "pace": "slow-start"}));
    fleet.until("the first batch has received the version", |_| fleet.bad_offers() == FIRST_BATCH);
    std::thread::sleep(OBSERVATION_TIME);
    let group = fleet.group();
    assert_eq!(group["window"]["agents"], FIRST_BATCH, "{group}");
    assert_eq!(fleet.bad_offers(), FIRST_BATCH);
    let offers = fleet.offers();
    fleet.group_action("revert");
    fleet.until("the first batch is offered the previous version", |group| {
        fleet.offers() == offers + FIRST_BATCH && group["confirmed"] == AGENTS
    });
}

#[test]
fn a_rollout_to_all_agents_at_once_is_reverted_too() {
    let fleet = Fleet::start_configured(AGENTS, Profile::Refusing, &[]);
    fleet.create_version(BAD_CONFIG);
    fleet.put_group(&json!({"configuration": {"name": "edge"}, "pace": "all-at-once"}));
    fleet.until("the version is quarantined and all agents run the previous one", |group| {
        group["quarantined"]["version"] == 2 && group["confirmed"] == AGENTS
    });
    fleet.until_metric("ampora_config_quarantined", 1.0);
    fleet.create_version("good: 3\n");
    fleet.put_group(&json!({"configuration": {"name": "edge"}}));
    fleet.until("a corrected version replaces it", |group| {
        group["settled"]["version"] == 3 && group["confirmed"] == AGENTS
    });
    fleet.until_metric("ampora_config_quarantined", 0.0);
}

#[test]
fn a_restart_of_the_server_does_not_enlarge_the_batch() {
    let mut fleet = Fleet::start_configured(AGENTS, Profile::Silent, &["rollout.confirm_timeout_seconds=600"]);
    fleet.create_version(BAD_CONFIG);
    fleet.put_group(&json!({"configuration": {"name": "edge"}, "pace": "slow-start"}));
    fleet.until("the first batch has received the version", |_| fleet.bad_offers() == FIRST_BATCH);
    fleet.restart();
    std::thread::sleep(OBSERVATION_TIME);
    let group = fleet.group();
    assert_eq!(group["window"]["agents"], FIRST_BATCH, "{group}");
    assert_eq!(group["confirmed"], 0, "{group}");
    assert!(fleet.bad_offers() <= 2 * FIRST_BATCH, "the same ten agents receive it at most twice");
}

/// In a small group, the usual first batch of ten would cover every agent, so one agent tries the version first.
#[test]
fn the_first_batch_of_a_small_group_is_one_agent() {
    let fleet = Fleet::start_configured(6, Profile::Refusing, &[]);
    fleet.create_version(BAD_CONFIG);
    fleet.put_group(&json!({"configuration": {"name": "edge"}, "pace": "slow-start"}));
    fleet.until("one agent rejects the version", |group| group["failed"] == 1);
    std::thread::sleep(OBSERVATION_TIME);
    assert_eq!(fleet.bad_offers(), 1);
    let good = fleet.create_version("good: 3\n");
    fleet.put_group(&json!({"configuration": {"name": "edge"}}));
    fleet.until("all agents run the corrected version", |group| group["settled"] == good && group["confirmed"] == 6);
}

#[test]
fn a_group_too_small_to_reach_the_failure_limit_is_rolled_back_if_all_agents_fail() {
    let fleet = Fleet::start_configured(1, Profile::Refusing, &["rollout.confirm_timeout_seconds=1"]);
    fleet.create_version(BAD_CONFIG);
    fleet.put_group(&json!({"configuration": {"name": "edge"}, "pace": "slow-start"}));
    fleet.until("the rollout has ended", |group| group["quarantined"]["version"] == 2 && group["rollout"].is_null());
}

/// Agents that no longer exist neither delay a rollout nor count as affected.
#[test]
fn a_rollout_does_not_wait_for_disconnected_agents() {
    let fleet = Fleet::start_configured(200, Profile::Idle, &[]);
    let fleet = fleet.shrink_to(20);
    let good = fleet.create_version("good: 2\n");
    let change = json!({"configuration": {"name": "edge"}, "pace": "slow-start"});
    let dry_run = fleet.node.put("/groups/all?dry_run=true", &change).expect_success();
    assert_eq!(dry_run["would_change"]["count"], 20, "{dry_run}");
    assert_eq!(dry_run["would_change"]["disconnected"], 180, "{dry_run}");
    let began = std::time::Instant::now();
    fleet.put_group(&change);
    fleet.until("all connected agents run the version", |group| {
        group["settled"] == good && group["confirmed"] == 20 && group["disconnected"] == 180
    });
    assert!(began.elapsed() < CONFIRM_TIMEOUT, "{:?}", began.elapsed());
}
