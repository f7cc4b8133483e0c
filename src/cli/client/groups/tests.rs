//! Tests of the requests and output of `ampora groups`.

use clap::Parser;

use super::*;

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
    request_body(&args).map_err(|error| error.to_string())
}

const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now_ms: 0 };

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

fn group() -> Value {
    json!({
        "name": "prod", "selector": "env=prod", "priority": 10, "pace": "all-at-once",
        "configuration": {"name": "edge", "version": 2, "hash": "h"},
        "settled": {"name": "edge", "version": 2, "hash": "h"}, "next": null, "quarantined": null,
        "matched": 3, "affected": 2, "confirmed": 1, "failed": 1,
        "changed_at": "1970-01-01T00:00:00.000Z", "changed_by": "admin",
    })
}

#[test]
fn put_reports_how_many_agents_match_and_change() {
    assert_eq!(
        put_text(&group(), "created"),
        "prod created: env=prod\n\
         configuration  edge@2\n\
         agents         3 agents, 1 confirmed, 2 to change, 1 failed\n"
    );
    let mut unassigned = group();
    unassigned["configuration"] = Value::Null;
    assert!(put_text(&unassigned, "changed").contains("nothing is assigned"));
}

#[test]
fn warnings_come_last() {
    let mut with_warnings = group();
    with_warnings["warnings"] = json!(["agents decide"]);
    for text in
        [put_text(&with_warnings, "changed"), details_text(&with_warnings, &OPTIONS), dry_run_text(&with_warnings)]
    {
        assert!(text.ends_with("warning: agents decide\n"), "{text}");
    }
}

#[test]
fn details_show_both_versions_during_a_rollout() {
    let mut rolling_out = group();
    rolling_out["next"] = json!({"name": "edge", "version": 3, "hash": "i"});
    rolling_out["configuration"] = rolling_out["next"].clone();
    let details = details_text(&rolling_out, &OPTIONS);
    assert!(details.contains("configuration  edge@2 (edge@3 rolling out)\n"));
    assert!(details.contains("`ampora groups revert prod` returns"));
}

/// The output must not suggest that agents run a quarantined version, or count offline agents as
/// connected.
#[test]
fn quarantined_versions_and_offline_agents_are_marked() {
    let mut quarantined = group();
    quarantined["next"] = json!({"name": "edge", "version": 3, "hash": "i"});
    quarantined["configuration"] = quarantined["next"].clone();
    quarantined["quarantined_hashes"] = json!(["i"]);
    quarantined["quarantined"] = json!({"name": "edge", "version": 3, "hash": "i", "reason": "no"});
    quarantined["disconnected"] = json!(2);
    let list = list_text(&json!({"items": [quarantined]}), &OPTIONS);
    assert!(list.contains("edge@2 (edge@3 quarantined)  1 (+2 offline)"), "{list}");
    let details = details_text(&quarantined, &OPTIONS);
    assert!(details.contains("1 agent, 1 confirmed"), "{details}");
    assert!(details.contains("2 more are offline"), "{details}");
    assert!(details.contains("ampora groups lift prod"), "{details}");
}

#[test]
fn dry_run_lists_affected_agents_and_counts_the_rest() {
    let mut response = group();
    response["would_change"] = json!({"count": 3, "agents": ["u1", "u2"]});
    assert_eq!(
        dry_run_text(&response),
        "nothing was changed\n\
         prod would match 3 agents, 3 agents would change\n\
         \u{20} u1\n\u{20} u2\n\u{20} and 1 more\n"
    );
    assert_eq!(affected_uids(&response), ["u1", "u2"]);
}

#[test]
fn dry_run_names_the_command_that_compares_the_versions() {
    let text = |name| {
        dry_run_text(&json!({
            "from": {"name": name, "version": 6},
            "configuration": {"name": "edge", "version": 7},
        }))
    };
    assert!(text("edge").contains("ampora configs diff edge 6 7\n"));
    assert!(!text("other").contains("configs diff"));
}

#[test]
fn version_is_rejected_as_node_config_file() {
    assert!(parse_config_path("edge@6").unwrap_err().contains("groups put"));
    assert!(parse_config_path("ampora.yaml").is_ok());
}
