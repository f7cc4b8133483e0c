//! Tests saving a backup of a running node, and restoring a new cluster from it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ampora_test_kit::{Agent, Node, Output, eventually};
use serde_json::{Value, json};

use super::{CAPABLE, assert_contains, command_for, connect_agent, disconnect, json, run, run_line, run_with_input};
use crate::AMPORA;

/// A restore adds this to fences and epochs, so that they exceed any that the original cluster issued.
const FENCE_JUMP: u64 = 1 << 32;

/// The flag with which a server requests the full state of an agent.
const REPORT_FULL_STATE: u64 = 1;

fn save(node: &Node, file: &Path) -> Value {
    let file = file.to_str().unwrap();
    let text = run(node, &["cluster", "backup", "save", file, "-o", "json"]).ok();
    serde_json::from_str(&text).unwrap()
}

fn run_backup(home: &Path, words: &[&str], file: &Path) -> Output {
    Output::of(AMPORA.command(home).args(["cluster", "backup"]).args(words).arg(file))
}

/// Restores a backup into the data directory of a node that is later started with `AMPORA.start_in(home)`.
fn restore(home: &Path, file: &Path) -> Value {
    // The image has this setting. A node would refuse it, but a restore opens no listener.
    let words = ["restore", "--data-dir", "data", "--set", "admin.listen=0.0.0.0:4321", "-o", "json"];
    serde_json::from_str(&run_backup(home, &words, file).ok()).unwrap()
}

/// Returns all files below a directory with their content.
fn read_all_files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
            } else {
                let bytes = fs::read(&path).unwrap();
                all.insert(path, bytes);
            }
        }
    }
    all
}

fn fence(node: &Node, agent: &Agent) -> u64 {
    let output = json(node, &format!("agents show {}", agent.uid));
    output["fence"].as_u64().unwrap_or_default()
}

/// Returns the fields of each agent that must be the same after a restore.
fn stable_agent_fields(node: &Node) -> Vec<Value> {
    let list = json(node, "agents list");
    let items = list["items"].as_array().expect("a list").iter();
    let fields = ["instance_uid", "name", "reported_labels", "server_labels", "capabilities", "group", "first_seen"];
    items.map(|item| fields.map(|field| item[field].clone()).into_iter().collect()).collect()
}

fn assert_audit_chain_intact(node: &Node) {
    let output = run_line(node, "admin audit verify").ok();
    assert_contains(&output, &["chain    intact\n"]);
}

/// Acknowledged versions with their content.
type Acked = Mutex<BTreeMap<String, String>>;

/// Creates versions until `stop` is set.
fn write(node: &Node, writer: usize, acked: &Acked, stop: &AtomicBool) {
    let mut iteration = 0;
    while !stop.load(Ordering::Relaxed) {
        iteration += 1;
        let body = format!("writer: {writer}\nturn: {iteration}\n");
        let name = format!("load-{writer}");
        let put = run_with_input(node, &["configs", "put", &name, "-", "-o", "name"], &body).ok();
        acked.lock().unwrap().insert(put.trim_end().to_owned(), body);
    }
}

fn wait_for_more_acks(acked: &Acked, count: usize) -> BTreeMap<String, String> {
    eventually("acknowledged versions", || {
        let acked = acked.lock().unwrap();
        (acked.len() > count).then(|| acked.clone())
    })
}

/// Returns a configuration that is stored in three parts.
fn large_config() -> String {
    format!("a: {}\n", "x".repeat(700_000))
}

/// Saves a backup while other clients write. Returns what was acknowledged before the backup, and the output of
/// `save`.
fn save_under_load(source: &Node, file: &Path) -> (BTreeMap<String, String>, Value) {
    let (acked, stop) = (Acked::default(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        for writer in 0..2 {
            let (acked, stop) = (&acked, &stop);
            scope.spawn(move || write(source, writer, acked, stop));
        }
        let before = wait_for_more_acks(&acked, 6);
        let saved = save(source, file);
        // the clients continued during the backup
        let during = acked.lock().unwrap().len();
        wait_for_more_acks(&acked, during + 3);
        stop.store(true, Ordering::Relaxed);
        (before, saved)
    })
}

