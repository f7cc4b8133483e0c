//! Fetches the records of a sample from its node, and replays them in this node's collector.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::replays::{ChangeReplay, Replay, ReplayCoverage, ReplayFocus};
use ampora_base::tasks::heavy_cancellable;
use ampora_changes::replays::ReplayLayers;
use ampora_changes::{Bodies, Planned};
use ampora_fleet::proposal::{SampleUse, UseSample};
use ampora_fleet::records::{Role, Sample};
use ampora_fleet::state::Fleet;
use ampora_flow::TapPoint;
use ampora_ids::NodeId;
use ampora_index::flow::{Answer, PointFigures, Question};
use ampora_replay::worker::Replayer;
use ampora_replay::{NamedFiles, ReplayError, TeamQueue, Turn};
use ampora_samples::Batch;
use bytes::Bytes;
use futures_util::future::{OptionFuture, join_all};

use super::extract::WriteRequest;
use super::problem::{Code, Problem};
use crate::Api;

/// The most samples on which one change is replayed.
const CHANGE_REPLAYS_MAX: usize = 3;

/// The minimum number of records that makes a sample representative of its group. An older sample with this many is
/// preferred to a newer one with fewer. With fewer, a replay suggests no `expected_drop`.
const ENOUGH_RECORDS: u64 = 100;

/// The time limit for replaying a change. After it, the change proceeds without the result.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(6);

impl From<ReplayError> for Problem {
    fn from(error: ReplayError) -> Problem {
        if let ReplayError::Unavailable(reason) = error {
            return Problem::new(Code::ReplayUnavailable, reason);
        }
        if let ReplayError::UnknownFocus(reason) = error {
            return Problem::at(Code::ValidationFailed, "/focus/component", reason);
        }
        Problem::new(
            Code::ReplayFailed,
            if let ReplayError::Failed(reason) = error { reason } else { error.to_string() },
        )
    }
}

/// All that a replay needs apart from its files.
pub(crate) struct PreparedReplay<'a> {
    pub(crate) turn: Turn<'a>,
    pub(crate) replayer: Replayer<'a>,
}

impl Api {
    /// Asks `nodes` for the counts of the samples that they hold, and returns them by sample ID.
    pub(crate) async fn sample_figures(
        &self,
        nodes: BTreeSet<NodeId>,
    ) -> BTreeMap<Arc<str>, BTreeMap<TapPoint, PointFigures>> {
        let calls: Vec<_> = nodes.into_iter().map(|node| self.backend.ask_owner(node, Question::Samples)).collect();
        let mut figures = BTreeMap::new();
        for answer in join_all(calls).await {
            if let Some(Answer::Samples(own)) = answer {
                figures.extend(own);
            }
        }
        figures
    }

    /// Calls `read` with the batches of a sample from the points that `is_wanted` accepts, on a thread for CPU-heavy work.
    /// The caller has audited the read.
    ///
    /// Decoded records can take fifty times their encoded size, so `read` gets one batch at a time, and must not keep it.
    pub(crate) async fn read_batches<T: Send + 'static>(
        &self,
        sample: &Sample,
        is_wanted: impl Fn(&TapPoint) -> bool,
        read: impl FnOnce(&mut dyn Iterator<Item = Batch>) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let mut requests = self.tapped_requests(sample).await?;
        requests.retain(|(point, _)| is_wanted(point));
        let reading = heavy_cancellable(move |is_cancelled| {
            let awaited = requests.into_iter().map_while(|request| if is_cancelled() { None } else { Some(request) });
            read(&mut awaited.filter_map(|(point, request)| Batch::of_tap(point, &request).ok()))
        });
        reading.await.map_err(|_| Problem::new(Code::Internal, "the records could not be read"))
    }

    async fn tapped_requests(&self, sample: &Sample) -> Result<Vec<(TapPoint, Bytes)>, Problem> {
        let answer = self.backend.ask_owner(sample.node, Question::Batches(Arc::clone(&sample.id))).await;
        let Some(Answer::Batches(Some(requests))) = answer else {
            let detail = "the node that had the records has restarted or does not answer: take a new sample";
            return Err(Problem::new(Code::SampleLost, detail));
        };
        Ok(requests)
    }

    /// Waits for a turn to run a collector, first within the caller's team.
    pub(super) async fn collector_turn(&self) -> Result<Turn<'_>, Problem> {
        let queue = self.team().map(|_| self.state::<TeamQueue>());
        let turn = self.settings.collectors.turn(queue.as_deref()).await;
        turn.ok_or_else(|| Problem::new(Code::Overloaded, "too many replays are running"))
    }

    /// Waits for a turn to replay. Then chooses the collector and fetches the sample's records.
    pub(crate) async fn begin_replay(
        &self,
        sample: &Sample,
        stack: &ReplayLayers,
    ) -> Result<PreparedReplay<'_>, Problem> {
        let turn = self.collector_turn().await?;
        let collector = self.settings.collectors.choose(stack.collector_version()).await?;
        let mut requests = self.tapped_requests(sample).await?;
        requests.retain(|(point, _)| !point.is_exit());
        if requests.is_empty() {
            return Err(Problem::new(Code::ReplayFailed, "the sample has no records"));
        }
        Ok(PreparedReplay { turn, replayer: Replayer { collector, requests } })
    }

    /// Replays a sample on `new`, and compares the result with that of `old`, or else with the sample.
    pub(crate) async fn replay(
        &self,
        sample: &Sample,
        (new, old): (&ReplayLayers, Option<&ReplayLayers>),
        focus: Option<ReplayFocus>,
    ) -> Result<Replay, Problem> {
        let replayed = merge_for_replay(new).await?;
        let against = OptionFuture::from(old.map(merge_for_replay)).await.transpose()?;
        let PreparedReplay { turn: _turn, replayer } = self.begin_replay(sample, new).await?;
        let mut replay = replayer.report(replayed, against, focus).await?;
        let agents_version = new.collector_version().filter(|version| *version != replay.collector);
        replay.notes.extend(agents_version.map(|version| {
            format!(
                "The replay ran in collector {}, but the agents have {}.",
                replay.collector,
                ampora_redact::text(version)
            )
        }));
        Ok(replay)
    }
}

