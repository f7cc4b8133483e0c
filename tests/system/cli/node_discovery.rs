//! Tests how the command line finds a node and its token, and the errors that it prints if it cannot.

use ampora_test_kit::Output;

use super::{assert_contains, run};
use crate::AMPORA;

#[test]
fn invalid_arguments_exit_with_code_two() {
    let home = tempfile::tempdir().unwrap();
    for (words, reason) in [
        (&["agents"][..], "Usage: ampora agents"),
        (&["agents", "nonsense"], "subcommand 'nonsense'"),
        (&["agents", "list", "--nonsense"], "argument '--nonsense'"),
        (&["agents", "list", "--state", "asleep"], "value 'asleep'"),
        (&["agents", "list", "--limit", "0"], "value '0'"),
        (&["agents", "show", ""], "value ''"),
        (&["timeline", "--since", "tomorrow"], "value 'tomorrow'"),
        (&["admin", "tokens", "create", "ci", "--role", "viewer", "--ttl", "soon"], "value 'soon'"),
        (&["agents", "restart"], "required arguments"),
        (&["agents", "list", "-o", "xml"], "value 'xml'"),
        (&["configs", "put", "Upper", "-"], "value 'Upper'"),
        (&["configs", "show", "edge@x"], "value 'edge@x'"),
        (&["groups", "put", "g"], "nothing to change"),
        (&["groups", "delete", ".."], "value '..'"),
        (&["timeline", "x"], "value 'x'"),
        (&["status", "--url", "ftp://127.0.0.1:4321"], "--url: expected an address"),
        (&["status", "--url", "127.0.0.1:4321"], "--url: expected an address"),
        (&["agents", "list", "--token", "two words"], "--token: a token must be"),
        (&["agents", "list", "--set", "nonsense=1"], "unknown key `nonsense`"),
        (&["agents", "list", "--config", "absent.yaml"], "cannot read absent.yaml"),
        (&["--url", "http://127.0.0.1:1", "serve"], "only apply to commands that connect"),
    ] {
        let result = AMPORA.run(home.path(), words);
        assert_eq!((result.code, result.out.as_str()), (Some(2), ""), "{words:?} {}", result.err);
        assert_contains(&result.err, &[reason]);
    }
    let created_files = std::fs::read_dir(home.path()).unwrap().count();
    assert_eq!(created_files, 0, "a rejected command creates no files");
}

#[test]
fn an_unreachable_node_is_reported_with_a_hint() {
    let home = tempfile::tempdir().unwrap();
    let words: &[&[&str]] = &[
        &["status", "--url", "http://127.0.0.1:1"],
        &["agents", "list", "--url", "http://127.0.0.1:1"],
        &["agents", "list", "--watch", "--set", "admin.listen=127.0.0.1:1"],
        &["cluster", "status", "--set", "admin.listen=127.0.0.1:0"],
    ];
    for words in words {
        let printed = AMPORA.run(home.path(), words).failed(1);
        assert!(printed.contains("cannot reach http://127.0.0.1:"), "{printed}");
        assert!(printed.contains("`ampora serve`"), "{printed}");
    }
}

#[test]
fn a_stopped_node_is_not_confused_with_another_one() {
    let node = AMPORA.start(&[]);
    let home = tempfile::tempdir().unwrap();
    let other = AMPORA.start_in(home.path(), &[]);
    let data = other.data_dir().display().to_string();
    other.stop();
    let listen = format!("admin.listen={}", node.admin_addr);
    let printed = AMPORA.run(home.path(), &["status", "--data-dir", &data, "--set", &listen]).failed(1);
    assert_contains(&printed, &[&format!("no node runs on {data}\n"), "ampora serve"]);
}

#[test]
fn the_node_and_the_token_are_found_by_flags_environment_and_file() {
    let node = AMPORA.start(&[]);
    assert_contains(&run(&node, &["agents", "list"]).ok(), &["no agents\n"]);
    let elsewhere = tempfile::tempdir().unwrap();
    let command = |words: &[&str], environment: &[(&str, &str)]| {
        let mut command = AMPORA.command(elsewhere.path());
        command.args(words).envs(environment.iter().copied());
        Output::of(&mut command)
    };
    let url = &*node.admin_url();
    let token = node.token.as_str();
    let list = ["agents", "list"];
    let without_token = command(&list, &[("AMPORA_URL", url)]).failed(1);
    assert!(
        without_token.contains("requires a token") && without_token.contains("admin.token: No such file"),
        "{without_token}"
    );
    let environment = [("AMPORA_URL", url), ("AMPORA_TOKEN", token)];
    assert_contains(&command(&list, &environment).ok(), &["no agents\n"]);
    let by_flags = ["--url", url, "agents", "list", "--token", token];
    assert_contains(&command(&by_flags, &[]).ok(), &["no agents\n"]);
    let proxy = "http://127.0.0.1:1";
    let proxied = [("http_proxy", proxy), ("HTTP_PROXY", proxy), ("ALL_PROXY", proxy)];
    assert_contains(&command(&by_flags, &proxied).ok(), &["no agents\n"]);
    let wrong = ["--url", url, "--token", "amp_wrong", "agents", "list"];
    let refused = command(&wrong, &environment).failed(1);
    assert!(refused.contains("code: unauthenticated") && refused.contains("the token from --token"), "{refused}");
    assert!(!refused.contains("amp_wrong"), "{refused}");

    let file = elsewhere.path().join("node.yaml");
    let data = node.data_dir().display().to_string();
    std::fs::write(&file, format!("node:\n  data_dir: {data}\nadmin:\n  listen: 127.0.0.1:0\n")).unwrap();
    let by_file = ["agents", "list", "--config", "node.yaml"];
    assert_contains(&command(&by_file, &[]).ok(), &["no agents\n"]);
    assert_contains(&command(&list, &[("AMPORA_CONFIG", "node.yaml")]).ok(), &["no agents\n"]);
    let by_dir = ["agents", "list", "--data-dir", &data];
    assert_contains(&command(&by_dir, &[]).ok(), &["no agents\n"]);
}

#[test]
fn the_status_and_cluster_commands_describe_the_node() {
    let node = AMPORA.start(&[]);
    let status = run(&node, &["status"]).ok();
    assert!(status.contains("status   ok\n") && status.contains("nodes    1 of 1 live\n"), "{status}");
    let partial_status = AMPORA.run(&node.data_dir().join("bodies"), &["status", "--url", &node.admin_url()]).ok();
    assert!(partial_status.contains("status   ok\n") && partial_status.contains("not known: "), "{partial_status}");
    let cluster = run(&node, &["cluster", "status", "-o", "wide"]).ok();
    assert!(cluster.contains("voter, leader") && cluster.contains(&node.opamp_addr.to_string()), "{cluster}");
    assert_eq!(run(&node, &["cluster", "status", "-o", "name"]).ok(), "1\n");
}

#[test]
fn a_closed_stdout_pipe_is_not_an_error() {
    let node = AMPORA.start(&[]);
    let mut command = super::command_for(&node, &["cluster", "status", "-o", "json"]);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    command.stdout(writer);
    assert_eq!(Output::of(&mut command).code, Some(0));
}

#[test]
fn a_node_can_be_started_stopped_and_killed() {
    let mut node = AMPORA.start(&[]);
    let token = node.token.clone();
    node.stop();
    node.start_again();
    assert_eq!(node.token, token);
    assert_ne!(node.opamp_addr.port(), 0);
    node.kill();
    node.start_again();
    AMPORA.run(node.home(), &["status", "--url", &node.admin_url()]).succeeded();
}
