//! Tests the policies of the library, the rule for violations that a group has already, and the limits of expressions.

use std::sync::Arc;

use ampora_collector::parts::{self, Part};
use ampora_proto::config::File;

use super::*;

const GOOD: &str = "\
receivers:
  otlp: {protocols: {grpc: }}
processors:
  memory_limiter: {check_interval: 1s, limit_mib: 100}
exporters:
  otlphttp:
    endpoint: https://otlp.example.com
    compression: gzip
service:
  pipelines:
    logs: {receivers: [otlp], processors: [memory_limiter], exporters: [otlphttp]}
";

/// A part that adds an exporter without TLS on its line 3.
const CLEAR_PART: &str = "\
exporters:
  otlphttp/second:
    endpoint: http://second.example.com
service: {pipelines: {logs: {exporters: [otlphttp/second]}}}
";

fn request(expression: &str) -> NewPolicy {
    NewPolicy {
        expression: expression.into(),
        message: "No.".into(),
        mode: rest::PolicyMode::Deny,
        groups: None,
        team: None,
    }
}

fn shipped(name: &str) -> NewPolicy {
    let allowed = [".example.com", "receiver/otlp", "memory_limiter", "otlp_http"].map(str::to_owned);
    LIBRARY.iter().find(|it| &*it.name == name).unwrap().with_allowed(&allowed)
}

/// Merges the configuration `edge` with parts that are named `part`.
fn merged(texts: &[&str]) -> Files {
    let file = |text: &&str| File { name: String::new(), content_type: String::new(), body: (*text).to_owned().into() };
    let all: Vec<_> = texts.iter().map(|it| ampora_proto::config::Files::new(vec![file(it)]).unwrap()).collect();
    let part = |files| Part { name: "part", files, overrides: false };
    Files::Merged(parts::merge("edge", &all[0], &Vec::from_iter(all[1..].iter().map(part))).unwrap())
}

fn facts() -> GroupFacts {
    let fields = GroupFields {
        name: "prod",
        selector: "env=prod",
        approval: "none",
        plan: "slow-start",
        ..GroupFields::default()
    };
    let group = Some(group_value_from_fields(&fields));
    let change = Some(change_value(3, Some(ChangedDestinations::default())));
    GroupFacts { name: "prod".into(), team: None, earlier: group.clone(), group, change, keeps_files: false }
}

/// Judges the change of a group's files from `had` to `wanted`.
fn judged(policy: NewPolicy, facts: &GroupFacts, had: &[&str], wanted: &[&str]) -> Option<Violation> {
    let evaluator = PolicyEvaluator::new([Arc::new(parse("rule", policy).unwrap())]);
    let mut case = evaluator.case(facts);
    case.evaluate(&merged(wanted), || merged(had));
    case.violations().pop()
}

fn error_of(expression: &str) -> Option<String> {
    judged(request(expression), &facts(), &[GOOD], &[GOOD])?.error
}

#[test]
fn each_policy_of_the_library_accepts_good_files_and_blames_the_line_of_a_bad_edit() {
    for policy in &*LIBRARY {
        assert_eq!(judged(shipped(&policy.name), &facts(), &[GOOD], &[GOOD]), None);
    }
    for (name, old, new, line) in [
        ("verified-tls", "https:", "http:", 7),
        ("verified-tls", "compression: gzip", "tls: {insecure_skip_verify: true}", 8),
        ("verified-tls", "https://otlp.example.com", "${env:URL}", 7),
        (
            "verified-tls",
            "service:",
            "service:\n  telemetry: {logs: {processors: [{batch: {exporter: {otlp: {endpoint: 'http://a'}}}}]}}",
            10,
        ),
        ("verified-tls", "service:", "service:\n  telemetry: {metrics: {readers: '${file:readers.yaml}'}}", 10),
        ("allowed-destinations", "example.com", "example.com.evil.net", 7),
        ("allowed-destinations", "otlp.example", "${env:HOST}.example", 7),
        ("allowed-destinations", "compression: gzip", "proxy_url: http://evil.net", 8),
        ("allowed-components", "memory_limiter", "batch", 4),
        ("no-plain-secrets", "compression: gzip", "headers: {authorization: Bearer hunter22hunter22}", 8),
        ("memory-limiter-first", "processors: [memory_limiter], ", "", 11),
        ("memory-limiter-first", "[memory_limiter]", "null", 11),
    ] {
        let violation = judged(shipped(name), &facts(), &[GOOD], &[&GOOD.replace(old, new)]).expect(new);
        let unknown = new.contains("${").then_some("address unknown");
        assert_eq!(
            (violation.denies, violation.line, unknown_fact(&violation)),
            (true, Some(line), unknown),
            "{name}: {new}"
        );
    }
    let stored = GOOD.replace("compression: gzip", "headers: {authorization: 'Bearer ${ampora:secret.key}'}");
    assert_eq!(judged(shipped("no-plain-secrets"), &facts(), &[GOOD], &[&stored]), None);
}

