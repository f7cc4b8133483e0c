//! Runs the replays of a node in a *worker*: a copy of this program with limited memory and time.
//!
//! Decoded records can take fifty times their encoded size, after each step, so the node holds only the encoded sample
//! and the result. A worker reads one job as JSON from its standard input, and writes the result to its standard output.
//! Dropping the future of a job kills the worker, and the kernel then kills its collectors.

use std::io::{self, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::replays::{Replay, ReplayFocus, SavingList};
use ampora_base::tasks::heavy;
use ampora_collector::replay::CollectorBuild;
use ampora_collector::starters::Placement;
use ampora_flow::TapPoint;
use ampora_proto::config::{decode_files, encode_files};
use ampora_samples::savings::{self, Proposal};
use ampora_samples::{Batch, Input};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use rustix::process::Signal;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::process::Process;
use crate::{Collector, Launcher, NamedFiles, ReplayError, sandbox};

/// The only argument of a worker.
pub const FLAG: &str = "--replay-worker";

/// The memory that a worker may write to. Its collectors have limits of their own.
const MEMORY_BYTES: u64 = 1 << 30;

/// The time limit of a job, which runs several collectors in sequence.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// The maximum size of a result as JSON.
const RESULT_BYTES_MAX: u64 = 8 << 20;

/// Replays one sample in one collector, with a new worker for each call.
pub struct Replayer<'a> {
    pub collector: &'a Collector,
    /// The sample: OTLP requests, each with the point at which it was tapped.
    pub requests: Vec<(TapPoint, Bytes)>,
}

#[derive(Serialize, Deserialize)]
struct Job {
    program: PathBuf,
    listing: String,
    requests: Vec<(TapPoint, Base64)>,
    task: Task,
}

#[derive(Serialize, Deserialize)]
enum Task {
    Report { new: NamedFiles, old: Option<NamedFiles>, focus: Option<ReplayFocus> },
    ProposeSavings { running: NamedFiles, placement: Placement },
    ConfirmSavings { running: NamedFiles, proposals: Vec<(Proposal, NamedFiles)> },
}

impl Replayer<'_> {
    /// Returns the report of [`Collector::compare`].
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub async fn report(
        &self,
        new: NamedFiles,
        old: Option<NamedFiles>,
        focus: Option<ReplayFocus>,
    ) -> Result<Replay, ReplayError> {
        self.run(Task::Report { new, old, focus }).await
    }

    /// Proposes parts that would save bytes or mask values if they were added to `running`.
    ///
    /// # Errors
    /// Fails if `running` cannot be replayed.
    pub async fn propose_savings(
        &self,
        running: NamedFiles,
        placement: Placement,
    ) -> Result<Vec<Proposal>, ReplayError> {
        self.run(Task::ProposeSavings { running, placement }).await
    }

    /// Replays each proposal on the files that include its part, and returns those that have their effect.
    ///
    /// # Errors
    /// Fails if `running` cannot be replayed. A proposal that cannot be replayed gets a note.
    pub async fn confirm_savings(
        &self,
        running: NamedFiles,
        proposals: Vec<(Proposal, NamedFiles)>,
    ) -> Result<SavingList, ReplayError> {
        self.run(Task::ConfirmSavings { running, proposals }).await
    }

    async fn run<T: DeserializeOwned + Send + 'static>(&self, task: Task) -> Result<T, ReplayError> {
        let job = Job {
            program: self.collector.program.clone(),
            listing: self.collector.listing.clone(),
            requests: self.requests.iter().map(|(point, request)| (point.clone(), Base64(request.clone()))).collect(),
            task,
        };
        let job = heavy(move || to_json(&job)).await??;
        let mut command = Command::new(&self.collector.launcher.program);
        command.arg(FLAG).env_clear().process_group(0);
        let result = tokio::time::timeout(TIME_LIMIT, exchange(Process::spawn(command)?, job)).await;
        let result = result.map_err(|_| stopped(&format!("it took more than {} s", TIME_LIMIT.as_secs())))??;
        // The parser's error may quote a record.
        heavy(move || serde_json::from_slice(&result)).await?.map_err(|_| stopped("its result cannot be read"))?
    }
}

