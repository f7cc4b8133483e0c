//! Tests of the components that hold a secret, and of the variables that are one.

use ampora_proto::config::{File, Files};

use super::{HostProblem, SecretUse, plain_secret_variables, uses};

/// Returns the uses in a file in which `@` stands for the secret `s`.
fn uses_in(text: &str) -> Vec<SecretUse> {
    let file = File { body: text.replace("'@'", "'${ampora:secret.s}'").into(), ..File::default() };
    uses(&Files::new(vec![file]).unwrap()).unwrap()
}

fn problem(text: &str) -> Option<HostProblem> {
    let uses = uses_in(text);
    assert!(!uses.is_empty() && uses.iter().all(|it| it.check_hosts(&[""; 0]).is_ok()), "{text}");
    uses.iter().find_map(|it| it.check_hosts(&["a.example", "b.example:443"]).err()).map(|error| error.problem)
}

#[test]
fn every_endpoint_and_proxy_must_be_an_allowed_host_with_verified_tls() {
    use HostProblem::{NoEndpoint, NotWrittenOut, Unverified};
    let other = |host: &str| Some(HostProblem::OtherHost(host.to_owned()));
    for (settings, expected) in [
        ("endpoint: 'https://A.example:1/${ampora:label.x}', tls: {insecure: false, ca_file: '${env:CA}'}", None),
        ("endpoint: 'dns:///b.example:443', proxy_url: 'http://a.example'", None),
        ("endpoint: b.example:444", other("b.example:444")),
        ("endpoint: a.example, logs_endpoint: 'https://a.example.net'", other("a.example.net")),
        ("endpoint: a.example, proxy_url: 'https://c.example'", other("c.example")),
        ("brokers: [a.example, c.example]", other("c.example")),
        ("endpoint: 'http://a.example'", Some(Unverified)),
        ("endpoint: a.example, tls::insecure: true", Some(Unverified)),
        ("endpoint: a.example, tls: {insecure_skip_verify: '${ampora:label.x}'}", Some(Unverified)),
        ("endpoint: 'https://a.example${env:X}'", Some(NotWrittenOut)),
        ("endpoint: 'https://a.example', !!binary dGltZW91dA==: 9s", Some(NotWrittenOut)),
        ("endpoint: 'https://a.example@c.example'", Some(NotWrittenOut)),
        ("endpoints: 'https://a.example/,https://c.example'", Some(NotWrittenOut)),
        ("endpoint: 'dns://c.example/a.example'", other("c.example")),
        ("endpoint: a.example, tls: '${file:tls.yaml}'", Some(NotWrittenOut)),
        ("endpoint: a.example, resolver: {k8s: {service: c}}", Some(NotWrittenOut)),
        ("endpoint: a.example, tls: '${ampora:label.x:-}${file:tls.yaml}'", Some(NotWrittenOut)),
        ("endpoint: a.example, topic: '${ampora:label.x}-${env:X}', region: eu-1", None),
        ("endpoint: a.example, realm: '${ampora:label.x}'", Some(NotWrittenOut)),
        ("endpoint: a.example, realm: c.example/", Some(NotWrittenOut)),
        ("timeout: 1s", Some(NoEndpoint)),
    ] {
        assert_eq!(
            problem(&format!("exporters: {{otlp: {{headers: {{a: '@'}}, {settings}}}}}")),
            expected,
            "{settings}"
        );
    }
    assert_eq!(problem("exporters: {kafka: {password: '@', brokers: [a.example]}}"), Some(Unverified));
    assert_eq!(problem("processors: {attributes: {actions: [{value: '@'}]}}"), Some(NoEndpoint));
    assert_eq!(problem("service: {telemetry: {resource: {a: '@'}}}"), Some(NoEndpoint));
}

#[test]
fn a_secret_is_not_followed_through_files_that_a_collector_may_read_differently() {
    let holder = "exporters: {otlp: {endpoint: a.example, tls: , key: '${ampora:secret.s}'}}";
    for (other, is_traceable) in [
        ("exporters: {otlp: {endpoint: c.example}}", true),
        ("exporters::otlp::timeout: 1s", true),
        ("exporters: {otlp::endpoint: c.example}", false),
        ("exporters: {otlp: {tls::insecure: true}}", false),
        ("[", false),
    ] {
        let file = |name: &str, text: &'static str| File { name: name.into(), body: text.into(), ..File::default() };
        let files = Files::new(vec![file("a", other), file("b", holder)]).unwrap();
        assert_eq!(uses(&files).is_ok(), is_traceable, "{other}");
    }
}

#[test]
fn a_secret_becomes_a_label_only_in_the_description_of_the_agent() {
    for (text, is_label) in [
        ("service: {telemetry: {resource: {attributes: [{name: a, value: '@'}]}}}", true),
        ("service::telemetry::resource::a: '@'", true),
        ("extensions: {opamp/2: {agent_description: {non_identifying_attributes: {a: '@'}}}}", true),
        ("service: {telemetry: {logs: {headers: {a: '@'}}}}", false),
        ("processors: {resource: {attributes: [{value: '@'}]}}", false),
    ] {
        assert_eq!(uses_in(text)[0].as_label.is_some(), is_label, "{text}");
    }
}

