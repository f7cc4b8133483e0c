//! Tests agent lists and the event stream on real nodes: all nodes return the same state, and a client can resume its
//! stream on another node.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use ampora_api_types::agents::AgentListQuery;
use ampora_api_types::incidents::IncidentCode;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_api_types::tokens::{DELETE_TOKEN, LIST_TOKENS, Role};
use ampora_test_kit::{Agent, Cluster, Node, TIMEOUT, eventually, requests};
use serde_json::{Value, json};

use crate::AMPORA;

/// Number of keep-alive comments after which a wait fails. A node sends one after 15 s without events.
const COMMENTS_MAX: usize = 6;

/// A client of `GET /events`. It uses HTTP/1.0, so that the body is not chunked.
pub(crate) struct Events {
    reader: BufReader<TcpStream>,
    last_id: String,
}

impl Events {
    pub(crate) fn open(node: &Node, token: &str, kinds: &str, last_id: &str) -> Self {
        let address = node.admin_addr;
        let mut socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(4 * TIMEOUT)).unwrap();
        let headers = format!("host: {address}\r\nauthorization: Bearer {token}\r\nlast-event-id: {last_id}");
        write!(socket, "GET /api/v1/events?kinds={kinds} HTTP/1.0\r\n{headers}\r\n\r\n").unwrap();
        let mut reader = BufReader::new(socket);
        let mut status = String::new();
        reader.read_line(&mut status).unwrap();
        assert!(status.contains(" 200 "), "{status}");
        Self { reader, last_id: last_id.to_owned() }
    }

    /// Returns the next batch, or `None` at the end of the stream.
    fn batch(&mut self, awaited: &str) -> Option<Vec<Value>> {
        let (mut events, mut comments) = (Vec::new(), 0);
        for line in (&mut self.reader).lines() {
            match line.unwrap().split_once(": ") {
                Some(("data", data)) => events.push(serde_json::from_str(data).unwrap()),
                Some(("id", id)) => {
                    id.clone_into(&mut self.last_id);
                    if !events.is_empty() {
                        return Some(events);
                    }
                }
                Some(("", _)) => comments += 1,
                _ => {}
            }
            assert!(comments < COMMENTS_MAX, "still waiting for {awaited}");
        }
        None
    }

    /// Reads until all expected events have arrived, and panics on a `resync` event.
    ///
    /// Each expected event is a kind and some fields that its object must have.
    pub(crate) fn expect(&mut self, expected: &[(&str, Value)]) {
        let mut missing = expected.to_vec();
        while !missing.is_empty() {
            for event in self.batch(&format!("{missing:?}")).unwrap() {
                assert_ne!(event["kind"], "resync", "{event}");
                missing.retain(|(kind, fields)| {
                    let mut fields = fields.as_object().unwrap().iter();
                    event["kind"] != *kind || fields.any(|(name, value)| event["object"][name] != *value)
                });
            }
        }
    }

    /// Returns the next line that contains `text`, skipping the lines before it.
    pub(crate) fn skip_to(&mut self, text: &str) -> String {
        let mut comments = 0;
        let mut lines = (&mut self.reader).lines().map(Result::unwrap);
        let found = lines.find(|line| {
            comments += usize::from(line.starts_with(':'));
            assert!(comments < 2 * COMMENTS_MAX, "still waiting for {text}");
            line.contains(text)
        });
        found.unwrap()
    }

    fn expect_end(mut self) {
        while self.batch("the end").is_some() {}
    }
}

/// Creates a viewer token and waits until the nodes in `slots` list it. Returns its secret and its ID.
fn create_viewer_token(cluster: &Cluster, slots: &[u64]) -> (String, String) {
    let token = cluster[1].call(&requests::create_token("watcher", Role::Viewer));
    for slot in slots {
        cluster[*slot].call_until(&LIST_TOKENS.call(), "the token is known", |list| {
            list.items.iter().any(|item| item.id == token.id)
        });
    }
    (token.token.unwrap(), token.id.to_string())
}

