//! Tests of the requests and output of `ampora groups`.

use ampora_api_types::changes::{Effect, EndedRollout};
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{PlanPreset, SlowStartStage};
use ampora_api_types::packages::PackageVersion;
use ampora_api_types::rollouts::RolloutState;
use ampora_time::WallTime;
use clap::Parser;
use insta::assert_snapshot;
use serde_json::{Value, json};

use super::put::is_unchanged;
use super::*;
use crate::client::testing::{A_MINUTE_AGO, rendered};

#[derive(Parser)]
struct TestCli {
    #[command(subcommand)]
    command: GroupsCommand,
}

/// Parses the options of `groups put` and returns the request body.
fn parse(options: &[&str]) -> Result<Value, String> {
    let options = [&["groups", "put", "g"], options].concat();
    let cli = TestCli::try_parse_from(options).map_err(|error| error.to_string())?;
    let GroupsCommand::Put(mut args) = cli.command else {
        panic!("expected `groups put`");
    };
    args.request_body().map(|body| json!(body)).map_err(|error| error.to_string())
}

const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now: WallTime::ZERO };

#[test]
fn body_contains_only_the_given_options() {
    assert_eq!(parse(&["--selector", "*"]), Ok(json!({"selector": "*"})));
    assert_eq!(
        parse(&["--priority", "-3", "--config", "edge@2", "--plan", "all-at-once"]),
        Ok(json!({
            "priority": -3, "configuration": {"name": "edge", "version": 2}, "plan": "all-at-once",
        }))
    );
    assert_eq!(parse(&["--config", "edge"]), Ok(json!({"configuration": {"name": "edge"}})));
    assert_eq!(parse(&["--unset", "config"]), Ok(json!({"configuration": null})));
    assert_eq!(parse(&["--unset", "plan"]), Ok(json!({"plan": null})));
    assert_eq!(
        parse(&["--observe", "flow", "--address", "a", "--address", "b:4317", "--expect-drop", "logs=90,traces=100"]),
        Ok(json!({"flow": "on", "addresses": ["a", "b:4317"], "expected_drop": {"traces": 100, "logs": 90}}))
    );
    assert_eq!(parse(&["--expect-drop", "logs=90"]), Ok(json!({"expected_drop": {"logs": 90}})));
    assert_eq!(parse(&["--skip-plan", "outage"]), Ok(json!({})));
    assert_eq!(parse(&["--unset", "address"]), Ok(json!({"addresses": []})));
    let stages = json!([{"percent": 10, "soak_seconds": 60}, {"percent": 100, "soak_seconds": 60}]);
    assert_eq!(parse(&["--plan", "10,100", "--soak", "1m"]), Ok(json!({"plan": {"stages": stages}})));
}

#[test]
fn unset_removes_several_settings() {
    assert_eq!(
        parse(&["--unset", "config,plan", "--unset", "address,admit"]),
        Ok(json!({"configuration": null, "plan": null, "addresses": [], "admitted_teams": []}))
    );
    assert_eq!(
        parse(&["--unset", "observe.flow", "--silence-after", "10m"]),
        Ok(json!({"flow": "off", "silence_after_seconds": 600}))
    );
    assert_eq!(parse(&["--unset", "observe"]), Ok(json!({"flow": "off", "volume": "off", "samples": "off"})));
}

#[test]
fn a_revision_from_which_agents_have_gone_back_is_marked() {
    let latest_rollout_state = Some(ampora_api_types::rollouts::RolloutState::PartlyReverted);
    assert!(assigned_text(&Group { latest_rollout_state, ..group() }).ends_with(" (partly reverted)"));
}

#[test]
fn a_revision_without_a_number_is_named_by_its_version() {
    let plain = |it: RevisionRef| RevisionRef { revision_number: None, revision_summary: None, ..it };
    let group = rolling_out();
    let group = Group { settled: group.settled.map(plain), next: group.next.map(plain), ..group };
    assert_eq!(assigned_text(&group), "edge@2 (edge@3, rolling out)");
    let paused = Group { rollout_state: Some(ampora_api_types::rollouts::RolloutState::Paused), ..group };
    assert_eq!(assigned_text(&paused), "edge@2 (edge@3, paused)");
}