#[test]
fn a_restore_keeps_acknowledged_writes_and_raises_fences() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("fleet.backup");
    let source = AMPORA.start(&[]);
    run_with_input(&source, &["configs", "put", "edge", "-"], &large_config()).ok();
    run_line(&source, "groups put prod --selector env=prod --config edge").ok();
    let mut agents: Vec<Agent> = (1..=3).map(|n| connect_agent(&source, n, CAPABLE)).collect();
    let last_fence = agents.iter().map(|agent| fence(&source, agent)).max();
    let (before, saved) = save_under_load(&source, &file);
    let agents_before = stable_agent_fields(&source);
    let groups_before = json(&source, "groups show prod");
    let (token, cluster) = (source.token.clone(), json(&source, "cluster status"));
    source.kill();

    assert_eq!(saved["cluster_id"], cluster["cluster_id"]);
    let inspected = run_backup(home.path(), &["inspect", "-o", "json"], &file).ok();
    let inspected: Value = serde_json::from_str(&inspected).expect("JSON");
    assert_eq!(inspected, saved);
    assert_eq!(inspected["rows"]["agents"], 3);
    let cluster_ids: Vec<String> = ["one", "two"]
        .map(|name| {
            let other = home.path().join(name);
            fs::create_dir(&other).unwrap();
            let restored = restore(&other, &file);
            assert_eq!(restored["previous_cluster_id"], cluster["cluster_id"]);
            restored["cluster_id"].as_str().expect("text").to_owned()
        })
        .into();
    assert_ne!(cluster_ids[0], cluster_ids[1]);

    let home = home.path().join("one");
    fs::write(home.join("data/admin.token"), format!("{token}\n")).expect("written");
    let node = AMPORA.start_in(&home, &[]);
    assert_eq!(node.token, token, "the admin token in the backup stays valid");
    assert_eq!(json(&node, "cluster status")["cluster_id"], cluster_ids[0].as_str());
    assert_eq!(stable_agent_fields(&node), agents_before);
    for (version, body) in &before {
        let raw = run_line(&node, &format!("configs show {version} --raw")).ok();
        assert_eq!(raw, *body, "{version}");
    }
    let oldest = run_line(&node, "configs show edge@1 --raw").ok();
    assert_eq!(oldest, large_config());
    let group = json(&node, "groups show prod");
    assert_eq!(group["settled"], groups_before["settled"]);
    assert_audit_chain_intact(&node);
    assert_contains(
        &run_line(&node, "admin audit list --action cluster.restore -o wide").ok(),
        &[&cluster_ids[0], cluster["cluster_id"].as_str().expect("text")],
    );

    for agent in &mut agents {
        agent.poll_at(node.opamp_addr);
        let response = agent.send_heartbeat();
        assert_eq!(response.flags & REPORT_FULL_STATE, REPORT_FULL_STATE);
        // the agent gets a response before its session is in the log
        eventually("the session of the agent", || fence(&node, agent) > last_fence.unwrap_or_default() + FENCE_JUMP);
    }
    // the cluster works normally, also after a kill and a restart
    run_with_input(&node, &["configs", "put", "edge", "-"], "after: 1\n").ok();
    node.kill();
    let node = AMPORA.start_in(&home, &[]);
    let newest = run_line(&node, "configs show edge --raw").ok();
    assert_eq!(newest, "after: 1\n");
    assert_eq!(stable_agent_fields(&node), agents_before);
    assert_audit_chain_intact(&node);
    node.stop();
}

#[test]
fn a_restore_without_the_token_file_revokes_the_admin_token() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("fleet.backup");
    let source = AMPORA.start(&[]);
    let created = json(&source, "admin tokens create watcher --role viewer");
    let viewer = created["token"].as_str().expect("text");
    save(&source, &file);
    let token = source.token.clone();
    source.stop();
    restore(home.path(), &file);
    let node = AMPORA.start_in(home.path(), &["node.id=1"]);
    assert_ne!(node.token, token);
    run_line(&node, "status").ok();
    let refused = run(&node, &["agents", "list", "--token", &token]).failed(1);
    assert_contains(&refused, &["unauthenticated"]);
    run(&node, &["agents", "list", "--token", viewer]).ok();
}

