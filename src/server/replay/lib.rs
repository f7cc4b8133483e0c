//! Replays samples in a real collector, for the command line and for a node.
//!
//! The collector runs in a [sandbox], and reads its configuration from a pipe. The records reach it, and come back, over
//! loopback, so neither is ever in a file. A node leaves the whole replay to a [worker].
//! See `docs/adr/2026-12-30-samples.md`.

mod exchange;
mod log;
mod process;
pub mod sandbox;
pub mod worker;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use ampora_api_types::replays::{SavingKind, SavingList};
use ampora_api_types::samples::MEASURE;
use ampora_base::tasks::heavy;
use ampora_collector::replay::{CollectorBuild, Plan};
use ampora_collector::validation::{RemoteValidation, Verdict};
use ampora_proto::config::Files;
use ampora_samples::savings::Proposal;
use ampora_samples::{Batch, BatchError, Comparison, Input, Run};
use futures_util::future::{OptionFuture, join};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, OnceCell, OwnedMutexGuard, Semaphore, SemaphorePermit};

use self::process::{Process, TIME_LIMIT};
pub use self::sandbox::Launcher;

/// The number of replays that a node runs at once. Each has a worker and up to two collectors.
const CONCURRENT_REPLAYS: usize = 2;

/// The number of attempts to start a collector, whose ports another program may take first.
const STARTS_MAX: usize = 3;

/// The names under which collectors are installed, the largest distribution first.
const COLLECTOR_NAMES: [&str; 3] = ["otelcol-contrib", "otelcol-k8s", "otelcol"];

const CONFIG_FROM_STDIN: &str = "--config=file:/dev/stdin";

const NO_COLLECTOR: &str = "this node has no collector to replay in: install `otelcol-contrib` in its `PATH` or name \
                            one in `replay.collectors`, and restart the node";

/// The reason why a replay has no result. Only [`Self::Refused`] may quote the configuration, and none quotes a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReplayError {
    /// There is no collector that can replay, or no sandbox.
    #[error("{0}")]
    Unavailable(String),
    /// The named files cannot be rewritten into a configuration for the replay.
    #[error("{0} cannot be replayed: {1}")]
    Plan(String, String),
    /// The collector does not start with the files that have this name.
    #[error("the collector refuses {0}: {1}")]
    Refused(String, String),
    /// The collector has exceeded its time.
    #[error("the replay was stopped, because it took more than {} s", TIME_LIMIT.as_secs())]
    TooSlow,
    /// The collector has exceeded its memory, or has sent too much.
    #[error("the replay was stopped, because it needs more than {} MiB", sandbox::MEMORY_BYTES >> 20)]
    TooLarge,
    /// The collector was stopped before it handled signals. Another start is unlikely to have that problem.
    #[error("the collector ended without flushing its processors")]
    NotFlushed,
    /// The focus of the request names nothing in the replay.
    #[error("{0}")]
    UnknownFocus(String),
    /// Something else has gone wrong.
    #[error("the replay has failed: {0}")]
    Failed(String),
}

impl From<std::io::Error> for ReplayError {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

/// The merged files of a configuration to replay, with the name by which a report refers to them.
#[derive(Clone, Debug)]
pub struct NamedFiles {
    /// The name, such as `edge@8`.
    pub name: String,
    pub files: Files,
}

/// A collector binary that has the components needed for replays.
#[derive(Clone, Debug)]
pub struct Collector {
    launcher: Launcher,
    program: PathBuf,
    /// The list of components that the program has printed.
    listing: String,
    build: CollectorBuild,
}

impl Collector {
    /// Runs the binary to list its components.
    ///
    /// # Errors
    /// Fails if it is no collector, lacks a component that replays need, or cannot be confined.
    pub async fn open(launcher: Launcher, program: PathBuf) -> Result<Self, ReplayError> {
        let listing = async { Process::start(&launcher, &program, &[], &["components"])?.output().await };
        let listing = tokio::time::timeout(TIME_LIMIT, listing).await.unwrap_or(Err("it does not answer".to_owned()));
        let unusable = |reason| ReplayError::Unavailable(format!("{} cannot replay: {reason}", program.display()));
        let listing = listing.map_err(unusable)?;
        let mut build = CollectorBuild::parse(&listing).map_err(unusable)?;
        build.environment.extend(launcher.environment.keys().cloned());
        Ok(Self { launcher, program, listing, build })
    }

    /// Returns the version that the binary reports.
    pub fn version(&self) -> &str {
        &self.build.version
    }

