//! Runs one process of the program and sends requests to it.
//!
//! The process is killed at the end of the test.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::Value;

/// Time limit for a debug build to start on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval between checks of a condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// A running process.
pub(crate) struct Process {
    child: Child,
    home: PathBuf,
    data: PathBuf,
}

/// A client of the REST API. Clones share one connection pool.
#[derive(Clone)]
pub(crate) struct Api {
    client: reqwest::Client,
    url: String,
    token: String,
}

/// Returns the path of the program.
pub(crate) fn program() -> &'static str {
    env!("CARGO_BIN_EXE_ampora")
}

/// Returns the arguments to serve `data` on free ports.
pub(crate) fn serve_args(data: &Path) -> Vec<String> {
    let data = data.to_str().expect("a UTF-8 path");
    let args = ["serve", "--data-dir", data];
    let ports = ["opamp.listen=127.0.0.1:0", "admin.listen=127.0.0.1:0"];
    let set_flags = ports.iter().flat_map(|set| ["--set", set]);
    args.into_iter().chain(set_flags).map(str::to_owned).collect()
}

impl Process {
    /// Starts the program with the data directory `data`. The log is in `home`.
    pub(crate) fn spawn(home: &Path, data: &Path) -> Self {
        let mut command = Command::new(program());
        command.args(serve_args(data));
        Self::from_command(command, home, data)
    }

    /// Starts a command that runs the program.
    pub(crate) fn from_command(mut command: Command, home: &Path, data: &Path) -> Self {
        let log = || {
            let opened = File::options().create(true).append(true).open(home.join("log"));
            opened.unwrap()
        };
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().contains("AMPORA_") {
                command.env_remove(name);
            }
        }
        let child = command
            .current_dir(home)
            .stdin(Stdio::null())
            .stdout(log())
            .stderr(log())
            .spawn()
            .expect("the program starts");
        Self { child, home: home.to_owned(), data: data.to_owned() }
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the output of the process.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.home.join("log")).unwrap_or_default()
    }

    /// Returns the exit status if the process has ended.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Waits until the process is ready.
    pub(crate) async fn ready(&mut self) -> Api {
        let data = self.data.clone();
        self.ready_in(&data).await
    }

    /// Waits until the process is ready. `data` is the path of its data directory from the point of view of the test.
    pub(crate) async fn ready_in(&mut self, data: &Path) -> Api {
        let began = Instant::now();
        loop {
            if let Some(status) = self.exit_status() {
                panic!("the process ended with {status} during its start:\n{}", self.log());
            }
            if let Some(api) = Api::discover(data, self.id()) {
                return api;
            }
            assert!(began.elapsed() < START_TIMEOUT, "the process is not ready:\n{}", self.log());
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Kills the process and waits until it has ended.
    pub(crate) fn kill(&mut self) {
        drop(self.child.kill());
        self.child.wait().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- the log\n{}", tail(&self.log()));
        }
    }
}

fn tail(log: &str) -> String {
    let lines: Vec<_> = log.lines().collect();
    lines[lines.len().saturating_sub(60)..].join("\n")
}

/// Calls `check` until it returns a value.
pub(crate) async fn eventually<T>(what: &str, timeout: Duration, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = check().await {
            return found;
        }
        assert!(began.elapsed() < timeout, "{what}: not reached within {timeout:?}");
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Runs a command until it ends. Returns its exit status and its error output.
pub(crate) fn run_to_exit(program: impl AsRef<OsStr>, args: &[String]) -> (ExitStatus, String) {
    let output = Command::new(program).args(args).output().expect("the program can be started");
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status, printed)
}

impl Api {
    /// Returns a client if the process `pid` has published its addresses.
    fn discover(data: &Path, pid: u32) -> Option<Self> {
        let node_info = fs::read(data.join("node.json")).ok()?;
        let node_info: Value = serde_json::from_slice(&node_info).ok()?;
        if node_info["pid"] != pid {
            return None;
        }
        let token = fs::read_to_string(data.join("admin.token")).ok()?;
        Some(Self {
            client: reqwest::Client::builder().no_proxy().build().ok()?,
            url: format!("http://{}", node_info["admin_address"].as_str()?),
            token: token.trim_end().to_owned(),
        })
    }

    pub(crate) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = self.client.request(method, format!("{}{path}", self.url));
        request.bearer_auth(&self.token)
    }

    pub(crate) async fn get(&self, path: &str) -> (StatusCode, Value) {
        status_and_json(self.request(Method::GET, path).send().await.expect("the node responds")).await
    }

    /// Returns a request that creates a version of a configuration.
    pub(crate) fn version(&self, name: &str, body: Vec<u8>) -> RequestBuilder {
        let path = format!("/api/v1/configurations/{name}/versions");
        self.request(Method::POST, &path).header("content-type", "text/yaml").body(body)
    }
}

/// Returns the status and the JSON of a response.
pub(crate) async fn status_and_json(response: Response) -> (StatusCode, Value) {
    let status = response.status();
    let bytes = response.bytes().await.unwrap();
    (status, serde_json::from_slice(&bytes).unwrap_or(Value::Null))
}
