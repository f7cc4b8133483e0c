//! The Kubernetes manifests for collectors, and the enrollment rules for their pods. There is one set of manifests, a
//! *recipe*, for each role: node and gateway.
//!
//! `kubernetes.yaml` has both recipes. A line that ends with `#node` or `#gateway` belongs to that one only, and a line
//! with `#token` is left out if agents need no credential. The values for Helm are read from the finished manifests.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::enrollment_rules::{JwtRule, NewEnrollmentRule};
use ampora_api_types::onboarding::{CollectorRole, Onboarding, OnboardingQuery, OnboardingRule, OnboardingStep};
use ampora_changes::names::validate_name;
use ampora_credentials::rules::placeholders;
use ampora_fleet::records::{self, Attestation, FORGET_AFTER_LABEL};
use serde::Deserialize;
use serde_json::{Value, json};
use url::Url;

use super::option;
use crate::Api;
use crate::http::problem::{Code, Problem};

/// The namespace and the audience in `kubernetes.yaml`.
const NAMESPACE: &str = "ampora-collectors";
const AUDIENCE: &str = "ampora";

/// The name of the Kubernetes cluster in which Ampora runs.
const OWN_CLUSTER: &str = "local";

/// The labels that tell the role and the cluster of a pod.
const ROLE_LABEL: &str = "k8s.role";
const CLUSTER_LABEL: &str = "k8s.cluster.name";

/// The claims that name the node and the pod in a pod's token.
const NODE_CLAIM: &str = "kubernetes.io.node.name";
const POD_CLAIM: &str = "kubernetes.io.pod.name";

/// The time after which a pod that has ended is forgotten. Until then, a lost node is an incident.
const FORGET_AFTER_SECONDS: u64 = 3600;

/// The name under which `make images` builds the image.
const DEFAULT_IMAGE: &str = concat!("ampora-collector:", env!("CARGO_PKG_VERSION"));

const NO_IMAGE_NOTE: &str = "Push the image from `make images` to your registry, and set agents.collector_image.";

const INNER_ADDRESS_NOTE: &str = "Only pods in Ampora's own Kubernetes cluster can reach this address. For others, \
                                  expose the listener for agents, set opamp.public_url, and print the recipe again.";

const NO_ISSUER_NOTE: &str = "Ampora does not run in this Kubernetes cluster, or has no token there. Run `ampora agents \
                              onboard --kind kubernetes --cluster NAME --issuer URL`, with the issuer from `kubectl get \
                              --raw /.well-known/openid-configuration`.";

