//! Resolves names, ids and UID prefixes to agents, nodes and tokens.

use ampora_api_types::agents::{Agent, AgentListQuery, FullAgentList, LIST_AGENTS};
use ampora_api_types::cluster::SHOW_CLUSTER;
use ampora_api_types::endpoint::Call;
use uuid::Uuid;

use super::CommandContext;
use super::cells::{cell, joined};
use super::error::ClientError;
use super::regions::scope::missing_regions_lines;

/// Minimum length of a UID prefix. A shorter one would match too many agents.
const UID_CHARS_MIN: usize = 4;

/// Maximum number of search results that are scanned for a UID prefix.
const SEARCH_RESULTS_MAX: u32 = 10_000;

/// Maximum number of agents with the same name among which the connected one is sought.
const NAMESAKES_MAX: u32 = 100;

/// Maximum number of candidates listed for an ambiguous name.
const CANDIDATES_LISTED_MAX: usize = 10;

/// An agent given on the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum AgentName {
    /// A full UID.
    Uid(Uuid),
    /// A name or a UID prefix.
    Text(String),
}

/// Parses an `AGENT` argument.
pub(super) fn parse_agent_name(text: &str) -> Result<AgentName, String> {
    match Uuid::parse_str(text) {
        Ok(uid) => Ok(AgentName::Uid(uid)),
        Err(_) if text.is_empty() => Err("expected a uid, a uid prefix or a name".to_owned()),
        Err(_) => Ok(AgentName::Text(text.to_owned())),
    }
}

impl AgentName {
    /// Resolves the agent's UID. A name or prefix must match exactly one agent.
    pub(super) async fn uid(&self, context: &CommandContext) -> Result<String, ClientError> {
        self.resolve(context, false).await
    }

    /// Like [`Self::uid`], but a connected agent wins over absent ones of its name, such as the earlier installations of
    /// its host. A command that revokes or forgets an agent must not use this, because it may mean one of those.
    pub(super) async fn uid_of_connected(&self, context: &CommandContext) -> Result<String, ClientError> {
        self.resolve(context, true).await
    }

    async fn resolve(&self, context: &CommandContext, prefers_connected: bool) -> Result<String, ClientError> {
        let text = match self {
            Self::Uid(uid) => return Ok(uid.to_string()),
            Self::Text(text) => text,
        };
        let by_name = list_agents(&AgentListQuery { selector: Some(name_selector(text)), ..AgentListQuery::default() });
        let limit = Some(NAMESAKES_MAX);
        let FullAgentList { items: mut agents, incomplete } = context.client.list(by_name, limit).await?.body;
        let is_connected = |agent: &Agent| agent.owner_node.is_some();
        if prefers_connected && agents.len() < NAMESAKES_MAX as usize && agents.iter().any(is_connected) {
            agents.retain(is_connected);
        }
        if agents.is_empty() && is_uid_prefix(text) {
            let prefix = text.to_ascii_lowercase();
            let search = list_agents(&AgentListQuery { text: Some(prefix.clone()), ..AgentListQuery::default() });
            agents = context.client.list(search, Some(SEARCH_RESULTS_MAX)).await?.body.items;
            agents.retain(|agent| agent.instance_uid.to_string().starts_with(&prefix));
        }
        let missing = missing_regions_lines(&incomplete.unwrap_or_default());
        // The agent may be in a region that did not respond, so do not claim that it does not exist.
        if agents.is_empty() && !missing.is_empty() {
            return Err(ClientError::UnresolvedName(missing.trim_end().to_owned()));
        }
        single_uid(text, &agents)
    }
}

/// Builds the call that lists agents in full. `query` must set neither `fields` nor `at`.
pub(super) fn list_agents(query: &AgentListQuery) -> Call<FullAgentList, AgentListQuery> {
    LIST_AGENTS.call().query(query).returning()
}

/// Returns the UID of the only match, or an error if there are none or several.
fn single_uid(text: &str, agents: &[Agent]) -> Result<String, ClientError> {
    match agents {
        [agent] => Ok(agent.instance_uid.to_string()),
        [] => Err(ClientError::UnresolvedName(format!(
            "no agent is named `{text}`, and no uid begins with it\n\
             hint: `ampora agents list -q {text}` lists the agents that have this text in their name or uid"
        ))),
        several => {
            let lines = several
                .iter()
                .take(CANDIDATES_LISTED_MAX)
                .map(|agent| format!("\n  {}  {}  {}", agent.instance_uid, cell(&agent.name), cell(&agent.state)));
            let ellipsis = if several.len() > CANDIDATES_LISTED_MAX { "\n  …" } else { "" };
            let lines: String = lines.collect();
            Err(ClientError::UnresolvedName(format!(
                "`{text}` names more than one agent:{lines}{ellipsis}\nhint: name one by its uid"
            )))
        }
    }
}

