//! Reports what a configuration does to a sample, step by step, and what it delivers differently from another.

mod detail;
mod findings;
#[cfg(test)]
mod tests;
mod untried;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::data_gate::ExpectedDrop;
use ampora_api_types::replays::{
    EarlierStep, ExporterOutcome, Outcome, Replay, ReplayFocus, ReplayUnknowns, ReplayedPipeline, ReplayedStep,
    StepFidelity, StepRemark,
};
use ampora_api_types::samples::MEASURE;
use ampora_api_types::sentences::enumerated;
use ampora_collector::replay::{PlannedPipeline, Treatment};
use ampora_flow::Signal;

pub use self::words::{made_up_text, percent_text};
use crate::matching::{self, Pair};
use crate::run::Exit;
use crate::severity::ErrorStatus;
use crate::{Record, Run, sensitive, signal_name};

/// The runs of one replay.
#[derive(Debug)]
pub struct Comparison {
    /// The run of the configuration that is tried.
    pub new: Run,
    /// The run that `new` is compared with. Without it, `new` is compared with the sample itself.
    pub old: Option<Arc<Run>>,
    /// The fields that differ in every run, and so are not compared between the two.
    pub varying: BTreeSet<String>,
    /// The version of the collector.
    pub collector: String,
}

/// The focus of a request names nothing in the replay.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the sample passes no processor or exporter {0}; it passes {1}")]
pub struct UnknownFocus(String, String);

/// The records that one exporter gets, paired with those from the old run or from the sample.
struct Delivery<'a> {
    exit: Exit,
    address: Option<Arc<str>>,
    pairs: Vec<Pair<'a>>,
}

/// The records before and after each step, by the index of the pipeline and the step's position in it.
type StepPairs<'a> = BTreeMap<(usize, usize), Vec<Pair<'a>>>;

impl Comparison {
    /// Returns `true` if a record that both sides deliver differs, so that the cause might be a varying field.
    pub fn has_changed_records(&self) -> bool {
        self.deliveries().iter().flat_map(|delivery| &delivery.pairs).any(|pair| pair.outcome == Outcome::Changed)
    }

    /// Returns the report. With a focus, it includes masked records.
    ///
    /// # Errors
    /// Fails if the focus names nothing that the sample passes.
    pub fn report(&self, focus: Option<&ReplayFocus>) -> Result<Replay, UnknownFocus> {
        let deliveries = self.deliveries();
        let steps = step_pairs(&self.new);
        let exporters: Vec<_> = deliveries.iter().map(outcome).collect();
        let findings = findings::of(self, &steps, &deliveries);
        let mut replay = Replay {
            summary: String::new(),
            config: self.new.name.clone(),
            against: self.old.as_ref().map(|old| old.name.clone()),
            collector: self.collector.clone(),
            measure: MEASURE.to_owned(),
            expected_drop: if self.old.is_some() { expected_drop(&exporters) } else { None },
            exporters,
            pipelines: self.new.used_pipelines().into_iter().map(|index| self.pipeline(index, &steps)).collect(),
            unknowns: self.unknowns(),
            findings,
            notes: self.notes(),
            detail: focus.map(|focus| detail::of(self, &steps, &deliveries, focus)).transpose()?.flatten(),
        };
        let whole = if self.old.is_none() { vec![outcome(&self.whole())] } else { replay.exporters.clone() };
        replay.summary = words::summary(&replay, &whole);
        Ok(replay)
    }

    fn unknowns(&self) -> ReplayUnknowns {
        let Remarks { skipped, approximate } = remarks(&self.new);
        ReplayUnknowns {
            skipped,
            approximate,
            untried: self.old.iter().flat_map(|old| untried::changes(old, &self.new)).collect(),
            made_up_values: self.new.input.batches().map(|batch| u64::from(batch.made_up_values)).sum(),
        }
    }

