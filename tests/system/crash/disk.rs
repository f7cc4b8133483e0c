//! Runs the server on a real file system that fills up.
//!
//! Changes are rejected before the disk is full, and accepted again when there is space. If a write fails
//! nevertheless, the process ends, and after a restart it has everything that was acknowledged.
//!
//! Each test mounts a small tmpfs in a mount namespace of its own, which requires root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use ampora_api_types::client::{CallError, Reply};
use ampora_api_types::configurations::{CreatedVersion, LIST_CONFIGURATIONS, SHOW_CONFIGURATION, SHOW_VERSION};
use ampora_api_types::probes::{HealthStatus, SubsystemReport};
use ampora_api_types::problem::Code;
use ampora_test_kit::{Agent, Node, Program, TIMEOUT, eventually, refusal, within};
use rustix::io::Errno;

use super::load::{Body, assert_no_blobs, is_unanswered, upload};
use super::mount::Mount;
use crate::AMPORA;

/// Size of the file system. The server rejects changes when less than a tenth of it (the watermark) is free.
const DISK_BYTES: u64 = 96 * 1024 * 1024;
const PAGE_BYTES: u64 = 4096;

/// A small tmpfs for the data directory of a node.
pub(crate) struct Disk {
    mount: Mount,
    home: tempfile::TempDir,
    mount_point: PathBuf,
}

impl Disk {
    pub(crate) fn new() -> Self {
        Self::mounted_at(tempfile::tempdir().unwrap(), "data")
    }

    /// Returns a disk that holds only the store. The node watches the free space of its data directory, so it does not
    /// see this disk fill up, and a write is certain to fail.
    fn for_the_store_alone() -> Self {
        let home = tempfile::tempdir().unwrap();
        // A new data directory must be empty, so the store moves after the first start.
        AMPORA.start_in(home.path(), &[]).kill();
        let first_store = home.path().join("first-store");
        fs::rename(home.path().join("data/store"), &first_store).unwrap();
        let disk = Self::mounted_at(home, "data/store");
        assert!(
            Command::new("cp").arg("-aT").arg(first_store).arg(disk.path_from_outside()).status().unwrap().success()
        );
        disk
    }