#[test]
fn options_of_the_change_are_sent_in_the_query() {
    let words = "groups put g --dry-run --max-affected 0 --skip-plan outage --replaces 7,8 --replaces 9 --one-way";
    let GroupsCommand::Put(args) = TestCli::parse_from(words.split(' ')).command else {
        panic!("expected `groups put`");
    };
    let query = json!({
        "dry_run": true, "max_affected": 0, "skip_plan": "outage", "replaces": "7,8,9", "one_way": true,
        "comment": null, "commit": null, "skip_approval": null,
    });
    assert_eq!(json!(args.overrides.query(&args.effect)), query);
}

#[test]
fn deletion_asks_unless_an_option_allows_its_consequences() {
    let asks = |options: &str, effect: &Effect| {
        let words = format!("groups delete g {options}");
        let GroupsCommand::Delete(args) = TestCli::parse_from(words.split_whitespace()).command else {
            panic!("expected `groups delete`");
        };
        args.needs_confirmation(effect)
    };
    let ending_as = |state| {
        let ended = EndedRollout { rollout: "7".to_owned(), started_by: "ada".into(), group: "g".into(), state };
        Effect { ends: vec![ended], ..Effect::default() }
    };
    let options = ["", "--max-affected 5", "--replaces 7", "--replaces 8", "--yes"];
    for (effect, expected) in [
        (Effect { changed: 50, ..Effect::default() }, [false; 5]),
        (Effect { unmanaged: 1, ..Effect::default() }, [true, false, true, true, false]),
        (ending_as(RolloutState::RollingBack), [true, true, false, true, false]),
        (ending_as(RolloutState::Succeeded), [false; 5]),
    ] {
        assert_eq!(options.map(|options| asks(options, &effect)), expected, "{effect:?}");
    }
}

#[test]
fn invalid_options_are_rejected() {
    for (options, reason) in [
        (&[][..], "nothing to change"),
        (&["--dry-run"], "nothing to change"),
        (&["--max-affected", "1"], "nothing to change"),
        (&["--priority", "1", "--skip-plan", ""], "a value is required for '--skip-plan"),
        (&["--plan", "100", "--unset", "plan"], "cannot be used with --unset plan"),
        (&["--observe", "flow", "--unset", "observe.flow"], "cannot be used with --unset observe"),
        (&["--unset", "selector"], "expected config, part.NAME"),
        (&["--plan", "100", "--once"], "--config"),
        (&["--config", "edge", "--once", "--priority", "1"], "cannot be used with"),
        (&["--config", "edge", "--once", "--unset", "plan"], "cannot be used with"),
        (&["--plan", "slow-start", "--soak", "1m"], "--soak needs percentages"),
        (&["--config", "edge", "--expect-drop", "logs=101"], "0 to 100 percent"),
        (&["--config", "edge", "--expect-drop", "spans=5"], "traces, metrics or logs"),
        (&["--soak", "1m"], "--plan 10,50,100"),
        (&["--plan", "fast"], "invalid value 'fast' for '--plan"),
        (&["--config", "edge", "--unset", "config"], "cannot be used with --unset config"),
        (&["--config", "edge@0"], "invalid value 'edge@0' for '--config"),
        (&["--priority", "high"], "invalid value 'high' for '--priority"),
        (&["--priority", "1", "--max-affected=-1"], "invalid value '-1' for '--max-affected"),
    ] {
        let error = parse(options).unwrap_err();
        assert!(error.contains(reason), "{options:?}: {error}");
    }
}

pub(in crate::client) fn version(name: &str, version: u32) -> RevisionRef {
    RevisionRef {
        parts: Vec::new(),
        collector: None,
        hash: format!("hash{version}"),
        name: name.into(),
        version,
        revision_number: Some(version + 4),
        revision_summary: Some(format!("changed to {name}@{version}").into()),
    }
}

fn group() -> Group {
    Group {
        collector: None,
        source: None,
        parts: Vec::new(),
        addresses: Vec::new(),
        flow: Switch::Off,
        volume: Switch::Off,
        samples: Switch::Off,
        outdated: 2,
        applied_index: None,
        updated_at: A_MINUTE_AGO.to_owned(),
        updated_by: "admin".into(),
        configuration: Some(version("edge", 2)),
        up_to_date: 1,
        disconnected: 0,
        dry_run: None,
        effect: None,
        failed: 1,
        latest_rollout: Some("42".to_owned()),
        agents: 3,
        name: "prod".into(),
        next: None,
        plan: PlanPreset::AllAtOnce.into(),
        previous: None,
        priority: 10,
        blocked: None,
        blocked_hashes: Vec::new(),
        resource_version: 1,
        revision_number: Some(6),
        revision_summary: None,
        silence_after_seconds: 300,
        rollout: None,
        rollout_state: None,
        latest_rollout_state: None,
        running: Vec::new(),
        selector: "env=prod".into(),
        settled: Some(version("edge", 2)),
        taken_by: None,
        variables: [].into(),
        warnings: None,
        slow_start: None,
        region: None,
        team: None,
        admitted_teams: Vec::new(),
        approval: Approval::None,
    }
}