    fn deliveries(&self) -> Vec<Delivery<'_>> {
        let new = self.new.exits();
        let mut deliveries = Vec::new();
        let mut add = |exit, address, before: &[_], after: &[_]| {
            deliveries.push(Delivery { exit, address, pairs: matching::pairs(before, after, &self.varying) });
        };
        let Some(earlier) = &self.old else {
            for (exit, (address, after)) in new {
                let before: Vec<_> = self.new.input.records().filter(|record| record.signal() == exit.1).collect();
                add(exit, address, &before, &after);
            }
            return deliveries;
        };
        // A connector that is not replayed counts as an exporter, and is compared with an exporter behind it in the
        // other run. If the other run has no counterpart, the connector is left out.
        let mut old = earlier.exits();
        for (exit @ (id, signal), (address, after)) in &new {
            let is_former = |(other, theirs): &(&Exit, &Option<Arc<str>>)| {
                let is_connected =
                    self.new.plan.is_downstream_of(&other.0, id) || earlier.plan.is_downstream_of(id, &other.0);
                other.1 == *signal
                    && !new.contains_key(*other)
                    && (is_connected || address.is_some() && *theirs == address)
            };
            let former = old.iter().map(|(other, (theirs, _))| (other, theirs)).find(is_former);
            let key = match former {
                Some((key, _)) if !old.contains_key(exit) => key.clone(),
                Some(_) | None => exit.clone(),
            };
            let before = old.remove(&key);
            if before.is_some() || !self.new.plan.connectors.contains_key(id) {
                add(exit.clone(), address.clone(), &before.unwrap_or_default().1, after);
            }
        }
        for (exit, (address, before)) in old {
            if !earlier.plan.connectors.contains_key(&exit.0) {
                add(exit, address, &before, &[]);
            }
        }
        deliveries
    }

    /// Compares the sample with one copy of each record that reaches any exporter.
    fn whole(&self) -> Delivery<'_> {
        let before = Vec::from_iter(self.new.input.records());
        let mut numbers = BTreeSet::new();
        let delivered = self.new.exits().into_values().flat_map(|(_, records)| records);
        let after: Vec<_> = delivered.filter(|record| record.number == 0 || numbers.insert(record.number)).collect();
        Delivery {
            exit: (String::new(), Signal::Logs),
            address: None,
            pairs: matching::pairs(&before, &after, &self.varying),
        }
    }

    fn pipeline(&self, index: usize, steps: &StepPairs<'_>) -> ReplayedPipeline {
        let pipeline = &self.new.plan.pipelines[index];
        let entering = self.new.after(index, 0);
        let step = |position: usize| {
            let id = &pipeline.steps[position].id;
            ReplayedStep {
                id: id.clone(),
                fidelity: match treatment(&self.new, pipeline, position) {
                    Treatment::Exact => StepFidelity::Replayed,
                    Treatment::Approximate(_) => StepFidelity::Approximate,
                    Treatment::Transparent | Treatment::Skipped(_) => StepFidelity::NotReplayed,
                },
                counts: matching::count(&steps[&(index, position)]),
                failures: self
                    .new
                    .failures
                    .iter()
                    .filter(|failure| failure.component == *id)
                    .map(|failure| failure.count)
                    .sum(),
                against: self.old.as_ref().map(|old| earlier_step(old, pipeline, position)),
            }
        };
        ReplayedPipeline {
            id: pipeline.id.clone(),
            signal: signal_name(pipeline.signal).into(),
            receivers: pipeline.receivers.clone(),
            records: entering.len() as u64,
            bytes: entering.iter().map(|record| record.bytes).sum(),
            services: entering.iter().map(|record| record.service()).collect::<BTreeSet<_>>().len(),
            steps: (0..pipeline.steps.len()).map(step).collect(),
            exporters: pipeline.exporters.iter().map(|(id, _)| id.clone()).collect(),
        }
    }

    fn notes(&self) -> Vec<String> {
        let unrouted =
            self.new.input.batches().filter(|batch| self.new.plan.route(batch.signal(), &batch.receivers).is_empty());
        let mut notes = BTreeSet::from_iter(unrouted.map(|batch| {
            let receiver = batch.receivers.first().map(|id| format!(" from {id}")).unwrap_or_default();
            let is_part = self.new.plan.pipelines.iter().all(|pipeline| pipeline.receivers.is_empty());
            let hint = if is_part { " If it is a part, replay it with `--part`." } else { "" };
            format!("No pipeline of {} receives {}{receiver}.{hint}", self.new.name, batch.signal())
        }));
        let fields: Vec<_> =
            self.varying.iter().take(10).map(|name| sensitive::masked(sensitive::NO_KEY, name)).collect();
        notes.extend((!fields.is_empty()).then(|| {
            format!("The replay does not compare {}, whose values differ in every run.", enumerated(&fields))
        }));
        let invalid = self.new.input.records().filter(|record| record.has_invalid_text()).count() as u64;
        notes.extend((invalid > 0).then(|| {
            format!(
                "The sample has text that is not UTF-8 in {}. A substitute stands for each invalid byte.",
                words::records(invalid)
            )
        }));
        notes.into_iter().collect()
    }
}

