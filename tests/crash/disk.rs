//! Runs the server on a real file system that fills up.
//!
//! Changes are rejected before the disk is full, and accepted again when there is space. If a write fails
//! nevertheless, the process ends, and after a restart it has everything that was acknowledged.
//!
//! Each test mounts a small tmpfs in a mount namespace of its own, which requires root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use reqwest::{Method, StatusCode};
use serde_json::Value;

use super::process::{Api, Process, eventually, program, run_to_exit, serve_args, status_and_json};

/// Size of the file system. The server rejects changes when less than a tenth of it (the watermark) is free.
const DISK_BYTES: u64 = 96 * 1024 * 1024;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A small tmpfs in a private mount namespace. A separate process keeps the mount namespace open.
pub(crate) struct Disk {
    namespace_holder: Child,
    home: tempfile::TempDir,
}

impl Disk {
    pub(crate) fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let data = home.path().join("data");
        fs::create_dir(&data).unwrap();
        let mount =
            format!("mount -t tmpfs -o size={DISK_BYTES} tmpfs '{}' && echo mounted && exec sleep 600", data.display());
        let mut namespace_holder = Command::new("unshare")
            .args(["-m", "sh", "-c", &mount])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("unshare runs");
        let mut printed = [0; 8];
        let out = namespace_holder.stdout.as_mut().unwrap();
        let mounted = std::io::Read::read_exact(out, &mut printed);
        assert!(mounted.is_ok() && printed == *b"mounted\n", "no tmpfs could be mounted: this test requires root");
        Self { namespace_holder, home }
    }

    /// Returns the path of the data directory inside the mount namespace.
    fn data(&self) -> PathBuf {
        self.home.path().join("data")
    }

    /// Returns the path of the same directory from the point of view of this process.
    pub(crate) fn path_from_outside(&self) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.namespace_holder.id()));
        root.join(self.data().strip_prefix("/").expect("an absolute path"))
    }

    fn nsenter_args(&self) -> Vec<String> {
        let namespace = format!("--mount=/proc/{}/ns/mnt", self.namespace_holder.id());
        let mut args = vec![namespace, program().to_owned()];
        args.extend(serve_args(&self.data()));
        args
    }

    fn start(&self) -> Process {
        let mut command = Command::new("nsenter");
        command.args(self.nsenter_args());
        Process::from_command(command, self.home.path(), &self.data())
    }

    async fn ready(&self) -> (Process, Api) {
        let mut process = self.start();
        let api = process.ready_in(&self.path_from_outside()).await;
        (process, api)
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

impl Drop for Disk {
    fn drop(&mut self) {
        drop(self.namespace_holder.kill());
        drop(self.namespace_holder.wait());
    }
}

fn body(n: usize, bytes: usize) -> Vec<u8> {
    let mut body = format!("n: {n}\ntext: ").into_bytes();
    body.resize(bytes.max(body.len()), b'a');
    body
}

async fn create_config(api: &Api, n: usize, bytes: usize) -> Option<StatusCode> {
    let name = format!("c{n}");
    let response = api.version(&name, body(n, bytes)).send().await.ok()?;
    let status = response.status();
    response.bytes().await.ok()?;
    Some(status)
}

async fn has_config(api: &Api, n: usize, bytes: usize) -> bool {
    let (_, found) = api.get(&format!("/api/v1/configurations/c{n}/versions/1")).await;
    found["files"][0]["body"].as_str().map(str::as_bytes) == Some(&body(n, bytes)[..])
}

async fn storage_status(api: &Api) -> (String, String) {
    let (_, ready) = api.get("/health/ready").await;
    let part = &ready["parts"]["storage"];
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    (text(&part["status"]), text(&part["reason"]))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_are_rejected_at_the_watermark_and_accepted_when_there_is_space() {
    let disk = Disk::new();
    let (mut process, api) = disk.ready().await;
    assert_eq!(create_config(&api, 1, 100_000).await, Some(StatusCode::CREATED));
    assert_eq!(storage_status(&api).await.0, "ok");
    disk.fill(DISK_BYTES / 20);
    let refused = api.version("c2", body(2, 100)).send().await.expect("the node responds");
    let (status, problem) = status_and_json(refused).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{problem}");
    assert_eq!(problem["code"], "unavailable");
    assert_eq!(problem["retryable"], true);
    assert_eq!(problem["may_have_taken_effect"], "no");
    let detail = problem["detail"].as_str().unwrap_or_default();
    assert!(detail.contains("disk is almost full"), "{problem}");
    let (state, reason) = storage_status(&api).await;
    assert_eq!(state, "degraded");
    assert!(reason.contains("disk is almost full"), "{reason}");
    assert!(has_config(&api, 1, 100_000).await, "reads still work");
    let (status, _) = api.get("/api/v1/configurations/c2").await;
    assert_eq!(status, StatusCode::NOT_FOUND, "the change was rejected");
    disk.remove_filler();
    assert_eq!(create_config(&api, 2, 100).await, Some(StatusCode::CREATED));
    assert_eq!(storage_status(&api).await.0, "ok");
    assert!(process.exit_status().is_none());
    process.kill();
    disk.fill(DISK_BYTES / 20);
    let (status, printed) = run_to_exit("nsenter", &disk.nsenter_args());
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(printed.contains("free disk space before the start"), "{printed}");
    disk.remove_filler();
    let (_process, api) = disk.ready().await;
    assert!(has_config(&api, 1, 100_000).await && has_config(&api, 2, 100).await);
}

/// Size of each configuration that is written under load.
const CONFIG_BYTES: usize = 300_000;

/// Number of attempts, because sometimes no write is in progress when the disk becomes full.
const ATTEMPTS: usize = 20;

/// Writes until `stop` is set. Returns the acknowledged writes.
async fn write_configs(api: Api, first: usize, stop: Arc<AtomicBool>) -> Vec<usize> {
    let mut acknowledged = Vec::new();
    for n in (first..).step_by(4) {
        match create_config(&api, n, CONFIG_BYTES).await {
            Some(StatusCode::CREATED) => acknowledged.push(n),
            Some(_) => {}
            None => break,
        }
        if stop.load(Ordering::Relaxed) {
            break;
        }
    }
    acknowledged
}

/// The disk is filled abruptly, so that writes in progress fail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_write_ends_the_process_and_loses_nothing() {
    for _ in 0..ATTEMPTS {
        // use a new disk each time, because the load fills it
        if exits_on_full_disk(Disk::new()).await {
            return;
        }
    }
    panic!("no write failed on a full disk");
}

/// Fills the disk under load, and checks that the process exits and loses no acknowledged write.
///
/// Returns false if the process survived because it was already rejecting writes.
async fn exits_on_full_disk(disk: Disk) -> bool {
    let (mut process, api) = disk.ready().await;
    let stop = Arc::new(AtomicBool::new(false));
    let clients = (0..4).map(|first| tokio::spawn(write_configs(api.clone(), first, stop.clone())));
    let clients: Vec<_> = clients.collect();
    eventually("some writes are stored", TIMEOUT, async || {
        let request = api.request(Method::GET, "/api/v1/configurations?limit=1000");
        let found: Value = request.send().await.ok()?.json().await.ok()?;
        (found["items"].as_array()?.len() > 8).then_some(())
    })
    .await;
    // stop just above the watermark, then fill the rest so quickly that the server is unlikely to reject writes in time
    disk.fill(DISK_BYTES / 5);
    disk.fill(0);
    let status = wait_for_exit(&mut process).await;
    stop.store(true, Ordering::Relaxed);
    let Some(status) = status else {
        return false;
    };
    assert!(!status.success(), "{status}");
    let log = process.log();
    let reason = log.lines().find(|line| line.starts_with("ampora: "));
    assert!(reason.is_some(), "the log contains the reason: {log}");
    let mut acknowledged = Vec::new();
    for client in clients {
        acknowledged.extend(client.await.expect("the client ends"));
    }
    assert!(acknowledged.len() > 4, "{acknowledged:?}");
    disk.remove_filler();
    let (_process, api) = disk.ready().await;
    for n in acknowledged {
        assert!(has_config(&api, n, CONFIG_BYTES).await, "lost c{n}");
    }
    assert_eq!(create_config(&api, 1_000_000, 100).await, Some(StatusCode::CREATED));
    let blobs = count_blobs(&disk.path_from_outside());
    assert_eq!(blobs, 0);
    true
}

/// Returns the exit status if the process exits within five seconds. It normally exits much sooner.
async fn wait_for_exit(process: &mut Process) -> Option<std::process::ExitStatus> {
    for _ in 0..200 {
        if let Some(status) = process.exit_status() {
            return Some(status);
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    None
}

fn count_blobs(data: &Path) -> usize {
    fs::read_dir(data.join("store/blobs")).map_or(0, Iterator::count)
}
