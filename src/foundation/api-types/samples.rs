//! `/samples`: real records from the taps of a group, which one node keeps in its memory for an hour.
//!
//! A *tap* is an exporter that Ampora adds to a collector in order to get copies of records. A record is a log record,
//! a span or a metric point. Every size is in the measure [`MEASURE`].

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

use crate::OrOther;
use crate::flow::Signal;
use crate::replays::ReplayConfig;

/// The meaning of every number of bytes in samples, replays and volume.
pub const MEASURE: &str = "uncompressed OTLP protobuf";

endpoints! {
    /// List samples, newest first
    LIST_SAMPLES = GET "/api/v1/samples" -> SampleList;
    /// Show the taps of a group and its samples
    SHOW_GROUP_SAMPLES = GET "/api/v1/groups/{name}/samples" -> GroupSamples;
    /// Open the taps of a group for a new sample
    TAKE_SAMPLE = POST "/api/v1/groups/{name}/samples" query(TakeSampleQuery) body(NewSample) -> Sample;
    /// Get a sample, without its records
    SHOW_SAMPLE = GET "/api/v1/samples/{id}" -> Sample;
    /// Delete a sample
    DELETE_SAMPLE = DELETE "/api/v1/samples/{id}";
    /// Read the records of a sample, masked
    LIST_RECORDS = GET "/api/v1/samples/{id}/records" query(RecordQuery) -> RecordList;
    /// Download a sample as OTLP JSON, with the files to replay it on
    EXPORT_SAMPLE = POST "/api/v1/samples/{id}/exports" body(NewSampleExport) -> SampleExport;
}

named_enum! {
    /// The state of a sample.
    SampleState {
        /// The taps are open, and records may still arrive.
        Open = "open",
        Closed = "closed",
        /// The node that had the records has restarted or does not answer.
        Lost = "lost",
    }
}

named_enum! {
    /// A kind of personal data or secret that Ampora recognizes. It misses others.
    SensitiveKind {
        EmailAddress = "email_address",
        CardNumber = "card_number",
        /// A password, a token or a key.
        Secret = "secret",
    }
}

/// The query of `POST /groups/{name}/samples`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct TakeSampleQuery {
    /// Shows the agents and the `cost` without opening a tap.
    pub dry_run: Option<bool>,
}

/// A request for a sample.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSample {
    /// Defaults to `logs` if the group has a pipeline for logs, and otherwise to a signal that it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signal: Option<Signal>,
    /// The taps close after so many records. Defaults to 2000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 20_000)]
    pub records: Option<u32>,
    /// The taps close after this time. Defaults to 60.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 300)]
    pub seconds: Option<u32>,
    /// Up to three members. Defaults to those that have a standing tap, or else to three that can get a temporary one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 3)]
    pub agents: Vec<Uuid>,
    /// Accepts temporary taps, which restart their collectors twice. Without it, a sample that needs them is refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_restarts: bool,
}

/// All samples that the caller sees. There are at most 64.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SampleList {
    pub items: Vec<Sample>,
}

/// The taps and the samples of a group.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GroupSamples {
    /// The agents that have a standing tap, or are getting one.
    pub taps: Vec<TappedAgent>,
    /// The reason why no agent has a tap.
    pub no_taps: Option<String>,
    /// The reason why this node cannot replay.
    pub no_replay: Option<String>,
    /// The samples, newest first.
    pub items: Vec<Sample>,
}

/// An agent with a tap.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TappedAgent {
    #[schema(value_type = String)]
    pub instance_uid: Uuid,
    pub name: Arc<str>,
    /// Whether the tap is there for one sample only.
    pub temporary: bool,
    /// Whether the agent has confirmed the files with the tap.
    pub installed: bool,
}

/// A sample, without its records.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Sample {
    /// Empty in a dry run.
    pub id: Arc<str>,
    pub group: Arc<str>,
    pub team: Option<Arc<str>>,
    #[schema(value_type = Signal)]
    pub signal: OrOther<Signal>,
    pub state: SampleState,
    pub agents: Vec<TappedAgent>,
    /// The records from the entrances of the pipelines, on which replays run.
    pub records: u64,
    pub bytes: u64,
    /// The number of records at which the taps close.
    pub wanted: u32,
    /// The places at which records were taken.
    pub points: Vec<SamplePoint>,
    pub taken_at: String,
    pub taken_by: Arc<str>,
    /// The time at which the taps close at the latest.
    pub closes_at: String,
    /// The time at which the sample is deleted.
    pub expires_at: String,
    /// The cost of temporary taps, in a sentence. Null if the sample needs none.
    pub cost: Option<String>,
}

/// The entrance or the exit of pipelines. Their taps rarely catch the same records.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SamplePoint {
    pub exit: bool,
    /// The IDs of the receivers, or at an exit those of the exporters.
    pub components: Vec<Arc<str>>,
    /// The addresses of those exporters.
    pub destinations: Vec<Arc<str>>,
    pub records: u64,
    pub bytes: u64,
    /// The personal data and secrets in the records at an exit.
    pub sensitive: Vec<SensitiveCount>,
}

/// The number of records that have one kind of personal data or secret.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SensitiveCount {
    pub kind: SensitiveKind,
    pub records: u64,
}

/// The query of `GET /samples/{id}/records`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct RecordQuery {
    /// Reads the records that were tapped before this exporter, instead of those from the entrances.
    #[param(example = "otlp_http/logs")]
    pub exporter: Option<String>,
    /// Only the records that have personal data or a secret.
    pub sensitive: Option<bool>,
    /// Only the records with a higher `number`.
    pub after: Option<u32>,
    /// The maximum number of records. Defaults to 200.
    #[param(minimum = 1, maximum = 20_000)]
    pub limit: Option<usize>,
}

/// Records of a sample.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RecordList {
    /// The number of records that match, including those beyond `limit`.
    pub total: usize,
    pub items: Vec<Record>,
}

/// One record. A value that Ampora recognizes is replaced by `[masked e-mail address]`, `[masked card number]` or
/// `[masked secret]`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Record {
    /// The position in the sample, from 1. It is 0 for a record that a processor or connector has made.
    pub number: u32,
    pub time: Option<String>,
    /// The level of a log record, or `Error` for a failed span; otherwise empty.
    pub severity: String,
    pub error: bool,
    pub service: String,
    /// The body, the name of a span, or the name of a metric with the attributes and the value of its point.
    pub text: String,
    pub bytes: u64,
    pub sensitive: Vec<SensitiveKind>,
    /// All fields that are set, such as `body`, `attributes.http.route` and `resource.service.name`.
    pub fields: BTreeMap<String, String>,
}

/// A request for the file of a sample.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSampleExport {
    /// Leaves personal data in the records. It needs the role `admin`.
    #[serde(default)]
    pub raw: bool,
    /// The files to return, as a replay would merge them.
    #[serde(default)]
    #[schema(max_items = 2)]
    pub configs: Vec<ReplayConfig>,
}

/// The file of a sample.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SampleExport {
    /// One request of OTLP JSON on each line. Unless it is `raw`, made-up values of the same form replace personal data.
    pub lines: String,
    pub configs: Vec<MergedConfig>,
}

/// The pipelines of a group with their processors and connectors, ready for a replay.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MergedConfig {
    pub name: String,
    /// The bodies of the files, by their names. They have no value of a secret.
    pub files: BTreeMap<String, String>,
}