    fn mounted_at(home: tempfile::TempDir, folder: &str) -> Self {
        let mount_point = home.path().join(folder);
        let mount = Mount::new(&["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "tmpfs"], &mount_point);
        Self { mount, home, mount_point }
    }

    /// Returns the path of the disk from the point of view of this process.
    pub(crate) fn path_from_outside(&self) -> PathBuf {
        self.mount.path_from_outside(&self.mount_point)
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

    /// Fills the disk, so that at most `remaining` bytes stay free.
    pub(crate) fn fill(&self, remaining: u64) {
        let file = fs::File::options().create(true).append(true).open(self.filler());
        let file = file.unwrap();
        // The node may write meanwhile, and a step that no longer fits allocates nothing. Steps are therefore small.
        for _ in 0..DISK_BYTES / PAGE_BYTES {
            let step = self.free_bytes().saturating_sub(remaining).min(256 * PAGE_BYTES) / PAGE_BYTES * PAGE_BYTES;
            if step == 0 {
                return;
            }
            let size = file.metadata().unwrap().len();
            let result = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), size, step);
            assert!(matches!(result, Ok(()) | Err(Errno::NOSPC | Errno::INTR)), "{result:?}");
        }
    }

    fn remove_filler(&self) {
        fs::remove_file(self.filler()).unwrap();
    }
}

fn body(n: usize, bytes: usize) -> Vec<u8> {
    Body { seed: n as u64, bytes }.text()
}

fn create_config(node: &Node, n: usize, bytes: usize) -> Result<Reply<CreatedVersion>, CallError> {
    upload(node, &format!("c{n}"), body(n, bytes))
}

fn has_config(node: &Node, n: usize, bytes: usize) -> bool {
    let found = node.try_call(&SHOW_VERSION.at([&format!("c{n}"), "1"]));
    found.is_ok_and(|found| found.files[0].body.as_ref().is_some_and(|text| text.as_bytes() == body(n, bytes)))
}

fn storage(node: &Node) -> SubsystemReport {
    node.readiness().1.subsystems.storage
}

#[test]
fn a_package_that_would_fill_the_disk_is_refused() {
    let (disk, signer) = (Disk::new(), ampora_test_kit::Signer::new(&AMPORA));
    let (node, text) = (disk.launch(Program::start_in), ampora_test_kit::script_of_size(8_000_000));
    disk.fill(DISK_BYTES / 4);
    let printed = signer.upload_script(&node, "otelcol@1.0.0", &text).failed(1);
    assert!(printed.contains("the disk of the node is too full"), "{printed}");
    assert_eq!(fs::read_dir(disk.path_from_outside().join("packages")).unwrap().count(), 0);
    create_config(&node, 1, 100).unwrap();
    disk.remove_filler();
    signer.upload_script(&node, "otelcol@1.0.0", &text).succeeded();
}

#[test]
fn changes_are_rejected_at_the_watermark_and_accepted_when_there_is_space() {
    let disk = Disk::new();
    let node = disk.launch(Program::start_in);
    create_config(&node, 1, 100_000).unwrap();
    assert_eq!(storage(&node).status, HealthStatus::Ok);
    disk.fill(DISK_BYTES / 20);
    let problem = refusal(create_config(&node, 2, 100), Code::Unavailable);
    assert_eq!((problem.status, problem.retryable, &*problem.may_have_taken_effect), (503, true, "no"));
    assert!(problem.detail.contains("disk is almost full"), "{problem:?}");
    let SubsystemReport { status, reason } = storage(&node);
    assert_eq!(status, HealthStatus::Degraded);
    assert!(reason.contains("disk is almost full"), "{reason}");
    assert!(has_config(&node, 1, 100_000), "reads still work");
    refusal(node.try_call(&SHOW_CONFIGURATION.at(["c2"])), Code::ConfigurationNotFound);
    disk.remove_filler();
    create_config(&node, 2, 100).unwrap();
    assert_eq!(storage(&node).status, HealthStatus::Ok);
    node.process.assert_running();
    node.kill();
    disk.fill(DISK_BYTES / 20);
    let printed = disk.launch(Program::start_failing);
    assert!(printed.contains("free disk space before the start"), "{printed}");
    disk.remove_filler();
    let node = disk.launch(Program::start_in);
    assert!(has_config(&node, 1, 100_000) && has_config(&node, 2, 100));
}

/// Lets an agent report 15 MB of events, and waits until history has them.
fn write_history(node: &Node) -> Agent {
    let mut agent = Agent::connected("edge", node.opamp_addr);
    node.until_agent(agent.uid, "the agent is served", |view| view.owner_node.is_some());
    for number in 0..300 {
        agent.report_unhealthy(&format!("{number} {}", ".".repeat(50_000)));
    }
    let newest = format!("{}/history?limit=1", agent.path());
    node.until(&newest, "the last event", |page| {
        page["items"][0]["body"]["last_error"].as_str().is_some_and(|text| text.starts_with("299 "))
    });
    agent
}

#[test]
fn history_gives_way_to_the_log_while_the_node_runs_and_when_it_starts() {
    for is_running in [true, false] {
        let disk = Disk::new();
        let mut node = disk.launch(Program::start_in);
        let agent = write_history(&node);
        if !is_running {
            node.kill();
        }
        disk.fill(DISK_BYTES / 12);
        if !is_running {
            node = disk.launch(Program::start_in);
        }
        eventually("a change is accepted", || create_config(&node, 1, 100).is_ok());
        let page =
            node.until(&format!("{}/history?kind=connected", agent.path()), "a gap", |page| page["complete"] == false);
        assert_eq!(page["coverage"]["gaps"][0]["reason"], "no_space", "{page}");
        let newest = node.get(&format!("{}/history?kind=health&limit=1", agent.path()));
        assert!(newest["items"][0].is_object() && newest["complete"] == true, "the newest events are kept");
    }
}

#[test]
fn a_gap_survives_a_stop_on_a_full_disk() {
    let disk = Disk::new();
    let node = disk.launch(Program::start_in);
    let mut agent = Agent::connected("edge", node.opamp_addr);
    node.until_agent(agent.uid, "the agent is served", |view| view.owner_node.is_some());
    disk.fill(DISK_BYTES / 20);
    eventually("changes are refused", || create_config(&node, 1, 100).is_err());
    agent.report_unhealthy("broken");
    let history = format!("{}/history", agent.path());
    node.until(&history, "a gap", |page| page["complete"] == false);
    node.stop();
    disk.remove_filler();
    let page = disk.launch(Program::start_in).get(&history);
    assert_eq!(page["coverage"]["gaps"][0]["reason"], "no_space", "{page}");
}

#[test]
fn a_report_that_was_dropped_for_lack_of_space_is_requested_again() {
    let disk = Disk::new();
    let node = disk.launch(Program::start_in);
    disk.fill(DISK_BYTES / 5);
    let mut agent = Agent::new("edge");
    agent.effective = Some("large: true\n".repeat(100));
    agent.connect(node.opamp_addr);
    agent.hello();
    let is_served = |agent: &mut Agent| {
        agent.listen();
        node.try_get(&format!("{}/effective-config", agent.path())).is_success()
    };
    eventually("the report is dropped", || {
        agent.listen();
        ampora_test_kit::sum_of_samples(&node.metrics(), "ampora_reported_bodies_dropped_total", &[]) > 0.0
    });
    // A node also asks for missing reports within a second of its claim. That answer must be dropped too.
    let since_drop = ampora_test_kit::Stopwatch::now();
    eventually("the request after the claim is over", || {
        agent.listen();
        since_drop.elapsed().as_secs() >= 3
    });
    let requests_before = agent.full_states;
    disk.remove_filler();
    eventually("the report is stored", || is_served(&mut agent) && agent.full_states > requests_before);
}

/// Size of each configuration that is written under load.
const CONFIG_BYTES: usize = 300_000;

/// Writes until the node ends. Returns the acknowledged writes.
fn write_configs(node: &Node, first: usize) -> Vec<usize> {
    let mut acknowledged = Vec::new();
    for n in (first..).step_by(4) {
        match create_config(node, n, CONFIG_BYTES) {
            Ok(_) => acknowledged.push(n),
            Err(error) if is_unanswered(&error) => break,
            Err(_) => {}
        }
    }
    acknowledged
}

#[test]
fn a_failed_write_ends_the_process_and_loses_nothing() {
    let disk = Disk::for_the_store_alone();
    let node = disk.launch(Program::start_in);
    let (status, acknowledged) = thread::scope(|scope| {
        let node = &node;
        let clients: Vec<_> = (0..4).map(|first| scope.spawn(move || write_configs(node, first))).collect();
        let stored = within(TIMEOUT).try_until("some writes are stored", || {
            node.try_call(&LIST_CONFIGURATIONS.call()).is_ok_and(|list| list.items.len() > 12)
        });
        disk.fill(0);
        let status = within(TIMEOUT).try_until("the exit", || node.process.exit_status());
        // The clients end with the node, so nothing may panic before this line.
        node.kill();
        stored.unwrap();
        (status.unwrap(), Vec::from_iter(clients.into_iter().flat_map(|client| client.join().unwrap())))
    });
    assert_eq!(status.code(), Some(1), "{status}");
    let log = node.log();
    let reason = log.lines().find(|line| line.starts_with("ampora: "));
    assert!(reason.is_some(), "the log contains the reason: {log}");
    assert!(acknowledged.len() > 4, "{acknowledged:?}");
    disk.remove_filler();
    let node = disk.launch(Program::start_in);
    for n in acknowledged {
        assert!(has_config(&node, n, CONFIG_BYTES), "lost c{n}");
    }
    create_config(&node, 1_000_000, 100).unwrap();
    assert_no_blobs(&disk.mount.path_from_outside(&disk.home.path().join("data")));
}
