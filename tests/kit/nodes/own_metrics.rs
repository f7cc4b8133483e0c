//! Lets an agent export counters as a collector does, to the destination that it was offered.

use ampora_time::WallTime;
use prost::encoding::{bytes, fixed64};

use super::agent::Agent;
use super::api::{http_client, send};

/// A counter of a collector: its name without `otelcol_`, the attribute that names its component, and its value.
/// It is about logs, unless its name says otherwise.
pub type Counter<'a> = (&'a str, [&'a str; 2], u64);

impl Agent {
    /// Exports the counters of a collector that started at `start`, as they are at `now`.
    ///
    /// # Panics
    /// If the agent has no offer of own metrics, or the node does not accept the request.
    pub fn export(&self, start: WallTime, now: WallTime, counters: &[Counter<'_>]) {
        self.export_with(start, now, counters, |_| Vec::new());
    }

    /// Like [`Self::export`], with further attributes for the component with an ID.
    pub fn export_with(
        &self,
        start: WallTime,
        now: WallTime,
        counters: &[Counter<'_>],
        attributes_of: impl Fn(&str) -> Vec<(&'static str, String)>,
    ) {
        let metrics = counters.iter().flat_map(|(name, [key, id], value)| {
            let attribute = |key: &str, value: &str| field(7, [field(1, key), field(2, field(1, value))].concat());
            let mut point = [attribute(key, id), attribute("data_type", "logs")].concat();
            point.extend(attributes_of(id).iter().flat_map(|(key, value)| attribute(key, value)));
            for (tag, number) in [(2, start.as_ms() * 1_000_000), (3, now.as_ms() * 1_000_000), (6, *value)] {
                fixed64::encode(tag, &number, &mut point);
            }
            field(2, [field(1, format!("otelcol_{name}")), field(7, field(1, point))].concat())
        });
        let offer = self.settings.last().and_then(|it| it.own_metrics.as_ref()).expect("an offer of own metrics");
        let mut request =
            http_client().post(&offer.destination_endpoint).header("content-type", "application/x-protobuf");
        for header in offer.headers.iter().flat_map(|headers| &headers.headers) {
            request = request.header(&header.key, &header.value);
        }
        let response = send(request.body(field(1, field(2, metrics.collect::<Vec<_>>()))));
        assert!(response.is_success(), "{response:?}");
    }
}

/// Encodes a string or a message as the field with this number in `opentelemetry-proto`.
fn field(tag: u32, content: impl Into<Vec<u8>>) -> Vec<u8> {
    let mut encoded = Vec::new();
    bytes::encode(tag, &content.into(), &mut encoded);
    encoded
}
