//! Tests of the comparison of two configurations, and of the meaning of their counters.

use ampora_proto::config::{File, Files};

use super::*;
use crate::check::{SourceFile, check};

const EARLIER: &str = "
extensions: {oauth2client: {client_id: a}, file_storage: }
receivers:
  otlp: {protocols: {http: {endpoint: 'localhost:4318'}, grpc: }}
  file_log: {include: [a.log], storage: file_storage}
processors: {filter/a: , filter/b: , tail_sampling/all: , interval: }
connectors: {forward: }
exporters:
  otlp_http: {endpoint: 'https://a.example', auth: {authenticator: oauth2client}, headers: {k: '${ampora:secret.key}'}}
  otlphttp/kept: {sending_queue: {storage: file_storage}}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [otlp_http]}
    logs/all: {receivers: [otlp, file_log], exporters: [otlp_http, otlphttp/kept]}
";

fn topology(text: &str) -> Topology {
    let file = File { name: "c.yaml".into(), content_type: "text/yaml".into(), body: text.to_owned().into() };
    crate::destinations::outlets(&Files::new(vec![file]).unwrap()).topology
}

#[track_caller]
fn edited(old: &str, new: &str) -> Topology {
    assert!(EARLIER.contains(old), "{old}");
    topology(&EARLIER.replace(old, new))
}

#[test]
fn only_receivers_with_other_settings_or_without_a_use_have_changed() {
    for (old, new, expected) in [
        ("a.example", "b.example", ["", "", ""]),
        ("{http: {endpoint: 'localhost:4318'}, grpc: }", "{grpc: {}, http: {endpoint: localhost:4318}}", ["", "", ""]),
        ("logs/all", "logs/renamed", ["", "", ""]),
        ("4318", "4319", ["otlp", "", "otlp"]),
        ("a.log", "b.log", ["", "", "file_log"]),
        ("file_storage: }", "file_storage: {directory: b}}", ["", "", "file_log"]),
        ("[otlp, file_log]", "[file_log]", ["", "", "otlp"]),
        ("traces:", "metrics:", ["otlp", "", ""]),
        ("[otlp]", "'${env:RECEIVERS}'", ["any"; 3]),
        ("service:", "service: [", ["any"; 3]),
    ] {
        let mut difference = Difference::default();
        topology(EARLIER).add_difference(&edited(old, new), &BTreeSet::new(), &mut difference);
        let changed = Signal::ALL.map(|signal| {
            let ids = Vec::from_iter(difference.changed_receivers[signal].iter().cloned()).join(" ");
            if difference.is_incomplete[signal] { "any".to_owned() } else { ids }
        });
        assert_eq!(changed, expected, "{old} -> {new}");
    }
}

#[test]
fn an_exporter_is_altered_by_its_settings_its_extensions_and_its_secrets() {
    let alters =
        |new: &Topology, secret: &str| topology(EARLIER).alters_exporter(new, &[&secret.into()].into(), "otlp_http");
    assert!(
        alters(&edited("a.example", "b.example"), "other") && alters(&edited("client_id: a", "client_id: b"), "other")
    );
    assert!(alters(&topology(EARLIER), "key") && !alters(&edited("a.log", "b.log"), "other"));
    assert_eq!(["otlp_http", "otlphttp/kept"].map(|id| topology(EARLIER).has_memory_queue(id)), [true, false]);
}

#[test]
fn new_and_altered_exporters_have_changed_whatever_their_queue_is() {
    for (old, new, expected) in [
        ("a.log", "b.log", ""),
        ("a.example", "b.example", "otlp_http"),
        ("{sending_queue:", "{timeout: 1s, sending_queue:", "otlphttp/kept"),
        ("otlphttp/kept", "otlphttp/other", "otlphttp/other"),
    ] {
        let mut difference = Difference::default();
        topology(EARLIER).add_difference(&edited(old, new), &BTreeSet::new(), &mut difference);
        assert_eq!(Vec::from_iter(difference.changed_exporters).join(" "), expected, "{old} -> {new}");
    }
}

#[test]
fn the_queues_of_gateways_have_their_configured_capacity() {
    for (queue, expected) in [("{}", Some(1000)), ("{queue_size: 50}", Some(50)), ("{enabled: false}", None)] {
        let text = format!(
            "exporters: {{loadbalancing: {{protocol: {{otlp: {{sending_queue: {queue}}}}}}}}}\n\
             service: {{pipelines: {{logs: {{receivers: [otlp], exporters: [loadbalancing]}}}}}}\n"
        );
        assert_eq!(topology(&text).wiring.gateway_queues.get("loadbalancing").copied(), expected, "{queue}");
    }
}

