//! Reads the export in which a collector's `count` connectors report their records.

use bytes::Bytes;
use prost::Message;

use super::DecodeError;
use super::otlp::{self, Metric, NumberDataPoint, Parent, Points, Request};

/// The number of records of one resource that have left the pipelines at one point since the collector's last export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceCount {
    /// The index of that point in [`TAP_POINTS_HEADER`](crate::TAP_POINTS_HEADER).
    pub point: usize,
    /// The resource's `service.name`; empty if it has none.
    pub service: Bytes,
    /// The number of records.
    pub records: u32,
}

/// Decodes an `ExportMetricsServiceRequest`. Metrics whose name is no number are ignored.
///
/// The times of the points are those of the counted records, which may be old, so they are ignored too.
///
/// The caller must limit the size. Each count repeats its resource, so a request may exceed
/// [`MAX_REQUEST_BYTES`](super::MAX_REQUEST_BYTES).
///
/// # Errors
/// Fails if the request is malformed.
pub fn decode_counts(body: Bytes) -> Result<Vec<ServiceCount>, DecodeError> {
    let mut counts = Vec::new();
    for resource in Request::decode(body)?.resources {
        let Parent { origin, children: scopes } = Parent::decode(resource)?;
        let service = otlp::resource_attribute(origin, "service.name")?.unwrap_or_default();
        for scope in scopes {
            for metric in Parent::decode(scope)?.children {
                let Metric { name, sum, .. } = Metric::decode(metric)?;
                let point = str::from_utf8(&name).ok().and_then(|name| name.parse().ok());
                let Some((point, sum)) = point.zip(sum) else { continue };
                for value in Points::decode(sum)?.data_points {
                    let records = NumberDataPoint::decode(value)?.as_int.and_then(|count| u32::try_from(count).ok());
                    counts.extend(records.map(|records| ServiceCount { point, service: service.clone(), records }));
                }
            }
        }
    }
    Ok(counts)
}
