//! Tests of the requests and output of `ampora groups`.

use ampora_rest::changes::WouldChange;
use ampora_rest::groups::{GroupVersion, GroupWindow, Quarantine};
use ampora_time::WallTime;
use clap::Parser;
use insta::assert_snapshot;
use serde_json::{Value, json};
use uuid::Uuid;

use super::dry_run::{DRY_RUN, DryRun};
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
    let GroupsCommand::Put(args) = cli.command else {
        panic!("expected `groups put`");
    };
    request_body(&args).map(|body| json!(body)).map_err(|error| error.to_string())
}

const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now: WallTime::ZERO };

#[test]
fn body_contains_only_the_given_options() {
    assert_eq!(parse(&["--selector", "*"]), Ok(json!({"selector": "*"})));
    assert_eq!(
        parse(&["--priority", "-3", "--config", "edge@2", "--pace", "all-at-once", "--max-affected", "0",]),
        Ok(json!({
            "priority": -3, "configuration": {"name": "edge", "version": 2}, "pace": "all-at-once",
            "max_affected": 0,
        }))
    );
    assert_eq!(parse(&["--config", "edge"]), Ok(json!({"configuration": {"name": "edge"}})));
    assert_eq!(parse(&["--no-config"]), Ok(json!({"configuration": null})));
}

#[test]
fn invalid_options_are_rejected() {
    for (options, reason) in [
        (&[][..], "nothing to change"),
        (&["--dry-run"], "nothing to change"),
        (&["--max-affected", "1"], "nothing to change"),
        (&["--pace", "fast"], "invalid value 'fast' for '--pace"),
        (&["--config", "edge", "--no-config"], "cannot be used with '--no-config'"),
        (&["--config", "edge@0"], "invalid value 'edge@0' for '--config"),
        (&["--priority", "high"], "invalid value 'high' for '--priority"),
        (&["--priority", "1", "--max-affected=-1"], "invalid value '-1' for '--max-affected"),
    ] {
        let error = parse(options).unwrap_err();
        assert!(error.contains(reason), "{options:?}: {error}");
    }
}

fn version(name: &str, version: u32) -> GroupVersion {
    GroupVersion { hash: format!("hash{version}"), name: name.into(), version }
}

fn group() -> Group {
    Group {
        affected: 2,
        applied_index: None,
        changed_at: A_MINUTE_AGO.to_owned(),
        changed_by: "admin".into(),
        configuration: Some(version("edge", 2)),
        confirmed: 1,
        disconnected: 0,
        dry_run: None,
        failed: 1,
        matched: 3,
        name: "prod".into(),
        next: None,
        pace: Pace::AllAtOnce,
        previous: None,
        priority: 10,
        quarantined: None,
        quarantined_hashes: Vec::new(),
        revision: 1,
        rollout: None,
        running: Vec::new(),
        selector: "env=prod".into(),
        settled: Some(version("edge", 2)),
        taken_by: None,
        variables: [].into(),
        would_change: None,
        warnings: None,
        window: None,
        region: None,
    }
}

fn rolling_out() -> Group {
    let window = Some(GroupWindow { agents: 10, failed: 1, opened_at: A_MINUTE_AGO.to_owned() });
    Group { configuration: Some(version("edge", 3)), next: Some(version("edge", 3)), window, ..group() }
}

#[test]
fn put_reports_how_many_agents_match_and_change() {
    assert_snapshot!(rendered(CREATED, &group()));
    let unassigned = Group { configuration: None, settled: None, ..group() };
    assert!(put_text(&unassigned, "changed").contains("nothing is assigned"));
}

#[test]
fn warnings_come_last() {
    let group = Group { warnings: Some(vec!["agents decide".to_owned()]), ..group() };
    let dry_run = (DRY_RUN.text)(&DryRun { group: group.clone(), from: None }, &OPTIONS);
    for text in [put_text(&group, "changed"), details_text(&group, &OPTIONS), dry_run] {
        assert!(text.ends_with("warning: agents decide\n"), "{text}");
    }
}

#[test]
fn details_show_both_versions_during_a_rollout() {
    assert_snapshot!(rendered(DETAILS, &rolling_out()));
}

/// The output must not suggest that agents run a quarantined version, or count offline agents as connected.
#[test]
fn quarantined_versions_and_offline_agents_are_marked() {
    let quarantine = Quarantine {
        agents: 1,
        failures: 1,
        hash: "hash3".to_owned(),
        message: String::new(),
        name: "edge".into(),
        reason: "no".to_owned(),
        since: A_MINUTE_AGO.to_owned(),
        version: 3,
    };
    let group = Group {
        quarantined_hashes: vec![quarantine.hash.clone()],
        quarantined: Some(quarantine),
        disconnected: 2,
        ..rolling_out()
    };
    let list = GroupList { applied_index: 1, r#continue: None, items: vec![group.clone()], incomplete: None };
    assert_snapshot!([rendered(LIST, &list), rendered(DETAILS, &group)].join("\n\n"));
}

#[test]
fn dry_run_lists_affected_agents_and_counts_the_rest() {
    let would_change = Some(WouldChange { agents: [1, 2].map(Uuid::from_u128).into(), count: 3, disconnected: 0 });
    assert_snapshot!(rendered(DRY_RUN, &DryRun { group: Group { would_change, ..group() }, from: None }));
}

#[test]
fn dry_run_names_the_command_that_compares_the_versions() {
    let text = |name| rendered(DRY_RUN, &DryRun { group: group(), from: Some(version(name, 1)) });
    assert!(text("edge").contains("ampora configs diff edge 1 2\n"));
    assert!(!text("other").contains("configs diff"));
}

#[test]
fn version_is_rejected_as_node_config_file() {
    assert!(parse_config_path("edge@6").unwrap_err().contains("groups put"));
    assert!(parse_config_path("ampora.yaml").is_ok());
}
