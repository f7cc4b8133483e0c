//! `/volume`: the records and bytes that leave the pipelines of groups, by producer and destination.
//!
//! Collectors count the records. Their size is measured at the taps, so bytes need samples to be on too.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::OrOther;
use crate::flow::Signal;

endpoints! {
    /// Show records and bytes by service, namespace, workload or destination
    SHOW_VOLUME = GET "/api/v1/volume" query(VolumeQuery) -> Volume;
}

closed_enum! {
    /// The subject of each row of volume.
    VolumeBy {
        /// A service at one destination.
        Service = "service",
        /// A namespace of Kubernetes at one destination.
        Namespace = "namespace",
        /// A Deployment or another owner of pods, in its namespace, at one destination.
        Workload = "workload",
        Destination = "destination",
    }
}

/// The query of `GET /volume`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct VolumeQuery {
    /// Defaults to `service`.
    #[param(inline)]
    pub by: Option<VolumeBy>,
    /// Only this group.
    #[param(example = "prod")]
    pub group: Option<String>,
    /// Only this signal.
    #[param(inline)]
    pub signal: Option<Signal>,
    /// The start of the period: a time within the last week, or an age such as `24h`.
    #[param(example = "24h")]
    pub since: Option<String>,
    /// The end of the period, in the same form. Needs `since`, and defaults to now.
    pub until: Option<String>,
}

/// The mean rates of a period, or else of the last one to five minutes.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Volume {
    /// The meaning of every number of bytes.
    pub measure: String,
    /// The largest 1000 rows, by bytes and then by records.
    pub items: Vec<VolumeRow>,
    /// The number of further rows.
    pub omitted: usize,
    /// The reasons why figures are missing or incomplete, each in one sentence.
    pub notes: Vec<String>,
}

/// The rates of one signal to one destination.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeRow {
    /// The `service.name`, `(none)`, or `(other)` beyond a limit. Null unless the rows are by service.
    pub service: Option<Arc<str>>,
    /// The `k8s.namespace.name`, likewise. Null unless the rows are by namespace or by workload.
    pub namespace: Option<Arc<str>>,
    /// The owner of the pods, or else their name without its generated ending. Null unless the rows are by workload.
    pub workload: Option<Arc<str>>,
    /// The address of the exporter, or else its ID.
    pub destination: Arc<str>,
    #[schema(value_type = Signal)]
    pub signal: OrOther<Signal>,
    /// The groups that send the records.
    pub groups: Vec<Arc<str>>,
    pub records_per_second: f64,
    /// Null unless a tap has measured records for this destination, under the revision that sent them.
    pub bytes_per_second: Option<f64>,
    /// Whether the mean size of other services stands in for that of records which no tap has seen.
    pub rough: bool,
    /// Whether counts are missing, so that the true rates may be higher. `notes` has the reason.
    #[serde(default)]
    #[schema(required)]
    pub incomplete: bool,
    /// From 0 to 1: a producer's share of the signal at its destination, or a destination's share of all rows. It is by
    /// bytes if they are known, and otherwise by records.
    pub share: f64,
}

/// The volume of a group before and after a revision's rollout. A change of the traffic changes it too.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RevisionVolume {
    /// The meaning of every number of bytes.
    pub measure: String,
    /// The change in one line.
    pub summary: String,
    pub before: VolumeRates,
    pub after: VolumeRates,
}

/// The rates of a group over all its signals and destinations.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VolumeRates {
    pub records_per_second: f64,
    /// Null unless taps have measured the records.
    pub bytes_per_second: Option<f64>,
}
