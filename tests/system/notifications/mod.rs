//! Tests notifications from the command line and the event to a local receiver.

pub(crate) mod receiver;

use std::fs;
use std::process::Command;

use ampora_api_types::cluster::{LIST_LEASES, NamedLease};
use ampora_api_types::incidents::LIST_INCIDENTS;
use ampora_api_types::notifications::SHOW_NOTIFICATION;
use ampora_test_kit::{Agent, Node, Output, eventually};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use self::receiver::{ALLOW_RECEIVERS, Behavior, PATH, Receiver};
use crate::AMPORA;

/// Starts one rollout in each of some new groups.
fn start_rollouts(node: &Node, groups: &[&str]) {
    for group in groups {
        node.assign(group, "good: 1\n");
    }
}

fn field<'a>(messages: &'a [Value], pointer: &str) -> Vec<&'a str> {
    messages.iter().map(|message| message.pointer(pointer).and_then(Value::as_str).unwrap()).collect()
}

#[test]
fn a_message_is_signed_and_its_credentials_are_nowhere_on_the_node() {
    let (node, receiver) = (AMPORA.start(&[ALLOW_RECEIVERS, "log.level=debug"]), Receiver::start());
    let key = b"S3CRETx9 signs all the messages";
    let [url, secret] = [("url", receiver.url.clone()), ("secret", STANDARD.encode(key))].map(|(name, text)| {
        let path = node.home().join(name);
        fs::write(&path, format!("{text}\n")).unwrap();
        path.display().to_string()
    });
    node.run(&[
        "admin",
        "notifications",
        "put",
        "chat",
        "--url-file",
        &url,
        "--signing-secret-file",
        &secret,
        "--format",
        "slack",
    ]);
    receiver.set(Behavior::Fail);
    assert!(node.try_run(&["admin", "notifications", "test", "chat"]).failed(1).contains("503"));
    receiver.set(Behavior::Accept);
    node.run(&["secrets", "key", "rotate"]);
    node.run(&["admin", "notifications", "test", "chat"]);
    start_rollouts(&node, &["prod"]);

    let messages = receiver.until_messages(2);
    let texts = field(&messages, "/text");
    assert!(texts[0].starts_with("This is a test of the notification chat."), "{texts:?}");
    assert!(texts[1].starts_with("prod revision 1: prod@1. The rollout has started. <http://"), "{texts:?}");
    for request in receiver.requests() {
        let [id, at, signature] =
            ["id", "timestamp", "signature"].map(|name| &request.headers[format!("webhook-{name}")]);
        let signed = [id.as_bytes(), at.as_bytes(), request.body.as_bytes()].join(&b'.');
        let tag = STANDARD.decode(signature.as_bytes().strip_prefix(b"v1,").unwrap()).unwrap();
        hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, key), &signed, &tag).unwrap();
    }
    node.stop();
    assert!(!node.log().contains(PATH));
    let mut search = Command::new("grep");
    search.args(["-rF", "-e", "S3CRETx9", "-e", &STANDARD.encode(key)]).arg(node.data_dir());
    Output::of(&mut search).failed(1);
}

#[test]
fn a_receiver_that_is_down_delays_no_other_and_gets_every_message_in_order() {
    let mut node = AMPORA.start(&[ALLOW_RECEIVERS]);
    let [hanging, failing, working] = [Behavior::Hang, Behavior::Fail, Behavior::Accept].map(|behavior| {
        let receiver = Receiver::start();
        receiver.set(behavior);
        receiver.subscribe(&node, &format!("{behavior:?}").to_lowercase(), &["rollout.started"]);
        receiver
    });
    let groups = ["a", "b", "c", "d", "e", "f", "g", "h"];
    start_rollouts(&node, &groups);
    let messages = working.until_messages(groups.len());
    assert_eq!(field(&messages, "/data/group"), groups);
    assert!(hanging.requests().len() < groups.len());
    let shown = node.call_until(&SHOW_NOTIFICATION.at(["fail"]), "the failure", |it| it.failure.is_some());
    assert_eq!(shown.waiting, groups.len());
    assert!(node.metric("ampora_notification_failures_total") >= 1.0);
    eventually("the gauge shows the backlog", || node.metric("ampora_notifications_waiting") == 8.0);

    failing.set(Behavior::Accept);
    assert_eq!(failing.until_messages(groups.len()), messages);
    node.call_until(&SHOW_NOTIFICATION.at(["fail"]), "the recovery", |it| it.waiting == 0 && it.failure.is_none());
    node.kill();
    hanging.set(Behavior::Accept);
    node.start_again();
    assert_eq!(field(&hanging.until_messages(groups.len()), "/id"), field(&messages, "/id"));
}

