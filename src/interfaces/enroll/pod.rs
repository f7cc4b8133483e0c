//! `ampora enroll --run`: runs the supervisor as the main process of a container, and keeps its credential valid.
//!
//! The supervisor starts as soon as it has a stored configuration, a credential, or the file of `--fallback`. The
//! enrollment request is repeated for as long as the pod lives, so that a cluster that has lost the credential gets it
//! again.

use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use ampora_base::entropy;
use ampora_base::terminal::print_note;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use super::supervisor::SupervisorFile;
use super::{EnrollArgs, EnrollError, enroll, file_error, files, read_token, request, supervisor_program};
use crate::{Environment, variable};

/// The pause between two enrollment requests until the pod has a credential. Up to 50 % of jitter is added.
const JOINING_PAUSE: Duration = Duration::from_secs(4);

/// The pause between two enrollment requests once the pod has a credential.
const JOINED_PAUSE: Duration = Duration::from_secs(60);

/// The timeout for the supervisor to stop, and for the collector to validate a file. It is below the 30 s that
/// Kubernetes gives a pod to terminate.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(25);

/// The directory in which a Kubernetes node keeps the logs of its pods.
const POD_LOGS: &str = "/var/log/pods";

/// The feature gate with which a collector stores a checkpoint only after it has passed on the lines before it.
const SYNCHRONOUS_LOGS_GATE: &str = "stanza.synchronousLogEmitter";

struct ValidatedFallback {
    text: String,
    /// Whether the collector has accepted the text.
    is_valid: bool,
}

struct Pod<'a> {
    args: &'a EnrollArgs,
    environment: &'a Environment,
    program: PathBuf,
    /// The supervisor's file.
    path: PathBuf,
    supervisor: Option<Child>,
    /// The fallback that was validated last.
    validated: Option<ValidatedFallback>,
}

/// Runs until a signal arrives, or fails when the supervisor ends by itself.
pub(super) async fn run(args: &EnrollArgs, environment: &Environment) -> Result<(), EnrollError> {
    let listen = |kind| signal(kind).map_err(EnrollError::Runtime);
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let program = supervisor_program(args, environment)
        .ok_or_else(|| EnrollError::Host("no opampsupervisor is in PATH: name it with --supervisor".into()))?;
    let path = files::absolute(&args.supervisor_config)?;
    check_mounts(path.parent().unwrap_or(&path), environment)?;
    let mut pod = Pod { args, environment, program, path, supervisor: None, validated: None };
    let result = tokio::select! {
        Err(error) = pod.keep_enrolled() => Err(error),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    };
    pod.stop().await;
    result
}

/// Fails if `directory` is not writable. Missing mounts of the Kubernetes node's directories cause only a warning,
/// because few receivers need them.
fn check_mounts(directory: &Path, environment: &Environment) -> Result<(), EnrollError> {
    let of_node = variable(environment, "HOST_ROOT").into_iter().flat_map(|root| [(root, "/"), (POD_LOGS, POD_LOGS)]);
    for (mount, source) in of_node.filter(|(mount, _)| !Path::new(mount).is_dir()) {
        print_note(&format!("warning: no source can read {mount}: mount the node's {source} there as a hostPath"));
    }
    fs::create_dir_all(directory).and_then(|()| tempfile::tempfile_in(directory)).map(drop).map_err(|error| {
        EnrollError::Host(format!("cannot write to {}: {error}; mount a writable volume there", directory.display()))
    })
}

impl<'a> Pod<'a> {
    async fn keep_enrolled(&mut self) -> Result<Infallible, EnrollError> {
        let args = self.args;
        let environment = self.environment;
        self.file()?.remove_damaged_files()?;
        let mut has_joined = self.file()?.can_run_alone();
        let mut last_note = String::new();
        if has_joined {
            print_note("The collector starts with its stored configuration.");
            self.restart(None).await?;
        }
        loop {
            let answer =
                self.while_supervisor_runs(async { enroll(args, None, token(args)?, environment).await }).await?;
            let note = match &answer {
                Ok(enrolled) => format!("This pod is the agent {}.", enrolled.issued.instance_uid),
                Err(error) => format!("{}; the pod keeps trying", request::reason(error)),
            };
            if note != last_note {
                print_note(&note);
                last_note = note;
            }
            // A pod that does not need the fallback checks it too, so that a mistake shows before an outage.
            let fallback = self.usable_fallback().await?;
            has_joined |= answer.is_ok();
            match answer {
                Ok(enrolled) if enrolled.needs_restart || self.supervisor.is_none() => self.restart(fallback).await?,
                Err(_) if self.supervisor.is_none() && fallback.is_some() => {
                    print_note("The collector starts with the fallback.");
                    self.restart(fallback).await?;
                }
                Ok(_) | Err(_) => {}
            }
            let pause = if has_joined { JOINED_PAUSE } else { JOINING_PAUSE };
            let [random] = entropy::bytes();
            self.while_supervisor_runs(sleep(pause + pause * u32::from(random) / 512)).await?;
        }
    }