#[test]
fn a_stream_continues_on_another_node_after_the_leader_is_killed() {
    // With a low `coalesce_ms`, a node often publishes the new leader before it applies an entry of the new term.
    let mut cluster =
        AMPORA.cluster_of_three(&["opamp.auth=open", "live.coalesce_ms=20", "rollout.confirm_timeout_seconds=1"]);
    let (token, token_id) = create_viewer_token(&cluster, &[1, 2, 3]);
    let leader = cluster[1].leader();
    let other = cluster.other_node(leader);
    let mut events = Events::open(&cluster[leader], &token, "", "");
    let agent = Agent::connected("watched", cluster[other].opamp_addr);
    let row = json!({"instance_uid": agent.uid});
    events.expect(&[("agent.connected", row.clone())]);

    // On a busy machine, another node may have become the leader meanwhile.
    let last_seen_term = events.last_id.rsplit('-').next().unwrap().parse::<u64>().unwrap();
    cluster.kill(leader);
    cluster[other].put_group_within(3 * TIMEOUT, "missed");
    drop(agent);
    let mut events = Events::open(&cluster[other], &token, "", &events.last_id);
    let mut expected = vec![
        ("group.changed", json!({"name": "missed"})),
        ("agent.disconnected", row),
        ("node.changed", json!({"id": leader, "live": false})),
    ];
    if cluster[other].cluster().term != last_seen_term {
        expected.push(("leader.changed", json!({})));
    }
    events.expect(&expected);
    cluster[other].call_until(&SHOW_SUMMARY.call(), "the incident", |summary| {
        summary.incidents.iter().any(|incident| incident.code == IncidentCode::NodeDown)
    });

    cluster[other].call(&DELETE_TOKEN.at([&token_id]));
    events.expect_end();
}

#[test]
fn every_node_reports_when_heartbeats_stop_and_resume() {
    let cluster = AMPORA.cluster_of_three(&["opamp.auth=open", "opamp.heartbeat_window_seconds=2"]);
    let mut agent = Agent::connected("quiet", cluster[2].opamp_addr);
    for _ in 0..3 {
        agent.send_heartbeat();
    }
    for (state, sends_heartbeats) in [("disconnected", false), ("connected", true)] {
        let query = AgentListQuery { filter: Some(format!("state={state}")), ..AgentListQuery::default() };
        for slot in [1, 2, 3] {
            cluster[slot].call_until(&requests::list_agents().query(&query), state, |list| {
                if sends_heartbeats {
                    agent.send_heartbeat();
                } else {
                    agent.listen();
                }
                // The socket stays open, so the agent keeps its owner.
                list.items.first().is_some_and(|view| view.owner_node == Some(2))
            });
        }
    }
}

#[test]
fn a_single_node_counts_its_streams_and_ends_them_when_it_stops() {
    let mut cluster = AMPORA.cluster_of_one(&[]);
    let (token, _) = create_viewer_token(&cluster, &[1]);
    let mut events = Events::open(&cluster[1], &token, "group.*", "");
    drop(Events::open(&cluster[1], &token, "", ""));
    cluster[1].put_group("first");
    events.expect(&[("group.changed", json!({"name": "first"}))]);
    eventually("the closed stream is released", || cluster[1].metric("ampora_live_bus_subscribers") == 1.0);
    let delivered = "ampora_live_bus_events_total{event_type=\"group.changed\",direction=\"delivered\"}";
    assert!(cluster[1].metric(delivered) >= 1.0);
    assert_eq!(cluster[1].read(&SHOW_SUMMARY.call()).trend[0].healthy, 0);

    cluster.stop(1);
    events.expect_end();
}

#[test]
fn a_resumed_stream_begins_with_the_missed_change() {
    let node = AMPORA.start(&[]);
    let last_id = id_after_a_change(&node);
    node.put_group("missed");
    let batch = Events::open(&node, &node.token, "group.*", &last_id).batch("the missed change").unwrap();
    assert_eq!([&batch[0]["kind"], &batch[0]["object"]["name"]], ["group.changed", "missed"], "{batch:?}");
}

/// The node restarts with an older disk, so it does not have the state that the event ID names.
#[test]
fn a_stream_that_cannot_be_resumed_after_a_restart_has_expired() {
    let mut cluster = AMPORA.cluster_of_one(&[]);
    let copy = cluster.snapshot(1);
    // An idle node writes two entries per second, so it needs longer than any wait to reach the ID again.
    (0..2 * TIMEOUT.as_secs()).for_each(|number| cluster[1].put_group(&format!("lost-{number}")));
    let last_id = id_after_a_change(&cluster[1]);
    cluster.kill(1);
    cluster.restore_disk(1, &copy);
    cluster.start_again(1);
    let batch = Events::open(&cluster[1], &cluster[1].token, "group.*", &last_id).batch("a resync").unwrap();
    assert_eq!([&batch[0]["kind"], &batch[0]["object"]["reason"]], ["resync", "expired"], "{batch:?}");
}

/// Changes a group, and returns the event ID with which a stream reports the change.
fn id_after_a_change(node: &Node) -> String {
    let mut events = Events::open(node, &node.token, "group.*", "");
    node.put_group("seen");
    events.expect(&[("group.changed", json!({"name": "seen"}))]);
    events.last_id
}
