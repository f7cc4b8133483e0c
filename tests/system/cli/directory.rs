//! Tests `ampora apply` and `ampora export`, which synchronize configurations and groups with a directory of files.

use std::fs;
use std::path::Path;

use ampora_api_types::configurations::SHOW_VERSION;
use ampora_test_kit::{Agent, Node, Output, TestProvider, eventually, source};
use serde_json::json;
use tempfile::TempDir;

use super::{CAPABLE, assert_contains, connect_agent, json, run_line, run_with_input};
use crate::AMPORA;

const EDGE: (&str, &str) = ("configurations/edge.yaml", "rate: ${ampora:rate}\n");
const PROD: (&str, &str) = (
    "groups/prod.yaml",
    "\
# Every agent.
selector: '*'
configuration: {name: edge}
plan: all-at-once
variables: {rate: 1.10}
",
);

/// Creates a directory with the files [`EDGE`], [`PROD`] and `files`. A file in `files` replaces a default file with
/// the same path.
pub(super) fn directory(files: &[(&str, &str)]) -> TempDir {
    let directory = TempDir::new().unwrap();
    for (path, text) in [EDGE, PROD].iter().chain(files) {
        let path = directory.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    directory
}

pub(super) fn apply(node: &Node, directory: impl AsRef<Path>, options: &str) -> Output {
    run_line(node, &format!("apply -f {} {options}", directory.as_ref().display()))
}

pub(super) fn export(node: &Node, directory: &TempDir, options: &str) -> Output {
    run_line(node, &format!("export {} {options}", directory.path().display()))
}

#[test]
fn applying_a_directory_is_idempotent_and_reversible() {
    let node = AMPORA.start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    let first = directory(&[("groups/README.md", "Ours."), ("groups/.keep", "")]);
    assert_contains(
        &apply(&node, &first, "--dry-run").ok(),
        &["create group prod (another configuration for 1 agent)", "nothing was changed"],
    );
    assert_contains(&apply(&node, &first, "--max-affected 0").failed(1), &["too_many_affected"]);
    assert_contains(&apply(&node, &first, "--max-affected 1").ok(), &["applied 2 changes"]);
    let offer = eventually("the offer", || agent.send_heartbeat().remote_config);
    assert_contains(&format!("{offer:?}"), &[r#"rate: \"1.10\""#]);
    let original = json(&node, "groups show prod");
    assert_eq!(apply(&node, &first, "--prune").ok(), "nothing to change: 2 unchanged\n");

    let prod = PROD.1.replace("1.10", "2, more: x") + "priority: 5\n";
    let second = directory(&[(EDGE.0, "a: 2\n"), (PROD.0, &prod), ("groups/lab.yml", "selector: env=lab")]);
    assert_contains(
        &apply(&node, &second, "").ok(),
        &["edge@1 -> edge@2", "priority: 0 -> 5", "variable rate changed"],
    );
    apply(&node, &first, "").ok();
    let rolled_back = json(&node, "groups show prod");
    for field in ["/configuration/hash", "/priority", "/variables"] {
        assert_eq!(rolled_back.pointer(field), original.pointer(field));
    }
    assert_eq!(apply(&node, &first, "--prune -o name").ok(), "group/lab\n");
    assert_eq!(run_line(&node, "groups list -o name").ok(), "prod\n");
}

#[test]
fn flow_and_addresses_are_applied_and_exported_and_only_flow_is_not_reset() {
    let node = AMPORA.start(&[]);
    let prod = format!("{}flow: off\naddresses: [gateway.example.com]\nsilence_after_seconds: 600\n", PROD.1);
    apply(&node, directory(&[(PROD.0, &prod)]), "").ok();
    assert_contains(
        &run_line(&node, "groups show prod").ok(),
        &["flow           off\n", "gateway.example.com\n", "after 10m\n"],
    );
    let exported = TempDir::new().unwrap();
    export(&node, &exported, "").ok();
    assert_eq!(apply(&node, &exported, "").ok(), "nothing to change: 2 unchanged\n");
    assert_contains(&std::fs::read_to_string(exported.path().join(PROD.0)).unwrap(), &["flow: "]);

    apply(&node, directory(&[]), "").ok();
    let group = node.group("prod");
    assert_eq!((group.flow.as_str(), group.addresses.len()), ("off", 0));
    assert_eq!(group.silence_after_seconds, 300);
}

/// Creates a token of the role `viewer`, and returns the option that uses it.
fn viewer_option(node: &Node) -> String {
    format!("--token {}", json(node, "admin tokens create review --role viewer")["token"].as_str().unwrap())
}

#[test]
fn a_viewer_sees_the_redacted_diff_and_cannot_apply_it() {
    let node = AMPORA.start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    let with_limit = |limit: u32| {
        let group = "{selector: '*', configuration: {name: edge}, plan: all-at-once}";
        directory(&[(EDGE.0, &format!("limit: {limit}\npassword: hunter22\n")), (PROD.0, group)])
    };
    apply(&node, with_limit(512), "").ok();
    agent.wait_for_offers(1);
    agent.apply();
    let viewer = viewer_option(&node);
    let dry_run = apply(&node, with_limit(256), &format!("--dry-run {viewer}")).ok();
    assert_contains(&dry_run, &["-limit: 512\n+limit: 256\n", "1 agent would get another configuration"]);
    assert!(!dry_run.contains("hunter22"), "{dry_run}");
    assert_contains(&apply(&node, with_limit(256), &viewer).failed(1), &["code: forbidden"]);
}

#[test]
fn a_lost_selector_counts_against_the_limit() {
    let node = AMPORA.start(&[]);
    let _agent = connect_agent(&node, 1, CAPABLE);
    apply(&node, directory(&[]), "").ok();
    let misspelt = directory(&[(PROD.0, &PROD.1.replace("'*'", "env=prd"))]);
    let refused = apply(&node, &misspelt, "--max-affected 0");
    assert_contains(&refused.out, &["1 agent would become unmanaged", "no group takes it from prod\n"]);
    assert_contains(&refused.failed(1), &["too_many_affected"]);
}

#[test]
fn a_rolled_back_group_is_skipped_and_the_rest_is_applied() {
    let node = AMPORA.start(&[]);
    let _agent = connect_agent(&node, 1, CAPABLE);
    apply(&node, directory(&[]), "").ok();
    let second = (EDGE.0, "a: 2\n");
    apply(&node, directory(&[second]), "").ok();
    run_line(&node, "rollouts rollback prod --yes").ok();
    let output = apply(&node, directory(&[second, ("groups/lab.yaml", "selector: env=lab")]), "").ok();
    assert_contains(&output, &["skip group prod: ", "1 skipped", "applied 1 change\n"]);
    assert!(!output.contains("would"), "{output}");
    assert_eq!(node.group("prod").configuration.unwrap().version, 1);
}

#[test]
fn a_standing_plan_survives_an_export() {
    let node = AMPORA.start(&[]);
    let plan = "\
plan:
  stages: [{percent: 10, soak_seconds: 600, promotion: manual}, {percent: 100, promotion: auto}]
  gates: {failed_percent: 1}
  window: {days: [tue, mon], from: '22:00', to: '04:00', time_zone: Europe/Berlin}
";
    let (source, copy) =
        (directory(&[(PROD.0, &(PROD.1.replace("plan: all-at-once\n", "") + plan))]), TempDir::new().unwrap());
    apply(&node, &source, "").ok();
    assert_eq!(json(&node, "groups show prod")["plan"]["stages"][0]["soak_seconds"], 600);
    assert_contains(&export(&node, &source, "").ok(), &["0 files written"]);
    export(&node, &copy, "").ok();
    assert_contains(&apply(&node, &copy, "--prune").ok(), &["nothing to change"]);
    apply(&node, directory(&[]), "").ok();
    assert_eq!(node.group("prod").plan.name(), "all-at-once");
}

#[test]
fn an_invalid_file_is_reported_and_changes_nothing() {
    let node = AMPORA.start(&[]);
    let (version, group) = ("configurations/z.yaml", "groups/z.yaml");
    let pipeline = "service:\n  pipelines:\n    logs: {receivers: [a], exporters: [b]}\n";
    let large = "#".repeat(1024 * 1024 + 1);
    for (path, text, expected) in [
        (version, "a: 1\nb: c: d\n", "z.yaml:2:"),
        (version, pipeline, "z.yaml:3:24: pipeline logs"),
        (version, "a: &a [*a]\n", "z.yaml:1:"),
        (version, "", "no content"),
        (version, &large, "must not exceed 1048576 bytes"),
        ("configurations/z/b.json", "{\n,", "b.json:2:1"),
        ("configurations/edge/a.yaml", "a: 1", "also defined by"),
        (group, "selector: a=b\npriorty: 1\n", "z.yaml:2:1: unknown field"),
        (group, "selector: a=b\nnow: outage\n", "z.yaml:2:1: unknown field"),
        (group, "selector: a=b\nemergency: outage\n", "z.yaml:2:1: unknown field"),
        (group, "selector: a=b\ntelemetry: on\n", "z.yaml:2:1: unknown field"),
        (group, "selector: a=b\npace: all-at-once\n", "z.yaml:2:1: unknown field"),
        (group, "selector: a=b\nplan: brisk\n", "z.yaml:2:1"),
        (group, "selector: a=b\nplan:\n  stages:\n  - percnt: 100\n", "z.yaml:4:5"),
        (group, "selector: a=b\nsilence_seconds: 60\n", "z.yaml:2:1: unknown field"),
        (group, "selector: a=b\nteams: [pay]\n", "z.yaml:2:1: unknown field"),
        (group, "priority: 1\nselector: a in (\n", "z.yaml:2:1"),
        (group, "selector: a=b\nconfiguration: {name: no}", "z.yaml:2:1"),
        (group, "selector: a=b\nconfiguration: {name: edge}", "variable rate"),
        (group, "selector: a=b\nvariables: {a: '${ampora:a}'}", "z.yaml:2:1: a variable refers to itself"),
        (group, "selector: a=b\nplan: {stages: [{percent: 50}]}", "z.yaml:2:1"),
        (group, "selector: &a [*a]\n", "z.yaml:1:"),
        (group, "selector: a=b\nvariables: {a: }", "has no value"),
        ("configurations/z/b.yaml~", "a: 1", "backup"),
        ("groups/prod.yml", PROD.1, "also defined by"),
        ("groups/Prod.yml", PROD.1, "only in case"),
        ("groups/z.yamll", PROD.1, "extensions"),
    ] {
        let error = apply(&node, directory(&[(path, text)]), "").failed(1);
        assert_contains(&error, &[path.trim_end_matches("/a.yaml"), expected]);
    }
    let (with_symlink, other) = (directory(&[]), directory(&[]));
    std::os::unix::fs::symlink(other.path().join(EDGE.0), with_symlink.path().join(version)).unwrap();
    assert_contains(&apply(&node, &with_symlink, "").failed(1), &["leads out"]);
    assert_contains(&apply(&node, other.path().join("groups"), "--prune").failed(1), &["no files"]);
    for resource in ["configs", "groups"] {
        assert_eq!(run_line(&node, &format!("{resource} list -o name")).ok(), "");
    }
    apply(&node, directory(&[(version, pipeline)]), "--allow-errors").ok();
}

#[test]
fn an_export_warns_about_secrets_in_variables_and_not_about_other_values() {
    let node = AMPORA.start(&[]);
    let text = "password: ${ampora:db}\nheaders: {tenant: blue, site: '${ampora:site}'}\n";
    run_with_input(&node, &["configs", "put", "edge", "-"], text).ok();
    run_line(&node, "groups put eu --selector region=eu --config edge --var db=hunter22 --var site=oslo").ok();
    let warnings = export(&node, &TempDir::new().unwrap(), "").failed(0);
    assert_contains(&warnings, &["eu.yaml: the variable db seems to be a secret"]);
    assert_eq!(warnings.lines().count(), 1, "{warnings}");
}

#[test]
fn an_export_reproduces_the_directory() {
    let node = AMPORA.start(&[]);
    let files = [
        ("configurations/parts/_.yaml", "a: 1\r\n"),
        ("configurations/parts/team/b.yaml", "password: hunter22\n"),
        ("configurations/sdk.v2.json", "{\"a\": 1}"),
    ];
    let (source, copy) = (directory(&files), TempDir::new().unwrap());
    apply(&node, &source, "").ok();
    assert_contains(&export(&node, &source, "").ok(), &["0 files written, 0 removed"]);
    assert_contains(&export(&node, &copy, "").failed(0), &["b.yaml: seems to contain a secret"]);
    for (path, text) in files {
        assert_eq!(fs::read_to_string(copy.path().join(path)).expect(path), text);
    }
    assert_contains(&apply(&node, &copy, "--prune").ok(), &["nothing to change"]);

    run_with_input(&node, &["configs", "put", "edge", "-"], "a: 2").ok();
    run_with_input(&node, &["configs", "put", "parts", "-"], "a: 3").ok();
    run_line(&node, "groups put prod --var zone=010").ok();
    assert_contains(&export(&node, &copy, "").failed(1), &["--force"]);
    export(&node, &copy, "--force").ok();
    assert_eq!(fs::read_to_string(copy.path().join("configurations/edge@1.yaml")).unwrap(), EDGE.1);
    assert_contains(&apply(&node, &copy, "--prune").ok(), &["nothing to change"]);

    run_with_input(&node, &["configs", "put", "edge", "-", "--as", "../../out.yaml"], "a: 2").ok();
    assert_contains(&export(&node, &copy, "--force").failed(1), &["cannot be the name of a file"]);
}

#[test]
fn an_export_gives_another_cluster_the_same_pinned_versions_and_content_types() {
    let (old, new, fleet) = (AMPORA.start(&[]), AMPORA.start(&[]), TempDir::new().unwrap());
    for text in ["a: 1", "a: 2", "a: 3"] {
        run_with_input(&old, &["configs", "put", "edge", "-"], text).ok();
    }
    run_line(&old, "groups put prod --selector * --config edge@2").ok();
    let put = ["configs", "put", "sdk", "-", "--as", "splunk.remote.config", "--content-type", "application/yaml"];
    run_with_input(&old, &put, "a: 4").ok();
    export(&old, &fleet, "").ok();
    apply(&new, &fleet, "--prune").ok();
    let file = |name: &str, version: &str| new.read(&SHOW_VERSION.at([name, version])).files.remove(0);
    let pinned = new.group("prod").configuration.unwrap().version;
    assert_eq!(file("edge", &pinned.to_string()).body.unwrap(), "a: 2");
    assert_eq!(file("edge", "newest").body.unwrap(), "a: 3");
    assert_eq!(file("sdk", "newest").content_type, "application/yaml");
    for node in [&old, &new] {
        assert_contains(&apply(node, &fleet, "--prune").ok(), &["nothing to change"]);
    }

    let types = fleet.path().join("content-types.yaml");
    fs::write(&types, "configurations/sdk/renamed: application/yaml").unwrap();
    assert_contains(&apply(&new, &fleet, "").failed(1), &["is not a file of a configuration"]);
    fs::remove_file(types).unwrap();
    assert_contains(&apply(&new, &fleet, "").ok(), &["file splunk.remote.config changed"]);
    assert_contains(&run_line(&new, "export -").failed(2), &["cannot be a standard stream"]);
}

#[test]
fn the_ci_examples_work_with_the_jwts_of_their_jobs() {
    let (node, issuer) = (AMPORA.start(&["rollout.confirm_timeout_seconds=5"]), TestProvider::start());
    let mut agent = connect_agent(&node, 1, CAPABLE);
    apply(&node, directory(&[]), "").ok();
    agent.wait_for_offers(1);
    agent.apply();
    // The claims are those of GitHub and of GitLab together.
    let review = json!({"aud": "fleet", "repository_id": "4711", "project_id": "4711", "sub": "job-1"});
    let deploy = json!({
        "aud": "fleet", "repository_id": "4711", "project_id": "4711", "sub": "job-2", "environment": "production",
        "ref": "refs/heads/main", "ref_path": "refs/heads/main", "ref_protected": "true", "pipeline_source": "push",
    });
    let [review, deploy] = [review, deploy].map(|claims| format!("--token {}", issuer.jwt(&claims)));
    for (name, real_issuer) in
        [("github-actions", "https://token.actions.githubusercontent.com"), ("gitlab-ci", "https://gitlab.com")]
    {
        let example = fs::read_to_string(source(&format!("deploy/ci/{name}.yml"))).unwrap();
        assert!(!example.contains("secrets."), "{name} needs a stored secret");
        let example = example.replace("\\\n#", "").replace("\"$AMPORA_URL\"", "fleet");
        for binding in example.lines().filter_map(|line| line.strip_prefix("#   ampora ")) {
            run_line(&node, binding).ok();
            run_line(&node, &binding.replace(real_issuer, &issuer.url)).ok();
        }
        let commands = example.lines().filter_map(|line| line.split_once("ampora apply -f fleet")?.1.split('|').next());
        let [dry_run, real_run] = commands.collect::<Vec<_>>()[..] else {
            panic!("expected two commands");
        };
        let fleet = directory(&[("configurations/edge.yaml", &format!("source: {name}\n"))]);
        assert_contains(&apply(&node, &fleet, &format!("{dry_run} {review}")).ok(), &[&format!("+source: {name}")]);
        assert_contains(&apply(&node, &fleet, &format!("{real_run} {review}")).failed(1), &["forbidden"]);
        let mut job = |fleet: &TempDir, answer: fn(&mut Agent)| {
            let count = agent.offers.len() + 1;
            std::thread::scope(|scope| {
                let job = scope.spawn(|| apply(&node, fleet, &format!("{real_run} {deploy}")));
                agent.wait_for_offers(count);
                answer(&mut agent);
                eventually("the job ends", || {
                    agent.send_heartbeat();
                    job.is_finished()
                });
                job.join().unwrap()
            })
        };
        job(&fleet, Agent::apply).succeeded();
        let bad = directory(&[(EDGE.0, &format!("bad: {name}\n"))]);
        assert_contains(&job(&bad, |agent| agent.fail("cannot start")).failed(1), &["rolled back"]);
        agent.wait_until("the rollback target", |agent| format!("{:?}", agent.offers.last()).contains("source"));
        agent.apply();
    }
    assert_contains(&run_line(&node, "rollouts history prod -o json").ok(), &["GITHUB_SHA", "job-2"]);
}

#[test]
fn symlinks_and_missing_directories_cause_no_deletions() {
    let node = AMPORA.start(&[]);
    let fleet = directory(&[("configurations/a/part.yaml", "a: 1")]);
    apply(&node, &fleet, "").ok();
    std::os::unix::fs::symlink("a", fleet.path().join("configurations/b")).unwrap();
    assert_contains(&export(&node, &fleet, "--force").failed(1), &["links"]);
    assert!(fleet.path().join("configurations/a/part.yaml").exists());

    fs::remove_dir_all(fleet.path().join("groups")).unwrap();
    assert_contains(&apply(&node, &fleet, "--prune").failed(1), &["is missing"]);
    assert_eq!(run_line(&node, "groups list -o name").ok(), "prod\n");
}
