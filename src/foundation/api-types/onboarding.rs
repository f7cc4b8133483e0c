//! `/onboarding`: the files and commands that connect an agent.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::enrollment_rules::NewEnrollmentRule;

endpoints! {
    /// Instructions for connecting an agent
    SHOW_ONBOARDING = GET "/api/v1/onboarding/{kind}" query(OnboardingQuery) -> Onboarding;
}

closed_enum! {
    /// A kind of agent.
    AgentKind {
        /// A collector that a supervisor runs, so that Ampora can configure and restart it.
        Supervisor = "supervisor",
        /// A collector with the OpAMP extension, which only reports.
        Extension = "extension",
        /// Supervised collectors in pods.
        Kubernetes = "kubernetes",
        /// Another program that uses an OpAMP client library.
        Client = "client",
    }
}

closed_enum! {
    /// The place of a collector in a Kubernetes cluster.
    CollectorRole {
        /// A DaemonSet, with one agent for each node.
        Node = "node",
        /// A Deployment behind a Service, with one agent for each pod.
        Gateway = "gateway",
    }
}

/// The query of `GET /onboarding/{kind}`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct OnboardingQuery {
    /// Labels that the agent should report, as a JSON object of strings.
    #[param(example = "{\"env\": \"prod\"}")]
    pub labels: Option<String>,
    /// For Kubernetes: the recipe; by default `node`.
    #[param(inline)]
    pub role: Option<CollectorRole>,
    /// For Kubernetes: whether to return values for the chart `opentelemetry-collector` instead of manifests.
    pub helm_values: Option<bool>,
    /// For Kubernetes: a name that tells the cluster from others; by default `local`.
    pub cluster: Option<String>,
    /// For Kubernetes: the issuer of the cluster's tokens; by default that of the cluster in which the node runs.
    pub issuer: Option<String>,
}

/// Instructions for connecting an agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Onboarding {
    pub about: String,
    /// The time on this node. An agent with a later `first_seen` first connected after this request.
    pub at: String,
    /// The WebSocket URL for agents.
    pub endpoint: String,
    /// Whether an enrollment rule has to be stored first.
    pub needs_rule: bool,
    /// Whether the steps need an enrollment token. If so, `{{token}}` marks its place in them.
    pub needs_token: bool,
    /// A reason why the agent might not reach the endpoint.
    pub note: Option<String>,
    /// The enrollment rule to store if `needs_rule` is true; null if the issuer is unknown.
    pub rule: Option<OnboardingRule>,
    /// For Kubernetes, the first step is the file for `kubectl` or Helm.
    pub steps: Vec<OnboardingStep>,
    /// The `exchange_only` of a suitable enrollment token.
    pub token_exchange_only: bool,
    /// The `ttl_seconds` of a suitable enrollment token.
    pub token_ttl_seconds: u64,
}

/// An enrollment rule for the pods of a recipe.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct OnboardingRule {
    /// The body for `PUT /enrollment-rules/{name}`.
    pub body: NewEnrollmentRule,
    /// The command with which an administrator stores it.
    pub command: String,
    pub name: String,
}

/// A file to save or a command to run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct OnboardingStep {
    pub text: String,
    pub title: String,
}
