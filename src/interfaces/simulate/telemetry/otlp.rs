//! Builds the OTLP requests of simulated collectors.
//!
//! `MetricsData` and `LogsData` are encoded like the export requests. Concatenated requests are one request with
//! several resources.

use ampora_time::WallTime;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::logs::v1::{LogRecord, LogsData, ResourceLogs, ScopeLogs};
use opentelemetry_proto::tonic::metrics::v1::{Metric, MetricsData, ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;

/// Returns the name of the scope of one package of the collector, such as `service`.
pub(super) fn collector_scope(package: &str) -> String {
    format!("go.opentelemetry.io/collector/{package}")
}

pub(super) fn scope_metrics(scope_name: String, metrics: Vec<Metric>) -> ScopeMetrics {
    let scope = Some(InstrumentationScope { name: scope_name, ..InstrumentationScope::default() });
    ScopeMetrics { scope, metrics, ..ScopeMetrics::default() }
}

/// Encodes the metrics of a resource with these attributes. Scopes without metrics are left out.
pub(super) fn encode_metrics(attributes: Vec<KeyValue>, mut scope_metrics: Vec<ScopeMetrics>) -> Vec<u8> {
    scope_metrics.retain(|scope| !scope.metrics.is_empty());
    let resource = Some(Resource { attributes, ..Resource::default() });
    let metrics = ResourceMetrics { resource, scope_metrics, ..ResourceMetrics::default() };
    MetricsData { resource_metrics: vec![metrics] }.encode_to_vec()
}

/// Encodes the logs of a resource with these attributes. The scope is left out if there are no records.
pub(super) fn encode_logs(attributes: Vec<KeyValue>, scope_name: String, log_records: Vec<LogRecord>) -> Vec<u8> {
    let resource = Some(Resource { attributes, ..Resource::default() });
    let mut logs = ResourceLogs { resource, ..ResourceLogs::default() };
    if !log_records.is_empty() {
        let scope = Some(InstrumentationScope { name: scope_name, ..InstrumentationScope::default() });
        logs.scope_logs.push(ScopeLogs { scope, log_records, ..ScopeLogs::default() });
    }
    LogsData { resource_logs: vec![logs] }.encode_to_vec()
}

pub(super) fn key_value(key: &str, value: &str) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(string_value(value)), ..KeyValue::default() }
}

pub(super) fn string_value(text: &str) -> AnyValue {
    AnyValue { value: Some(any_value::Value::StringValue(text.to_owned())) }
}

pub(super) fn unix_nano(time: WallTime) -> u64 {
    time.as_ms().saturating_mul(1_000_000)
}
