//! Replays: the processors and connectors of a configuration run on a sample, in a real collector.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::OrOther;
use crate::configurations::NewFile;
use crate::data_gate::ExpectedDrop;
use crate::flow::Signal;
use crate::samples::{Record, SensitiveCount};

endpoints! {
    /// Replay a sample, and compare what two configurations deliver
    REPLAY_SAMPLE = POST "/api/v1/samples/{id}/replays" body(NewReplay) -> Replay;
    /// List the largest savings in a sample, each as a part with its replay
    LIST_SAVINGS = GET "/api/v1/samples/{id}/savings" -> SavingList;
}

named_enum! {
    /// How far the records after a step can be trusted.
    StepFidelity {
        Replayed = "replayed",
        /// An agent may get another result.
        Approximate = "approximate",
        NotReplayed = "not_replayed",
    }
}

named_enum! {
    /// How much of a change the figures of its replay cover.
    ReplayCoverage {
        /// Every step and every changed component ran as it would on an agent.
        Complete = "complete",
        /// Something was skipped, approximated or made up. The summary names it.
        Partial = "partial",
        /// There was no replay, or it has failed.
        NotReplayed = "not_replayed",
    }
}

/// Returns the coverage of a replay by version 0.4.0, which did not record it.
fn unrecorded_coverage() -> ReplayCoverage {
    ReplayCoverage::Partial
}

closed_enum! {
    /// What a step or a change does to a record.
    Outcome {
        /// The record is unchanged.
        Kept = "kept",
        Changed = "changed",
        Dropped = "dropped",
        Added = "added",
    }
}

named_enum! {
    /// The subject of a finding.
    ReplayFindingKind {
        /// A statement or condition fails.
        Failure = "failure",
        /// A filter, a mask or one of its patterns matches no record.
        NoMatch = "no_match",
        /// A step drops every record.
        DropsAll = "drops_all",
        /// A step drops errors.
        DropsErrors = "drops_errors",
        /// A sampler drops every log record without a trace ID.
        NoTraceId = "no_trace_id",
        /// An attribute has another name than before.
        Renamed = "renamed",
        /// Personal data or a secret reaches an exporter.
        Sensitive = "sensitive",
        /// A step drops spans, but keeps their children.
        BrokenTraces = "broken_traces",
        /// A step writes text that is not UTF-8.
        InvalidText = "invalid_text",
    }
}

named_enum! {
    /// The change of a field.
    FieldChange {
        Removed = "removed",
        Added = "added",
        Replaced = "replaced",
        Renamed = "renamed",
    }
}

named_enum! {
    /// The data that a saving drops.
    SavingKind {
        /// The logs of one service at one level.
        Level = "level",
        /// The records of one HTTP route.
        Route = "route",
        /// The logs of one service with the same beginning, or its spans or metrics with the same name.
        Message = "message",
        /// One attribute.
        Attribute = "attribute",
        /// Personal data or secrets of one kind, which the part masks. Its rollout should be `one_way`.
        Mask = "mask",
    }
}

/// Files to replay, as a change of what the sample's group runs. Without any field, it is what the group runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplayConfig {
    /// A configuration. It takes the place of the group's part with this name, or else of the group's configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Arc<str>>,
    /// Its version. Defaults to the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// A draft, in place of a stored version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<Vec<NewFile>>,
    /// Adds the files as a further part, unless the group has a part with this name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub part: bool,
}

/// A request for a replay.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewReplay {
    /// The files to try. Without them, the files that the group runs are compared with the sample itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<ReplayConfig>,
    /// The files to compare them with. Defaults to those that the group runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub against: Option<ReplayConfig>,
    /// The place whose records the answer has in `detail`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub focus: Option<ReplayFocus>,
}

/// A step or an exporter of a replay, and the records to show there.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplayFocus {
    /// The ID of a processor, to compare the records before and after it, or of an exporter, to compare what it gets.
    /// Defaults to the exporter with the most differences.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub component: Option<String>,
    /// The pipeline of that processor. Defaults to the first that has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pipeline: Option<String>,
    /// Only the records with one of these outcomes. Defaults to all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outcomes: Vec<Outcome>,
    /// Only the records that still have personal data or a secret.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sensitive: bool,
    /// Only the records with a masked field that contains this text, in any case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The maximum number of records. Defaults to 200.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 2000)]
    pub limit: Option<usize>,
}

