//! A node leaves the decoded records of a replay to a worker process, which ends when the caller leaves.

use std::fs;
use std::io::Write;
use std::net::TcpStream;

use ampora_api_types::replays::LIST_SAVINGS;
use ampora_samples::SampleFile;
use ampora_test_kit::{Node, Signal, TIMEOUT, eventually, memory_bytes, within};
use rustix::process::{Pid, kill_process};
use serde_json::{Value, json};

use super::taps::{LAYOUT, PIPELINES, add_logs, open, tapped_site};
use super::with_processors;
use crate::interop::data_gate::traffic::Pattern;

fn worker_of(node: &Node) -> Option<Pid> {
    let parent = format!("PPid:\t{}\n", node.process.pid());
    let process = fs::read_dir("/proc").unwrap().flatten().find(|process| {
        let has = |file, text: &str| fs::read_to_string(process.path().join(file)).is_ok_and(|all| all.contains(text));
        has("status", &parent) && has("cmdline", ampora_replay::worker::FLAG)
    })?;
    Pid::from_raw(process.file_name().to_str()?.parse().ok()?)
}

/// Encodes a request with copies of one record.
fn logs(record: &Value, count: usize) -> Vec<u8> {
    let request = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": vec![record; count]}]}]});
    SampleFile::parse(&request.to_string()).unwrap().batches[0].encode()
}

#[test]
fn a_replay_takes_little_memory_of_the_node_and_ends_when_its_caller_leaves() {
    let site = tapped_site(LAYOUT, PIPELINES, "samples");
    site.traffic.set_pattern(Pattern::Nothing);
    let node = site.node();
    let id = open(node);
    let add_batch = |batch| add_logs(&site, &id, batch);
    add_batch(logs(&json!({"severityNumber": 5, "body": {"stringValue": "1".repeat(200)}}), 100));
    assert!(node.call(&LIST_SAVINGS.at([&id])).items.iter().any(|saving| saving.name == "drop-debug"));
    let unknown_focus = json!({"focus": {"component": "absent"}});
    node.post(&format!("/samples/{id}/replays"), &unknown_focus).expect_problem(422, "validation_failed");

    add_batch(logs(&json!({"body": {"arrayValue": {"values": vec![json!({"stringValue": ""}); 129]}}}), 1900));
    let filters = ["filter/1", "filter/2", "filter/3", "filter/4"].map(|name| (name, "{}"));
    let replay = json!({"config": {"files": [{"body": with_processors(&["logs"], &filters)}]}});
    let peak_before = memory_bytes(node.process.pid(), "VmHWM");
    node.post(&format!("/samples/{id}/replays"), &replay).expect_status(200);
    let growth = memory_bytes(node.process.pid(), "VmHWM").saturating_sub(peak_before);
    assert!(growth < 40 << 20, "the node has grown by {growth} bytes");

    let mut caller = TcpStream::connect(node.admin_addr).unwrap();
    let headers = format!("host: {}\r\nauthorization: Bearer {}\r\n", node.admin_addr, node.token);
    write!(caller, "GET /api/v1/samples/{id}/savings HTTP/1.1\r\n{headers}\r\n").unwrap();
    // A suspended worker cannot end by itself.
    eventually("a worker is suspended", || worker_of(node).is_some_and(|pid| kill_process(pid, Signal::STOP).is_ok()));
    drop(caller);
    // The wait is shorter than the time limit of a worker.
    within(TIMEOUT / 2).until("the worker has ended", || worker_of(node).is_none());
}
