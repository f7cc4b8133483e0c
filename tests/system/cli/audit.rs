//! Tests the `audit` commands, including after restarts and after the stored records were tampered with.

use std::path::Path;
use std::sync::Arc;

use ampora_fleet::records::AuditRecord;
use ampora_fleet::rows::{Row, RowKey};
use ampora_storage::codec::{EnvelopeKind, decode, encode};
use ampora_storage::kv::{Kv, Op, SledKv};
use ampora_storage::parts;
use ampora_test_kit::{Node, eventually};
use serde_json::Value;

use super::{assert_contains, json, run_line, run_with_input};
use crate::AMPORA;

/// Makes changes that result in four records: one for a version and three for a group.
fn make_changes(node: &Node) {
    run_with_input(node, &["configs", "put", "edge", "-"], "a: 1\n").ok();
    for priority in 1..=3 {
        let put = format!("groups put prod --selector env=prod --priority {priority}");
        run_line(node, &put).ok();
    }
}

#[test]
fn changes_can_be_listed_verified_and_exported() {
    let node = AMPORA.start(&[]);
    assert_contains(&run_line(&node, "admin audit list").ok(), &["no records: "]);
    assert_contains(&run_line(&node, "admin audit verify").ok(), &["chain    intact\nrecords  0\n"]);
    assert_eq!(run_line(&node, "admin audit export").ok(), "");
    make_changes(&node);
    let list = run_line(&node, "admin audit list").ok();
    assert_eq!(list.lines().count(), 5, "{list}");
    assert_contains(
        &list,
        &["admin  group.put       prod    priority 2 -> 3\n", "admin  version.create  edge@1  bytes 5, "],
    );
    let wide = run_line(&node, "admin audit list --target prod --limit 1 -o wide").out;
    assert_contains(&wide, &["127.0.0.1", "priority 2 -> 3\n"]);
    let names = |words: &str| run_line(&node, &format!("admin audit list {words} -o name")).ok();
    assert_eq!(names("--action version.create"), "1\n");
    assert_eq!(names("--actor nobody"), "");
    assert_eq!(names("--until 2020-01-01T00:00:00Z"), "");
    assert_eq!(names("--since 2020-01-01T00:00:00Z --target prod"), "4\n3\n2\n");
    assert_contains(&run_line(&node, "admin audit list --since today").failed(2), &["RFC 3339"]);
    let exported = run_line(&node, "admin audit export").ok();
    let lines: Vec<Value> = exported.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let numbers: Vec<_> = lines.iter().map(|line| line["seq"].as_u64()).collect();
    assert_eq!(numbers, [Some(4), Some(3), Some(2), Some(1)]);
    assert!(!exported.contains(&node.token));
    let verified = json(&node, "admin audit verify");
    assert_eq!((&verified["records"], &verified["hash"]), (&4.into(), &lines[0]["hash"]));
}

#[test]
fn the_chain_continues_after_a_shutdown_and_a_kill() {
    let mut node = AMPORA.start(&[]);
    make_changes(&node);
    let before = run_line(&node, "admin audit export").ok();
    node.kill();
    node.start_again();
    assert_eq!(run_line(&node, "admin audit export").ok(), before);
    run_line(&node, "groups delete prod").ok();
    let before = run_line(&node, "admin audit export").ok();
    node.stop();
    node.start_again();
    assert_eq!(run_line(&node, "admin audit export").ok(), before);
    assert_contains(&run_line(&node, "admin audit verify").ok(), &["intact\nrecords  5\n"]);
}

/// Returns the key of an audit record in the store, without the part number. The four zero bytes select the first
/// generation of rows.
fn key(seq: u64) -> Vec<u8> {
    [b"r".to_vec(), vec![0; 4], RowKey::Audit(seq).to_bytes()].concat()
}

fn open(home: &Path) -> SledKv {
    let path = home.join("data").join("store");
    SledKv::open(&path, Arc::new(|_| {})).unwrap()
}

/// Changes a stored record and recomputes its checksums, like an attacker who knows the storage format.
fn forge(home: &Path, seq: u64, change: fn(&mut AuditRecord)) {
    let kv = open(home);
    let stored = parts::get(&kv, &key(seq)).unwrap().unwrap();
    let Row::Audit(record) = decode(EnvelopeKind::Row, &stored).unwrap() else {
        panic!("the row is not an audit record");
    };
    let mut record = (*record).clone();
    change(&mut record);
    let row = encode(EnvelopeKind::Row, &Row::Audit(Arc::new(record))).unwrap();
    let mut ops = Vec::new();
    parts::put(&kv, &mut ops, &key(seq), &row).unwrap();
    kv.batch(ops).unwrap();
    kv.flush().unwrap();
}

/// Creates four audit records, stops the node, calls `tamper` and restarts the node. Returns the errors of
/// `admin audit verify` and `admin audit export`.
fn errors_after_tampering(tamper: impl FnOnce(&Path)) -> (String, String) {
    let mut node = AMPORA.start(&[]);
    make_changes(&node);
    node.stop();
    tamper(node.home());
    // the threads of a closed store release its lock a moment later
    let store = std::fs::File::open(node.home().join("data/store/db")).unwrap();
    eventually("the lock of the store", || store.try_lock().ok());
    drop(store);
    node.start_again();
    let verified = run_line(&node, "admin audit verify");
    assert_contains(&verified.out, &["chain    broken\n"]);
    let exported = run_line(&node, "admin audit export");
    assert_eq!(exported.out.lines().count(), 4, "{exported:?}");
    (verified.failed(1), exported.failed(1))
}

#[test]
fn a_flipped_bit_is_found_even_if_all_checksums_are_valid() {
    let (verified, exported) = errors_after_tampering(|home| {
        forge(home, 3, |record| {
            let mut actor = record.actor.as_bytes().to_vec();
            actor[0] ^= 1;
            record.actor = String::from_utf8(actor).unwrap().into();
        });
    });
    assert_contains(&verified, &["broken at record 3: the record's content does not match its hash"]);
    assert_contains(&exported, &["record 3: the content does not match its hash"]);
}

#[test]
fn a_changed_record_with_a_valid_hash_breaks_the_next_one() {
    let (verified, exported) = errors_after_tampering(|home| {
        forge(home, 2, |record| {
            record.target = "other".into();
            record.hash = record.digest();
        });
    });
    assert_contains(&verified, &["broken at record 3: the record does not link"]);
    assert_contains(&exported, &["record 3 does not follow the record before it"]);
}

#[test]
fn a_record_with_an_invalid_checksum_is_found_and_the_node_starts() {
    let (verified, exported) = errors_after_tampering(|home| {
        let kv = open(home);
        let part = [key(2), vec![0; 2]].concat();
        let mut value = kv.get(&part).unwrap().unwrap();
        let middle = value.len() / 2;
        value[middle] ^= 1;
        kv.batch(vec![Op::Put(part, value)]).unwrap();
        kv.flush().unwrap();
    });
    assert_contains(&verified, &["broken at record 2: "]);
    assert_contains(&exported, &["record 2 cannot be read"]);
}

#[test]
fn a_removed_record_is_reported_as_missing() {
    let (verified, _) = errors_after_tampering(|home| {
        let kv = open(home);
        let mut ops = Vec::new();
        parts::remove(&kv, &mut ops, &key(1)).unwrap();
        kv.batch(ops).unwrap();
        kv.flush().unwrap();
    });
    assert_contains(&verified, &["broken at record 1: the record is missing"]);
}