    /// Asks the collector whether it accepts the settings in merged files. It creates none of their components.
    /// See [`RemoteValidation::verdict`].
    pub async fn validate(&self, files: Files, may_see_secrets: bool) -> Verdict {
        let validating = async {
            let Some(validation) = heavy(move || RemoteValidation::new(files)).await? else {
                return Ok(Verdict::NotChecked("they are not the configuration of one collector".to_owned()));
            };
            let process = Process::spawn(self.launcher.command(&self.program, &[], &["validate", CONFIG_FROM_STDIN]))?;
            let output = tokio::time::timeout(TIME_LIMIT, process.error_output(validation.document())).await??;
            heavy(move || validation.verdict(&output, may_see_secrets)).await
        };
        validating.await.unwrap_or_else(|error| Verdict::NotChecked(format!("the collector did not run: {error}")))
    }

    /// Runs a sample through some files.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub async fn run(&self, input: &Arc<Input>, subject: &NamedFiles) -> Result<Run, ReplayError> {
        self.run_plan(input, self.plan(subject).await?).await
    }

    async fn plan(&self, NamedFiles { name, files }: &NamedFiles) -> Result<(String, Plan), ReplayError> {
        let files = files.clone();
        let build = self.build.clone();
        let plan = heavy(move || Plan::new(&files, &build)).await?;
        Ok((name.clone(), plan.map_err(|error| ReplayError::Plan(name.clone(), error.to_string()))?))
    }

    async fn run_plan(&self, input: &Arc<Input>, (name, mut plan): (String, Plan)) -> Result<Run, ReplayError> {
        plan.set_clock(input.batches().map(Batch::newest_time).max().unwrap_or(0));
        let mut starts = 0;
        let (requests, failures) = loop {
            starts += 1;
            match tokio::time::timeout(TIME_LIMIT, exchange::run(self, &name, &plan, input)).await {
                Ok(Err(ReplayError::Refused(_, why)))
                    if starts < STARTS_MAX && why.contains("address already in use") => {}
                Ok(Err(ReplayError::NotFlushed)) if starts < STARTS_MAX => {}
                ended => break ended.unwrap_or(Err(ReplayError::TooSlow))?,
            }
        };
        let input = Arc::clone(input);
        let decoded = heavy(move || Run::new((name, plan, input), requests, failures)).await?;
        decoded.map_err(|error| match error {
            BatchError::TooLarge => ReplayError::TooLarge,
            BatchError::Malformed => ReplayError::Failed(error.to_string()),
        })
    }

    /// Runs a sample through `new`, and through `old` if it is given.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub async fn compare(
        &self,
        input: &Arc<Input>,
        new: &NamedFiles,
        old: Option<&NamedFiles>,
    ) -> Result<Comparison, ReplayError> {
        let Some(old) = old else { return Ok(self.comparison(self.run(input, new).await?, None)) };
        let mut new = self.plan(new).await?;
        let old = self.plan(old).await?;
        new.1.earlier_receivers = old.1.pipelines.iter().flat_map(|pipeline| pipeline.receivers.clone()).collect();
        let (new_run, old_run) = join(self.run_plan(input, new.clone()), self.run_plan(input, old.clone())).await;
        let comparison = self.comparison(new_run?, Some(Arc::new(old_run?)));
        let (has_changes, mut comparison) = heavy(move || (comparison.has_changed_records(), comparison)).await?;
        if !has_changes {
            return Ok(comparison);
        }
        let Some(first) = comparison.old.clone() else { return Ok(comparison) };
        // Run each side again to find fields that vary between runs. Only those that vary on both sides are ignored.
        let again = self.run_plan(input, old).await?;
        let varying = heavy(move || first.varying_fields(&again)).await?;
        if !varying.is_empty() {
            let again = self.run_plan(input, new).await?;
            let narrow =
                move || Comparison { varying: &varying & &comparison.new.varying_fields(&again), ..comparison };
            comparison = heavy(narrow).await?;
        }
        Ok(comparison)
    }

    /// See [`worker::Replayer::confirm_savings`].
    async fn confirm_savings(
        &self,
        input: &Arc<Input>,
        running: &NamedFiles,
        proposals: Vec<(Proposal, NamedFiles)>,
    ) -> Result<SavingList, ReplayError> {
        let (old, again) = join(self.run(input, running), self.run(input, running)).await;
        let old = Arc::new(old?);
        let varying = old.varying_fields(&again?);
        let mut savings = Vec::new();
        let mut notes = Vec::new();
        for (proposal, files) in proposals {
            let replayed = self.run(input, &files).await.map_err(|error| error.to_string()).and_then(|run| {
                let comparison =
                    Comparison { varying: varying.clone(), ..self.comparison(run, Some(Arc::clone(&old))) };
                let replay = comparison.report(None).map_err(|error| error.to_string())?;
                let skipped = replay.unknowns.skipped.iter().find(|step| step.id.contains(&proposal.name));
                skipped.map(|step| step.reason.clone()).map_or(Ok(replay), Err)
            });
            match replayed {
                Ok(replay) => savings.extend(proposal.confirmed(replay)),
                Err(reason) => {
                    notes.push(format!("{} is left out, because it was not replayed: {reason}", proposal.name))
                }
            }
        }
        let (masks, mut items): (_, Vec<_>) = savings.into_iter().partition(|saving| saving.kind == SavingKind::Mask);
        items.sort_by_key(|saving| Reverse(saving.counts.bytes_before - saving.counts.bytes_after));
        Ok(SavingList { measure: MEASURE.to_owned(), items, masks, notes })
    }

    fn comparison(&self, new: Run, old: Option<Arc<Run>>) -> Comparison {
        Comparison { new, old, varying: BTreeSet::new(), collector: self.version().to_owned() }
    }
}