/// Sends a job to a worker, and returns its output.
async fn exchange(mut worker: Process, job: Vec<u8>) -> Result<Vec<u8>, ReplayError> {
    let pipes = worker.child.stdin.take().zip(worker.child.stdout.take());
    let (mut stdin, stdout) = pipes.ok_or_else(|| io::Error::other("the worker has no pipes"))?;
    // If the worker ends without reading, its exit status gives the reason.
    let _ = stdin.write_all(&job).await;
    drop((stdin, job));
    let mut result = Vec::new();
    let mut stdout = stdout.take(RESULT_BYTES_MAX + 1);
    stdout.read_to_end(&mut result).await?;
    if stdout.limit() == 0 {
        return Err(stopped(&format!("its report exceeds {} MiB; ask for fewer records", RESULT_BYTES_MAX >> 20)));
    }
    let status = worker.child.wait().await?;
    if status.success() {
        Ok(result)
    } else if status.signal() == Some(Signal::ABORT.as_raw()) {
        // Rust aborts when an allocation fails.
        Err(stopped(&format!("its records need more than {} MiB; take a smaller sample", MEMORY_BYTES >> 20)))
    } else {
        Err(stopped(&format!("its process ended with {status}")))
    }
}

fn stopped(reason: &str) -> ReplayError {
    ReplayError::Failed(format!("the replay was stopped, because {reason}"))
}

/// Makes this process a worker, and performs one job.
///
/// # Errors
/// Fails if the process cannot be limited, or cannot talk to the node. The failure of a replay is part of the result.
pub fn run() -> io::Result<()> {
    sandbox::limit_process(MEMORY_BYTES)?;
    let job: Job = serde_json::from_str(&io::read_to_string(io::stdin())?)?;
    let result = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(job.perform())?;
    io::stdout().write_all(&result)?;
    io::stdout().flush()
}

impl Job {
    /// Returns the task's `Result` as JSON.
    async fn perform(self) -> io::Result<Vec<u8>> {
        let collector = Collector {
            launcher: Launcher::of_this_program(true)?,
            program: self.program,
            build: CollectorBuild::parse(&self.listing).map_err(io::Error::other)?,
            listing: self.listing,
        };
        let batches = self.requests.into_iter().filter_map(|(point, request)| Batch::of_tap(point, &request.0).ok());
        let input = Arc::new(Input::new(batches.collect()));
        match self.task {
            Task::Report { new, old, focus } => {
                let comparison = collector.compare(&input, &new, old.as_ref()).await;
                to_json(&comparison.and_then(|comparison| {
                    comparison.report(focus.as_ref()).map_err(|error| ReplayError::UnknownFocus(error.to_string()))
                }))
            }
            Task::ProposeSavings { running, placement } => {
                to_json(&collector.run(&input, &running).await.map(|run| savings::propose(&run, &placement)))
            }
            Task::ConfirmSavings { running, proposals } => {
                to_json(&collector.confirm_savings(&input, &running, proposals).await)
            }
        }
    }
}

fn to_json(value: &impl Serialize) -> io::Result<Vec<u8>> {
    Ok(serde_json::to_vec(value)?)
}

/// Bytes that are serialized as a string, which is much shorter in JSON than a list of numbers.
struct Base64(Bytes);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        BASE64_STANDARD.encode(&self.0).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(BASE64_STANDARD.decode(String::deserialize(deserializer)?).map_err(Error::custom)?.into()))
    }
}

impl Serialize for NamedFiles {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.name, Base64(encode_files(&self.files))).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for NamedFiles {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (name, Base64(files)) = Deserialize::deserialize(deserializer)?;
        Ok(Self { name, files: decode_files(files).map_err(Error::custom)? })
    }
}
