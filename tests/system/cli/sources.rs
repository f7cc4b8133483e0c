//! Tests a directory that owns a cluster: its policies, the objects of administrators, and `apply --every`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use ampora_test_kit::{Process, Signal, eventually};
use tempfile::TempDir;

use super::directory::{apply, directory, export};
use super::{assert_contains, command_for, json, run_line};
use crate::AMPORA;

const COLLECTOR: &str = "\
receivers: {otlp: {protocols: {grpc: }}}
exporters: {otlphttp: {endpoint: 'https://a.example'}}
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlphttp]}}}
";

/// Returns the paths and texts of all files below a folder.
fn files(folder: &Path) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let name = entry.file_name().into_string().unwrap();
        match fs::read_to_string(entry.path()) {
            Ok(text) => found.push((name, text)),
            Err(_) => {
                found.extend(files(&entry.path()).into_iter().map(|(path, text)| (format!("{name}/{path}"), text)))
            }
        }
    }
    found.sort();
    found
}

#[test]
fn an_export_rebuilds_the_objects_of_administrators_and_teams() {
    let [old, new] = [(); 2].map(|()| AMPORA.start(&[]));
    let fleet = directory(&[
        ("teams/pay.yaml", "description: Payments"),
        ("teams/pay/configurations/till.yaml", COLLECTOR),
        ("teams/pay/groups/tills.yaml", "{selector: '*', configuration: {name: till}, approval: always}"),
        (
            "role-bindings/ci.yaml",
            "{role: operator, team: pay, issuer: 'https://ci.example', audience: a, claims: {id: '7'}}",
        ),
        (
            "enrollment-rules/pods.yaml",
            "{team: pay, jwt: {issuer: 'https://pods.example', audience: a, identity: sub, claims: {ns: pay}}}",
        ),
        ("notifications/pager.yaml", "{url: '${ampora:secret.pager-url}', group: prod}"),
        ("polices/typo.yaml", "a: 1"),
    ]);
    let secrets = TempDir::new().unwrap();
    fs::write(secrets.path().join("pager-url"), "https://pager.example/hunter22").unwrap();
    let options = format!("--source git --secrets {}", secrets.path().display());
    assert_contains(&apply(&old, &fleet, &options).failed(0), &["polices", "no such file or folder"]);
    // The group `prod` breaks this policy, because it runs no collector.
    assert_contains(&run_line(&old, "admin policies install verified-tls").ok(), &["broken by", "prod"]);

    let [first, second] = [(); 2].map(|()| TempDir::new().unwrap());
    export(&old, &first, "").succeeded();
    apply(&new, &first, &format!("{options} --dry-run --exit-code")).failed(1);
    apply(&new, &first, &options).succeeded();
    apply(&new, &first, &format!("{options} --dry-run --exit-code")).succeeded();
    export(&new, &second, "").succeeded();
    assert_eq!(files(first.path()), files(second.path()));
    assert_eq!(files(first.path()).len(), 9);
    assert!(!format!("{:?}", files(first.path())).contains("hunter22"));
    assert_eq!(json(&new, "groups show tills")["team"], "pay");
    assert_eq!(run_line(&new, "secrets list -o name").succeeded(), "");
}

#[test]
fn a_violation_in_a_part_has_its_file_and_line_with_and_without_a_server() {
    let node = AMPORA.start(&[]);
    let policy = "{mode: deny, message: Use TLS., expression: 'components.all(c, c.endpoints.all(e, e.tls || e.port < 1 || e.loopback))'}";
    let part = "exporters:\n  otlphttp/b: {endpoint: 'http://b.example'}\nservice: {pipelines: {logs: {exporters: [otlphttp/b]}}}";
    let with_parts = |parts: &str, part: &str| {
        let group = format!("{{selector: '*', configuration: {{name: edge}}, parts: [{parts}]}}");
        directory(&[
            ("configurations/edge.yaml", COLLECTOR),
            ("configurations/extra.yaml", part),
            ("groups/prod.yaml", &group),
            ("policies/tls.yaml", policy),
        ])
    };
    let (good, bad) = (with_parts("", COLLECTOR), with_parts("{name: extra, selector: rack=7}", part));
    let check = |fleet: &TempDir| AMPORA.run(fleet.path(), &["configs", "check", "--policies", "."]);
    check(&good).succeeded();
    apply(&node, &good, "").succeeded();
    for refusal in [check(&bad), apply(&node, &bad, "")] {
        assert_contains(&refusal.printed(), &["configurations/extra.yaml:2:1: prod breaks the policy tls: Use TLS."]);
        refusal.failed(1);
    }
}

#[test]
fn watching_does_not_wait_for_a_group_without_agents() {
    let node = AMPORA.start(&[]);
    assert_contains(&apply(&node, directory(&[]), "--watch").failed(0), &["prod revision 1 has not been tried"]);
}

#[test]
fn apply_every_follows_a_link_and_never_prunes_from_an_empty_directory() {
    let (node, home) = (AMPORA.start(&[]), TempDir::new().unwrap());
    let link = home.path().join("current");
    let point_at = |target: &TempDir| {
        symlink(target.path(), home.path().join("next")).unwrap();
        fs::rename(home.path().join("next"), &link).unwrap();
    };
    let words = ["apply", "-f", link.to_str().unwrap(), "--source", "git", "--prune", "--every", "1s"];
    let process = Process::with_log(&mut command_for(&node, &words), &home.path().join("log"));
    let prints = |text: &str| eventually(text, || process.log().contains(text));
    prints("current");
    let (full, half, empty) =
        (directory(&[("groups/lab.yaml", "selector: env=lab")]), directory(&[]), TempDir::new().unwrap());
    point_at(&full);
    prints("applied 3 changes");
    point_at(&empty);
    prints("there are no files");
    fs::remove_file(half.path().join("groups/prod.yaml")).unwrap();
    point_at(&half);
    prints("the directory has no groups");
    assert_eq!(node.group_names(), ["lab", "prod"]);
    fs::remove_file(full.path().join("groups/lab.yaml")).unwrap();
    point_at(&full);
    prints("delete group lab");
    eventually("the deletion", || node.group_names() == ["prod"]);
    process.signal(Signal::TERM);
    assert!(process.wait_for_exit().success());
}
