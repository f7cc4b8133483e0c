//! A host on which `ampora enroll` runs: a directory for its files, and a stand-in for systemd.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_test_kit::{Agent, Node, Output, source};
use serde_json::Value;
use uuid::Uuid;

use crate::{AMPORA, SUPERVISOR};

/// The file with the secret of an enrolled host.
pub(crate) const SECRET: &str = "supervisor.ampora/secret";

/// Creates a token that only `ampora enroll` can use, and returns its secret.
pub(crate) fn exchange_token(node: &Node) -> String {
    let token = NewEnrollmentToken { name: "hosts".into(), exchange_only: true, ..NewEnrollmentToken::default() };
    node.call(&CREATE_ENROLLMENT_TOKEN.call().body(&token)).token.unwrap()
}

/// A host whose supervisor has the file `supervisor.yaml` and the storage `supervisor-store`.
pub(crate) struct Host {
    pub(crate) dir: PathBuf,
    /// The programs of the supervisor and of the collector.
    programs: [PathBuf; 2],
}

impl Host {
    pub(crate) fn new(dir: &Path, programs: [PathBuf; 2]) -> Self {
        fs::create_dir_all(dir.join("units")).unwrap();
        Self { dir: dir.to_owned(), programs }
    }

    /// Runs `ampora enroll` with options that are separated by spaces, and with a token unless that is empty.
    pub(crate) fn try_enroll(&self, options: &str, token: &str) -> Output {
        Output::of(&mut self.command(options, token))
    }

    /// Returns the command that [`Self::try_enroll`] runs.
    pub(crate) fn command(&self, options: &str, token: &str) -> Command {
        let mut command = AMPORA.command(&self.dir);
        command.arg("enroll").arg("--supervisor").arg(&self.programs[0]);
        self.with_options(command, options, token)
    }

    /// Like [`Self::command`], for `ampora-supervisor enroll`.
    pub(crate) fn own_command(&self, options: &str, token: &str) -> Command {
        let mut command = SUPERVISOR.command(&self.dir);
        command.arg("enroll");
        if options.contains("--stock") {
            command.arg("--supervisor").arg(&self.programs[0]);
        }
        self.with_options(command, options, token)
    }

    fn with_options(&self, mut command: Command, options: &str, token: &str) -> Command {
        command.env(
            "PATH",
            format!("{}/bin:{}:/usr/bin:/bin", self.dir.display(), source("tests/system/cli/bin").display()),
        );
        command.args(options.split_whitespace());
        command.args(["--supervisor-config=supervisor.yaml", "--storage-dir=supervisor-store"]);
        command.args(options.contains("--install").then_some("--unit-dir=units"));
        if !options.contains("--take-over") {
            command.arg("--collector").arg(&self.programs[1]);
        }
        if !token.is_empty() {
            self.write("token", token);
            command.arg("--token-file=token");
        }
        command
    }

    /// Like [`Self::try_enroll`], for a run that must succeed. Returns the agent's uid.
    #[track_caller]
    pub(crate) fn enroll(&self, options: &str, token: &str) -> Uuid {
        self.try_enroll(options, token).succeeded().split(' ').nth(1).unwrap().parse().unwrap()
    }

    /// Enrolls the host, and connects two agents that share its identity, as after its disk was cloned.
    pub(crate) fn enroll_and_clone(&self, node: &Node) -> [Agent; 2] {
        let uid = self.enroll(&format!("--url=ws://{}", node.opamp_addr), &exchange_token(node));
        ["original", "clone"].map(|name| {
            let mut agent = Agent::new(name);
            agent.headers.push(("authorization", format!("Bearer {}", self.read(SECRET).trim())));
            agent.labels.push(("host.name".to_owned(), name.to_owned()));
            agent.uid = uid;
            agent.connect(node.opamp_addr);
            agent
        })
    }

    /// Returns the text of a file; empty if it does not exist.
    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.join(name)).unwrap_or_default()
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Returns the supervisor's settings.
    pub(crate) fn settings(&self) -> Value {
        yaml_serde::from_str(&self.read("supervisor.yaml")).unwrap()
    }

    /// Returns the calls of `systemctl` that have changed something since the last call of this function.
    pub(crate) fn take_systemctl_calls(&self) -> Vec<String> {
        let calls = self.read("systemctl.log").lines().map(str::to_owned).collect();
        self.write("systemctl.log", "");
        calls
    }
}