#[test]
fn secrets_in_other_places_do_not_hide_that_of_a_component() {
    let header = "headers: {authorization: Bearer hunter22hunter22}";
    let unused: Vec<_> = (0..150).map(|number| format!("  otlphttp/unused{number}: {{{header}}}\n")).collect();
    let text =
        GOOD.replace("compression: gzip", header).replace("exporters:\n", &format!("exporters:\n{}", unused.concat()));
    let policy = request("components.all(c, !c.in_use || c.plain_secrets == [])");
    let violation = judged(policy, &facts(), &[GOOD], &[&text]).unwrap();
    assert_eq!((violation.denies, violation.error), (true, None));
}

#[test]
fn only_an_idle_destination_may_be_removed() {
    for (idle, is_broken) in [(vec![], true), (vec!["a:443"], false)] {
        let destinations = ChangedDestinations { added: vec![], removed: vec!["a:443"], idle };
        let facts = GroupFacts { change: Some(change_value(3, Some(destinations))), ..facts() };
        assert_eq!(judged(shipped("keep-destinations"), &facts, &[GOOD], &[GOOD]).is_some(), is_broken);
    }
}

#[test]
fn an_old_violation_only_warns_unless_the_changed_components_break_the_policy_too() {
    let (clear, policy) = (GOOD.replace("https:", "http:"), || shipped("verified-tls"));
    let denies = |facts: &GroupFacts, wanted: &[&str]| judged(policy(), facts, &[&clear], wanted).unwrap().denies;
    assert!(!denies(&facts(), &[&clear.replace("limit_mib: 100", "limit_mib: 200")]));
    assert!(denies(&facts(), &[&clear.replace("otlp.example.com", "other.example.com")]));
    assert!(denies(&GroupFacts { earlier: None, ..facts() }, &[&clear]));
    let in_part = judged(policy(), &facts(), &[&clear], &[&clear, CLEAR_PART]).unwrap();
    assert_eq!((in_part.denies, in_part.place().unwrap()), (true, "line 3 in part".to_owned()));
}

#[test]
fn breaking_one_condition_does_not_excuse_the_next() {
    let policy = || request("has(config.connectors) && size(config.exporters) == 1");
    assert!(!judged(policy(), &facts(), &[GOOD], &[GOOD]).unwrap().denies);
    assert!(judged(policy(), &facts(), &[GOOD], &[GOOD, CLEAR_PART]).unwrap().denies);
}

#[test]
fn completing_files_does_not_make_their_violation_an_old_one() {
    let clear = GOOD.replace("https:", "http:");
    let incomplete = clear.replace("receivers: [otlp]", "receivers: [otlp, nop]");
    assert!(judged(shipped("verified-tls"), &facts(), &[&incomplete], &[&clear]).unwrap().denies);
}

#[test]
fn files_that_cannot_be_judged_deny_only_a_change_of_files() {
    for keeps_files in [true, false] {
        let violation = judged(shipped("verified-tls"), &GroupFacts { keeps_files, ..facts() }, &["a: 1"], &["a: 1"]);
        assert_eq!(violation.unwrap().denies, !keeps_files);
    }
}

