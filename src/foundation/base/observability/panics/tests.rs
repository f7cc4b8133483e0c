//! Tests of the panic hook. It belongs to the whole process and can end it, so each test runs in a child process.

use std::process::Command;
use std::time::Duration;

use tokio::runtime::Builder;

use super::*;
use crate::config::{LogFormat, LogSection};
use crate::observability::logs::{Logs, StderrInfo};
use crate::observability::metrics::Metrics;
use crate::tasks::{self, Tasks};

/// The argument that marks the child. The test harness takes it for the name of a test that does not exist.
const CHILD_MARKER: &str = "in-a-child-process";

const FATAL_EXIT_CODE: i32 = 17;

const SECRET: &str = "hunter2";

struct ChildOutput {
    exit_code: Option<i32>,
    log: String,
    metrics: String,
}

impl ChildOutput {
    fn assert_stopped_by(&self, task: &str) {
        assert_eq!(self.exit_code, Some(FATAL_EXIT_CODE), "{}", self.log);
        assert!(self.log.contains(&format!("a critical task panicked: {task}, at {}:", file!())), "{}", self.log);
    }

    fn assert_survived(&self, task: &str, panics: u32) {
        assert_eq!(self.exit_code, Some(0), "{}", self.log);
        let sample = format!("ampora_task_panics_total{{task=\"{task}\"}} {panics}");
        assert!(self.metrics.lines().any(|line| line == sample), "{sample} is missing in {}", self.metrics);
    }
}

fn exit(what: &str, why: &dyn Display) -> ! {
    eprintln!("{what}: {why}");
    std::process::exit(FATAL_EXIT_CODE)
}

/// Runs the test named `test` again in a child process, where this function runs `scenario` and exits.
fn run_in_child(test: &str, scenario: impl Future<Output = ()>) -> ChildOutput {
    if std::env::args().any(|argument| argument == CHILD_MARKER) {
        let section = LogSection { format: Some(LogFormat::Json), level: "info".to_owned() };
        let logs = Logs::start(&section, StderrInfo { is_terminal: false, allows_color: false }).unwrap();
        let metrics = Metrics::install().unwrap();
        install(exit);
        Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(scenario);
        assert!(logs.flush(Duration::from_secs(20)));
        println!("\n{}", metrics.render());
        std::process::exit(0);
    }
    let output = Command::new(std::env::current_exe().unwrap())
        .arg(format!("observability::panics::tests::{test}"))
        .args([CHILD_MARKER, "--exact", "--nocapture"])
        .env_remove("RUST_BACKTRACE")
        .env_remove("RUST_LIB_BACKTRACE")
        .output()
        .unwrap();
    ChildOutput {
        exit_code: output.status.code(),
        log: String::from_utf8(output.stderr).unwrap(),
        metrics: String::from_utf8(output.stdout).unwrap(),
    }
}

fn fail() {
    panic!("a bad input");
}

fn fail_with_data() {
    panic!("cannot parse {}", std::hint::black_box(SECRET));
}

#[test]
fn a_critical_task_stops_the_process() {
    let output = run_in_child("a_critical_task_stops_the_process", async {
        drop(Tasks::new().spawn_critical("lease renewal", async { fail_with_data() }).await);
    });
    output.assert_stopped_by("lease renewal");
    assert!(!output.log.contains(SECRET), "{}", output.log);
}

#[test]
fn critical_code_stops_the_process_in_any_task() {
    let output = run_in_child("critical_code_stops_the_process_in_any_task", async {
        drop(Tasks::new().spawn(async { tasks::critical("session ownership", fail) }).await);
    });
    output.assert_stopped_by("session ownership");
}

#[test]
fn a_storage_thread_stops_the_process() {
    let output = run_in_child("a_storage_thread_stops_the_process", async {
        drop(std::thread::Builder::new().name("flush".to_owned()).spawn(fail).unwrap().join());
    });
    output.assert_stopped_by("flush");
}

#[test]
fn on_the_raft_runtime_only_a_task_of_a_library_stops_the_process() {
    let output = run_in_child("on_the_raft_runtime_only_a_task_of_a_library_stops_the_process", async {
        let raft = Builder::new_multi_thread().worker_threads(1).thread_name("raft").build().unwrap();
        drop(Tasks::new().spawn_on(raft.handle(), async { fail_with_data() }).await);
        drop(raft.spawn(async { fail() }).await);
        raft.shutdown_background();
    });
    output.assert_stopped_by("raft");
    assert!(output.log.contains(": a bad input"), "{}", output.log);
}

#[test]
fn short_lived_work_is_counted_and_logged_without_data() {
    let output = run_in_child("short_lived_work_is_counted_and_logged_without_data", async {
        let group = Tasks::new();
        drop(group.spawn(async { fail_with_data() }).await);
        drop(group.spawn_critical("listener", async { tasks::isolate(TaskName::ShortLived, fail_with_data) }).await);
        drop(group.spawn_critical("listener", tasks::heavy(fail_with_data)).await);
        drop(std::thread::spawn(fail_with_data).join());
    });
    output.assert_survived("short_lived", 4);
    output.assert_survived("rollout", 0);
    assert_eq!(output.log.matches(WITHHELD).count(), 4, "{}", output.log);
    assert!(!output.log.contains(SECRET), "{}", output.log);
}

#[test]
fn a_background_task_and_its_jobs_are_reported_by_name() {
    let output = run_in_child("a_background_task_and_its_jobs_are_reported_by_name", async {
        let group = Tasks::new();
        let stopper = group.clone();
        group.spawn_restarting(TaskName::Rollout, move |_stop| {
            stopper.stop();
            async {
                drop(tasks::heavy(fail).await);
                fail();
            }
        });
        assert!(group.finished(Duration::from_secs(20)).await);
    });
    output.assert_survived("rollout", 2);
    let line: serde_json::Value = serde_json::from_str(output.log.lines().next().unwrap()).unwrap();
    assert_eq!(line["level"], "ERROR");
    assert_eq!(line["task"], "rollout");
    assert_eq!(line["reason"], "a bad input");
    assert!(line["location"].as_str().unwrap().starts_with(file!()), "{line}");
}