/// Builds a selector for the agents that report this name.
fn name_selector(name: &str) -> String {
    let quoted = name.replace('\\', "\\\\").replace('"', "\\\"");
    format!("name=\"{quoted}\"")
}

fn is_uid_prefix(text: &str) -> bool {
    text.len() >= UID_CHARS_MIN && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

pub(super) struct IdAndName {
    pub(super) id: String,
    pub(super) name: String,
}

/// Finds the item with the id `text`, falling back to a search by name. Fails if the name is ambiguous. `kind` is the
/// noun for an item in the error message, such as `node`.
pub(super) fn find_by_id_or_name<'a, T>(
    kind: &str,
    text: &str,
    candidates: &'a [T],
    id_and_name: impl Fn(&T) -> IdAndName,
) -> Result<Option<&'a T>, ClientError> {
    if let Some(item) = candidates.iter().find(|item| id_and_name(item).id == text) {
        return Ok(Some(item));
    }
    let matching: Vec<&T> = candidates.iter().filter(|item| id_and_name(item).name == text).collect();
    if let [] | [_] = matching[..] {
        return Ok(matching.first().copied());
    }
    let ids = joined(matching.iter().map(|item| id_and_name(item).id), ", ");
    Err(ClientError::UnresolvedName(format!("`{text}` names more than one {kind}: {ids}\nhint: name one by its id")))
}

/// Resolves a node's id or name to its id.
pub(super) async fn node_id(context: &CommandContext, text: &str) -> Result<u64, ClientError> {
    if let Ok(id) = text.parse() {
        return Ok(id);
    }
    let nodes = context.client.call(SHOW_CLUSTER.call()).await?.body.nodes;
    match find_by_id_or_name("node", text, &nodes, |node| IdAndName {
        id: node.id.to_string(),
        name: node.name.to_string(),
    })? {
        Some(node) => Ok(node.id),
        None => Err(ClientError::UnresolvedName(format!(
            "there is no node `{text}`\nhint: `ampora cluster status` lists them"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing;

    #[test]
    fn agent_argument_is_parsed_as_uid_or_text() {
        let uid = "01890a5d-ac96-774b-bcce-b302099a8057";
        assert_eq!(parse_agent_name(uid), Ok(AgentName::Uid(uid.parse().unwrap())));
        assert_eq!(parse_agent_name("vm"), Ok(AgentName::Text("vm".to_owned())));
        assert_eq!(parse_agent_name("").unwrap_err(), "expected a uid, a uid prefix or a name");
        assert!(is_uid_prefix("0189-") && !is_uid_prefix("018") && !is_uid_prefix("web1"));
        assert_eq!(name_selector(r#"a"\b"#), r#"name="a\"\\b""#);
    }

    #[test]
    fn ambiguous_and_unknown_names_get_hints() {
        let agent = |uid| testing::agent(uid, "vm");
        assert_eq!(single_uid("vm", &[agent(1)]).unwrap(), Uuid::from_u128(1).to_string());
        let error = single_uid("vm", &[agent(1), agent(2)]).unwrap_err();
        assert!(error.to_string().contains(&format!("\n  {}  vm  stale\n", Uuid::from_u128(2))), "{error}");
        let error = single_uid("vm", &[]).unwrap_err();
        assert!(error.to_string().contains("agents list -q vm"), "{error}");
    }

    #[test]
    fn id_takes_precedence_and_names_must_be_unique() {
        let candidates = [(1, "2"), (2, "b"), (3, "c"), (4, "c")];
        let id = |text: &str| {
            find_by_id_or_name("node", text, &candidates, |(id, name)| IdAndName { id: cell(id), name: cell(name) })
                .map(|item| item.map(|(id, _)| cell(id)))
                .map_err(|error| error.to_string())
        };
        assert_eq!(id("2"), Ok(Some("2".to_owned())));
        assert_eq!(id("b"), Ok(Some("2".to_owned())));
        assert!(id("c").unwrap_err().contains("more than one node: 3, 4"));
        assert_eq!(id("x"), Ok(None));
    }
}
