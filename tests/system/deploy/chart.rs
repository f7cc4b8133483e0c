//! Renders the chart with Helm, and checks its objects and the values that it refuses.

use std::process::Command;
use std::sync::LazyLock;

use ampora_base::config;
use ampora_test_kit::source;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{items, output, text};

/// The arguments without which the chart does not render.
pub(super) const MINIMAL: &str = "--set image.repository=ampora,admin.insecure=true";

/// The arguments that enable every part of the chart.
pub(super) const EVERYTHING: &str = "--values tests/deploy/everything.yaml";

fn helm(subcommand: &str, values: &str) -> Result<String, String> {
    helm_on("deploy/helm/ampora", subcommand, values)
}

fn helm_on(chart: &str, subcommand: &str, values: &str) -> Result<String, String> {
    static HELM: LazyLock<String> =
        LazyLock::new(|| output(&mut Command::new(source("tests/deploy/helm/build.sh"))).expect("Helm is built"));
    let line = format!("{subcommand} {chart} --namespace telemetry --kube-version 1.34.0 {values}");
    output(Command::new(HELM.trim()).current_dir(source("")).args(line.split_whitespace()))
}

/// The objects of the release `prod`.
pub(super) struct Release(Vec<Value>);

impl Release {
    pub(super) fn render(values: &str) -> Self {
        let rendered = helm("template prod", values).unwrap();
        let documents = yaml_serde::Deserializer::from_str(&rendered);
        Self(documents.map(|document| Value::deserialize(document).unwrap()).collect())
    }

    pub(super) fn find(&self, kind: &str, name: &str) -> Option<&Value> {
        self.0.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name)
    }

    /// Returns the `spec` of the object of this kind that is named `prod-ampora`.
    pub(super) fn spec(&self, kind: &str) -> &Value {
        &self.find(kind, "prod-ampora").expect(kind)["spec"]
    }
}

fn selects(selector: &Value, object: &Value) -> bool {
    let labels = selector.as_object().expect("a selector");
    labels.iter().all(|(key, value)| object["metadata"]["labels"][key] == *value)
}

#[test]
fn the_chart_passes_lint_and_uses_the_crate_version_as_image_tag() {
    for values in [MINIMAL, EVERYTHING] {
        helm("lint --strict", values).unwrap();
    }
    let release = Release::render(MINIMAL);
    let image = &release.spec("StatefulSet")["template"]["spec"]["containers"][0]["image"];
    assert_eq!(image, concat!("ampora:", env!("CARGO_PKG_VERSION")));
}

#[test]
fn impossible_values_are_refused_with_a_reason() {
    for (set, reason) in [
        ("replicas=2", "an even number"),
        ("replicas=0", "minimum"),
        ("replica=3", "'replica' not allowed"),
        ("agents.auth=none", "'token', 'open'"),
        ("image.repository=", "build the image"),
        ("admin.insecure=false", "either admin.tlsSecret"),
        ("admin.tlsSecret=a", "either admin.tlsSecret"),
        ("agents.ingress.enabled=true", "needs a host"),
        ("admin.httpRoute.enabled=true", "admin.httpRoute needs a host"),
        ("agents.httpRoute.enabled=true", "needs parentRefs"),
        ("monitoring.rules.enabled=true", "select the job"),
        ("monitoring.serviceMonitor.enabled=true,admin.tlsSecret=a", "IP addresses"),
        ("monitoring.serviceMonitor.enabled=true,config.metrics.auth=token", "refuses scrapes"),
        ("apply.git.repository=a", "apply.tokenSecret is required"),
        ("apply.git.repository=a,apply.configMaps.groups=a", "one directory"),
        ("apply.configMaps.groups=a,admin.tlsSecret=a", "apply.url is required"),
        ("config.node.id=1", "each pod needs its own"),
        ("config.opamp.listen=a", "the chart derives it"),
        ("config.metrics.listen=a", "use the admin listener"),
        ("config.postgres.url=a", "a ConfigMap is not secret"),
        ("config.Backup.S3.SecretAccessKey=a", "use secret_access_key_file"),
        ("config.ConnectionStrings.Ampora=a", "a ConfigMap is not secret"),
        ("config.Authentication.Oidc.ClientSecret=a", "use oidc.existingSecret"),
        ("config.oidc.issuer=https://id.example.com", "sends people back"),
        ("secretsKey.existingSecret=a,config.secrets.key_file=a", "the chart derives it"),
        ("admin.service.loadBalancerSourceRanges={10.0.0.0/8}", "needs the type LoadBalancer"),
        (r"podLabels.app\.kubernetes\.io/name=a", "the chart sets it"),
    ] {
        let error = helm("template", &format!("{MINIMAL},{set}")).expect_err(set);
        assert!(error.contains(reason), "{set}: {error}");
    }
}