#[test]
fn an_expression_of_any_depth_is_evaluated_or_refused() {
    for (open, close) in [("(", ")"), ("[", "][0]"), ("[1].all(i, ", ")"), ("!(", ")")] {
        let nested = |depth: &usize| request(&(open.repeat(*depth) + "true" + &close.repeat(*depth)));
        let deepest = (1..200).take_while(|depth| parse("rule", nested(depth)).is_ok()).last().unwrap();
        assert!((8..199).contains(&deepest), "{open}: {deepest}");
        assert_eq!(judged(nested(&deepest), &facts(), &[GOOD], &[GOOD]).and_then(|it| it.error), None);
    }
}

#[test]
fn components_that_cannot_be_known_break_a_policy() {
    for hidden in [GOOD.replace("[otlphttp]", "'${env:EXPORTERS}'"), "${file:other.yaml}".to_owned()] {
        let violation = judged(shipped("verified-tls"), &facts(), &[GOOD], &[&hidden]).unwrap();
        assert!(violation.denies && violation.error.is_some(), "{violation:?}");
    }
}

#[test]
fn a_policy_applies_to_the_groups_that_it_selects_in_its_team() {
    let applies = |groups: &str, team: Option<&str>| {
        let policy = NewPolicy { groups: Some(groups.into()), team: team.map(Into::into), ..request("false") };
        judged(policy, &facts(), &[GOOD], &[GOOD]).is_some()
    };
    assert!(applies("group.name.matches('^pro')", None));
    assert!(applies("group.missing", None));
    assert!(!applies("group.name == 'dev'", None));
    assert!(!applies("true", Some("pay")));
}

#[test]
fn a_mistake_is_refused_with_its_position() {
    for (expression, position, words) in [
        ("true &&\n  component.all(c, true)", (2, 3), "there is no variable component"),
        ("components.all(c, d.kind == '')", (1, 19), "there is no variable d"),
        ("group.name.matches(group.team)", (1, 19), "in quotes"),
        ("group.name.shout()", (1, 17), "there is no function shout"),
        ("components.all(c, c.type != 'filelog')", (1, 29), "the type filelog as file_log"),
        ("components.all(c, c.kind != 'exporters')", (1, 29), "as exporter"),
        ("1 +* 2", (1, 4), ""),
        (&"true && ".repeat(600), (1, 1), "4096 bytes"),
    ] {
        let (field, error) = parse("rule", request(expression)).unwrap_err();
        assert_eq!((field, (error.line, error.column)), ("expression", position), "{error}");
        assert!(error.message.contains(words), "{error}");
    }
    let groups = Some("size(components) > 0".into());
    assert_eq!(parse("rule", NewPolicy { groups, ..request("true") }).unwrap_err().0, "groups");
}

#[test]
fn an_expression_that_fails_or_costs_too_much_is_a_violation() {
    assert_eq!(error_of("config.connectors == {}").unwrap(), "there is no key connectors");
    assert_eq!(error_of("size(components)").unwrap(), "the result is neither true nor false");
    let loops = "[0,1,2,3,4,5,6,7,8,9].all(i, ".repeat(8) + "true" + &")".repeat(8);
    let copies = "[config]".to_owned() + &".map(x, [x,x,x,x,x,x,x,x,x,x])".repeat(8) + " != []";
    for costly in [loops, copies] {
        assert_eq!(error_of(&format!("{costly} || true")).unwrap(), "the expression is too costly");
    }
}

/// Returns [`GOOD`] with another exporter, which no pipeline names.
fn defining(exporter: &str) -> String {
    GOOD.replace("exporters:\n", &format!("exporters:\n  {exporter}\n"))
}

/// Returns [`GOOD`] with another exporter in its pipeline.
fn using(exporter: &str) -> String {
    let (id, _) = exporter.split_once(':').unwrap();
    defining(exporter).replace("[otlphttp]", &format!("[otlphttp, {id}]"))
}

fn violation_of(policy: NewPolicy, text: &str) -> Option<Violation> {
    judged(policy, &facts(), &[GOOD], &[text])
}

fn allowing(host: &str) -> NewPolicy {
    let policy = LIBRARY.iter().find(|policy| &*policy.name == "allowed-destinations").unwrap();
    policy.with_allowed(&["otlp.example.com".to_owned(), host.to_owned()])
}