    /// Awaits `work`, but fails if the supervisor exits first.
    async fn while_supervisor_runs<T>(&mut self, work: impl Future<Output = T>) -> Result<T, EnrollError> {
        let Some(supervisor) = &mut self.supervisor else { return Ok(work.await) };
        tokio::select! {
            result = work => Ok(result),
            status = supervisor.wait() => {
                Err(EnrollError::Host(format!("the supervisor has ended with {}", status.map_err(file_error(&self.program))?)))
            }
        }
    }

    /// Reads the supervisor's file, and applies the command's options to it in memory.
    fn file(&self) -> Result<SupervisorFile<'a>, EnrollError> {
        let mut file = SupervisorFile::read(&self.path, Some(&self.program), self.environment)?;
        file.apply(self.args, None).map(|()| file)
    }

    /// Returns the fallback if it exists and the collector accepts it. An invalid one would keep the supervisor from
    /// starting.
    async fn usable_fallback(&mut self) -> Result<Option<&'a Path>, EnrollError> {
        let Some(path) = self.args.fallback.as_deref() else { return Ok(None) };
        let Ok(text) = fs::read_to_string(path) else { return Ok(None) };
        if self.validated.as_ref().is_none_or(|validated| validated.text != text) {
            let is_valid = succeeds(self.collector()?.args(["validate", "--config"]).arg(path)).await;
            if !is_valid {
                print_note(&format!(
                    "warning: the collector refuses the fallback {}, so a new pod waits for the cluster: correct the \
                     file, and test it with `ampora configs check`",
                    path.display()
                ));
            }
            self.validated = Some(ValidatedFallback { text, is_valid });
        }
        Ok(self.validated.as_ref().is_some_and(|validated| validated.is_valid).then_some(path))
    }

    fn collector(&self) -> Result<Command, EnrollError> {
        Ok(Command::new(self.file()?.collector().unwrap_or(Path::new(""))))
    }

    /// Restarts the supervisor. It gets the fallback until it has stored a configuration from the cluster, because a
    /// pod that can enroll may still be unable to connect.
    async fn restart(&mut self, fallback: Option<&Path>) -> Result<(), EnrollError> {
        // A collector refuses to start with a feature gate that it does not know.
        let has_gate =
            succeeds(self.collector()?.args(["featuregate", SYNCHRONOUS_LOGS_GATE]).stderr(Stdio::null())).await;
        self.stop().await;
        let _lock = files::lock_directory_of(&self.path)?;
        let mut file = self.file()?;
        let fallback = if file.can_run_alone() { None } else { fallback };
        file.configure_for_pod(fallback, has_gate.then_some(SYNCHRONOUS_LOGS_GATE));
        file.save()?;
        let mut command = Command::new(&self.program);
        command.arg("--config").arg(&self.path).kill_on_drop(true);
        self.supervisor = Some(command.spawn().map_err(file_error(&self.program))?);
        Ok(())
    }

    /// Sends SIGTERM, so that the supervisor stops its collector and disconnects cleanly. After the timeout, dropping
    /// the handle kills it.
    async fn stop(&mut self) {
        if let Some(supervisor) = &mut self.supervisor
            && let Some(pid) = supervisor.id().and_then(|id| Pid::from_raw(id.try_into().ok()?))
            && kill_process(pid, Signal::TERM).is_ok()
        {
            drop(timeout(PROGRAM_TIMEOUT, supervisor.wait()).await);
        }
        self.supervisor = None;
    }
}

async fn succeeds(command: &mut Command) -> bool {
    let status = command.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true).status();
    matches!(timeout(PROGRAM_TIMEOUT, status).await, Ok(Ok(status)) if status.success())
}

/// Reads the token, which the kubelet replaces every few minutes.
fn token(args: &EnrollArgs) -> Result<Option<String>, EnrollError> {
    read_token(args).map_err(|error| {
        EnrollError::Host(format!("{error}: mount a projected serviceAccountToken with the rule's audience there"))
    })
}
