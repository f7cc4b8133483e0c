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
    /// Whether the steps need an enrollment token. If so, `{{token}}` marks its place in them.
    pub needs_token: bool,
    /// A reason why the agent might not reach the endpoint.
    pub note: Option<String>,
    pub steps: Vec<OnboardingStep>,
    /// The `exchange_only` of a suitable enrollment token.
    pub token_exchange_only: bool,
    /// Its `ttl_seconds`.
    pub token_ttl_seconds: u64,
}

/// A file to save or a command to run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct OnboardingStep {
    pub text: String,
    pub title: String,
}