/// Adds the steps and the rule to the instructions.
pub(super) async fn complete(
    onboarding: &mut Onboarding,
    api: &Api,
    query: &OnboardingQuery,
    mut labels: BTreeMap<String, String>,
) -> Result<(), Problem> {
    let role = query.role.unwrap_or(CollectorRole::Node);
    let cluster = query.cluster.as_deref().unwrap_or(OWN_CLUSTER);
    if cluster.is_empty() {
        return Err(Problem::at(Code::InvalidParameter, "/query/cluster", "the name of a cluster cannot be empty"));
    }
    check_labels(&labels, api.settings.agents_enroll)?;
    let asks_for_change = query.issuer.is_some() || !labels.is_empty();
    labels.insert(ROLE_LABEL.to_owned(), role.as_str().to_owned());
    labels.insert(CLUSTER_LABEL.to_owned(), cluster.to_owned());

    let image = api.settings.collector_image.as_deref();
    let reported = (!api.settings.agents_enroll).then_some(&labels);
    let text = manifests(role, &onboarding.endpoint, image.unwrap_or(DEFAULT_IMAGE), reported);
    let steps = if query.helm_values == Some(true) {
        let values = helm_values(role, &text).map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
        let install = format!(
            "kubectl create namespace {NAMESPACE} --dry-run=client -o yaml | kubectl apply -f -\n\
             kubectl label --overwrite namespace {NAMESPACE} pod-security.kubernetes.io/enforce=privileged\n\
             helm upgrade --install {} opentelemetry-collector --values values.yaml \\\n  \
             --repo https://open-telemetry.github.io/opentelemetry-helm-charts --namespace {NAMESPACE}",
            name(role)
        );
        [("Save as values.yaml", values), ("Install the chart", install)]
    } else {
        [("Save as collector.yaml", text), ("Apply it", "kubectl apply -f collector.yaml".to_owned())]
    };
    onboarding.steps = steps.map(|(title, text)| OnboardingStep { text, title: title.to_owned() }).into();
    let mut notes =
        Vec::from_iter(onboarding.note.as_deref().into_iter().chain(image.is_none().then_some(NO_IMAGE_NOTE)));
    notes.extend((cluster != OWN_CLUSTER && is_service(&onboarding.endpoint)).then_some(INNER_ADDRESS_NOTE));

    // The uids of agents follow from the name of their rule, so equal names of nodes in two clusters do not collide.
    let name = format!("k8s-{cluster}-{}", role.as_str());
    validate_name(&name, "/query/cluster")?;
    let stored = api.backend.view().fleet.enrollment_rule(&name).cloned();
    onboarding.needs_rule = api.settings.agents_enroll && (stored.is_none() || asks_for_change);
    if onboarding.needs_rule {
        let (stored_issuer, keys) = match stored.as_ref().map(|rule| &rule.attestation) {
            Some(Attestation::Jwt { issuer, keys, .. }) => (Some(issuer.to_string()), keys.clone()),
            Some(Attestation::Certificate { .. }) | None => (None, None),
        };
        let issuer = query.issuer.clone().or_else(|| stored_issuer.clone()).or(api.settings.own_cluster.issuer().await);
        if stored.is_some() && issuer != stored_issuer {
            let detail = format!("the rule {name} belongs to another issuer: choose another name for this cluster");
            return Err(Problem::at(Code::InvalidParameter, "/query/cluster", detail));
        }
        notes.splice(..0, issuer.is_none().then_some(NO_ISSUER_NOTE));
        onboarding.rule = issuer.map(|issuer| rule(api, name, role, &issuer, keys, labels));
    }
    onboarding.note = (!notes.is_empty()).then(|| notes.join(" "));
    Ok(())
}

/// Refuses a label that the recipe would replace, or with which its rule would refuse every pod.
fn check_labels(labels: &BTreeMap<String, String>, has_rule: bool) -> Result<(), Problem> {
    let refusal = |detail: String| Err(Problem::at(Code::InvalidParameter, "/query/labels", detail));
    let is_claim = |name: &&str| [NODE_CLAIM, POD_CLAIM].contains(name);
    if let Some(key) = [ROLE_LABEL, CLUSTER_LABEL, FORGET_AFTER_LABEL].into_iter().find(|key| labels.contains_key(*key))
    {
        refusal(format!("the recipe sets the label {key} itself"))
    } else if has_rule
        && labels.values().any(|value| placeholders(value).is_none_or(|names| !names.iter().all(is_claim)))
    {
        refusal(format!("braces in a label must enclose {NODE_CLAIM} or {POD_CLAIM}"))
    } else {
        Ok(())
    }
}

/// Returns whether a URL names a Service of Kubernetes.
fn is_service(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.domain().is_some_and(|name| name.split('.').nth(2) == Some("svc")))
}

/// Returns the name of a recipe's objects.
fn name(role: CollectorRole) -> String {
    format!("ampora-collector-{}", role.as_str())
}