#[test]
fn another_node_delivers_the_backlog_and_reports_the_loss_of_the_sender() {
    let mut cluster = AMPORA.cluster_of_three(&[ALLOW_RECEIVERS, "dispatch.ownership_ttl_seconds=3"]);
    let receiver = Receiver::start();
    receiver.set(Behavior::Fail);
    receiver.subscribe(&cluster[1], "pager", &["rollout.started", "node.*"]);
    start_rollouts(&cluster[1], &["a", "b"]);
    let first_attempt = eventually("an attempt", || receiver.requests().into_iter().next());
    let leases = cluster[1].read(&LIST_LEASES.call().consistent()).items;
    let sender = leases.iter().find(|lease| is_sender(lease)).unwrap().node_id;
    cluster.kill(sender);
    receiver.set(Behavior::Accept);

    // On a busy machine, other nodes may miss a renewal too.
    let until_sender = |kind: &str| {
        let has_kind = |message: &Value| message["type"] == kind && message["data"]["node"] == sender;
        eventually(kind, || Some(receiver.messages()).filter(|messages| messages.iter().any(has_kind)))
    };
    let messages = until_sender("node.down");
    assert_eq!(first_attempt.headers["webhook-id"], field(&messages, "/id")[0]);
    let groups: Vec<_> = messages.iter().filter_map(|message| message["data"]["group"].as_str()).collect();
    assert_eq!(groups, ["a", "b"]);
    cluster.start_again(sender);
    until_sender("node.up");
}

#[test]
fn an_incident_outlasts_the_node_that_announced_it() {
    let settings = [ALLOW_RECEIVERS, "dispatch.ownership_ttl_seconds=3", "rollout.confirm_timeout_seconds=1"];
    let (mut cluster, receiver) = (AMPORA.cluster_of_three(&settings), Receiver::start());
    receiver.subscribe(&cluster[1], "pager", &["incident.*"]);
    let leases = cluster[1].call_until(&LIST_LEASES.call(), "the task", |it| it.items.iter().any(is_sender)).items;
    let sender = leases.into_iter().find(is_sender).unwrap().node_id;
    let other = cluster.other_node(sender);
    let mut agent = Agent::connected("edge", cluster[other].opamp_addr);
    agent.hello();
    agent.report_unhealthy("the disk is full");
    let mut until = |what: &str, count: usize| {
        eventually(what, || {
            agent.send_heartbeat();
            agent.listen();
            let mut messages = receiver.messages();
            messages.retain(|message| message["data"]["kind"] == "agents_failing");
            messages.dedup_by(|a, b| a["id"] == b["id"]);
            Some(messages).filter(|messages| messages.len() >= count)
        })
    };
    let opened = until("the start", 1);
    cluster.kill(sender);
    cluster[other].call_until(&LIST_INCIDENTS.call(), "both incidents", |list| list.items.len() == 2);
    assert_eq!(until("no second start", 1), opened);
    let ids: Vec<_> = cluster[other].read(&LIST_INCIDENTS.call()).items.into_iter().map(|it| it.id).collect();
    assert!(ids.iter().any(|id| opened[0]["data"]["incident"] == *id), "{ids:?}");
}

fn is_sender(lease: &NamedLease) -> bool {
    &*lease.name == "notifications"
}
