//! Tests the commands for API tokens and enrollment tokens, and the file that holds the first admin token.

use std::fs;

use ampora_test_kit::{Node, eventually};
use serde_json::Value;

use super::{assert_contains, json, run, run_line};
use crate::AMPORA;

fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap()
}

/// Runs `agents list` with this token and returns the exit code.
fn exit_code_with(node: &Node, token: &str) -> Option<i32> {
    run(node, &["agents", "list", "--token", token]).code
}

#[test]
fn a_token_can_be_created_used_and_revoked() {
    let node = AMPORA.start(&[]);
    let created = json(&node, "admin tokens create ci --role viewer");
    let token = text(&created, "token");
    assert_eq!(exit_code_with(&node, token), Some(0));
    let denied = run(&node, &["groups", "put", "g", "--selector", "*", "--token", token]).failed(1);
    assert_contains(&denied, &["code: forbidden", "use a token of a higher role"]);
    let denied = run(&node, &["admin", "tokens", "list", "--token", token]).failed(1);
    assert_contains(&denied, &["code: forbidden"]);
    let list = run_line(&node, "admin tokens list -o wide").ok();
    assert_contains(&list, &["ci", "viewer", "never", "admin"]);
    assert!(!list.contains("amp_"), "{list}");
    let id = text(&created, "id");
    let revoked = run_line(&node, "admin tokens revoke ci").ok();
    assert_eq!(revoked, format!("{id} (ci) revoked\n"));
    assert_eq!(exit_code_with(&node, token), Some(1));
    let again = run_line(&node, &format!("admin tokens revoke {id}")).failed(1);
    assert_contains(&again, &["code: token_not_found"]);
    let bad = run_line(&node, "admin tokens create ci --role root").failed(2);
    assert_contains(&bad, &["viewer"]);
}

#[test]
fn an_expired_token_is_rejected_and_removed() {
    let node = AMPORA.start(&[]);
    let created = json(&node, "admin tokens create short --role operator --ttl 1");
    let token = text(&created, "token");
    eventually("the token is rejected", || exit_code_with(&node, token) == Some(1));
    // creating a token triggers the removal of expired tokens
    eventually("the token is removed", || {
        json(&node, "admin tokens create other --role viewer --ttl 1");
        let list = run_line(&node, "admin tokens list -o name").ok();
        !list.contains(text(&created, "id"))
    });
}

#[test]
fn enrollment_tokens_can_be_created_listed_and_revoked() {
    let node = AMPORA.start(&["opamp.auth=token"]);
    let words = "admin enrollment create edge --max-uses 3 --ttl 24h --label env=prod --label site=b";
    let created = run_line(&node, words).ok();
    assert_contains(&created, &["uses     0 of 3\n", "labels   env=prod,site=b\n", "token    amp_"]);
    let list = run_line(&node, "admin enrollment list").ok();
    assert_contains(&list, &["edge", "active", "0 of 3", "env=prod,site=b"]);
    assert!(!list.contains("amp_"), "{list}");
    let id = run_line(&node, "admin enrollment list -o name").ok();
    let revoke = format!("admin enrollment revoke {id}");
    assert_contains(&run_line(&node, &revoke).ok(), &["revoked"]);
    assert_eq!(run_line(&node, "admin enrollment list -o name").ok(), "");
    assert_contains(&run_line(&node, &revoke).failed(1), &["code: token_not_found"]);
    assert_contains(&run_line(&node, "admin enrollment create a --label x").failed(2), &["KEY=VALUE"]);
}

#[test]
fn a_missing_or_revoked_admin_token_is_replaced_at_startup() {
    let mut node = AMPORA.start(&[]);
    let file = node.data_dir().join("admin.token");
    let first = node.token.clone();
    let admins = run_line(&node, "admin tokens list -o name").ok();
    let last = run_line(&node, &format!("admin tokens revoke {admins}")).failed(1);
    assert_contains(&last, &["code: last_admin_token"]);
    // if the file is missing at startup, the node creates a new token and revokes the old one
    fs::remove_file(&file).unwrap();
    node.stop();
    node.start_again();
    let second = node.token.clone();
    assert_ne!(first, second);
    assert_eq!(exit_code_with(&node, &first), Some(1));
    assert_eq!(exit_code_with(&node, &second), Some(0));
    // if the token was revoked, the node writes a new one to the file at startup, and the old one stays invalid
    let other = json(&node, "admin tokens create boss --role admin");
    let boss_token = text(&other, "token").to_owned();
    let revoked = run_line(&node, &format!("admin tokens revoke {admins}"));
    assert_eq!(revoked.code, Some(0), "{}", revoked.err);
    assert_contains(&revoked.err, &["tokens that admin created still work", "(boss)"]);
    assert_eq!(exit_code_with(&node, &second), Some(1));
    node.stop();
    node.start_again();
    assert_ne!(node.token, second);
    for (token, code) in [(&second, 1), (&node.token, 0), (&boss_token, 0)] {
        assert_eq!(exit_code_with(&node, token), Some(code));
    }
}