fn rule(
    api: &Api,
    rule_name: String,
    role: CollectorRole,
    issuer: &str,
    keys: Option<Arc<str>>,
    labels: BTreeMap<String, String>,
) -> OnboardingRule {
    let subject = format!("system:serviceaccount:{NAMESPACE}:{}", name(role));
    let identity = if role == CollectorRole::Node { NODE_CLAIM } else { POD_CLAIM };
    let fleet = &api.backend.view().fleet;
    // A request cannot name these two settings, so a stored rule keeps them.
    let stored = fleet.enrollment_rule(&rule_name);
    let team = fleet.scope().or(stored.and_then(|rule| rule.team())).cloned();
    let stored_seconds = stored.and_then(|rule| records::forget_after_seconds(&rule.labels));
    let forget_after_seconds = stored_seconds.unwrap_or(FORGET_AFTER_SECONDS);
    let mut command = format!("ampora admin enrollment rules put {rule_name}{}", option("issuer", issuer));
    command += &format!(" \\\n  --audience={AUDIENCE} --identity={identity} --claim=sub={subject} \\\n ");
    command.extend(labels.iter().map(|(key, value)| option("label", &format!("{key}={value}"))));
    command.extend(team.as_deref().map(|team| option("team", team)));
    command += &option("forget-after", &format!("{forget_after_seconds}s"));
    command.extend(keys.is_some().then_some(" --keys=FILE"));
    let jwt = JwtRule {
        issuer: issuer.into(),
        audience: AUDIENCE.into(),
        claims: [("sub".into(), subject.into())].into(),
        identity: identity.into(),
        keys,
    };
    OnboardingRule {
        body: NewEnrollmentRule {
            certificate: None,
            jwt: Some(jwt),
            labels,
            forget_after_seconds: Some(forget_after_seconds),
            team,
        },
        command,
        name: rule_name,
    }
}

/// Returns the manifests of a recipe. `reported` is set if agents do not enroll. The pods then report these labels
/// themselves, and need neither a rule nor a token.
fn manifests(role: CollectorRole, endpoint: &str, image: &str, reported: Option<&BTreeMap<String, String>>) -> String {
    let lines = include_str!("kubernetes.yaml").lines().filter_map(|line| match line.rsplit_once(" #") {
        Some((text, "token")) => reported.is_none().then_some(text),
        Some((text, mark)) if CollectorRole::named(mark).is_some() => (mark == role.as_str()).then_some(text),
        Some(_) | None => Some(line),
    });
    // JSON is valid YAML. Kubernetes would expand `$(…)`.
    let argument =
        |(key, value)| format!("            - {}\n", json!(format!("--label={key}={value}").replace('$', "$$")));
    String::from_iter(lines.flat_map(|line| [line, "\n"]))
        .replace("{{name}}", &name(role))
        .replace("{{endpoint}}", endpoint)
        .replace("{{image}}", &json!(image).to_string())
        .replace("{{label_arguments}}", &String::from_iter(reported.into_iter().flatten().map(argument)))
}

/// Returns values with which the chart `opentelemetry-collector` creates the same pods, rights and Services.
fn helm_values(role: CollectorRole, manifests: &str) -> Result<String, yaml_serde::Error> {
    let objects =
        yaml_serde::Deserializer::from_str(manifests).map(Value::deserialize).collect::<Result<Vec<_>, _>>()?;
    let of_kind = |kind| objects.iter().filter(move |object| object["kind"] == kind);
    let workload = &objects.last().unwrap_or(&Value::Null)["spec"];
    let pod = &workload["template"]["spec"];
    let container = &workload["template"]["spec"]["containers"][0];
    let ImageName { repository, version_key, version } = split_image(container["image"].as_str().unwrap_or_default());
    let off = json!({"enabled": false});
    let values = json!({
        "mode": if role == CollectorRole::Node { "daemonset" } else { "deployment" },
        "replicaCount": workload["replicas"].as_u64().unwrap_or(1),
        "fullnameOverride": name(role),
        "namespaceOverride": NAMESPACE,
        "image": {"repository": repository, version_key: version},
        "command": {"extraArgs": container["args"]},
        "configMap": {"create": false},
        "serviceAccount": {"name": pod["serviceAccountName"]},
        "clusterRole": {"create": true, "rules": of_kind("ClusterRole").next().map(|role| &role["rules"])},
        "podLabels": workload["template"]["metadata"]["labels"],
        "podSecurityContext": pod["securityContext"],
        "securityContext": container["securityContext"],
        "nodeSelector": pod["nodeSelector"],
        "tolerations": pod["tolerations"],
        "topologySpreadConstraints": pod.get("topologySpreadConstraints").unwrap_or(&json!([])),
        "extraEnvs": container["env"],
        "extraVolumes": pod["volumes"],
        "extraVolumeMounts": container["volumeMounts"],
        "resources": container["resources"],
        "useGOMEMLIMIT": false,
        "startupProbe": container["startupProbe"],
        "livenessProbe": container["livenessProbe"],
        // The chart has only probes by HTTP.
        "readinessProbe": {"httpGet": container["livenessProbe"]["httpGet"], "initialDelaySeconds": 10},
        "ports": {
            "otlp": {"hostPort": 0}, "otlp-http": {"hostPort": 0},
            "jaeger-compact": off, "jaeger-grpc": off, "jaeger-thrift": off, "zipkin": off,
        },
        "service": off,
        "extraManifests": Vec::from_iter(of_kind("Service").chain(of_kind("PodDisruptionBudget"))),
    });
    yaml_serde::to_string(&values)
}

