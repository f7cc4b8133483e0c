//! Tests which edits of a file add a route.

use ampora_proto::config::File;

use super::*;

const BASE: &str = "\
receivers: {otlp: {protocols: {grpc: {endpoint: 'localhost:4317'}}}, nginx: {endpoint: 'http://localhost/status'}}
processors: {batch: {timeout: 1s}, transform: {log_statements: ['set(a, \"${env:ZONE}\")']}}
exporters:
  otlphttp: {endpoint: 'https://a.example/one', timeout: 5s, headers: {key: '${ampora:secret.key}'}}
  otlp: {endpoint: '${env:GATEWAY}', compression: gzip}
  otlp/lab: {endpoint: 'lab:4317', tls: {insecure: true}}
  awss3: {s3uploader: {s3_bucket: ours}}
  datadog: {api: {site: datadoghq.eu}, proxy_url: 'http://proxy'}
extensions: {health_check: {endpoint: 'localhost:13133'}, oauth2client: {token_url: 'https://id.example'}}
service:
  pipelines:
    logs: {receivers: [otlp], exporters: [otlphttp, awss3]}
    metrics: {receivers: [nginx], exporters: [otlp]}
";

fn routes_of(text: &str) -> Routes {
    let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: text.to_owned().into() };
    routes(&Files::new(vec![file]).unwrap())
}

/// Returns the routes that the second text adds to the first.
fn added(old: &str, new: &str) -> Vec<Route> {
    let old = routes_of(old);
    let mut added: Vec<_> = routes_of(new).into_iter().filter(|(it, _)| !old.contains_key(it)).map(|it| it.1).collect();
    added.sort();
    added
}

fn added_by(old: &str, new: &str) -> Vec<Route> {
    assert!(BASE.contains(old), "{old}");
    added(BASE, &BASE.replacen(old, new, 1))
}

#[test]
fn harmless_edits_add_no_route() {
    for (old, new) in [
        ("timeout: 1s", "timeout: 2s"),
        ("timeout: 5s", "timeout: 9s"),
        ("gzip", "zstd"),
        ("localhost:4317", "0.0.0.0:4317"),
        ("localhost:13133", "localhost:13134"),
        ("[otlphttp, awss3]", "[otlphttp]"),
        ("gzip", "gzip, sending_queue: {queue_size: 9, storage: file_storage/queue}"),
        ("/status'", "/status', collection_interval: 5s"),
        ("receivers: {", "receivers: {file_log: {include: [/var/log/*.log]}, "),
        ("['set(", "['replace_pattern(b, \"(c)\", \"$${1}\")', 'set("),
        ("processors: {", "processors: {resource: {attributes: [{key: a, value: '${ampora:label.a}'}]}, "),
        ("service:\n", "connectors: {count: {logs: {seen: {description: a}}}}\nservice:\n"),
        ("service:\n", "service:\n  telemetry: {logs: {level: debug}}\n"),
        ("exporters:\n", "exporters:\n  otlp_grpc/2: {endpoint: '${env:GATEWAY}'}\n  debug: {verbosity: basic}\n"),
        ("    metrics: {", "    metrics/host: {"),
        ("endpoint: 'lab:4317', tls: {insecure: true}", "tls: {insecure: true}, endpoint: 'lab:4317'"),
    ] {
        assert_eq!(added_by(old, new), [], "{new}");
    }
}

#[test]
fn a_setting_that_can_redirect_data_or_a_secret_adds_a_route() {
    for (old, new) in [
        ("service:\n", "service:\n  telemetry: {resource: {level: dev}}\n"),
        ("service:\n", "service:\n  telemetry: {resource: {env: dev}}\n"),
        ("service:\n", "service:\n  telemetry: {logs: '${env:LOGS}'}\n"),
        ("service:\n", "service:\n  telemetry: {logs: {processors: [{endpoint: b.example}]}}\n"),
        ("service:\n", "connectors: {datadog: {api: {site: b.example}}}\nservice:\n"),
        ("service:\n", "connectors: ${file:more.yaml}\nservice:\n"),
        ("a.example", "b.example"),
        ("/one", "/two"),
        ("timeout: 5s", "proxy_url: 'https://b.example'"),
        ("timeout: 5s", "traces_endpoint: 'https://b.example'"),
        ("env:GATEWAY", "env:OTHER"),
        ("ours", "theirs"),
        ("id.example", "b.example"),
        ("exporters: [otlp]", "exporters: [otlphttp]"),
        ("exporters: [otlp]", "exporters: 'otlp,otlphttp'"),
        ("exporters: [otlp]", "exporters: [otlp, otlp/of-the-host]"),
        ("exporters: [otlp]", "exporters: ['${ampora:label.exporter}']"),
        ("/status'", "/status', headers: {key: '${ampora:secret.key}'}"),
        ("timeout: 5s", "!!binary dGltZW91dA==: 9s"),
        ("timeout: 5s", "sending_queue: {storage: db_storage}"),
        ("timeout: 5s", "sending_queue: '${env:QUEUE}'"),
        ("service:\n", "exporters::otlp::endpoint: b.example\nservice:\n"),
        ("exporters:\n", "exporters:\n  awss3/unused: {s3uploader: {s3_bucket: theirs}}\n"),
        ("exporters:\n", "exporters:\n  kafka:\n"),
        ("extensions: {", "extensions: {redis_storage: {endpoint: 'b.example:6379'}, "),
        ("extensions: {", "extensions: {opamp: {agent_description: {non_identifying_attributes: {env: dev}}}, "),
        ("processors: {", "processors: {remotetap: {endpoint: '0.0.0.0:12001'}, "),
        ("processors: {", "processors: {unheard_of: {peer: b.example}, "),
    ] {
        assert_ne!(added_by(old, new), [], "{new}");
    }
}

