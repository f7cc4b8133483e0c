//! The instructions for each kind of agent, with placeholders in double braces.

use ampora_api_types::onboarding::AgentKind;

const ENROLL_TITLE: &str = "Run on each host; add --take-over to keep the pipelines of a collector that runs there";

/// `echo` is built into the shell, so the token appears in no list of processes.
const ENROLL_WITH_TOKEN: &str = "echo {{token}} | sudo ampora enroll --url {{endpoint}} --token-file - --install";

const ENROLL_WITHOUT_TOKEN: &str = "sudo ampora enroll --url {{endpoint}}{{label_options}} --install";

/// Without `instance_uid`, the extension is a new agent after each restart, and an expired token admits no new agents.
/// The UID is not part of the text, because one text serves many hosts. The extension refuses a line break after it.
const CREATE_UID_COMMANDS: &str = "\
file=/etc/otelcol-contrib/instance-uid
test -s $file || tr -d '\\n' </proc/sys/kernel/random/uuid | sudo install -m 644 /dev/stdin $file";

const ADOPT_TITLE: &str =
    "After --take-over, adopt and assign that configuration, then remove config_files on the host";

const ADOPT_COMMANDS: &str = "\
# To keep each ${env:NAME}, first add to the collector's file: extensions: {opamp: {reports_raw_config: true}}
ampora agents adopt AGENT edge
ampora groups put edge --selector host.name=AGENT --config edge";

const CLIENT_SETTINGS: &str = "\
WebSocket    {{endpoint}}
or HTTP      {{http_endpoint}}
header       Authorization: Bearer {{token}}
attributes   {{labels}}
instance UID generated once for each instance, and stored";

/// Returns a short introduction to this kind of agent.
pub(super) fn about(kind: AgentKind) -> &'static str {
    match kind {
        AgentKind::Supervisor => {
            "The OpAMP supervisor runs a collector, so that Ampora can configure and restart it. \
             The host needs ampora, and both programs from github.com/open-telemetry/opentelemetry-collector-releases."
        }
        AgentKind::Extension => {
            "A collector with the OpAMP extension reports its state and its flow. Ampora cannot configure or restart it."
        }
        AgentKind::Kubernetes => {
            "Each pod runs a supervised collector, and enrolls with the token of its service account. \
             The DaemonSet needs Kubernetes 1.32 or later."
        }
        AgentKind::Client => {
            "Any OpAMP client library can connect. The agent must send a description and keep its instance UID. \
             A library that cannot keep it, such as that for Python, needs a token from `ampora admin enrollment create`."
        }
    }
}

/// Returns the title and text of each step.
pub(super) fn steps(kind: AgentKind, agents_enroll: bool) -> &'static [(&'static str, &'static str)] {
    match kind {
        AgentKind::Supervisor if agents_enroll => &[(ENROLL_TITLE, ENROLL_WITH_TOKEN), (ADOPT_TITLE, ADOPT_COMMANDS)],
        AgentKind::Supervisor => &[(ENROLL_TITLE, ENROLL_WITHOUT_TOKEN), (ADOPT_TITLE, ADOPT_COMMANDS)],
        AgentKind::Extension => &[
            ("On each host, give the collector an identity that it keeps", CREATE_UID_COMMANDS),
            ("Add to the configuration of the collector", include_str!("extension.yaml")),
            ("Restart the collector", "sudo systemctl restart otelcol-contrib"),
        ],
        // Its steps depend on more than placeholders.
        AgentKind::Kubernetes => &[],
        AgentKind::Client => &[("Give the client these settings", CLIENT_SETTINGS)],
    }
}
