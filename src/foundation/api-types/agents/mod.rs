//! `/agents`: the agents of the fleet, and what they have reported.

mod agent;
mod credential;
mod desired;
mod history;
mod list;
mod reports;
mod states;

pub use self::agent::*;
pub use self::credential::*;
pub use self::desired::*;
pub use self::history::*;
pub use self::list::*;
pub use self::reports::*;
pub use self::states::*;

endpoints! {
    /// List, filter and sort the agents of the whole cluster
    LIST_AGENTS = GET "/api/v1/agents" query(AgentListQuery) -> AgentPage;
    /// Count agents by the values of keys
    COUNT_AGENTS = GET "/api/v1/agents/counts" query(CountsQuery) -> CountsByKey;
    /// Complete a filter
    SUGGEST_FILTERS = GET "/api/v1/agents/suggestions" query(SuggestionsQuery) -> SuggestionList;
    /// Get an agent
    SHOW_AGENT = GET "/api/v1/agents/{uid}" -> Agent;
    /// Forget an agent
    FORGET_AGENT = DELETE "/api/v1/agents/{uid}";
    /// Revoke an agent
    REVOKE_AGENT = POST "/api/v1/agents/{uid}/revoke" -> AgentCredential;
    /// Remove the credential of an agent, so that its uid can enroll again
    RESET_CREDENTIAL = DELETE "/api/v1/agents/{uid}/credential";
    /// Get the effective configuration of an agent
    SHOW_EFFECTIVE_CONFIG = GET "/api/v1/agents/{uid}/effective-config" query(BodyQuery) -> EffectiveConfig;
    /// Get the configuration that an agent should run, with the origin of each line
    SHOW_DESIRED_CONFIG = GET "/api/v1/agents/{uid}/desired-config" -> DesiredConfig;
    /// Get the health of an agent and its components
    SHOW_AGENT_HEALTH = GET "/api/v1/agents/{uid}/health" query(BodyQuery) -> HealthTree;
    /// Get the available components of an agent
    SHOW_COMPONENTS = GET "/api/v1/agents/{uid}/components" query(BodyQuery) -> Components;
    /// List the history of an agent, newest first
    LIST_AGENT_HISTORY = GET "/api/v1/agents/{uid}/history" query(HistoryQuery) -> HistoryList;
    /// Draft a configuration from what an agent runs
    SHOW_ADOPTION = GET "/api/v1/agents/{uid}/adoption" -> Adoption;
    /// Replace the server labels of an agent
    PUT_LABELS = PUT "/api/v1/agents/{uid}/labels" query(LabelsQuery) body(ServerLabels) -> Agent;
    /// Remove the server labels of an agent
    DELETE_LABELS = DELETE "/api/v1/agents/{uid}/labels" query(LabelsQuery) -> Agent;
}