/// Returns the largest distribution of the collector in the variable `PATH` of `environment`.
pub fn find_collector(environment: &BTreeMap<String, String>) -> Option<PathBuf> {
    let folders: Vec<_> = std::env::split_paths(environment.get("PATH")?).collect();
    COLLECTOR_NAMES
        .iter()
        .flat_map(|name| folders.iter().map(move |folder| folder.join(name)))
        .find(|path| path.is_file())
}

/// The collectors of a node: `replay.collectors`.
#[derive(Debug)]
pub struct Collectors {
    programs: Vec<PathBuf>,
    opened: OnceCell<Vec<Collector>>,
    turns: Semaphore,
}

impl Default for Collectors {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

impl Collectors {
    /// Creates the set. No binary is run until it is needed.
    pub fn new(programs: Vec<PathBuf>) -> Self {
        Self { programs, opened: OnceCell::new(), turns: Semaphore::new(CONCURRENT_REPLAYS) }
    }

    /// Returns `true` if the node has no collector.
    pub fn is_empty(&self) -> bool {
        self.programs.is_empty()
    }

    /// Returns the collector with this version, or else the first.
    ///
    /// # Errors
    /// Fails if there is none, or if one cannot replay in a sandbox.
    pub async fn choose(&self, version: Option<&str>) -> Result<&Collector, ReplayError> {
        let open = || async {
            let mut opened = Vec::new();
            for program in &self.programs {
                opened.push(Collector::open(Launcher::of_this_program(true)?, program.clone()).await?);
            }
            Ok::<_, ReplayError>(opened)
        };
        let opened = self.opened.get_or_try_init(open).await?;
        let chosen = opened.iter().find(|collector| Some(collector.version()) == version).or(opened.first());
        chosen.ok_or_else(|| ReplayError::Unavailable(NO_COLLECTOR.to_owned()))
    }

    /// Waits for a turn to replay: first in the queue of the caller's team, if it has one, and then in that of the node.
    /// Returns `None` if that takes too long.
    pub async fn turn(&self, team: Option<&TeamQueue>) -> Option<Turn<'_>> {
        let waiting = async {
            let team = OptionFuture::from(team.map(|queue| Arc::clone(&queue.0).lock_owned())).await;
            Some(Turn { _node: self.turns.acquire().await.ok()?, _team: team })
        };
        tokio::time::timeout(TIME_LIMIT, waiting).await.ok()?
    }
}

/// Lets a team run one replay at a time, so that it leaves a turn to others.
#[derive(Debug, Default)]
pub struct TeamQueue(Arc<Mutex<()>>);

/// The permission to replay. It must be held until the replay ends.
#[derive(Debug)]
pub struct Turn<'a> {
    _node: SemaphorePermit<'a>,
    _team: Option<OwnedMutexGuard<()>>,
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_team_leaves_a_turn_to_others() {
        let collectors = Collectors::default();
        let pay = TeamQueue::default();
        let first = collectors.turn(Some(&pay)).await.unwrap();
        let mut second = Box::pin(collectors.turn(Some(&pay)));
        assert!(second.as_mut().now_or_never().is_none());
        let _of_other_team = collectors.turn(Some(&TeamQueue::default())).await.unwrap();
        assert!(collectors.turn(None).now_or_never().is_none());
        drop(first);
        assert!(second.await.is_some());
    }
}
