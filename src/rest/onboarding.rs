//! `/onboarding`: the files and commands that connect an agent.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// Instructions for connecting an agent
    SHOW_ONBOARDING = GET "/api/v1/onboarding/{kind}" query(OnboardingQuery) -> Onboarding;
}

closed_enum! {
    /// A kind of agent.
    AgentKind {
        Supervisor = "supervisor",
        Extension = "extension",
        Kubernetes = "kubernetes",
        Client = "client",
    }
}

/// The query of `GET /onboarding/{kind}`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct OnboardingQuery {
    /// Labels that the agent should report, as a JSON object of strings.
    #[param(example = "{\"env\": \"prod\"}")]
    pub labels: Option<String>,
}

/// Instructions for connecting an agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Onboarding {
    pub about: String,
    /// The time on this node. An agent with a later `first_seen` first connected after this request.
    pub at: String,
    /// The WebSocket URL for agents.
    pub endpoint: String,
    /// Whether agents need an enrollment token. If so, `{{token}}` marks its place in the steps.
    pub needs_token: bool,
    /// A reason why the agent might not reach the endpoint.
    pub note: Option<String>,
    pub steps: Vec<OnboardingStep>,
    /// The `ttl_seconds` of a suitable enrollment token. It is null if new agents of this kind can appear at any time,
    /// so that the token must not expire. Only an administrator can create such a token.
    pub token_ttl_seconds: Option<u64>,
}

/// A file to save or a command to run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct OnboardingStep {
    pub text: String,
    pub title: String,
}