fn outcome(Delivery { exit: (id, signal), address, pairs }: &Delivery<'_>) -> ExporterOutcome {
    let errors = pairs.iter().filter(|pair| pair.before.is_some_and(Record::is_error));
    let dropped = pairs.iter().filter_map(Pair::dropped);
    let is_newly_sensitive = |pair: &&Pair<'_>| {
        let known = |after: &Record| pair.before.is_some_and(|before| after.sensitive().is_subset(before.sensitive()));
        pair.outcome != Outcome::Kept && pair.after.is_some_and(|after| !after.sensitive().is_empty() && !known(after))
    };
    ExporterOutcome {
        id: id.clone(),
        signal: signal_name(*signal).into(),
        destination: address.clone(),
        counts: matching::count(pairs),
        errors: errors.clone().count() as u64,
        errors_dropped: errors.filter_map(Pair::dropped).count() as u64,
        possible_errors_dropped: dropped.filter(|record| record.error_status() == ErrorStatus::Unknown).count() as u64,
        sensitive: sensitive::count(pairs.iter().filter_map(|pair| pair.after)),
        newly_sensitive: pairs.iter().filter(is_newly_sensitive).count() as u64,
    }
}

fn step_pairs(run: &Run) -> StepPairs<'_> {
    let mut all = StepPairs::new();
    let none = BTreeSet::new();
    for index in run.used_pipelines() {
        for position in 0..run.plan.pipelines[index].steps.len() {
            let pairs = matching::pairs(&run.after(index, position), &run.after(index, position + 1), &none);
            all.insert((index, position), pairs);
        }
    }
    all
}

/// Returns how a step is replayed. An exact step becomes approximate if an earlier step was skipped, unless the sample
/// had already passed that step.
fn treatment(run: &Run, pipeline: &PlannedPipeline, position: usize) -> Treatment {
    let mut earlier = pipeline.steps[..position].iter().filter(|step| !run.has_passed(&step.id));
    match (&pipeline.steps[position].treatment, earlier.find(|step| matches!(step.treatment, Treatment::Skipped(_)))) {
        (Treatment::Exact, Some(skipped)) => {
            Treatment::Approximate(format!("it follows {}, which was skipped", skipped.id))
        }
        (Treatment::Skipped(reason), _) if run.has_passed(&pipeline.steps[position].id) => {
            Treatment::Skipped(format!("{reason}; the sample has passed it already"))
        }
        (own, _) => own.clone(),
    }
}

#[derive(Default)]
struct Remarks {
    skipped: Vec<StepRemark>,
    approximate: Vec<StepRemark>,
}

/// Returns the skipped and the approximate steps of the pipelines that records enter.
fn remarks(run: &Run) -> Remarks {
    let mut lists = Remarks::default();
    for pipeline in run.used_pipelines().into_iter().map(|index| &run.plan.pipelines[index]) {
        let steps =
            pipeline.steps.iter().zip(0..).map(|(step, position)| (&step.id, treatment(run, pipeline, position)));
        let connectors = pipeline.exporters.iter().filter_map(|(id, _)| run.plan.connectors.get(id));
        for (id, treatment) in steps.chain(connectors.map(|connector| (&connector.id, connector.treatment.clone()))) {
            let (list, reason): (&mut Vec<StepRemark>, _) = match treatment {
                Treatment::Skipped(reason) => (&mut lists.skipped, reason),
                Treatment::Approximate(reason) => (&mut lists.approximate, reason),
                Treatment::Exact | Treatment::Transparent => continue,
            };
            if list.iter().all(|known| known.id != *id) {
                list.push(StepRemark { id: id.clone(), reason });
            }
        }
    }
    lists
}

/// Returns the figures of the old run after the same step. If the old run lacks that step, uses the last earlier step
/// that both runs have.
fn earlier_step(old: &Run, pipeline: &PlannedPipeline, position: usize) -> EarlierStep {
    let Some(index) = old.plan.pipelines.iter().position(|other| other.id == pipeline.id) else {
        return EarlierStep { new: true, edited: false, records: 0, bytes: 0 };
    };
    let steps = &old.plan.pipelines[index].steps;
    let step = &pipeline.steps[position];
    let shared =
        pipeline.steps[..=position].iter().rev().find_map(|own| steps.iter().position(|other| other.id == own.id));
    let records = old.after(index, shared.map_or(0, |at| at + 1));
    let same = steps.iter().find(|other| other.id == step.id);
    EarlierStep {
        new: same.is_none(),
        edited: same.is_some_and(|same| same.settings != step.settings),
        records: records.len() as u64,
        bytes: records.iter().map(|record| record.bytes).sum(),
    }
}

fn expected_drop(exporters: &[ExporterOutcome]) -> Option<ExpectedDrop> {
    let [traces, metrics, logs] = Signal::ALL.map(|signal| {
        let counts = matching::sum(
            exporters
                .iter()
                .filter(|exporter| exporter.signal == signal_name(signal).into())
                .map(|exporter| exporter.counts),
        );
        let lost = counts.before().checked_sub(counts.after()).filter(|lost| *lost > 0)?;
        u32::try_from((100 * lost).div_ceil(counts.before())).ok()
    });
    Some(ExpectedDrop { traces, metrics, logs }).filter(|drop| *drop != ExpectedDrop::default())
}
