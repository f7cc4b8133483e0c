//! Exports spans by OTLP over HTTP, as the standard `OTEL_*` variables say.
//!
//! The SDK queues a limited number of spans, and sends them from a thread of its own. It reads the variables for
//! headers, compression, sampling and the queue itself. This module reads the others, and refuses unsupported values,
//! which the SDK would ignore.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ampora_base::observability::traces;
use anyhow::{Context, bail, ensure};
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use reqwest::{Certificate, Client, Identity, Url};
use tokio::runtime::Runtime;

/// How long the process waits at exit for its last spans to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The time limit of an export, unless a variable sets it.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The port on which collectors usually take OTLP over gRPC.
const GRPC_PORT: u16 = 4317;

/// The supported values of `OTEL_TRACES_SAMPLER`.
const SAMPLERS: &[&str] = &[
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
];

/// The running export of spans.
#[derive(Debug)]
pub(crate) struct TraceExport(SdkTracerProvider);

impl TraceExport {
    /// Switches traces on if the environment names an endpoint. Must be called outside of a runtime.
    ///
    /// An unusable variable is logged and leaves traces off, because agents need the node more than its traces.
    pub(crate) fn start(environment: &BTreeMap<String, String>, node_name: Option<&str>) -> Option<Self> {
        let started = Self::try_start(Variables(environment), node_name);
        started.inspect_err(|error| tracing::error!("traces are off: {error:#}")).ok().flatten()
    }

    fn try_start(variables: Variables<'_>, node_name: Option<&str>) -> anyhow::Result<Option<Self>> {
        let Some(endpoint) = variables.endpoint()? else {
            return Ok(None);
        };
        let timeout = variables.timeout()?;
        let otlp = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            .with_http_client(variables.client(&endpoint, timeout)?)
            .with_endpoint(endpoint.as_str())
            .with_timeout(timeout)
            .build()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let provider = SdkTracerProvider::builder()
            .with_resource(variables.resource(node_name))
            .with_batch_exporter(Exporter { otlp, runtime, is_failing: AtomicBool::new(false) })
            .build();
        traces::switch_on(provider.tracer("ampora"));
        // The rest of the URL may contain a credential.
        tracing::info!(endpoint = endpoint.origin().ascii_serialization(), "exporting traces");
        if endpoint.port() == Some(GRPC_PORT) {
            tracing::warn!("port {GRPC_PORT} usually takes gRPC, but traces are sent over HTTP, usually to port 4318");
        }
        Ok(Some(Self(provider)))
    }

    /// Sends the queued spans, within a time limit, and ends the export.
    pub(crate) fn stop(self) {
        if let Err(error) = self.0.shutdown_with_timeout(FLUSH_TIMEOUT) {
            tracing::warn!("the last spans were not exported: {error}");
        }
    }
}

/// The variables of the environment. An empty one counts as unset.
#[derive(Clone, Copy)]
struct Variables<'a>(&'a BTreeMap<String, String>);

/// The name and the value of a variable.
type Variable<'a> = (&'a str, &'a str);