#[test]
fn a_component_holds_the_secrets_of_its_authenticators() {
    let text = "\
extensions:
  bearertokenauth: {token: '@'}
  headers_setter: {additional_auth: bearertokenauth}
exporters:
  otlp/direct: {endpoint: a.example, auth: {authenticator: bearertokenauth}}
  otlp/chained:
    auth::authenticator: headers_setter
    endpoint: c.example
  otlp/any: {endpoint: '${ampora:label.zone}.a.example', auth: {authenticator: '${env:A}'}}
  otlp/none: {endpoint: '${ampora:label.other}'}
";
    let describe = |it: &SecretUse| {
        let refused_at = it.check_hosts(&["a.example"]).err().map(|error| error.place.line);
        let labels: Vec<_> = it.endpoint_labels().iter().map(|(key, place)| (key, place.line)).collect();
        format!("{} {} {} {refused_at:?} {labels:?}", it.component, it.secret, it.place.line)
    };
    let mut found: Vec<_> = uses_in(text).iter().map(describe).collect();
    found.sort();
    let expected = [
        "exporters::otlp/any s 2 Some(9) [(\"zone\", 9)]",
        "exporters::otlp/chained s 2 Some(8) []",
        "exporters::otlp/direct s 2 None []",
        "extensions::bearertokenauth s 2 None []",
        "extensions::headers_setter s 2 None []",
    ];
    assert_eq!(found, expected);
}

#[test]
fn the_collector_in_a_resource_follows_the_same_rules() {
    let resource = |spec| format!("apiVersion: opentelemetry.io/v1beta1\nkind: OpenTelemetryCollector\nspec: {spec}");
    assert_eq!(problem(&resource("{config: {exporters: {otlp: {endpoint: a.example, key: '@'}}}}")), None);
    assert_eq!(problem(&resource("{env: [{value: '@', url: 'https://a.example'}]}")), Some(HostProblem::NoEndpoint));
}

#[test]
fn a_variable_is_a_plain_secret_if_it_is_used_as_one_and_holds_no_reference() {
    let body = "password: ${ampora:db}\ntoken: ${ampora:env}\nsecret: ${ampora:outer}\nsite: ${ampora:site}\n\
                    headers:\n  tenant: ${ampora:site}\n  team: ${ampora:random}\n";
    let files = Files::new(vec![File { name: String::new(), content_type: String::new(), body: body.into() }]);
    let values = [
        ("db", "#hunter22"),
        ("env", "${env:TOKEN}"),
        ("inner", "hunter22"),
        ("outer", "${ampora:inner}"),
        ("random", "4f9a1c7e0b3d5a2f8c6e1d9b"),
        ("site", "oslo"),
    ];
    let names = plain_secret_variables(&files.unwrap(), &values.map(|(k, v)| (k.into(), v.into())).into());
    assert_eq!(names.iter().map(|name| &**name).collect::<Vec<_>>(), ["db", "inner", "random"]);
}

#[test]
fn a_value_must_have_the_form_that_its_setting_demands() {
    let pem = "-----BEGIN CERTIFICATE-----\nMIIE\n-----END CERTIFICATE-----\n";
    for (settings, value, flaw) in [
        ("headers: {a: 'Basic ${ampora:secret.s}'}", "dXNlcjpw\nYXNz", Some("line break")),
        ("headers: [{name: a, value: '@'}]", "a-token\r", Some("line break")),
        ("headers::a: '@'", "\u{feff}a-token", Some("byte order mark")),
        ("headers: {a: '@'}", "a\0t\0o\0k\0", Some("control character")),
        ("headers: {a: '@'}", "a\u{a0}token", Some("outside ASCII")),
        ("headers: {a: '@'}", "Bearer a-token", None),
        ("endpoint: 'https://a.example/${ampora:secret.s}'", "a-token ", Some("space")),
        ("api: {key: '@'}", "a-token\n", Some("line break")),
        ("note: '@', token: '@'", "a-token\n", Some("line break")),
        ("password: '@'", "a pässword", None),
        ("private_key: '@'", pem, None),
        ("tls: {cert_pem: '@'}", pem, None),
        ("tls: {cert_pem: '@'}", &pem.replace('\n', "\\n"), Some("not in PEM")),
        ("tls: {cert_pem: '@'}", "LS0tLS1CRUdJTi", Some("not in PEM")),
        ("tls: {cert_pem: \"-----BEGIN A-----\\n${ampora:secret.s}\"}", "MIIE\nMIIE", None),
    ] {
        let uses = uses_in(&format!("exporters: {{otlp: {{{settings}}}}}"));
        let found = uses[0].forms.keys().find_map(|form| form.flaw(value));
        assert_eq!(
            found.map(|it| flaw.is_some_and(|flaw| it.contains(flaw))),
            flaw.map(|_| true),
            "{settings}: {found:?}"
        );
    }
}
