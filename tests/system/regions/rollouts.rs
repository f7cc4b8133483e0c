//! Tests rollouts that one cluster starts in another region.
//!
//! The request must state how many agents it may affect and stay within the limits of the invitation. Both clusters
//! must record it in their audit logs.

use ampora_api_types::agents::SHOW_DESIRED_CONFIG;
use ampora_api_types::change_requests::Approval;
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::configurations::{CREATE_VERSION, SHOW_CONFIGURATION, UploadQuery};
use ampora_api_types::endpoint::Call;
use ampora_api_types::groups::{Part, PutGroup};
use ampora_api_types::problem::Code;
use ampora_api_types::regions::{Grant, NewInvitation};
use ampora_api_types::rollout_plans::{GateAction, NewRollout, RolloutGates};
use ampora_api_types::rollouts::{
    LIST_ROLLOUTS, PAUSE_ROLLOUT, RESUME_ROLLOUT, Rollout, RolloutListQuery, RolloutPreview, RolloutState,
    START_ROLLOUT,
};
use ampora_api_types::teams::{PUT_TEAM, PutTeam};
use ampora_base::clock::SystemClock;
use ampora_proto::capabilities::agent::ACCEPTS_REMOTE_CONFIG;
use ampora_test_kit::requests::{self, invitation, put_group, stage};
use ampora_test_kit::{Agent, Cluster, eventually, is_transient};
use ampora_time::Clock;
use ampora_time::timestamp::rfc3339;

use super::{actions_of, agents, assert_prints, assert_refused, connect, try_read};
use crate::AMPORA;

/// A rollout of `edge` to a group of `eu`.
fn plan(group: &str) -> NewRollout {
    let plan = NewRollout::new(group.to_owned(), requests::version("edge", None));
    NewRollout { region: Some("eu".to_owned()), max_affected: Some(2), ..plan }
}

/// Like [`plan`], with one stage.
fn staged(group: &str) -> NewRollout {
    NewRollout { stages: Some(vec![stage(100)]), ..plan(group) }
}

fn start(plan: &NewRollout) -> Call<Rollout, ChangeQuery, NewRollout> {
    START_ROLLOUT.call().body(plan)
}

/// Returns the rollouts of a group, newest first.
fn rollouts_of(cluster: &Cluster, group: &str) -> Vec<Rollout> {
    let query = RolloutListQuery { group: Some(group.to_owned()), ..RolloutListQuery::default() };
    cluster[1].read(&LIST_ROLLOUTS.call().query(&query)).items
}

#[test]
fn a_region_runs_a_rollout_within_its_invitation_and_finishes_it_alone() {
    // Use long intervals, because the test agents do not answer pings while the test makes other calls.
    let eu = AMPORA.cluster_of_one(&["opamp.ping_interval_seconds=3600", "opamp.heartbeat_window_seconds=3600"]);
    let mut us = AMPORA.cluster_of_one(&[]);
    let limited = NewInvitation {
        grant: Some(Grant::Rollouts),
        selector: Some("conf!=prod".to_owned()),
        max_affected: Some(2),
        ..invitation("us")
    };
    connect(&eu, "eu", &us, &limited);
    connect(&us, "us", &eu, &invitation("eu"));
    let mut connected = agents(&eu, &["dev", "dev", "later", "prod", "large", "large", "large"]);
    for group in ["dev", "prod", "large", "empty"] {
        eu[1].assign(group, "a: 1");
    }
    for agent in &mut connected[..2] {
        agent.wait_for_offers(1);
        agent.apply();
    }
    let local_rollout = rollouts_of(&eu, "dev").remove(0).id;
    // This ends the local rollout.
    eu[1].call(&put_group("dev", &PutGroup { configuration: Some(None), ..PutGroup::default() }));
    let own_hash = us[1].assign("edge", "a: 2");
    check_refusals_store_nothing(&eu, &us, &local_rollout);
    check_a_dry_run_confirms_no_guess(&eu, &us);

    let [first, repeated] = [(); 2].map(|()| {
        let send = || us[1].attempt(&start(&staged("dev")), Some("once"));
        eventually("an outcome", || Some(send()).filter(|result| !result.as_ref().is_err_and(is_transient)))
            .unwrap()
            .body
    });
    assert_eq!((first.region.as_deref(), &first.id), (Some("eu"), &repeated.id), "{first:?}");
    assert_ne!(first.to.hash, own_hash, "each cluster has its own key for hashes");
    check_a_local_pause_cannot_be_resumed_remotely(&eu, &us, &first.id);
    let actions = actions_of(&eu, &format!("{}@us", us[1].audit_of("region.send_version")[0].actor));
    assert!(actions.ends_with("rollout.pause rollout.start version.create region.accept"), "{actions}");

    check_members_without_remote_configuration_count(&eu, &us);
    check_removal_cancels_scheduled_rollouts(&eu, &us);
    us.kill(1);
    for agent in &mut connected[..2] {
        agent.wait_for_offer_of(&first.to.hash);
        agent.apply();
    }
    eu[1].until_rollout(&first.id, "both agents confirm", |rollout| rollout.counts.up_to_date == 2);
}