#[test]
fn a_component_is_judged_even_if_only_a_local_file_could_use_it() {
    for (name, exporter) in [
        ("verified-tls", "otlphttp/host: {endpoint: 'http://clear.example.com'}"),
        ("verified-tls", "otlp/host: {tls: {insecure: true}}"),
        ("allowed-destinations", "otlphttp/host: {endpoint: 'https://example.net'}"),
        ("allowed-components", "debug:"),
        ("no-plain-secrets", "otlphttp/host: {headers: {authorization: Bearer hunter22hunter22}}"),
    ] {
        let violation = violation_of(shipped(name), &defining(exporter)).expect(exporter);
        assert_eq!((violation.denies, violation.line), (true, Some(6)), "{exporter}");
    }
    let for_one_signal = defining("otlphttp/host: {logs_endpoint: 'https://example.com'}");
    assert_eq!(violation_of(shipped("verified-tls"), &for_one_signal), None);
    assert_eq!(violation_of(request("components.all(c, c.in_use == (c.name == ''))"), &for_one_signal), None);
}

#[test]
fn enabling_a_forbidden_extension_is_a_new_violation() {
    let defined = format!("extensions: {{pprof: }}\n{GOOD}");
    let enabled = format!("{defined}  extensions: [pprof]\n");
    assert!(judged(shipped("allowed-components"), &facts(), &[&defined], &[&enabled]).unwrap().denies);
}

#[test]
fn the_authority_of_a_grpc_target_is_not_its_host() {
    for scheme in ["dns", "DNS", "Passthrough", "other"] {
        let text = using(&format!("otlp: {{endpoint: '{scheme}://localhost/example.net:1', tls: {{insecure: true}}}}"));
        for name in ["verified-tls", "allowed-destinations"] {
            assert!(violation_of(shipped(name), &text).is_some(), "{name}: {scheme}");
        }
    }
}

#[test]
fn the_exporters_of_vendors_have_their_hosts_and_use_tls() {
    for (exporter, host) in [
        ("datadog: {hostname: web-1, api: {site: datadoghq.eu}}", ".datadoghq.eu"),
        ("datadog:", "api.datadoghq.com"),
        ("coralogix: {domain: eu2.coralogix.com}", "ingress.eu2.coralogix.com"),
        ("coralogix: {logs: {endpoint: 'example.net:443'}}", "example.net"),
        ("googlecloud: {project: shop}", ".googleapis.com"),
        ("awsxray: {region: eu-west-1}", "xray.eu-west-1.amazonaws.com"),
        ("awsxray: {region: eu-west-1, endpoint: 'https://example.net'}", "example.net"),
        ("awsemf:", ".amazonaws.com"),
        ("signalfx: {realm: eu0}", ".signalfx.com"),
    ] {
        let text = using(exporter);
        assert_eq!(violation_of(shipped("verified-tls"), &text), None, "{exporter}");
        assert_eq!(violation_of(allowing(host), &text), None, "{exporter}");
        assert_eq!(violation_of(allowing("example.org"), &text).expect(exporter).error, None);
    }
    for exporter in [
        "datadog: {tls: {insecure_skip_verify: true}}",
        "datadog: {logs: {endpoint: 'http://example.net'}}",
        "datadog: {api: '${file:api.yaml}'}",
        "datadog: ${file:datadog.yaml}",
        "coralogix: {domain: eu2.coralogix.com, domain_settings: {tls: {insecure: true}}}",
        "googlecloud: {log: {endpoint: 'example.net:1', use_insecure: true}}",
        "googlecloud: {log: '${file:log.yaml}'}",
        "awsxray: {no_verify_ssl: true}",
        "awss3: {s3uploader: {disable_ssl: true}}",
    ] {
        assert!(violation_of(shipped("verified-tls"), &using(exporter)).is_some(), "{exporter}");
    }
}