/// The result of a replay. It proves nothing about receivers, exporters, or records that the sample lacks.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Replay {
    /// The verdict in one line, which has only counts.
    pub summary: String,
    /// The name of the files that were tried.
    pub config: String,
    /// The name of those that they were compared with. Null if they were compared with the sample itself.
    pub against: Option<String>,
    /// The version of the collector that ran the replay.
    pub collector: String,
    /// The meaning of every number of bytes.
    pub measure: String,
    pub exporters: Vec<ExporterOutcome>,
    /// The share of each signal that is no longer delivered, as a change would declare it. Null if there is none.
    pub expected_drop: Option<ExpectedDrop>,
    /// The pipelines of `config` that the sample concerns.
    pub pipelines: Vec<ReplayedPipeline>,
    #[serde(flatten)]
    pub unknowns: ReplayUnknowns,
    /// The probable mistakes, the gravest first.
    pub findings: Vec<ReplayFinding>,
    /// Further limits of this replay, each in one sentence.
    pub notes: Vec<String>,
    /// The records at the `focus` of the request.
    pub detail: Option<ReplayDetail>,
}

/// Everything for which the counts of a replay are no evidence.
// It has no `Default`, so that nobody can build a verdict without stating each field.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplayUnknowns {
    /// The steps that could not be replayed, and may alter records.
    pub skipped: Vec<StepRemark>,
    /// The steps whose result may differ on an agent.
    pub approximate: Vec<StepRemark>,
    /// The components that the change adds, edits or removes, but that did not run. The counts say nothing about them.
    #[serde(default)]
    #[schema(required)]
    pub untried: Vec<StepRemark>,
    /// The number of sensitive values that were replaced when the sample was saved. It is 0 in a replay on a node.
    #[serde(default)]
    #[schema(required)]
    pub made_up_values: u64,
}

impl ReplayUnknowns {
    /// Returns the short form, which every figure that is taken from a replay must carry.
    pub fn coverage(&self) -> ReplayCoverage {
        let Self { skipped, approximate, untried, made_up_values } = self;
        if skipped.is_empty() && approximate.is_empty() && untried.is_empty() && *made_up_values == 0 {
            ReplayCoverage::Complete
        } else {
            ReplayCoverage::Partial
        }
    }
}

/// The records that one exporter gets. Each record counts once: those from before are `kept`, `changed` or `dropped`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ExporterOutcome {
    pub id: String,
    #[schema(value_type = Signal)]
    pub signal: OrOther<Signal>,
    /// Its address, if its settings name one.
    pub destination: Option<Arc<str>>,
    #[serde(flatten)]
    pub counts: OutcomeCounts,
    /// The error records from before: failed spans, log records of the level `ERROR` or above, and those without a
    /// severity whose text shows an error.
    pub errors: u64,
    pub errors_dropped: u64,
    /// The dropped log records that have no severity. Their text shows no error, but they may be errors.
    #[serde(default)]
    #[schema(required)]
    pub possible_errors_dropped: u64,
    /// The personal data and secrets that it gets.
    pub sensitive: Vec<SensitiveCount>,
    /// The records that have such a value, and did not arrive with it before.
    pub newly_sensitive: u64,
}

/// The outcomes of some records, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OutcomeCounts {
    pub kept: u64,
    pub changed: u64,
    pub dropped: u64,
    pub added: u64,
    pub bytes_before: u64,
    pub bytes_after: u64,
}

impl OutcomeCounts {
    /// Returns the number of records before the step or the change.
    pub fn before(&self) -> u64 {
        self.kept + self.changed + self.dropped
    }

    /// Returns the number of records after the step or the change.
    pub fn after(&self) -> u64 {
        self.kept + self.changed + self.added
    }
}

/// A pipeline in a replay.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplayedPipeline {
    pub id: String,
    #[schema(value_type = Signal)]
    pub signal: OrOther<Signal>,
    /// Its receivers, including connectors.
    pub receivers: Vec<String>,
    /// The records that enter it.
    pub records: u64,
    pub bytes: u64,
    /// The number of their services.
    pub services: usize,
    pub steps: Vec<ReplayedStep>,
    /// Its exporters, including connectors.
    pub exporters: Vec<String>,
}

/// A processor in a replay.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplayedStep {
    pub id: String,
    pub fidelity: StepFidelity,
    /// The difference between the records before and after the step.
    #[serde(flatten)]
    pub counts: OutcomeCounts,
    /// The number of times that a statement or condition of the processor has failed.
    pub failures: u64,
    /// The figures at the same place with the files of `against`. Null if the replay is compared with the sample
    /// itself.
    pub against: Option<EarlierStep>,
}