#[derive(Debug, PartialEq, Eq)]
struct ImageName<'a> {
    repository: &'a str,
    /// The word `digest` or `tag`.
    version_key: &'static str,
    version: &'a str,
}

fn split_image(image: &str) -> ImageName<'_> {
    match (image.split_once('@'), image.rsplit_once(':')) {
        (Some((repository, digest)), _) => ImageName { repository, version_key: "digest", version: digest },
        (None, Some((repository, tag))) if !tag.contains('/') => {
            ImageName { repository, version_key: "tag", version: tag }
        }
        (None, _) => ImageName { repository: image, version_key: "tag", version: "latest" },
    }
}

#[cfg(test)]
mod tests {
    use ampora_oidc::OwnCluster;
    use ampora_test_kit::TestProvider;
    use http::Method;

    use super::*;
    use crate::http::settings::Settings;
    use crate::testing::TestApp;

    async fn show(app: &TestApp, query: &str) -> Value {
        app.get(&format!("/onboarding/kubernetes?{query}")).await.ok(200)
    }

    #[tokio::test]
    async fn each_cluster_and_role_has_a_rule_that_no_other_issuer_replaces() {
        let (account, issuer) = (tempfile::tempdir().unwrap(), "https://own.example");
        let own_cluster = OwnCluster { account: account.path().into(), ..OwnCluster::default() };
        let app = TestApp::with(Settings { agents_enroll: true, own_cluster, ..Settings::default() });
        let outside = show(&app, "").await;
        assert!(outside["needs_rule"] == true && outside["rule"].is_null());
        assert!(outside["note"].as_str().unwrap().contains("--issuer URL"));

        std::fs::write(account.path().join("token"), TestProvider::start().jwt(&json!({"iss": issuer}))).unwrap();
        for (query, name, issuer, identity) in [
            ("", "k8s-local-node", issuer, "kubernetes.io.node.name"),
            ("role=gateway", "k8s-local-gateway", issuer, "kubernetes.io.pod.name"),
            ("cluster=b&issuer=https://b.example", "k8s-b-node", "https://b.example", "kubernetes.io.node.name"),
        ] {
            let rule = show(&app, query).await["rule"].clone();
            let jwt = &rule["body"]["jwt"];
            assert_eq!([&rule["name"], &jwt["issuer"], &jwt["identity"]], [name, issuer, identity]);
            let request = app.request(Method::PUT, &format!("/api/v1/enrollment-rules/{name}")).role("admin");
            request.json(&rule["body"]).send().await.ok(201);
        }
        assert_eq!(show(&app, "cluster=b").await["needs_rule"], false);
        let labels = json!({"a": "b", "k8s.cluster.name": "local", "k8s.role": "node"});
        assert_eq!(show(&app, "labels=%7B%22a%22:%22b%22%7D").await["rule"]["body"]["labels"], labels);
        app.get("/onboarding/kubernetes?issuer=https://b.example").await.problem(400, "invalid_parameter");
    }

