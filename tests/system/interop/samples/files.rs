//! `ampora configs test` in a directory of `ampora apply`, as the examples for CI call it.

use std::fs;

use ampora_test_kit::source;

use super::{Workplace, shop, with_processors};

#[test]
fn a_saved_sample_guards_the_output_of_its_group() {
    let place = Workplace::new();
    let stamp = ("transform", r#"{log_statements: ['set(log.attributes["seen"], UUID())']}"#);
    let part = "processors: {filter: {logs: {log_record: ['severity_number <= ${ampora:level}']}}}\n\
                service: {pipelines: {logs: {processors: [transform, filter]}}}\n";
    let group = |level: u8| {
        format!(
            "selector: '*'\nconfiguration: {{name: edge}}\nparts: [{{name: quiet}}]\nvariables: {{level: '{level}'}}\n"
        )
    };
    place.write("fleet/configurations/edge.yaml", &with_processors(&["logs"], &[stamp]));
    place.write("fleet/configurations/quiet.yaml", part);
    place.write("fleet/groups/prod.yaml", &group(5));
    place.write_sample("fleet/tests/prod/shop.jsonl", &[shop::logs(0)]);
    let [github, gitlab] = ["github-actions", "gitlab-ci"].map(|name| {
        let example = fs::read_to_string(source(&format!("deploy/ci/{name}.yml"))).unwrap();
        let arguments = example.lines().find_map(|line| line.split_once("ampora configs test")).unwrap().1;
        format!("configs test{arguments}")
    });

    let printed = place.run(&github).printed();
    assert!(printed.contains("FAILED") && printed.contains("--update"), "{printed}");
    place.run("configs test fleet --update").succeeded();
    let printed = place.run(&github).succeeded();
    assert!(printed.contains("delivers 70 records") && printed.contains("with a card number"), "{printed}");

    place.write("fleet/groups/prod.yaml", &group(9));
    let output = place.run(&gitlab);
    let printed = output.printed();
    assert!(printed.contains("record 2 does not reach otlp_http") && printed.contains("50 more"), "{printed}");
    output.failed(1);
    let report = place.read("fleet-tests.xml");
    assert!(report.contains(r#"tests="1" failures="1""#) && report.contains("{\\&quot;order"), "{report}");

    place.write("fleet/groups/prod.yaml", &group(5));
    let renaming = ("transform", r#"{log_statements: ['set(log.attributes["seen"], "x")', 'set(log.body, "y")']}"#);
    place.write("fleet/configurations/edge.yaml", &with_processors(&["logs"], &[renaming]));
    let printed = place.run(&github).printed();
    let difference = "record 1 differs at otlp_http:\n    - body: \"upstream timed out\"\n    + body: \"y\"\n  record";
    assert!(printed.contains(difference), "{printed}");
}

#[test]
fn a_part_with_a_selector_runs_within_its_group_or_is_named_as_left_out() {
    let place = Workplace::new();
    let part = "processors: {filter: {logs: {log_record: ['severity_number <= 5']}}}\n\
                service: {pipelines: {logs: {processors: [filter]}}}\n";
    let group = "{selector: '*', configuration: {name: edge}, parts: [{name: quiet, selector: app=web}]}";
    place.write("fleet/configurations/edge.yaml", &with_processors(&["logs"], &[]));
    place.write("fleet/configurations/quiet.yaml", part);
    place.write("fleet/groups/prod.yaml", group);
    let mut of_web = shop::logs(0);
    of_web["parts"] = ["quiet"].as_slice().into();
    place.write_sample("fleet/tests/prod/web.jsonl", &[of_web]);
    place.write_sample("fleet/tests/prod/other.jsonl", &[shop::logs(0)]);
    place.write_sample("fleet/tests/quiet/any.jsonl", &[shop::logs(0)]);
    let printed = place.run("configs test fleet --update").succeeded();
    for expected in [
        "web.jsonl (prod delivers 70 records)",
        "any.jsonl (prod delivers 70 records)",
        "other.jsonl (prod delivers 100 records)\n  warning: the part quiet was left out",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}