/// The figures at one step with the files of `against`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EarlierStep {
    /// Whether those files lack the processor. The figures are then those of the place where it now stands.
    pub new: bool,
    /// Whether the processor has other settings in those files.
    pub edited: bool,
    /// The records after it.
    pub records: u64,
    pub bytes: u64,
}

/// A processor or connector, with the reason for a remark.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StepRemark {
    pub id: String,
    pub reason: String,
}

/// A probable mistake.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplayFinding {
    pub kind: ReplayFindingKind,
    /// The ID of the processor or exporter.
    pub component: String,
    /// One sentence.
    pub text: String,
    /// A further sentence, such as the services or the collector's error; may be empty.
    pub detail: String,
    /// Whether the files of `against` have the same mistake.
    pub known: bool,
}

/// The differences at one step or exporter.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplayDetail {
    pub component: String,
    /// The pipeline of a processor. Null for an exporter.
    pub pipeline: Option<String>,
    #[serde(flatten)]
    pub counts: OutcomeCounts,
    /// The number of records that still have personal data or a secret.
    pub sensitive: u64,
    /// The changed fields, those with the most records first. At most 50.
    pub fields: Vec<FieldEffect>,
    /// The services, those that lose the most records first. At most 50.
    pub services: Vec<ServiceOutcome>,
    /// The number of records that the focus selects, including those beyond its `limit`.
    pub total: usize,
    /// Dropped errors come first.
    pub records: Vec<RecordChange>,
}

/// The change of one field in some records.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct FieldEffect {
    pub change: FieldChange,
    pub field: String,
    /// The new name of a renamed field.
    pub to: Option<String>,
    pub records: u64,
    /// The number of different values: the removed ones, or else the new ones.
    pub values: usize,
    /// The growth of the field's name and text in all these records. It may be negative.
    pub growth: i64,
}

/// The records of one service.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ServiceOutcome {
    pub service: String,
    #[serde(flatten)]
    pub counts: OutcomeCounts,
}

/// One record before and after a step or a change.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RecordChange {
    #[schema(value_type = Outcome)]
    pub outcome: OrOther<Outcome>,
    /// Null for an added record.
    pub before: Option<Record>,
    /// Null for a dropped record.
    pub after: Option<Record>,
    /// The names of the fields that differ. Their masked values may look the same.
    pub changed_fields: Vec<String>,
    /// The processor that has dropped it, if one has.
    pub dropped_by: Option<String>,
}

/// The counts of the replay of a change on the newest sample of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChangeReplay {
    pub group: Arc<str>,
    /// The id of the sample.
    pub sample: Arc<str>,
    /// The verdict in one line, or the reason why there is none.
    pub summary: String,
    #[serde(default = "unrecorded_coverage")]
    #[schema(required)]
    pub coverage: ReplayCoverage,
    /// Whether the replay has a finding that the group's present files do not have, or has failed.
    pub warns: bool,
    pub exporters: Vec<ExporterOutcome>,
    /// The share of each signal that is no longer delivered. It can become the change's `expected_drop`.
    pub expected_drop: Option<ExpectedDrop>,
}

/// The largest savings in a sample. Ampora applies none of them.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SavingList {
    /// The meaning of every number of bytes.
    pub measure: String,
    /// At most six, the largest first. They may overlap.
    pub items: Vec<Saving>,
    /// The starter processor that masks each kind of personal data or secret which reaches an exporter.
    #[serde(default)]
    #[schema(required)]
    pub masks: Vec<Saving>,
    /// The proposals that could not be replayed and the pipelines that the parts leave out, each in one sentence.
    #[serde(default)]
    #[schema(required)]
    pub notes: Vec<String>,
}

/// A part that drops or masks some data, with its replay.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Saving {
    pub kind: SavingKind,
    /// A name for the part, such as `drop-debug-checkout`.
    pub name: String,
    /// The saving in a few words.
    pub title: String,
    /// The part as YAML. It needs a collector with the processor that it names.
    pub part: String,
    /// The verdict of its replay.
    pub summary: String,
    #[serde(default = "unrecorded_coverage")]
    #[schema(required)]
    pub coverage: ReplayCoverage,
    /// The sums of its replay over all exporters.
    #[serde(flatten)]
    pub counts: OutcomeCounts,
    pub errors_dropped: u64,
    /// The dropped log records that have no severity. Their text shows no error, but they may be errors.
    #[serde(default)]
    #[schema(required)]
    pub possible_errors_dropped: u64,
    pub expected_drop: Option<ExpectedDrop>,
}