#[test]
fn no_secret_key_reaches_the_config_map() {
    // Each secret has a second key that names its file.
    let is_secret = |name: &&str| config::keys().any(|key| key.name.strip_suffix("_file") == Some(name));
    let secrets: Vec<_> = config::keys().map(|key| key.name.as_str()).filter(is_secret).collect();
    assert!(secrets.contains(&"backup.s3.secret_access_key"), "{secrets:?}");
    for name in secrets {
        let error = helm("template", &format!("{MINIMAL},config.{name}=a")).expect_err(name);
        assert!(error.contains("a ConfigMap is not secret"), "{name}: {error}");
    }
}

#[test]
fn variables_labels_accounts_and_source_ranges_reach_their_objects() {
    let release = Release::render(EVERYTHING);
    let pod = &release.spec("StatefulSet")["template"];
    assert_eq!(pod["metadata"]["labels"]["team"], "platform");
    assert!(items(&pod["spec"]["containers"][0]["env"]).contains(&json!({"name": "NO_PROXY", "value": "*"})));
    let account = release.find("ServiceAccount", text(&pod["spec"]["serviceAccountName"])).unwrap();
    assert_eq!(account["metadata"]["annotations"]["owner"], "platform");
    let service = release.find("Service", "prod-ampora-agents").unwrap();
    assert_eq!(service["spec"]["loadBalancerSourceRanges"], json!(["192.0.2.0/24"]));
    let minimal = Release::render(MINIMAL);
    assert!(minimal.spec("StatefulSet")["template"]["spec"]["serviceAccountName"].is_null());
}

#[test]
fn traffic_and_policies_reach_the_pods() {
    let release = Release::render(EVERYTHING);
    let pod = &release.spec("StatefulSet")["template"];
    for (name, number) in [("prod-ampora-agents", 4320), ("prod-ampora-admin", 4321)] {
        let rule = &release.find("Ingress", name).unwrap()["spec"]["rules"][0];
        let backend = &rule["http"]["paths"][0]["backend"]["service"];
        let service = &release.find("Service", text(&backend["name"])).unwrap()["spec"];
        assert!(selects(&service["selector"], pod));
        assert_eq!(service["ports"][0]["name"], backend["port"]["name"]);
        let mut ports = items(&pod["spec"]["containers"][0]["ports"]).iter();
        let port = ports.find(|port| port["name"] == service["ports"][0]["targetPort"]);
        assert_eq!(port.unwrap()["containerPort"], number);
    }
    let policy = release.spec("NetworkPolicy");
    for selector in [
        &policy["podSelector"],
        &policy["ingress"][2]["from"][0]["podSelector"],
        &release.spec("PodDisruptionBudget")["selector"],
    ] {
        assert!(selects(&selector["matchLabels"], pod));
    }
    assert_eq!(pod["spec"]["terminationGracePeriodSeconds"], 75);
}