    #[tokio::test]
    async fn a_new_label_keeps_the_issuer_and_the_keys_of_another_cluster() {
        let opamp_url = Some("http://ampora-agents.default.svc.cluster.local:4320".to_owned());
        let app = TestApp::with(Settings { agents_enroll: true, opamp_url, ..Settings::default() });
        let first = show(&app, "cluster=eu&issuer=https://eu.example").await;
        let has_note = |shown: &Value| shown["note"].as_str().unwrap().contains(INNER_ADDRESS_NOTE);
        assert!(has_note(&first) && !has_note(&show(&app, "").await));
        let mut body = first["rule"]["body"].clone();
        body["jwt"]["keys"] = r#"{"keys": [{"kty": "EC", "crv": "P-521", "x": "AA", "y": "AA"}]}"#.into();
        app.request(Method::PUT, "/api/v1/enrollment-rules/k8s-eu-node").role("admin").json(&body).send().await.ok(201);
        let again = show(&app, "cluster=eu&labels=%7B%22a%22:%22b%22%7D").await;
        assert_eq!(again["rule"]["body"]["jwt"], body["jwt"]);
    }

    #[tokio::test]
    async fn a_repetition_keeps_the_team_of_the_rule_and_its_time_to_forget() {
        let app = TestApp::with(Settings { agents_enroll: true, ..Settings::default() });
        app.as_admin(Method::PUT, "/teams/pay").json(&json!({})).send().await.ok(201);
        let query = "cluster=eu&issuer=https://eu.example";
        let mut body = show(&app, query).await["rule"]["body"].clone();
        (body["team"], body["forget_after_seconds"]) = (json!("pay"), json!(600));
        app.as_admin(Method::PUT, "/enrollment-rules/k8s-eu-node").json(&body).send().await.ok(201);
        assert_eq!(show(&app, query).await["rule"]["body"], body);
    }

    #[tokio::test]
    async fn an_empty_cluster_and_labels_that_would_not_work_are_refused() {
        let app = TestApp::with(Settings { agents_enroll: true, ..Settings::default() });
        app.get("/onboarding/kubernetes?cluster=").await.problem(400, "invalid_parameter");
        for (key, value, status) in [
            ("k8s.role", "a", 400),
            ("ampora.forget_after_seconds", "120", 400),
            ("a", "%7Bb%7D", 400),
            ("a", "%7Bkubernetes.io.node.name%7D", 200),
        ] {
            let path = format!("/onboarding/kubernetes?labels=%7B%22{key}%22:%22{value}%22%7D");
            assert_eq!(app.get(&path).await.status, status, "{key}={value}");
        }
    }

    #[test]
    fn the_values_have_the_arguments_and_mounts_of_their_recipe() {
        let labels = BTreeMap::from([("a".to_owned(), "$(b)".to_owned())]);
        for (role, reported, last_argument, mounts, objects, spreads) in [
            (CollectorRole::Node, None, "--label=host.name=$(K8S_NODE_NAME)", 5, 1, 0),
            (CollectorRole::Gateway, Some(&labels), "--label=a=$$(b)", 2, 3, 1),
        ] {
            let values = helm_values(role, &manifests(role, "ws://a", "r.example:5000/c:1", reported)).unwrap();
            let values: Value = yaml_serde::from_str(&values).unwrap();
            assert_eq!(values["command"]["extraArgs"].as_array().unwrap().last().unwrap(), last_argument);
            let count = |key: &str| values[key].as_array().unwrap().len();
            assert_eq!(["extraVolumes", "extraVolumeMounts", "extraManifests"].map(count), [mounts, mounts, objects]);
            assert_eq!(count("topologySpreadConstraints"), spreads);
            assert_eq!(values["nodeSelector"], json!({"kubernetes.io/os": "linux"}));
            let listen = json!({"name": "OTELCOL_LISTEN", "value": "0.0.0.0"});
            assert!(values["extraEnvs"].as_array().unwrap().contains(&listen));
            assert_eq!(values["image"], json!({"repository": "r.example:5000/c", "tag": "1"}));
        }
        assert_eq!(
            split_image("r.example:5000/c"),
            ImageName { repository: "r.example:5000/c", version_key: "tag", version: "latest" }
        );
        assert_eq!(
            split_image("c@sha256:1"),
            ImageName { repository: "c", version_key: "digest", version: "sha256:1" }
        );
    }
}
