//! Runs the server on a real file system that fills up.
//!
//! Changes are rejected before the disk is full, and accepted again when there is space. If a write fails
//! nevertheless, the process ends, and after a restart it has everything that was acknowledged.
//!
//! Each test mounts a small tmpfs in a mount namespace of its own, which requires root.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use ampora_test_kit::{Node, Program, Response, TIMEOUT, fetch, within};

use super::load::{assert_no_blobs, upload};
use super::mount::Mount;

/// Size of the file system. The server rejects changes when less than a tenth of it (the watermark) is free.
const DISK_BYTES: u64 = 96 * 1024 * 1024;

/// A small tmpfs for the data directory of a node.
pub(crate) struct Disk {
    mount: Mount,
    home: tempfile::TempDir,
}

impl Disk {
    pub(crate) fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let mount =
            Mount::new(&["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "tmpfs"], &home.path().join("data"));
        Self { mount, home }
    }

    /// Returns the path of the data directory from the point of view of this process.
    pub(crate) fn path_from_outside(&self) -> PathBuf {
        self.mount.path_from_outside(&self.home.path().join("data"))
    }

    fn launch<T>(&self, start: fn(&Program, &Path, &[&str]) -> T) -> T {
        start(&self.mount.program(self.home.path()), &self.mount.path_from_outside(self.home.path()), &[])
    }

    fn free_bytes(&self) -> u64 {
        let stat = rustix::fs::statvfs(self.path_from_outside()).expect("the file system can be queried");
        stat.f_bavail * stat.f_frsize
    }

    pub(crate) fn filler(&self) -> PathBuf {
        self.path_from_outside().join("filler")
    }

    /// Fills the disk in one step, so that only `remaining` bytes stay free.
    pub(crate) fn fill(&self, remaining: u64) {
        let file = fs::File::options().create(true).append(true).open(self.filler());
        let file = file.unwrap();
        // other processes may write concurrently, so the free space may end up below `remaining`
        while self.free_bytes() > remaining {
            let size = file.metadata().expect("the file can be queried").len();
            let flags = rustix::fs::FallocateFlags::empty();
            let additional = self.free_bytes().saturating_sub(remaining) / 4096 * 4096;
            if additional == 0 || rustix::fs::fallocate(&file, flags, size, additional).is_err() {
                return;
            }
        }
    }

    fn remove_filler(&self) {
        fs::remove_file(self.filler()).unwrap();
    }
}

fn body(n: usize, bytes: usize) -> Vec<u8> {
    let mut body = format!("n: {n}\ntext: ").into_bytes();
    body.resize(bytes.max(body.len()), b'a');
    body
}

fn create_config(node: &Node, n: usize, bytes: usize) -> Response {
    upload(node, &format!("c{n}"), body(n, bytes))
}

fn has_config(node: &Node, n: usize, bytes: usize) -> bool {
    let found = node.try_get(&format!("/configurations/c{n}/versions/1"));
    found["files"][0]["body"].as_str().map(str::as_bytes) == Some(&body(n, bytes)[..])
}

fn storage_status(node: &Node) -> (String, String) {
    let ready = fetch(&format!("{}/health/ready", node.admin_url()));
    let part = &ready["parts"]["storage"];
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    (text(&part["status"]), text(&part["reason"]))
}

#[test]
fn changes_are_rejected_at_the_watermark_and_accepted_when_there_is_space() {
    let disk = Disk::new();
    let node = disk.launch(Program::start_in);
    create_config(&node, 1, 100_000).expect_status(201);
    assert_eq!(storage_status(&node).0, "ok");
    disk.fill(DISK_BYTES / 20);
    let problem = create_config(&node, 2, 100).expect_problem(503, "unavailable");
    assert_eq!(problem["retryable"], true);
    assert_eq!(problem["may_have_taken_effect"], "no");
    let detail = problem["detail"].as_str().unwrap_or_default();
    assert!(detail.contains("disk is almost full"), "{problem}");
    let (state, reason) = storage_status(&node);
    assert_eq!(state, "degraded");
    assert!(reason.contains("disk is almost full"), "{reason}");
    assert!(has_config(&node, 1, 100_000), "reads still work");
    assert_eq!(node.try_get("/configurations/c2").status, 404, "the change was rejected");
    disk.remove_filler();
    create_config(&node, 2, 100).expect_status(201);
    assert_eq!(storage_status(&node).0, "ok");
    node.process.assert_running();
    node.kill();
    disk.fill(DISK_BYTES / 20);
    let printed = disk.launch(Program::start_failing);
    assert!(printed.contains("free disk space before the start"), "{printed}");
    disk.remove_filler();
    let node = disk.launch(Program::start_in);
    assert!(has_config(&node, 1, 100_000) && has_config(&node, 2, 100));
}

/// Size of each configuration that is written under load.
const CONFIG_BYTES: usize = 300_000;

/// How long the test waits for the node to exit. It normally exits much sooner.
const EXIT_WITHIN: Duration = Duration::from_secs(5);

/// Number of attempts, because sometimes no write is in progress when the disk becomes full.
const ATTEMPTS: usize = 20;

/// Writes until the node ends. Returns the acknowledged writes.
fn write_configs(node: &Node, first: usize) -> Vec<usize> {
    let mut acknowledged = Vec::new();
    for n in (first..).step_by(4) {
        match create_config(node, n, CONFIG_BYTES).status {
            201 => acknowledged.push(n),
            0 => break,
            _ => {}
        }
    }
    acknowledged
}

/// The disk is filled abruptly, so that writes in progress fail.
#[test]
fn a_failed_write_ends_the_process_and_loses_nothing() {
    for _ in 0..ATTEMPTS {
        // use a new disk each time, because the load fills it
        if exits_on_full_disk(Disk::new()) {
            return;
        }
    }
    panic!("no write failed on a full disk");
}

/// Fills the disk under load, and checks that the process exits and loses no acknowledged write.
///
/// Returns false if the process survived because it was already rejecting writes.
fn exits_on_full_disk(disk: Disk) -> bool {
    let node = disk.launch(Program::start_in);
    let (status, acknowledged) = thread::scope(|scope| {
        let node = &node;
        let clients: Vec<_> = (0..4).map(|first| scope.spawn(move || write_configs(node, first))).collect();
        let stored = within(TIMEOUT)
            .try_until("some writes are stored", || node.try_get("/configurations?limit=1000")["items"][8].is_object());
        // stop just above the watermark, then fill the rest so quickly that the server is unlikely to reject writes in
        // time
        disk.fill(DISK_BYTES / 5);
        disk.fill(0);
        let status = within(EXIT_WITHIN).try_until("the exit", || node.process.exit_status());
        // The clients end with the node, so nothing may panic before this line.
        node.kill();
        stored.unwrap();
        (status, Vec::from_iter(clients.into_iter().flat_map(|client| client.join().unwrap())))
    });
    let Ok(status) = status else {
        return false;
    };
    assert!(!status.success(), "{status}");
    let log = node.log();
    let reason = log.lines().find(|line| line.starts_with("ampora: "));
    assert!(reason.is_some(), "the log contains the reason: {log}");
    assert!(acknowledged.len() > 4, "{acknowledged:?}");
    disk.remove_filler();
    let node = disk.launch(Program::start_in);
    for n in acknowledged {
        assert!(has_config(&node, n, CONFIG_BYTES), "lost c{n}");
    }
    create_config(&node, 1_000_000, 100).expect_status(201);
    assert_no_blobs(&disk.path_from_outside());
    true
}
