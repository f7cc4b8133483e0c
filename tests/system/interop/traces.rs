//! Tests the traces that nodes export to an official collector, which prints them with its debug exporter.

use std::fs;
use std::net::TcpStream;

use ampora_test_kit::{Program, eventually, free_port, requests, send};
use http::Method;

use super::clients::{Collector, Supervisor, Transport};
use super::testbed::{PIPELINE_SECRET, TestDir, pipeline};
use crate::AMPORA;

/// The trace and the span of the operator's own program.
const TRACE: &str = "0102030405060708090a0b0c0d0e0f10";
const CALLER: &str = "a1a2a3a4a5a6a7a8";

/// A trace that the caller has not sampled.
const UNSAMPLED: &str = "1112131415161718191a1b1c1d1e1f20";

/// The resource attribute of the node that owns the agent.
const OWNER: &str = "service.instance.id: Str(owner)";

/// A span as the debug exporter prints it.
#[derive(Debug)]
struct Span<'a> {
    resource: &'a str,
    text: &'a str,
}

impl<'a> Span<'a> {
    fn field(&self, name: &str) -> Option<&'a str> {
        let mut fields = self.text.lines().filter_map(|line| line.split_once(':'));
        fields.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim())
    }
}

/// Returns the spans of [`TRACE`] with this name and parent.
fn children<'a>(output: &'a str, parent: &str, name: &str) -> Vec<Span<'a>> {
    let spans = output.split("ResourceSpans #").flat_map(|batch| {
        let mut parts = batch.split("\nSpan #");
        let resource = parts.next().unwrap();
        parts.map(move |text| Span { resource, text })
    });
    let wanted = [("Trace ID", TRACE), ("Parent ID", parent), ("Name", name)];
    spans.filter(|span| wanted.iter().all(|&(field, value)| span.field(field) == Some(value))).collect()
}

/// Returns the program with an endpoint for traces, and further variables.
fn exporting_to(port: u16, variables: &[&str]) -> Program {
    let endpoint = format!("OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:{port}");
    AMPORA.under(&[&["env", endpoint.as_str()], variables].concat())
}

fn start_collector(dir: &TestDir, port: u16) -> Collector {
    let settings = format!(
        "receivers: {{otlp: {{protocols: {{http: {{endpoint: \"127.0.0.1:{port}\"}}}}}}}}
exporters: {{debug: {{verbosity: detailed, use_internal_logger: false}}}}
service:
  telemetry: {{metrics: {{level: none}}}}
  pipelines: {{traces: {{receivers: [otlp], exporters: [debug]}}}}
"
    );
    fs::write(dir.path().join("collector.yaml"), settings).unwrap();
    let collector = Collector::run(dir.path(), &["--config", "collector.yaml"]);
    eventually("the collector listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
    collector
}

#[test]
fn one_trace_leads_from_a_request_through_the_log_to_an_offer_on_another_node() {
    let (collector_dir, agent_dir, port) = (TestDir::new(), TestDir::new(), free_port());
    let collector = start_collector(&collector_dir, port);
    // The owner sends its spans only when it shuts down.
    let owner = ["OTEL_RESOURCE_ATTRIBUTES=service.instance.id=owner", "OTEL_BSP_SCHEDULE_DELAY=3600000"];
    let mut cluster = exporting_to(port, &owner).cluster_of_one(&["opamp.auth=open"]);
    cluster.program = exporting_to(port, &["OTEL_BSP_SCHEDULE_DELAY=100", "OTEL_EXPORTER_OTLP_COMPRESSION=gzip"]);
    cluster.join_two();
    let supervisor = Supervisor::start(agent_dir.path(), &cluster[1].opamp_addr.to_string(), Transport::WebSocket);
    let is_described = |agents: &[ampora_api_types::agents::Agent]| agents.iter().any(|it| !it.agent_type.is_empty());
    let uid = cluster[1].until_agents("the agent is described", is_described)[0].instance_uid.to_string();

    cluster[2].create_version("edge", &pipeline("traced"));
    let put = |trace: &str, flags: &str, group: &str, selector: &str| {
        let mut body = serde_json::to_value(requests::assigning_at_once("edge", selector)).unwrap();
        body["flow"] = "off".into();
        let request = cluster[2].request(Method::PUT, &format!("/groups/{group}"), &body);
        send(request.header("traceparent", format!("00-{trace}-{CALLER}-{flags}"))).expect_success();
    };
    put(UNSAMPLED, "00", "empty", "env=none");
    put(TRACE, "01", "edge", "env=interop");
    eventually("the agent is offered the version", || supervisor.offers() == 1);
    let token = cluster[2].token.clone();
    assert!(!collector.output().contains(OWNER));
    cluster.stop(1);

    eventually("the collector has the whole trace", || {
        let output = collector.output();
        let only_child = |parent: &str, name: &str| {
            let found = <[Span<'_>; 1]>::try_from(children(&output, parent, name));
            found.map(|[span]| span).map_err(|_| format!("not exactly one `{name}` in:\n{output}"))
        };
        let request = only_child(CALLER, "PUT /api/v1/groups/{name}")?;
        let propose = only_child(request.field("ID").unwrap_or_default(), "propose")?;
        let proposal = propose.field("ID").unwrap_or_default();
        let offer = only_child(proposal, "offer")?;
        let applied = children(&output, proposal, "apply");
        let is_whole = applied.len() == 3
            && request.resource.contains("service.name: Str(ampora)")
            && !request.resource.contains(OWNER)
            && offer.resource.contains(OWNER)
            && offer.text.contains(&format!("agent.id: Str({uid})"));
        if is_whole { Ok(()) } else { Err(format!("{request:#?}\n{applied:#?}\n{offer:#?}")) }
    });
    let output = collector.output();
    for absent in [UNSAMPLED, PIPELINE_SECRET, token.as_str()] {
        assert!(!output.contains(absent), "{absent} is in:\n{output}");
    }
}

#[test]
fn a_node_names_an_unsupported_protocol_and_runs_without_traces() {
    let node = exporting_to(free_port(), &["OTEL_EXPORTER_OTLP_PROTOCOL=grpc"]).start(&[]);
    node.wait_for_log("traces are off: OTEL_EXPORTER_OTLP_PROTOCOL is `grpc`, but Ampora supports only http/protobuf");
    node.put_group("edge");
}

#[test]
fn a_node_works_and_stops_while_its_collector_is_away() {
    let node = exporting_to(free_port(), &["OTEL_BSP_SCHEDULE_DELAY=100"]).start(&[]);
    node.put_group("first");
    node.wait_for_log("spans are dropped until an export succeeds");
    node.put_group("second");
    node.stop();
}