#[test]
fn a_region_adds_its_own_parts_and_no_conflict_confirms_a_guess() {
    let eu = AMPORA.cluster_of_one(&["opamp.ping_interval_seconds=3600", "rollout.confirm_timeout_seconds=1"]);
    let us = AMPORA.cluster_of_one(&[]);
    connect(&eu, "eu", &us, &NewInvitation { grant: Some(Grant::Rollouts), ..invitation("us") });
    let mut agent = agents(&eu, &["dev"]).remove(0);
    eu[1].create_version("dev", "a: 1");
    eu[1].create_version("local", "password: right");
    let parts = Some(vec![Part { name: "local".to_owned(), ..Part::default() }]);
    eu[1].call(&put_group("dev", &PutGroup { parts, ..requests::assigning_at_once("dev", "conf=dev") }));
    agent.wait_for_offers(1);
    agent.apply();
    let local = rollouts_of(&eu, "dev").remove(0).id;
    eu[1].until_rollout(&local, "the local rollout ends", |rollout| rollout.state == RolloutState::Succeeded);

    for guess in ["password: right", "password: wrong"] {
        us[1].create_version("edge", guess);
        let dry_run = start(&plan("dev")).query(&ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() });
        assert_eq!(us[1].call(&dry_run.returning::<RolloutPreview>()).to.parts, ["local@1"]);
    }
    us[1].create_version("edge", "a: 2");
    let commented = ChangeQuery { comment: Some("ticket 77".to_owned()), ..ChangeQuery::default() };
    assert_eq!(us[1].call(&start(&plan("dev")).query(&commented)).comment.as_deref(), Some("ticket 77"));
    agent.wait_for_offers(2);
    let shown = us[1].read(&SHOW_DESIRED_CONFIG.at([&agent.uid.to_string()]).in_region("eu"));
    assert_eq!(shown.sources, ["us.edge@1", "local@1"]);
}

/// A dry run leaves no audit record in the region, so it must not tell whether a guess of a value is right.
fn check_a_dry_run_confirms_no_guess(eu: &Cluster, us: &Cluster) {
    let variables = Some([("password".into(), "right".into())].into());
    eu[1].call(&put_group("dev", &PutGroup { variables, ..PutGroup::default() }));
    let [with_reference, with_guess] = ["a: ${ampora:password}", "a: right"].map(|text| {
        us[1].create_version("guess", text);
        let plan = NewRollout { configuration: requests::version("guess", None), ..plan("dev") };
        let dry_run = start(&plan).query(&ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() });
        us[1].call(&dry_run.returning::<RolloutPreview>()).to.hash
    });
    assert_ne!(with_reference, with_guess);
}

fn check_a_local_pause_cannot_be_resumed_remotely(eu: &Cluster, us: &Cluster, id: &str) {
    let [pause, resume] = [PAUSE_ROLLOUT, RESUME_ROLLOUT].map(|command| command.at([id]).in_region("eu"));
    assert_prints(us, &format!("rollouts pause {id} --region eu"), "paused");
    us[1].call(&resume);
    us[1].call(&pause);
    assert_eq!(eu[1].call(&pause).state, RolloutState::Paused);
    assert_refused(us[1].outcome(&resume), Code::RegionForbidden, "local operator");
    eu[1].call(&resume);
}