/// Merges a configuration and its parts into the files on which a sample is replayed.
pub(crate) async fn merge_for_replay(stack: &ReplayLayers) -> Result<NamedFiles, Problem> {
    Ok(NamedFiles { name: stack.name.clone(), files: stack.merge().await? })
}

/// Replays a planned change on one sample for each signal of the groups whose files it changes, if the caller may read
/// samples. It never fails: the summary of a replay without a result gives the reason.
pub(super) async fn replay_change(
    api: &Api,
    write: &WriteRequest,
    before: &Fleet,
    planned: &Planned,
) -> Vec<ChangeReplay> {
    if write.caller.role < Role::Operator || write.calling_cluster.is_some() {
        return Vec::new();
    }
    let after = &planned.after.fleet;
    let now = api.backend.now().fleet_time;
    let has_new_files = |sample: &&Arc<Sample>| {
        before.group(&sample.group).zip(after.group(&sample.group)).is_some_and(|(old, new)| {
            let mut specs = old.assigned.iter().zip(&new.assigned);
            specs.any(|(old, new)| !old.has_inputs_of(new)) || old.temporary != new.temporary
        })
    };
    let mut samples: Vec<_> = before.samples().filter(has_new_files).collect();
    let asking = api.sample_figures(samples.iter().map(|sample| sample.node).collect());
    let figures = tokio::time::timeout(CHANGE_TIMEOUT / 4, asking).await.unwrap_or_default();
    let records = |sample: &Sample| {
        figures
            .get(&sample.id)
            .map(|points| points.iter().filter(|(at, _)| !at.is_exit()).map(|(_, figures)| figures.records).sum())
    };
    samples.retain(|sample| records(sample) != Some(0));
    samples.sort_by_key(|sample| {
        (records(sample).map(|all: u64| all.min(ENOUGH_RECORDS)), !sample.takes_records(now), sample.opened_at)
    });
    let best: BTreeMap<_, _> = samples.into_iter().map(|sample| ((&sample.group, sample.signal), sample)).collect();
    let chosen: Vec<_> = best.into_values().take(CHANGE_REPLAYS_MAX).collect();
    let mut replays =
        join_all(Vec::from_iter(chosen.iter().map(|sample| replay_group(api, write, before, planned, sample)))).await;
    if chosen.len() > 1 {
        for (replay, sample) in replays.iter_mut().zip(&chosen) {
            replay.summary = format!("for {}, {}", sample.signal, replay.summary);
        }
    }
    replays.sort_by_key(|replay| !replay.warns);
    replays
}

async fn replay_group(
    api: &Api,
    write: &WriteRequest,
    before: &Fleet,
    planned: &Planned,
    sample: &Sample,
) -> ChangeReplay {
    let replaying = async {
        let after = &planned.after.fleet;
        let bodies = (api as &dyn Bodies, &planned.new_files);
        let [old, new] = [before.existing_group(&sample.group)?, after.existing_group(&sample.group)?];
        let old = ReplayLayers::of(bodies, before, (old, None), &sample.taps).await?;
        api.settings.collectors.choose(old.collector_version()).await?;
        let new = ReplayLayers::of(bodies, after, (new, new.assigned.as_ref()), &sample.taps).await?;
        write
            .submit_audited_step(api, UseSample { id: Arc::clone(&sample.id), purpose: SampleUse::Read }.into())
            .await?;
        api.replay(sample, (&new, Some(&old)), None).await
    };
    let group = Arc::clone(&sample.group);
    let id = Arc::clone(&sample.id);
    let empty = |summary: &str, warns| ChangeReplay {
        group: Arc::clone(&group),
        sample: Arc::clone(&id),
        summary: summary.to_owned(),
        coverage: ReplayCoverage::NotReplayed,
        warns,
        exporters: Vec::new(),
        expected_drop: None,
    };
    match tokio::time::timeout(CHANGE_TIMEOUT, replaying).await {
        Ok(Ok(Replay { summary, unknowns, findings, exporters, expected_drop, .. })) => {
            let has_enough_records = exporters.iter().any(|exporter| exporter.counts.before() >= ENOUGH_RECORDS);
            let expected_drop = if has_enough_records { expected_drop } else { None };
            // The findings cover only single processors, but a changed pipeline or route drops records too.
            let drops_too_much = exporters.iter().any(|exporter| {
                exporter.errors_dropped + exporter.possible_errors_dropped > 0
                    || exporter.counts.before() > 0 && exporter.counts.after() == 0
            });
            let warns = drops_too_much || findings.iter().any(|finding| !finding.known);
            ChangeReplay { coverage: unknowns.coverage(), exporters, expected_drop, ..empty(&summary, warns) }
        }
        // The reason may quote the values of variables, and every viewer reads a change request.
        Ok(Err(problem)) if [Code::ReplayFailed, Code::ValidationFailed].contains(&problem.code()) => {
            let command = format!("ampora samples replay {id} --config NAME");
            empty(&format!("the replay has failed; `{command}` shows why, with `--part` for a new part"), true)
        }
        Ok(Err(problem)) => empty(&format!("the change was not replayed: {}", problem.detail()), false),
        Err(_) => empty("the change was not replayed, because that took too long", false),
    }
}