#[test]
fn a_restored_cluster_has_one_node_with_the_configured_id() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("fleet.backup");
    let source = AMPORA.start(&[]);
    save(&source, &file);
    source.stop();
    let words = ["restore", "--data-dir", "data", "--set", "node.id=7"];
    run_backup(home.path(), &words, &file).ok();
    let node = AMPORA.start_in(home.path(), &[]);
    let cluster = json(&node, "cluster status");
    assert_eq!((&cluster["node_id"], &cluster["leader_id"]), (&json!(7), &json!(7)));
    let live = cluster["nodes"].as_array().expect("a list").iter();
    let live: Vec<_> =
        live.filter(|node| node["live"] == true).map(|node| (node["id"].clone(), node["role"].clone())).collect();
    assert_eq!(live, [(json!(7), json!("voter"))]);
}

#[test]
fn a_queued_restart_reaches_its_agent_at_most_once() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("fleet.backup");
    let source = AMPORA.start(&[]);
    let mut agent = connect_agent(&source, 1, CAPABLE);
    let words = format!("agents restart {} --no-wait -o json", agent.uid);
    let accepted: Value = serde_json::from_str(&run_line(&source, &words).ok()).expect("JSON");
    save(&source, &file);
    assert!(agent.send_heartbeat().command.is_some(), "the original cluster delivers the restart");
    source.kill();
    restore(home.path(), &file);
    let node = AMPORA.start_in(home.path(), &[]);
    agent.poll_at(node.opamp_addr);
    for _ in 0..3 {
        agent.send_heartbeat();
    }
    assert_eq!(agent.restarts, 1, "the restored cluster does not deliver it again");
    let id = accepted["id"].to_string();
    let dispatch = json(&node, &format!("timeline {}", id.trim_matches('"')));
    assert_eq!(dispatch["state"], "done");
    assert_eq!(dispatch["deliveries"][0]["state"], "failed");
    assert_contains(&dispatch["deliveries"][0]["error"].to_string(), &["outcome_unknown"]);
}

/// An agent may have sent messages to the original cluster after the backup. The restored cluster must therefore
/// request the agent's full state even if its sequence numbers have no gap.
#[test]
fn a_restored_cluster_requests_the_full_state_even_without_a_sequence_gap() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("fleet.backup");
    let source = AMPORA.start(&[]);
    let mut agent = connect_agent(&source, 1, CAPABLE);
    disconnect(&source, &mut agent);
    save(&source, &file);
    source.kill();
    restore(home.path(), &file);
    let node = AMPORA.start_in(home.path(), &[]);
    agent.poll_at(node.opamp_addr);
    let response = agent.send_heartbeat();
    assert_eq!(response.flags & REPORT_FULL_STATE, REPORT_FULL_STATE);
}

#[test]
fn damaged_files_are_rejected_and_nothing_is_written() {
    let home = tempfile::tempdir().unwrap();
    let intact = home.path().join("fleet.backup");
    let source = AMPORA.start(&[]);
    run_with_input(&source, &["configs", "put", "edge", "-"], &large_config()).ok();
    save(&source, &intact);
    source.stop();
    let bytes = fs::read(&intact).unwrap();
    let changed = |change: fn(&mut Vec<u8>)| {
        let mut bytes = bytes.clone();
        change(&mut bytes);
        bytes
    };
    let flip = |bytes: &mut Vec<u8>| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 4;
    };
    let cases: [(Vec<u8>, &str); 6] = [
        (changed(flip), "is damaged at byte"),
        (changed(|bytes| bytes.truncate(bytes.len() - 1)), "it is incomplete"),
        (changed(|bytes| bytes.truncate(100_000)), "it ends at byte 100000, before its end"),
        (changed(|bytes| bytes.push(b'\n')), "there is data after its end"),
        (b"receivers: {}\n".to_vec(), "it is not a backup of ampora"),
        (changed(|bytes| bytes[19] = 9), "it has backup format 9, this program reads up to 3"),
    ];
    let file = home.path().join("bad.backup");
    for (bytes, message) in cases {
        fs::write(&file, bytes).unwrap();
        assert_contains(&run_backup(home.path(), &["inspect"], &file).failed(1), &["cannot use ", message]);
        let words = ["restore", "--data-dir", "data"];
        assert_contains(&run_backup(home.path(), &words, &file).failed(1), &["cannot restore ", message]);
        let data = home.path().join("data").try_exists();
        assert!(!data.expect("readable"), "{message}");
    }
    let missing = home.path().join("none.backup");
    assert_contains(&run_backup(home.path(), &["inspect"], &missing).failed(1), &["cannot read "]);
}

