//! Golden test of the messages that nodes exchange about the telemetry of agents.
//!
//! Many of their fields are private, so the samples are written as JSON.

use ampora_agents::flow::{Message, Reply};
use ampora_flow::{Delivery, Signal, State};
use ampora_ids::{ConfigHash, InstanceUid};
use ampora_index::flow::{Digest, FlowKey, FlowStatus, SharedLoss};
use ampora_storage::codec::{EnvelopeKind, encode_message};
use ampora_time::WallTime;
use serde_json::{Value, json};

use super::{check_bytes, check_coverage, check_messages};

const FILE: &str = "telemetry.txt";
const UID: InstanceUid = InstanceUid::from_u128(7);

fn outcomes(accepted: u8) -> Value {
    json!({"accepted": accepted, "refused": 4, "filtered": 5, "sent": 6, "failed": 7})
}

fn per_signal(value: impl Fn(u8) -> Value) -> Value {
    json!({"traces": value(1), "metrics": value(2), "logs": value(3)})
}

fn line(level: &str) -> Value {
    json!({"at": 9, "level": level, "text": "t"})
}

fn point() -> Value {
    let (signals, shares) = (per_signal(outcomes), per_signal(Value::from));
    json!({"at": 1, "signals": signals, "queue_share": shares, "memory_bytes": 2, "cpu_cores": 0.5})
}

fn figures() -> Value {
    let signals = per_signal(|n| json!({"rates": outcomes(n), "agents": 2, "losing": 1, "queue_share": 0.5}));
    let group = json!({"reporting": 4, "losing": 3, "signals": signals, "destinations": {"d": signals}});
    let sums = json!({"groups": {"g": group}, "destinations": {"d": signals}});
    json!({"sums": sums, "teams": {"g": "t"}, "at": 5, "losses": {}, "queues": {}})
}

/// Returns a digest with every status. JSON cannot express the maps that have a place as their key.
fn digest() -> Message {
    let causes =
        ["disconnected", "own_metrics_unsupported", "starting", "own_readers", "metrics_off", "unreachable", "stopped"];
    let mut statuses = Vec::from(["Losing", "Flowing", "Idle", "Off"].map(|status| json!([UID, status])));
    statuses.extend(causes.map(|cause| json!([UID, {"Silent": cause}])));
    statuses
        .extend([FlowStatus::CannotBeJudged, FlowStatus::Stuck, FlowStatus::Held].map(|status| json!([UID, status])));
    let mut digest: Digest =
        serde_json::from_value(json!({"figures": figures(), "statuses": statuses, "suspects": [UID]})).unwrap();
    let place = FlowKey { destination: Some("d".into()), signal: Signal::Logs, group: Some("g".into()) };
    digest.figures.losses.insert(place.clone(), SharedLoss { agents: 2, since: WallTime::from_ms(3) });
    digest.figures.queues.insert(place, (0.5, UID));
    Message::Digest(digest.into())
}

fn messages() -> Value {
    let log = json!({"writes": 1, "written_bytes": 2, "read_bytes": 3, "requests": 4, "rejected_samples": 5, "lag": 6});
    let components = [
        ("Receiver", "traces", Value::Null),
        ("Processor", "metrics", json!({"WriteAheadLog": log})),
        ("Exporter", "logs", json!({"GatewayQueues": {"requests": 7}})),
    ];
    let readings = components.map(|(kind, signal, buffer)| {
        json!({
            "kind": kind, "signal": signal, "id": "c", "passed": 3, "dropped": 4, "destination": "d",
            "queue_size": 5, "queue_capacity": 6, "buffer": buffer,
        })
    });
    let sample = json!({"start": 1, "at": 2, "readings": readings, "memory_bytes": 3, "cpu_ms": 4});
    let lines = ["debug", "info", "warn", "error"].map(line);
    json!({
        "samples": {"Exports": [[UID, sample]]},
        "lines": {"Lines": [UID, lines]},
        "question.agent": {"Question": {"Agent": UID}},
        "question.selection": {"Question": {"Selection": {"uids": [UID], "with_hour": true}}},
        "question.log": {"Question": {"Log": {"uid": UID, "after": 2}}},
        "evidence": {"Evidence": [[UID, 2]]},
        "series": {"Series": {"Edge": ["g", "d"]}},
        "traffic": {"Traffic": [UID]},
        "tracks": {"Tracks": [9, [{"uid": UID, "watched": watched(&log)}]]},
    })
}