pub(in crate::client) fn rolling_out() -> Group {
    let slow_start = Some(SlowStartStage { agents: 10, failed: 1, opened_at: A_MINUTE_AGO.to_owned() });
    let next = Some(version("edge", 3));
    Group { configuration: next.clone(), next, rollout: Some("42".to_owned()), slow_start, ..group() }
}

fn with_effect() -> Group {
    Group { effect: Some(Effect { changed: 2, ..Effect::default() }.with_sentences()), ..rolling_out() }
}

#[test]
fn put_reports_how_many_agents_match_and_change() {
    assert_snapshot!(rendered(CREATED, &with_effect()));
    let unassigned = Group { configuration: None, settled: None, ..group() };
    assert!(put_text(&unassigned, "changed").contains("nothing is assigned"));
}

#[test]
fn a_put_that_only_replaces_a_rollout_is_a_change() {
    let state = RolloutState::Replaced;
    let ended = EndedRollout { rollout: "7".to_owned(), started_by: "ada".into(), group: "g".into(), state };
    let after = |ends| Group { effect: Some(Effect { ends, ..Effect::default() }), ..group() };
    assert!(is_unchanged(&group(), &after(Vec::new())));
    assert!(!is_unchanged(&group(), &after(vec![ended])));
}

#[test]
fn a_put_that_only_sets_the_collector_is_a_change() {
    let collector = PackageVersion { name: "otelcol".to_owned(), version: "0.164.0".to_owned() };
    assert!(!is_unchanged(&group(), &Group { collector: Some(collector), ..group() }));
}

#[test]
fn warnings_come_last() {
    let group = Group { warnings: Some(vec!["agents decide".to_owned()]), ..group() };
    let dry_run = dry_run_text(&group).replace(DRY_RUN_NOTICE, "");
    for text in [put_text(&group, "changed"), details_text(&group, &OPTIONS), dry_run] {
        assert!(text.ends_with("warning: agents decide\n"), "{text}");
    }
}

#[test]
fn details_show_both_versions_during_a_rollout() {
    assert_snapshot!(rendered(DETAILS, &rolling_out()));
}

/// The output must not suggest that agents run a blocked version, or count offline agents as connected.
#[test]
fn blocked_versions_and_offline_agents_are_marked() {
    let blocked = BlockedRevision {
        agents: 1,
        hash: "hash3".to_owned(),
        message: "Agent exited unexpectedly\ninvalid keys: timeuot\n".to_owned(),
        name: "edge".into(),
        parts: vec!["export@2".to_owned()],
        reason: "1 agent failed: invalid keys: timeuot".to_owned(),
        reason_shortened: true,
        since: A_MINUTE_AGO.to_owned(),
        revision_number: Some(7),
        version: 3,
    };
    let group =
        Group { blocked_hashes: vec![blocked.hash.clone()], blocked: Some(blocked), disconnected: 2, ..rolling_out() };
    let list = GroupList { applied_index: 1, r#continue: None, items: vec![group.clone()], incomplete: None };
    assert_snapshot!([rendered(LIST, &list), rendered(DETAILS, &group)].join("\n\n"));
}

#[test]
fn dry_run_shows_the_effect() {
    assert_snapshot!(rendered(DRY_RUN, &with_effect()));
}

#[test]
fn details_show_the_standing_plan() {
    let plan = json!({
        "stages": [
            {"name": "canary", "selector": "ring=0", "soak_seconds": 600, "promotion": "manual"},
            {"percent": 100},
        ],
        "on_gate": "pause",
        "window": {"days": ["mon", "tue"], "from": "22:00", "to": "04:00", "time_zone": "Europe/Berlin"},
    });
    assert_snapshot!(rendered(DETAILS, &Group { plan: serde_json::from_value(plan).unwrap(), ..group() }));
}

#[test]
fn version_is_rejected_as_node_config_file() {
    assert!(parse_config_path("edge@6").unwrap_err().contains("groups put"));
    assert!(parse_config_path("ampora.yaml").is_ok());
}
