//! The instructions for each kind of agent, with placeholders in double braces.

use ampora_rest::onboarding::AgentKind;

const SUPERVISOR_CONFIG: &str = include_str!("supervisor.yaml");

const ADOPT_COMMANDS: &str = "\
ampora agents adopt AGENT edge
ampora groups put edge --selector host.name=AGENT --config edge";

const DOCKERFILE: &str = "\
FROM otel/opentelemetry-collector-contrib AS collector
FROM otel/opentelemetry-collector-opampsupervisor
COPY --from=collector /otelcol-contrib /usr/bin/otelcol-contrib";

const DEPLOY_COMMANDS: &str = "\
docker build --push -t YOUR_REGISTRY/collector .
kubectl create secret generic supervisor --from-file supervisor.yaml
kubectl apply -f collector.yaml";

const CLIENT_SETTINGS: &str = "\
WebSocket    {{endpoint}}
or HTTP      {{http_endpoint}}
header       Authorization: Bearer {{token}}
attributes   {{labels}}";

/// Returns a short introduction to this kind of agent.
pub(super) fn about(kind: AgentKind) -> &'static str {
    match kind {
        AgentKind::Supervisor => {
            "The OpAMP supervisor runs a collector, so that Ampora can configure and restart it. \
             Get it from github.com/open-telemetry/opentelemetry-collector-releases."
        }
        AgentKind::Extension => {
            "A collector with the OpAMP extension reports its state. Ampora cannot configure or restart it."
        }
        AgentKind::Kubernetes => "Each pod runs a supervisor with its collector, and keeps its identity on a volume.",
        AgentKind::Client => {
            "Any OpAMP client library can connect. The agent must send a description and keep its instance UID."
        }
    }
}

/// Returns the title and text of each step.
pub(super) fn steps(kind: AgentKind) -> &'static [(&'static str, &'static str)] {
    match kind {
        AgentKind::Supervisor => &[
            ("Save as supervisor.yaml, with the path of your collector", SUPERVISOR_CONFIG),
            (
                "If a collector already runs here, uncomment config_files and stop that collector",
                "systemctl disable --now otelcol-contrib",
            ),
            ("Start the supervisor", "opampsupervisor --config supervisor.yaml"),
            ("To manage its existing configuration, adopt and assign it, then remove config_files", ADOPT_COMMANDS),
        ],
        AgentKind::Extension => &[
            ("Add to the configuration of the collector", include_str!("extension.yaml")),
            ("Restart the collector", "systemctl restart otelcol-contrib"),
        ],
        AgentKind::Kubernetes => &[
            ("Save as Dockerfile", DOCKERFILE),
            ("Save as supervisor.yaml", SUPERVISOR_CONFIG),
            ("Save as collector.yaml", include_str!("kubernetes.yaml")),
            ("Build and deploy", DEPLOY_COMMANDS),
        ],
        AgentKind::Client => &[("Give the client these settings", CLIENT_SETTINGS)],
    }
}