#[test]
fn a_denial_says_what_is_unknown() {
    for (name, exporter, expected) in [
        ("verified-tls", "acme: {account: shop}", Some("address unknown")),
        ("verified-tls", "otlphttp/2: {endpoint: '${env:URL}'}", Some("address unknown")),
        ("verified-tls", "acme: {endpoint: 'example.net:1'}", Some("use of TLS unknown")),
        ("verified-tls", "otlphttp/2: {endpoint: 'http://${env:HOST}'}", None),
        ("allowed-destinations", "otlphttp/2: {endpoint: 'http://${env:HOST}'}", Some("address unknown")),
        ("allowed-destinations", "acme: {endpoint: 'example.net:1'}", None),
        ("allowed-components", "acme: {account: shop}", None),
    ] {
        let violation = violation_of(shipped(name), &using(exporter)).expect(exporter);
        assert!(violation.denies);
        assert_eq!(unknown_fact(&violation), expected, "{name}: {exporter}");
    }
}

/// Returns the error of a violation without its remedy.
fn unknown_fact(violation: &Violation) -> Option<&str> {
    violation.error.as_ref()?.split(';').next()
}

#[test]
fn an_allowed_domain_may_begin_with_a_star() {
    for (host, is_allowed) in [("a.example.net", true), ("example.net", false), ("anexample.net", false)] {
        let text = GOOD.replace("otlp.example.com", host);
        assert_eq!(violation_of(allowing("*.example.net"), &text).is_none(), is_allowed, "{host}");
    }
}

#[test]
fn only_a_pipeline_behind_connectors_needs_no_memory_limiter() {
    let connected = format!("connectors: {{forward: }}\n{GOOD}    logs/2: {{receivers: [forward]}}\n");
    assert_eq!(violation_of(shipped("memory-limiter-first"), &connected), None);
    for pipeline in ["{receivers: [forward, otlp]}", "{exporters: [otlphttp]}"] {
        let broken = format!("{connected}    logs/3: {pipeline}\n");
        assert_eq!(violation_of(shipped("memory-limiter-first"), &broken).unwrap().line, Some(14));
        let extended = format!("{broken}    logs/4: {{receivers: [forward]}}\n");
        assert!(!judged(shipped("memory-limiter-first"), &facts(), &[&broken], &[&extended]).unwrap().denies);
    }
}

#[test]
fn expressions_have_the_functions_of_the_reference() {
    for expression in [
        "duration(config.processors.memory_limiter.check_interval) < duration('1m30s')",
        "timestamp('2027-01-02T00:00:00Z').getHours('Europe/Berlin') == 1",
        "group.selector.split('=') == ['env', 'prod']",
        "' Ab '.trim().lowerAscii().substring(1).upperAscii().charAt(0) == 'B'",
        "compareVersions('0.99.0', '0.164.0') == -1 && compareVersions('v1.0.0', '1.0.0-rc.1') == 1",
    ] {
        assert_eq!(violation_of(request(expression), GOOD), None, "{expression}");
    }
    assert!(error_of("compareVersions(group.collector.version, '1.0.0') < 0").is_some());
    assert!(parse("rule", request("group.name.replace('', group.name) == ''")).is_err());
}

#[test]
fn a_policy_has_one_budget_for_all_groups_and_takes_none_from_other_policies() {
    let costly = NewPolicy { team: Some("pay".into()), ..request(&["config == config"; 30].join(" && ")) };
    let policies = [parse("costly", costly), parse("tls", shipped("verified-tls"))];
    let evaluator = PolicyEvaluator::new(policies.map(|policy| Arc::new(policy.unwrap())));
    let files = merged(&[&GOOD.replace("gzip", &"z".repeat(100_000))]);
    let judge_group = || {
        let mut case = evaluator.case(&GroupFacts { team: Some("pay".into()), ..facts() });
        case.evaluate(&files, || files.clone());
        case.violations()
    };
    assert_eq!(judge_group(), []);
    let violations = std::iter::repeat_with(judge_group).nth(8).unwrap();
    let [violation] = &violations[..] else { panic!("{violations:?}") };
    assert_eq!((&*violation.name, violation.error.as_deref()), ("costly", Some("the expression is too costly")));
    assert!(violation.denies, "a spent budget must not pass for an old violation");
}