impl<'a> Variables<'a> {
    fn get(self, name: &str) -> Option<Variable<'a>> {
        let (name, value) = self.0.get_key_value(name)?;
        (!value.is_empty()).then_some((name.as_str(), value.as_str()))
    }

    /// Returns a setting of the exporter. The variable for traces wins over the one for all signals.
    fn otlp(self, setting: &str) -> Option<Variable<'a>> {
        self.get(&format!("OTEL_EXPORTER_OTLP_TRACES_{setting}"))
            .or_else(|| self.get(&format!("OTEL_EXPORTER_OTLP_{setting}")))
    }

    /// Returns the URL for spans, or `None` if traces are not wanted. Fails if a variable has an unsupported value.
    fn endpoint(self) -> anyhow::Result<Option<Url>> {
        let is = |name: &str, value: &str| self.get(name).is_some_and(|(_, actual)| actual.eq_ignore_ascii_case(value));
        if is("OTEL_SDK_DISABLED", "true") || is("OTEL_TRACES_EXPORTER", "none") {
            return Ok(None);
        }
        require_one_of(self.get("OTEL_TRACES_EXPORTER"), &["otlp", "none"])?;
        let Some((name, value)) = self.otlp("ENDPOINT") else {
            ensure!(!is("OTEL_TRACES_EXPORTER", "otlp"), "OTEL_EXPORTER_OTLP_ENDPOINT is not set");
            return Ok(None);
        };
        require_one_of(self.otlp("PROTOCOL"), &["http/protobuf"])?;
        require_one_of(self.otlp("COMPRESSION"), &["gzip", "none"])?;
        require_one_of(self.get("OTEL_TRACES_SAMPLER"), SAMPLERS)?;
        let url = Url::parse(value).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let mut url = url.with_context(|| format!("{name} must be a URL that starts with http:// or https://"))?;
        if name == "OTEL_EXPORTER_OTLP_ENDPOINT" {
            let path = format!("{}/v1/traces", url.path().trim_end_matches('/'));
            url.set_path(&path);
        }
        Ok(Some(url))
    }

    fn timeout(self) -> anyhow::Result<Duration> {
        self.otlp("TIMEOUT").map_or(Ok(EXPORT_TIMEOUT), |(name, value)| {
            let timeout = value.parse().ok().filter(|ms| *ms > 0).map(Duration::from_millis);
            timeout.with_context(|| format!("{name} must be a positive number of milliseconds"))
        })
    }

    fn client(self, endpoint: &Url, timeout: Duration) -> anyhow::Result<Client> {
        let read = |(name, path): Variable<'_>| std::fs::read(path).with_context(|| format!("cannot read {name}"));
        // The exporter's runtime runs only during an export, so it would not notice that an idle connection has closed.
        let mut client =
            Client::builder().timeout(timeout).redirect(reqwest::redirect::Policy::none()).pool_max_idle_per_host(0);
        if let Some(file) = self.otlp("CERTIFICATE") {
            let authorities = Certificate::from_pem_bundle(&read(file)?).ok().filter(|all| !all.is_empty());
            client = client.tls_certs_only(authorities.with_context(|| format!("{} has no certificate", file.0))?);
        } else if endpoint.scheme() == "http" {
            // Plain HTTP must also work on a system that has no trusted certificates.
            client = client.tls_certs_only(Vec::new());
        }
        match (self.otlp("CLIENT_CERTIFICATE"), self.otlp("CLIENT_KEY")) {
            (Some(certificate), Some(key)) => {
                let identity = Identity::from_pem(&[read(certificate)?, read(key)?].join(&b'\n'));
                client = client.identity(identity.with_context(|| format!("cannot use {}", certificate.0))?);
            }
            (Some((name, _)), None) | (None, Some((name, _))) => {
                bail!("{name} is set, but a client needs both a certificate and a key")
            }
            (None, None) => {}
        }
        Ok(client.build()?)
    }

    /// Describes this node. `OTEL_RESOURCE_ATTRIBUTES` and `OTEL_SERVICE_NAME` win over the defaults.
    fn resource(self, node_name: Option<&str>) -> Resource {
        let named = self.get("OTEL_SERVICE_NAME").map(|(_, name)| KeyValue::new("service.name", name.to_owned()));
        Resource::builder_empty()
            .with_service_name("ampora")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attributes(node_name.map(|name| KeyValue::new("service.instance.id", name.to_owned())))
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_detector(Box::new(EnvResourceDetector::new()))
            .with_attributes(named)
            .build()
    }
}

fn require_one_of(variable: Option<Variable<'_>>, supported: &[&str]) -> anyhow::Result<()> {
    if let Some((name, value)) = variable {
        ensure!(supported.contains(&value), "{name} is `{value}`, but Ampora supports only {}", supported.join(", "));
    }
    Ok(())
}

/// Runs the OTLP exporter on the SDK's thread, which has no runtime, and logs each outage once.
#[derive(Debug)]
struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    runtime: Runtime,
    is_failing: AtomicBool,
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let result = self.runtime.block_on(self.otlp.export(batch));
        match (&result, self.is_failing.swap(result.is_err(), Ordering::Relaxed)) {
            (Err(error), false) => tracing::warn!("spans are dropped until an export succeeds: {error}"),
            (Ok(()), true) => tracing::info!("spans are exported again"),
            (Err(_), true) | (Ok(()), false) => {}
        }
        result
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: Variable<'static> = ("OTEL_EXPORTER_OTLP_ENDPOINT", "https://collector:4318/otlp/");

    fn endpoint(variables: &[Variable<'_>]) -> Result<Option<String>, String> {
        let environment = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        Variables(&environment).endpoint().map(|url| url.map(String::from)).map_err(|error| error.to_string())
    }

    #[test]
    fn only_the_endpoint_for_all_signals_gets_a_path() {
        assert_eq!(endpoint(&[ENDPOINT]).unwrap().unwrap(), "https://collector:4318/otlp/v1/traces");
        let for_traces = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://other/spans");
        assert_eq!(endpoint(&[ENDPOINT, for_traces]).unwrap().unwrap(), "http://other/spans");
    }

    #[test]
    fn traces_are_off_without_an_endpoint_or_on_request() {
        assert_eq!(endpoint(&[(ENDPOINT.0, ""), ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]), Ok(None));
        assert_eq!(endpoint(&[ENDPOINT, ("OTEL_SDK_DISABLED", "TRUE")]), Ok(None));
        assert_eq!(endpoint(&[ENDPOINT, ("OTEL_TRACES_EXPORTER", "none")]), Ok(None));
    }

    #[test]
    fn an_unsupported_value_is_refused_with_the_name_of_its_variable() {
        for variable in [
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
            ("OTEL_EXPORTER_OTLP_TRACES_COMPRESSION", "zstd"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "collector:4318"),
            ("OTEL_TRACES_EXPORTER", "zipkin"),
            ("OTEL_TRACES_SAMPLER", "xray"),
        ] {
            let error = endpoint(&[ENDPOINT, variable]).unwrap_err();
            assert!(error.starts_with(variable.0), "{error}");
        }
    }
}