#[test]
fn the_pod_that_applies_a_directory_has_its_files_and_serves_no_traffic() {
    let maps =
        format!("{MINIMAL},apply.tokenSecret=ci,apply.configMaps.groups=a,apply.configMaps.teams/pay_eu/groups=b");
    for (values, from, mounts) in [
        (EVERYTHING, "--from=/fleet/current/prod", &["/fleet", "/run/ampora/ca", "/run/ampora/values"][..]),
        (&maps, "--from=/fleet", &["/fleet/groups", "/fleet/teams/pay_eu/groups"]),
    ] {
        let release = Release::render(values);
        let pod = &release.find("Deployment", "prod-ampora-apply").unwrap()["spec"]["template"];
        let container = &pod["spec"]["containers"][0];
        assert_eq!(container["args"][1], from);
        let mounted = items(&container["volumeMounts"]).iter();
        let mounted =
            mounted.filter(|mount| items(&pod["spec"]["volumes"]).iter().any(|it| it["name"] == mount["name"]));
        assert_eq!(Vec::from_iter(mounted.map(|mount| text(&mount["mountPath"]))), mounts);
        let is_label = |name: &str| name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        assert!(items(&pod["spec"]["volumes"]).iter().all(|volume| is_label(text(&volume["name"]))));
        assert!(!selects(&release.find("Service", "prod-ampora-admin").unwrap()["spec"]["selector"], pod));
        let allowed = release.spec("NetworkPolicy")["ingress"][1]["from"].as_array();
        assert!(allowed.is_none_or(|peers| selects(&peers[1]["podSelector"]["matchLabels"], pod)));
    }
    assert!(Release::render(MINIMAL).find("Deployment", "prod-ampora-apply").is_none());
}

#[test]
fn a_route_reaches_its_service_and_its_host_is_the_address_for_agents() {
    let route =
        "agents.httpRoute.enabled=true,agents.httpRoute.host=a.example,agents.httpRoute.parentRefs[0].name=edge";
    let release = Release::render(&format!("{MINIMAL},{route}"));
    let rules = items(&release.find("HTTPRoute", "prod-ampora-agents").unwrap()["spec"]["rules"]);
    let paths = Vec::from_iter(rules.iter().map(|rule| text(&rule["matches"][0]["path"]["value"])));
    assert_eq!(paths, ["/v1/opamp", "/v1/metrics", "/v1/logs", "/v1/volume", "/v1/taps", "/v1/packages"]);
    assert_eq!([&rules[0]["timeouts"], &rules[1]["timeouts"]], [&json!({"request": "0s"}), &Value::Null]);
    let backend = &rules[0]["backendRefs"][0];
    assert_eq!(release.find("Service", text(&backend["name"])).unwrap()["spec"]["ports"][0]["port"], backend["port"]);
    let settings = &release.find("ConfigMap", "prod-ampora").unwrap()["data"]["ampora.yaml"];
    assert!(text(settings).contains("advertise: a.example:443"), "{settings}");
}

#[test]
fn a_parent_chart_switches_the_chart_on_and_off() {
    let parent = tempfile::tempdir().unwrap();
    let dependency = json!({"name": "ampora", "version": "*", "condition": "ampora.enabled"});
    let chart = json!({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]});
    std::fs::write(parent.path().join("Chart.yaml"), chart.to_string()).unwrap();
    output(Command::new("cp").arg("-rL").arg(source("deploy/helm")).arg(parent.path().join("charts"))).unwrap();
    for is_enabled in [true, false] {
        let values = format!(
            "--set ampora.enabled={is_enabled},global.a=b,ampora.image.repository=a,ampora.admin.insecure=true"
        );
        let rendered = helm_on(parent.path().to_str().unwrap(), "template", &values).unwrap();
        assert_eq!(rendered.contains("kind: StatefulSet"), is_enabled);
    }
}

#[test]
fn the_rules_select_the_one_service_that_is_scraped() {
    let release = Release::render(EVERYTHING);
    let selector = &release.spec("ServiceMonitor")["selector"]["matchLabels"];
    let scraped: Vec<_> = release.0.iter().filter(|object| selects(selector, object)).collect();
    assert_eq!(scraped.len(), 1);
    let scope = format!("job={}, namespace=\"telemetry\"", scraped[0]["metadata"]["name"]);
    let rules = release.spec("PrometheusRule");
    for rule in items(&rules["groups"]).iter().flat_map(|group| items(&group["rules"])) {
        assert!(text(&rule["expr"]).contains(&scope), "{rule}");
    }
    assert!(rules.to_string().contains("> 7000000000"));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, rules.to_string()).unwrap();
    output(Command::new("promtool").args(["check", "rules"]).arg(file.path())).unwrap();
    let dashboard = release.find("ConfigMap", "prod-ampora-dashboard").unwrap();
    serde_json::from_str::<Value>(text(&dashboard["data"]["ampora.json"])).unwrap();
}