fn check_refusals_store_nothing(eu: &Cluster, us: &Cluster, local_rollout: &str) {
    let loose = RolloutGates { failed_percent: 6, ..RolloutGates::default() };
    for (plan, code, reason) in [
        (plan("prod"), Code::RegionForbidden, "0 of 1"),
        (plan("empty"), Code::RegionForbidden, "0 of 0"),
        (
            NewRollout { replaces: Some(local_rollout.to_owned()), ..plan("dev") },
            Code::RegionForbidden,
            "not started by",
        ),
        (NewRollout { allow_missing: true, ..plan("dev") }, Code::RegionForbidden, "components"),
        (NewRollout { skip_plan: Some("outage".to_owned()), ..plan("dev") }, Code::RegionForbidden, "cannot skip"),
        (NewRollout { on_gate: Some(GateAction::Pause), ..staged("dev") }, Code::RegionForbidden, "by itself"),
        (NewRollout { one_way: true, ..plan("dev") }, Code::RegionForbidden, "by itself"),
        (NewRollout { gates: Some(loose), ..staged("dev") }, Code::RegionForbidden, "not loosen"),
        (NewRollout { max_affected: None, ..plan("dev") }, Code::ValidationFailed, "needs max_affected"),
        (NewRollout { max_affected: Some(1), ..plan("dev") }, Code::TooManyAffected, "2 agents would change"),
        (NewRollout { region: Some("*".to_owned()), ..plan("dev") }, Code::RegionNotFound, "*"),
        (NewRollout { max_affected: Some(9), ..plan("large") }, Code::TooManyAffected, "us may change 2"),
    ] {
        assert_refused(us[1].outcome(&start(&plan)), code, reason);
    }
    assert_refused(eu[1].outcome(&PAUSE_ROLLOUT.at(["1"]).in_region("us")), Code::RegionReadOnly, "eu");
    assert_prints(us, "groups put dev --once --config edge --region eu --dry-run", "us.edge@1");
    assert_refused(try_read(eu, &SHOW_CONFIGURATION.at(["us.edge"])), Code::ConfigurationNotFound, "");
}

fn check_members_without_remote_configuration_count(eu: &Cluster, us: &Cluster) {
    let mut outside = Agent::new("prod");
    outside.labels.push(("kind".to_owned(), "extension".to_owned()));
    outside.capabilities &= !ACCEPTS_REMOTE_CONFIG;
    outside.connect(eu[1].opamp_addr);
    outside.hello();
    let mixed = PutGroup { priority: Some(9), ..requests::selecting("conf=later || kind=extension") };
    eu[1].call(&put_group("mixed", &mixed));
    eu[1].until_agent(outside.uid, "the agent is a member", |agent| agent.group.as_deref() == Some("mixed"));
    assert_refused(us[1].outcome(&start(&plan("mixed"))), Code::RegionForbidden, "1 of 2");
    eu[1].run(&["groups", "delete", "mixed", "--yes"]);
}

fn check_removal_cancels_scheduled_rollouts(eu: &Cluster, us: &Cluster) {
    eu[1].call(&put_group("later", &requests::selecting("conf=later")));
    let tomorrow = rfc3339(SystemClock.wall_time() + 86_400_000);
    let scheduled = us[1].call(&start(&NewRollout { start_at: Some(tomorrow), ..staged("later") }));
    assert_eq!(scheduled.state, RolloutState::Scheduled);
    eu[1].run(&["cluster", "regions", "remove", "us"]);
    assert_eq!(
        Vec::from_iter(rollouts_of(eu, "later").into_iter().map(|rollout| rollout.state)),
        [RolloutState::Cancelled]
    );
}

#[test]
fn a_region_refuses_a_rollout_that_needs_approval() {
    let (eu, us) = (AMPORA.cluster_of_one(&[]), AMPORA.cluster_of_one(&[]));
    connect(&eu, "eu", &us, &NewInvitation { grant: Some(Grant::Rollouts), ..invitation("us") });
    let group = PutGroup { selector: Some("*".to_owned()), approval: Some(Approval::Always), ..PutGroup::default() };
    eu[1].call(&put_group("prod", &group));
    us[1].assign("edge", "a: 2");
    assert_refused(us[1].outcome(&start(&plan("prod"))), Code::RegionForbidden, "approval");
    assert!(rollouts_of(&eu, "prod").is_empty());
}

#[test]
fn the_configuration_of_a_team_stays_in_that_team_in_another_region() {
    let (eu, us) = (AMPORA.cluster_of_one(&[]), AMPORA.cluster_of_one(&[]));
    connect(&eu, "eu", &us, &NewInvitation { grant: Some(Grant::Rollouts), ..invitation("us") });
    let (team, put_team) = (Some("pay".into()), PUT_TEAM.at(["pay"]).body(&PutTeam::default()));
    us[1].call(&put_team);
    let query = UploadQuery { allow_empty: None, comment: None, team: team.clone() };
    us[1].call(&CREATE_VERSION.at(["edge"]).query(&query).raw_body("text/yaml", "a: 2".into()));
    eu[1].call(&put_group("open", &requests::selecting("conf=open")));
    assert_refused(us[1].outcome(&start(&plan("open"))), Code::TeamNotFound, "pay");

    eu[1].call(&put_team);
    eu[1].call(&put_group("pay", &PutGroup { team: team.clone(), ..requests::selecting("*") }));
    us[1].call(&start(&plan("pay")));
    assert_eq!(eu[1].read(&SHOW_CONFIGURATION.at(["us.edge"])).team, team);
}