fn watched(counters: &Value) -> Value {
    let evidence = evidence();
    let log = json!({
        "exporter": "e", "previous": counters, "unread_bytes": 1, "sent_items": 2, "blocked_ms": 3, "has_caught_up": true,
        "state": {"has_tried": false, "is_repeating": true}, "has_delivered": false,
    });
    let track = json!({
        "watched_since": 1, "interval_ms": 2, "process": evidence["process"], "minutes": evidence["minutes"],
        "latest": {"start": 1, "at": 2, "began": 3, "arrived": 4, "memory_bytes": 5, "cpu_ms": 6, "cpu_cores": 0.5},
        "buffers": {"logs": [log]}, "busy_ms": 3, "pinned_past": {"past": evidence["past"], "last_asked": 4},
        "previous_start": 5, "is_proven": true, "expects_restart": false,
        "earlier": {"began": 6, "ended": 7, "past": evidence["past"]},
    });
    let offer = json!({"hash": ConfigHash([8; 32]), "telemetry": true});
    json!({
        "track": track, "since": 1, "was_asked_before": true, "offered_at": [2, 3], "heard_at": 4, "losing_since": 5,
        "suspected_offer": 6, "group": "g", "process": {"start": 7, "offer": offer, "is_answered": false},
    })
}

fn agent_answer(state: &str, cause: Option<&str>) -> Value {
    let loss = cause.map(|cause| json!({"signal": "logs", "cause": cause, "component": "e", "destination": "d"}));
    let exporter = json!({
        "id": "e", "signal": "logs", "destination": "d", "sent": 1, "failed": 2, "queue_share": 0.5,
        "delivery": "Losing",
    });
    let report = json!({
        "state": state, "loss": loss, "at": 2, "stale": true, "interval_ms": 3, "signals": per_signal(outcomes),
        "receivers": [{"id": "r", "signal": "traces", "accepted": 1, "refused": 2}],
        "processors": [{"id": "p", "signal": "metrics", "passed": 3, "filtered": 4}],
        "exporters": [exporter], "memory_bytes": 4, "cpu_cores": 0.25,
    });
    json!({"Answer": {"Agent": {"status": "Losing", "report": report, "losing_since": 5, "hour": [point()]}}})
}

fn unconfirmed_answer() -> Value {
    let mut answer = agent_answer("flowing", None);
    let report = &mut answer["Answer"]["Agent"]["report"];
    report["state"] = json!(State::CannotBeJudged);
    report["exporters"][0]["delivery"] = json!(Delivery::Unconfirmed);
    answer
}

fn evidence() -> Value {
    let steps = [1, 2, 3].map(|passed| json!({"passed": passed, "dropped": 4, "queue": 5}));
    let component = json!({
        "kind": "Exporter", "signal": "metrics", "id": "e", "destination": "d", "passed": 3, "dropped": 4,
        "queue_capacity": 5, "steps": steps, "activity": 6, "is_provisional": true,
    });
    let past = json!({
        "components": [{"kind": "Receiver", "signal": "logs", "id": "r", "items": 3, "active": true, "steady": false}],
        "had_loss": per_signal(|n| json!(n == 1)), "per_minute": per_signal(outcomes),
        "is_even": per_signal(|n| json!(n == 2)), "is_brief": true,
    });
    let process = json!({
        "components": [component], "lengths_ms": [1, 2, 3], "seen_intervals": 4,
        "proven_per_minute": per_signal(Value::from),
    });
    json!({
        "process": process, "restarted": true, "minutes": {"process": process, "pending_ms": 7},
        "uptime_ms": 2, "age_ms": 3, "interval_ms": 4, "memory_bytes": 5, "past": past, "taken_over_ms": 6,
    })
}

fn replies() -> Value {
    let series = json!({"tiers": [{"1": {"minutes": 2, "rates": per_signal(outcomes)}}, {}, {}]});
    let mut replies = json!({
        "taken": "Taken",
        "answer.agent.flowing": agent_answer("flowing", None),
        "answer.agent.idle": agent_answer("idle", None),
        "answer.agent.unconfirmed": unconfirmed_answer(),
        "answer.selection": {"Answer": {"Selection": [figures(), {"3": [2, point()]}]}},
        "answer.log": {"Answer": {"Log": {"lines": [[2, line("warn")]], "dropped": 3}}},
        "evidence": {"Evidence": [[UID, evidence()]]},
        "series": {"Series": [["Fleet", series]]},
        "traffic": {"Traffic": [[UID, {"items_per_minute": 2, "components": [["Receiver", "logs", "r"]]}]]},
    });
    for cause in ["Failing", "Stuck", "Refusing", "Backlog", "Filtered", "Missing", "Silent", "Fallen", "Unmade"] {
        replies[format!("answer.agent.{}", cause.to_lowercase())] = agent_answer("losing", Some(cause));
    }
    replies
}

#[test]
fn the_messages_about_telemetry_are_unchanged() {
    let mut names = vec!["message.digest".to_owned()];
    check_bytes(FILE, &names[0], &encode_message(EnvelopeKind::PeerCall, &digest()).unwrap());
    names.extend(check_messages::<Message>(FILE, "message", EnvelopeKind::PeerCall, &messages()));
    names.extend(check_messages::<Reply>(FILE, "reply", EnvelopeKind::PeerAnswer, &replies()));
    check_coverage(FILE, &["message", "reply"], &names);
}