#[test]
fn a_receiver_makes_a_copy_for_each_further_pipeline() {
    let copies = |pipelines: &str| {
        let found = edited("    traces: {receivers: [otlp], exporters: [otlp_http]}\n", pipelines);
        found.wiring.copies.traces.get("otlp").copied().unwrap_or(0)
    };
    let pipeline = |name, from, step, to| {
        format!("    traces/{name}: {{receivers: [{from}], processors: [{step}], exporters: [{to}]}}\n")
    };
    let split = |from| pipeline("a", from, "filter/a", "otlp_http") + &pipeline("b", from, "filter/b", "otlp_http");
    assert_eq!(copies(&pipeline("a", "otlp", "filter/a", "otlp_http, otlphttp/kept")), 0);
    assert_eq!(copies(&split("otlp")), 1);
    assert_eq!(copies(&(pipeline("in", "otlp", "", "forward") + &split("forward"))), 1);
    assert_eq!(copies(&(pipeline("in", "otlp", "filter/a", "forward") + &split("forward"))), 0);
}

#[test]
fn a_step_names_its_new_reducers_its_unknown_components_and_its_costs() {
    let new = edited("[otlp], exporters", "[otlp], processors: [tail_sampling/all, interval], exporters");
    let earlier = topology(EARLIER);
    assert_eq!(Vec::from_iter(earlier.added_reducers(&new, Signal::Traces)), [&Arc::from("tail_sampling/all")]);
    let halves = "[otlp], processors: [filter/a], exporters: [otlp_http]}\n    traces/b: {receivers: [otlp], processors: [filter/b], exporters";
    assert_eq!(earlier.added_reducers(&edited("[otlp], exporters", halves), Signal::Traces).count(), 0);
    assert_eq!(new.wiring.unknown.traces, [(Kind::Processor, "interval".into())].into());
    assert_eq!(
        (new.wiring.tail_sampler.as_deref(), earlier.restart_costs(&new).count()),
        (Some("tail_sampling/all"), 0)
    );

    let costs: Vec<_> =
        edited(", storage: file_storage}", "}").restart_costs(&edited("otlphttp/", "otlp_http/")).collect();
    assert!(costs[0].starts_with("file_log skips") && costs[1].starts_with("otlphttp/kept leaves"), "{costs:?}");
}

#[test]
fn the_check_names_restart_costs_and_the_settings_that_confirm_deliveries() {
    let balancer =
        "load_balancing: {resolver: {static: {hostnames: [a]}}, protocol: {otlp: {sending_queue: {enabled: QUEUE}}}}";
    for (receiver, exporter, expected) in [
        ("filelog: {include: [a]}", "debug: ", Some("skips the lines")),
        ("file_log: {include: [a], start_at: beginning}", "debug: ", Some("its files again")),
        ("statsd: ", "debug: ", Some("open interval")),
        ("nop: ", &balancer.replace("QUEUE", "true"), Some("sending_queue::enabled: false")),
        ("nop: ", &balancer.replace("QUEUE", "false"), None),
        ("nop: ", "prometheusremotewrite: {wal: {directory: a}}", None),
        ("nop: ", &balancer.replace("QUEUE", "true, wait_for_result: true"), None),
        ("nop: ", "googlecloud: {metric: {experimental_wal_config: {directory: a}}}", Some("its log")),
        ("nop: ", "googlecloud: {project: a}", None),
        ("nop: ", "syslog: {endpoint: a, network: udp}", Some("network: tcp")),
        ("nop: ", "syslog: {endpoint: a}", None),
        ("nop: ", "azuremonitor: {connection_string: a}", Some("library")),
        ("nop: ", "prometheus_remote_write: {endpoint: a}", None),
    ] {
        let [from, to] = [receiver, exporter].map(|it| it.split(':').next().unwrap());
        let text = format!(
            "receivers: {{{receiver}}}\nexporters: {{{exporter}}}\n\
             service: {{pipelines: {{logs: {{receivers: [{from}], exporters: [{to}]}}}}}}"
        );
        let mut findings = check(&[SourceFile { name: "", body: text.as_bytes() }]).findings.into_iter();
        let found =
            findings.find(|it| ["restart_cost", "unconfirmed_delivery"].contains(&it.rule)).map(|it| it.message);
        assert_eq!(found.is_some(), expected.is_some(), "{text}");
        assert!(found.iter().zip(expected).all(|(found, expected)| found.contains(expected)), "{found:?}");
    }
}

#[test]
fn receivers_beyond_the_limit_make_the_list_unknown() {
    for (count, is_known) in [(MAX_COMPONENTS, true), (MAX_COMPONENTS + 1, false)] {
        let ids: Vec<_> = (0..count).map(|number| format!("otlp/{number}")).collect();
        let text = format!(
            "receivers: {{{}: {{}}}}\nexporters: {{debug: {{}}}}\n\
             service: {{pipelines: {{logs: {{receivers: [{}], exporters: [debug]}}}}}}\n",
            ids.join(": {}, "),
            ids.join(", ")
        );
        assert_eq!(topology(&text).receivers(Signal::Logs).is_some(), is_known, "{count}");
    }
}
