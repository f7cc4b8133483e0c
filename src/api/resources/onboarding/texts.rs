//! The instructions for each kind of agent, with placeholders in double braces.

use ampora_rest::onboarding::AgentKind;

use crate::resources::enrollment_tokens::OPERATOR_TTL_SECONDS_MAX;

const SUPERVISOR_CONFIG: &str = include_str!("supervisor.yaml");

const START_COMMANDS: &str = "\
sudo install -d -m 700 -o \"$(id -un)\" /var/lib/otelcol/supervisor
opampsupervisor --config supervisor.yaml";

/// Without `instance_uid`, the extension is a new agent after each restart, and an expired token admits no new agents.
/// The UID is not part of the text, because one text serves many hosts. The extension refuses a line break after it.
const CREATE_UID_COMMANDS: &str = "\
file=/etc/otelcol-contrib/instance-uid
test -s $file || tr -d '\\n' </proc/sys/kernel/random/uuid | sudo install -m 644 /dev/stdin $file";

const ADOPT_COMMANDS: &str = "\
ampora agents adopt AGENT edge
ampora groups put edge --selector host.name=AGENT --config edge --telemetry on";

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
attributes   {{labels}}
instance UID generated once for each instance, and stored";

/// Returns how long the enrollment token should admit new agents, or `None` for ever. Known agents are not affected.
pub(super) fn token_ttl_seconds(kind: AgentKind) -> Option<u64> {
    match kind {
        AgentKind::Supervisor | AgentKind::Extension | AgentKind::Client => Some(OPERATOR_TTL_SECONDS_MAX),
        // Kubernetes adds pods and replaces volumes at any time, and each of them is a new agent.
        AgentKind::Kubernetes => None,
    }
}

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
            "Any OpAMP client library can connect. The agent must send a description and keep its instance UID. \
             A library that cannot keep it, such as that for Python, needs a token from `ampora enrollment create`."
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
                "sudo systemctl disable --now otelcol-contrib",
            ),
            ("Start the supervisor", START_COMMANDS),
            ("To manage its existing configuration, adopt and assign it, then remove config_files", ADOPT_COMMANDS),
        ],
        AgentKind::Extension => &[
            ("On each host, give the collector an identity that it keeps", CREATE_UID_COMMANDS),
            ("Add to the configuration of the collector", include_str!("extension.yaml")),
            ("Restart the collector", "sudo systemctl restart otelcol-contrib"),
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
