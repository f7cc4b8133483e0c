//! The input of a replay, and what one collector has made of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_collector::replay::Plan;
use ampora_flow::Signal;

use crate::{Batch, BatchError, Record};

/// The most [repeated bytes](Batch::repeated_bytes) after all steps of a run.
const REPEATED_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The batches of a replay, in which every record has a number.
#[derive(Debug, Default)]
pub struct Input {
    batches: Vec<(Batch, Vec<Record>)>,
}

impl Input {
    /// The most records in a replay.
    pub const RECORDS_MAX: usize = 50_000;

    /// Numbers the records from 1.
    pub fn new(batches: Vec<Batch>) -> Self {
        let mut last = 0;
        let numbered = batches.into_iter().map(|mut batch| {
            batch.number(&mut last);
            let records = batch.clone().into_records();
            (batch, records)
        });
        Self { batches: numbered.collect() }
    }

    /// Iterates over the numbered batches.
    pub fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.batches.iter().map(|(batch, _)| batch)
    }

    /// Iterates over all records.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.batches.iter().flat_map(|(_, records)| records)
    }
}

/// A statement or condition that has failed, as the collector's log has it. The texts may quote records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The ID of the processor or connector.
    pub component: String,
    /// The statement or condition; empty if the component has refused whole batches.
    pub statement: String,
    /// The first error.
    pub error: String,
    /// The number of failures.
    pub count: u64,
}

/// An exporter and a signal.
pub(crate) type Exit = (String, Signal);

/// The records after each step of one configuration.
#[derive(Debug)]
pub struct Run {
    /// The name of the configuration.
    pub name: String,
    pub(crate) plan: Plan,
    pub(crate) input: Arc<Input>,
    pub(crate) failures: Vec<Failure>,
    /// The records that the collector has sent back, by the index of their pipeline and the number of steps that they
    /// have passed.
    points: BTreeMap<(usize, usize), Vec<Record>>,
}

impl Run {
    /// Decodes the requests that the collector has sent back. Each comes with the index of its pipeline and the number
    /// of steps that it has passed.
    ///
    /// # Errors
    /// Fails if a request is malformed, or if the repeated resources and scopes exceed `REPEATED_BYTES_MAX`.
    pub fn new(
        (name, plan, input): (String, Plan, Arc<Input>),
        requests: Vec<((usize, usize), impl AsRef<[u8]>)>,
        failures: Vec<Failure>,
    ) -> Result<Self, BatchError> {
        let mut points = BTreeMap::<_, Vec<_>>::new();
        let mut room = REPEATED_BYTES_MAX;
        for (point, request) in requests {
            let signal = plan.pipelines.get(point.0).ok_or(BatchError::Malformed)?.signal;
            let batch = Batch::decode(signal, request.as_ref())?;
            room = room.checked_sub(batch.repeated_bytes()).ok_or(BatchError::TooLarge)?;
            points.entry(point).or_default().extend(batch.into_records());
        }
        Ok(Self { name, plan, input, failures, points })
    }

    /// Returns the records of the pipeline at `index` after its first `passed` steps.
    pub(crate) fn after(&self, index: usize, passed: usize) -> Vec<&Record> {
        let pipeline = &self.plan.pipelines[index];
        let passed = pipeline.steps[..passed].iter().rposition(|step| step.runs()).map_or(0, |last| last + 1);
        if passed > 0 || pipeline.receivers.iter().any(|id| self.plan.is_running_connector(id)) {
            return self.points.get(&(index, passed)).into_iter().flatten().collect();
        }
        let batches = self.input.batches.iter();
        let routed = batches.filter(|(batch, _)| self.plan.route(batch.signal(), &batch.receivers).contains(&index));
        routed.flat_map(|(_, records)| records).collect()
    }

    /// Returns `true` if the whole sample had passed a processor when it was tapped.
    pub(crate) fn has_passed(&self, id: &str) -> bool {
        self.input.batches().all(|batch| batch.passed.iter().any(|own| **own == *id))
    }

    /// Returns the indices of the pipelines that records enter.
    pub(crate) fn used_pipelines(&self) -> BTreeSet<usize> {
        (0..self.plan.pipelines.len()).filter(|index| !self.after(*index, 0).is_empty()).collect()
    }

    /// Returns the address and the records of each exporter of the pipelines that records enter.
    pub(crate) fn exits(&self) -> BTreeMap<Exit, (Option<Arc<str>>, Vec<&Record>)> {
        let mut exits = BTreeMap::<_, (_, Vec<_>)>::new();
        for index in self.used_pipelines() {
            let pipeline = &self.plan.pipelines[index];
            // Beside an exporter, a connector such as `span_metrics` would count the same records a second time.
            let has_exporter = pipeline.exporters.iter().any(|(id, _)| !self.plan.connectors.contains_key(id));
            let is_passed_over = |id: &str| {
                self.plan.is_running_connector(id) || has_exporter && self.plan.converts_signal(id, pipeline.signal)
            };
            let ends = pipeline.exporters.iter().filter(|(id, _)| !is_passed_over(id));
            for (id, address) in ends.filter(|(id, _)| id.split('/').next() != Some("nop")) {
                let exit = exits.entry((id.clone(), pipeline.signal)).or_insert_with(|| (address.clone(), Vec::new()));
                exit.1.extend(self.after(index, pipeline.steps.len()));
            }
        }
        exits
    }

    /// Returns the fields that differ between this run and another of the same files, such as the results of `Now()`.
    pub fn varying_fields(&self, again: &Self) -> BTreeSet<String> {
        let mut theirs = again.exits();
        let mut fields = BTreeSet::new();
        let none = BTreeSet::new();
        for (exit, (_, own)) in self.exits() {
            for pair in crate::matching::pairs(&own, &theirs.remove(&exit).unwrap_or_default().1, &none) {
                fields.extend(pair.differences(&none).into_keys());
            }
        }
        fields
    }
}
