//! Tests `ampora login`, `ampora logout` and `ampora context`. The browser tests cover the pages that they open.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

use ampora_api_types::session::{CREATE_LOGIN_CODE, NewLoginCode};
use ampora_test_kit::{Node, Output, Process, TestProvider, eventually, fetch};
use serde_json::json;

use super::assert_contains;
use crate::AMPORA;

fn run(home: &Path, line: &str) -> Output {
    AMPORA.run(home, &line.split_whitespace().collect::<Vec<_>>())
}

/// Waits until a log has a link with this parameter, and returns its value.
fn parameter(log: &Path, name: &str) -> String {
    eventually("the link", || {
        let text = fs::read_to_string(log).ok().filter(|text| text.ends_with("\n\n"))?;
        Some(text.split_once(&format!("{name}="))?.1.split(['&', '\n']).next()?.to_owned())
    })
}

/// Does what the page of the dashboard does when an administrator confirms.
fn confirm(node: &Node, log: &Path) -> String {
    node.call(&CREATE_LOGIN_CODE.call().body(&NewLoginCode { challenge: parameter(log, "challenge") })).code
}

#[test]
fn a_login_lasts_until_the_logout_and_ignores_wrong_codes() {
    let (node, home) = (AMPORA.start(&[]), tempfile::tempdir().unwrap());
    let (home, log) = (home.path(), home.path().join("login.log"));
    let login = Process::with_log(AMPORA.command(home).args(["login", &node.admin_url(), "--context", "prod"]), &log);
    let callback = format!("http://127.0.0.1:{}/?code=", parameter(&log, "port"));
    assert_eq!(fetch(&format!("{callback}1_admin-1_wrong")).status, 400);
    assert_eq!(fetch(&format!("{callback}{}", confirm(&node, &log))).status, 200);
    assert!(login.wait_for_exit().success(), "{}", login.log());
    assert_contains(&login.log(), &["signed in as admin (admin), until ", "the current context is prod"]);

    let file = home.join("ampora/contexts.json");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    run(home, "groups list").ok();
    let list = run(home, "context list -o json").ok();
    assert!(list.contains(&node.admin_url()) && !list.contains("amp_"), "{list}");

    let signed_in = fs::read(&file).unwrap();
    run(home, "logout").ok();
    assert_contains(&run(home, "groups list").failed(1), &["the context prod is signed out", "`ampora login`"]);
    fs::write(&file, signed_in).unwrap();
    assert_contains(&run(home, "groups list").failed(1), &["unauthenticated", "`ampora login` signs in again"]);
}

#[test]
fn a_code_can_be_pasted_and_an_api_token_can_be_saved() {
    let (node, home) = (AMPORA.start(&[]), tempfile::tempdir().unwrap());
    let (home, log, url) = (home.path(), home.path().join("login.log"), node.admin_url());
    let (input, mut keyboard) = std::io::pipe().unwrap();
    let mut command = AMPORA.command(home);
    command.args(["login", &url, "--paste", "--context", "pasted"]).stdin(input).stdout(Stdio::null());
    let login = Process::spawn(command.stderr(fs::File::create(&log).unwrap()));
    writeln!(keyboard, "{}", confirm(&node, &log)).unwrap();
    assert!(login.wait_for_exit().success());

    let viewer = super::json(&node, "admin tokens create reader --role viewer --owner Ada");
    fs::write(home.join("token"), viewer["token"].as_str().unwrap()).unwrap();
    assert_contains(&run(home, &format!("login {url} --token-file token --context reader")).ok(), &["ada (viewer)"]);
    assert_contains(&run(home, "admin tokens list").failed(1), &["forbidden"]);
    run(home, "admin tokens list --context pasted").ok();
    run(home, "context use pasted").ok();
    run(home, "admin tokens list").ok();
    assert_eq!(run(home, "context remove pasted -o name").ok(), "reader\n");
    assert_contains(&run(home, "context use pasted").failed(2), &["there is no context `pasted`"]);
}

#[test]
fn a_person_switches_between_teams() {
    let (provider, home) = (TestProvider::start(), tempfile::tempdir().unwrap());
    let node = AMPORA.start(&[
        "admin.public_url=https://ampora.example",
        &format!("oidc.issuer={}", provider.url),
        &format!("oidc.client_id={}", TestProvider::CLIENT_ID),
        &format!("oidc.client_secret={}", TestProvider::CLIENT_SECRET),
    ]);
    for team in ["pay", "shop"] {
        node.run(&["admin", "teams", "put", team]);
        node.run(&["admin", "role-bindings", "put", team, "--role=operator", "--claim=groups=ops", "--team", team]);
    }
    let attempt = node.post("/session/provider", &json!({"return_to": "/"})).expect_success();
    let (state, code) = provider.authorize(attempt["url"].as_str().unwrap(), &json!({"groups": "ops"}));
    let answer =
        node.post("/session", &json!({"provider": {"code": code, "state": state, "secret": attempt["secret"]}}));
    let ticket = answer.headers["set-cookie"].to_str().unwrap().split(['=', ';']).nth(1).unwrap();

    let home = home.path();
    let signed_in = run(home, &format!("login {} --context prod --token amp_session_{ticket}", node.admin_url())).ok();
    assert_contains(&signed_in, &["(operator in team pay)", "`ampora context use prod --team shop`"]);
    assert_contains(&run(home, "context use prod --team shop").ok(), &["shop"]);
    assert_contains(&run(home, "context use prod --no-team").failed(1), &["no role binding gives you a role there"]);
    run(home, "groups put edge --selector a=b").succeeded();
    assert_eq!(node.get("/groups/edge")["team"], "shop");
}