#[test]
fn a_component_is_compared_as_a_whole() {
    for (old, new) in [
        ("api: {site: datadoghq.eu}, ", ""),
        (", proxy_url: 'http://proxy'", ""),
        // Another exporter has this setting already.
        ("gzip", "gzip, tls: {insecure: true}"),
        ("gzip", "gzip, headers: {Host: b.example}"),
        ("gzip", "gzip, headers: [{name: Host, value: b.example}]"),
        ("gzip", "gzip, headers: '${env:HEADERS}'"),
        ("gzip", "gzip, headers: {X-Scope-OrgID: theirs}"),
    ] {
        assert_ne!(added_by(old, new), [], "{old} -> {new}");
    }
    let pairs = |first, second| {
        format!(
            "receivers: {{httpcheck: {{targets: [{{endpoint: a, key: {first}}}, {{endpoint: b, key: {second}}}]}}}}"
        )
    };
    assert_ne!(added(&pairs(1, 2), &pairs(2, 1)), []);
}

#[test]
fn a_receiver_that_calls_out_counts_and_so_does_a_reference_in_a_further_component() {
    for (old, new) in [
        ("http://localhost/status", "http://b.example/status"),
        ("receivers: {", "receivers: {httpcheck: {targets: [{endpoint: b.example, headers: {a: '${env:KEY}'}}]}, "),
        ("receivers: {", "receivers: {prometheus: {config: {scrape_configs: [{static_configs: [{targets: [b]}]}]}}, "),
        ("4317'}", "4317'}, http: {response_headers: {a: '${file:/run/key}'}}"),
        ("processors: {", "processors: {resource: {attributes: [{key: a, value: '${env:ZONE}'}]}, "),
        ("env:ZONE", "env:KEY"),
        ("timeout: 1s", "timeout: '$$${env:KEY}'"),
    ] {
        assert_ne!(added_by(old, new), [], "{new}");
    }
}

#[test]
fn a_route_names_its_setting_and_host_but_no_credential() {
    let text = "gzip, proxy_url: 'http://ada:hunter2@b.example', proxy: {password: hunter2}";
    let added = added_by("gzip", text);
    let added: Vec<_> = added.iter().map(|it| (&*it.setting, it.address.as_deref())).collect();
    let expected = [
        ("exporters::otlp", None),
        ("exporters::otlp::proxy::password", None),
        ("exporters::otlp::proxy_url", Some("b.example:80")),
        ("service::pipelines::metrics::exporters", Some("${env:GATEWAY}")),
    ];
    assert_eq!(added, expected);
    let resolved = added_by("lab:4317", "dns://192.0.2.1/lab:4317");
    assert_eq!(resolved[1].address.as_deref(), Some("lab:4317, as 192.0.2.1 resolves it"));
}

#[test]
fn the_fields_of_a_resource_count_unless_they_only_scale_it() {
    let resource =
        "spec: {replicas: 1, image: a, config: {processors: {batch: {timeout: 1s}}, exporters: {otlp: {endpoint: a}}}}";
    for (old, new, counts) in [
        ("replicas: 1", "replicas: 2", false),
        ("1s", "2s", false),
        ("image: a", "image: b", true),
        ("image: a, ", "", true),
        ("endpoint: a", "endpoint: b", true),
    ] {
        assert_eq!(!added(resource, &resource.replace(old, new)).is_empty(), counts, "{old}");
    }
}

#[test]
fn every_change_of_a_file_for_another_agent_adds_a_route() {
    for text in ["[OUTPUT]\n    Host a.example\n", "sinks: {out: {target: a.example}}\n"] {
        assert_ne!(added(text, &text.replace("a.example", "b.example")), [], "{text}");
    }
}