#[test]
fn a_directory_in_use_is_rejected_and_not_changed() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("fleet.backup");
    let node = AMPORA.start_in(home.path(), &[]);
    save(&node, &file);
    let words = ["restore", "--data-dir", "data"];
    let refused = || run_backup(home.path(), &words, &file).failed(1);
    assert_contains(&refused(), &["is in use by another process", &node.process.pid().to_string()]);
    node.stop();
    let before = read_all_files(&home.path().join("data"));
    assert_contains(&refused(), &["is not empty: a backup is restored into an empty directory only"]);
    assert_eq!(read_all_files(&home.path().join("data")), before);

    let other = home.path().join("other");
    fs::create_dir(&other).unwrap();
    fs::write(other.join("thesis.txt"), "years of work").expect("written");
    let words = ["restore", "--data-dir", "other"];
    assert_contains(&run_backup(home.path(), &words, &file).failed(1), &["other is not empty"]);
    assert_eq!(read_all_files(&other).len(), 1);
}

/// A restore that is killed leaves the marker file `restoring`. The directory must not be treated as fully restored.
#[test]
fn an_unfinished_restore_cannot_be_opened() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("fleet.backup");
    let source = AMPORA.start(&[]);
    save(&source, &file);
    source.stop();
    restore(home.path(), &file);
    fs::write(home.path().join("data/restoring"), "").expect("written");
    let message = "did not finish: empty the directory and restore the backup again";
    assert_contains(&AMPORA.start_failing(home.path(), &[]), &[message]);
    let words = ["restore", "--data-dir", "data"];
    assert_contains(&run_backup(home.path(), &words, &file).failed(1), &[message]);
}

#[test]
fn a_saved_file_is_private_and_only_replaced_on_request() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("fleet.backup");
    let node = AMPORA.start(&[]);
    let first = save(&node, &file);
    let mode = fs::metadata(&file).expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let name = file.to_str().unwrap();
    let refused = run(&node, &["cluster", "backup", "save", name]).failed(1);
    assert_contains(&refused, &["fleet.backup exists: --force replaces it"]);
    let text = run(&node, &["cluster", "backup", "save", name, "--force", "-o", "json"]).ok();
    let second: Value = serde_json::from_str(&text).expect("JSON");
    assert_ne!(first["id"], second["id"]);
    let output = AMPORA.run(node.home(), &["cluster", "backup", "inspect", name]).ok();
    assert_contains(&output, &["1 tokens", second["sha256"].as_str().expect("text")]);
    assert!(!String::from_utf8_lossy(&fs::read(&file).expect("a file")).contains(&node.token));
    let token = ["--token", "amp_nobody"];
    let refused = [&["cluster", "backup", "save", "other.backup"][..], &token].concat();
    assert_contains(&run(&node, &refused).failed(1), &["unauthenticated"]);
    let missing = home.path().join("gone/fleet.backup");
    let refused = run(&node, &["cluster", "backup", "save", missing.to_str().expect("text")]).failed(1);
    assert_contains(&refused, &["cannot write ", "gone/fleet.backup"]);
    let files = read_all_files(home.path());
    assert_eq!(files.keys().collect::<Vec<_>>(), [&file], "no partial file");
}

#[test]
fn a_backup_passes_through_the_standard_streams() {
    let node = AMPORA.start(&[]);
    let hash = node.assign("edge", "a: 1");
    let home = tempfile::tempdir().unwrap();
    let pipe = |mut save: Command, words: &[&str]| {
        let mut saving = save.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let output = Output::of(AMPORA.command(home.path()).args(words).stdin(saving.stdout.take().unwrap()));
        assert!(saving.wait().unwrap().success());
        output.ok()
    };
    pipe(
        command_for(&node, &["cluster", "backup", "save", "-"]),
        &["cluster", "backup", "restore", "-", "--data-dir", "data"],
    );
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1, "only the data directory is left");
    let restored = AMPORA.start_in(home.path(), &[]);
    assert_eq!(restored.create_version("edge", "a: 1"), (1, hash), "a restore keeps the key of hashes");
    restored.stop();

    let mut offline = AMPORA.command(home.path());
    offline.args(["cluster", "backup", "save", "-", "--offline", "--data-dir", "data"]);
    assert_contains(&pipe(offline, &["cluster", "backup", "inspect", "-"]), &["1 configurations"]);
    assert!(!home.path().join("-").exists() && !node.home().join("-").exists());
}
