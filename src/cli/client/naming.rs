//! Resolves names, ids and UID prefixes to agents, nodes and tokens.

use ampora_rest::cluster::SHOW_CLUSTER;
use serde_json::Value;
use uuid::Uuid;

use super::CommandContext;
use super::error::ClientError;
use super::legacy::Call;
use super::regions::scope::missing_regions_text;
use super::text::{cell, items};

/// Minimum length of a UID prefix. A shorter one would match too many agents.
const UID_CHARS_MIN: usize = 4;

/// Maximum number of search results that are scanned for a UID prefix.
const SEARCH_RESULTS_MAX: u32 = 10_000;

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
        let text = match self {
            Self::Uid(uid) => return Ok(uid.to_string()),
            Self::Text(text) => text,
        };
        let by_name = Call::get(&["agents"]).with("selector", Some(name_selector(text)));
        let limit = u32::try_from(CANDIDATES_LISTED_MAX + 1).ok();
        let matching = context.client.old_pages(by_name, "items", limit).await?;
        let mut agents: Vec<Value> = items(&matching, "items").to_vec();
        if agents.is_empty() && is_uid_prefix(text) {
            let prefix = text.to_ascii_lowercase();
            let search = Call::get(&["agents"]).with("q", Some(&prefix));
            let candidates = context.client.old_pages(search, "items", Some(SEARCH_RESULTS_MAX)).await?;
            let candidates = items(&candidates, "items").iter();
            agents = candidates.filter(|agent| cell(agent, "/instance_uid").starts_with(&prefix)).cloned().collect();
        }
        let missing = missing_regions_text(&matching);
        // The agent may be in a region that did not respond, so do not claim that it does not exist.
        if agents.is_empty() && !missing.is_empty() {
            return Err(ClientError::UnresolvedName(missing.trim_end().to_owned()));
        }
        single_uid(text, &agents)
    }
}

/// Returns the UID of the only match, or an error if there are none or several.
fn single_uid(text: &str, agents: &[Value]) -> Result<String, ClientError> {
    match agents {
        [agent] => Ok(cell(agent, "/instance_uid")),
        [] => Err(ClientError::UnresolvedName(format!(
            "no agent is named `{text}`, and no uid begins with it\n\
             hint: `ampora agents list -q {text}` lists the agents that have this text in their name or uid"
        ))),
        several => {
            let lines = several.iter().take(CANDIDATES_LISTED_MAX).map(|agent| {
                let [uid, name, state] = ["/instance_uid", "/name", "/state"].map(|field| cell(agent, field));
                format!("\n  {uid}  {name}  {state}")
            });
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

/// Finds the item with the id `text`, falling back to a search by name. Fails if the name is ambiguous. `kind` is the
/// noun for an item in the error message, such as `node`.
pub(super) fn find_by_id_or_name<'a, T>(
    kind: &str,
    text: &str,
    candidates: &'a [T],
    id_and_name: impl Fn(&T) -> [String; 2],
) -> Result<Option<&'a T>, ClientError> {
    if let Some(item) = candidates.iter().find(|item| id_and_name(item)[0] == text) {
        return Ok(Some(item));
    }
    let matching: Vec<&T> = candidates.iter().filter(|item| id_and_name(item)[1] == text).collect();
    if let [] | [_] = matching[..] {
        return Ok(matching.first().copied());
    }
    let ids = super::cells::joined(matching.iter().map(|item| id_and_name(item)[0].clone()), ", ");
    Err(ClientError::UnresolvedName(format!("`{text}` names more than one {kind}: {ids}\nhint: name one by its id")))
}

/// Resolves a node's id or name to its id.
pub(super) async fn node_id(context: &CommandContext, text: &str) -> Result<u64, ClientError> {
    if let Ok(id) = text.parse() {
        return Ok(id);
    }
    let nodes = context.client.call(SHOW_CLUSTER.call()).await?.body.nodes;
    match find_by_id_or_name("node", text, &nodes, |node| [node.id.to_string(), node.name.to_string()])? {
        Some(node) => Ok(node.id),
        None => Err(ClientError::UnresolvedName(format!(
            "there is no node `{text}`\nhint: `ampora cluster status` lists them"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn agent_argument_is_parsed_as_uid_or_text() {
        let uid = "01890a5d-ac96-774b-bcce-b302099a8057";
        assert_eq!(parse_agent_name(uid), Ok(AgentName::Uid(uid.parse().unwrap())));
        assert_eq!(parse_agent_name("vm"), Ok(AgentName::Text("vm".to_owned())));
        assert!(parse_agent_name("").is_err());
        assert!(is_uid_prefix("0189-") && !is_uid_prefix("018") && !is_uid_prefix("web1"));
        assert_eq!(name_selector(r#"a"\b"#), r#"name="a\"\\b""#);
    }

    #[test]
    fn ambiguous_and_unknown_names_get_hints() {
        let agent = |uid: &str| json!({"instance_uid": uid, "name": "vm", "state": "stale"});
        assert_eq!(single_uid("vm", &[agent("u1")]).unwrap(), "u1");
        let error = single_uid("vm", &[agent("u1"), agent("u2")]).unwrap_err();
        assert!(error.to_string().contains("\n  u2  vm  stale\n"), "{error}");
        let error = single_uid("vm", &[]).unwrap_err();
        assert!(error.to_string().contains("agents list -q vm"), "{error}");
    }

    #[test]
    fn id_takes_precedence_and_names_must_be_unique() {
        let candidates = [
            json!({"id": 1, "name": "2"}),
            json!({"id": 2, "name": "b"}),
            json!({"id": 3, "name": "c"}),
            json!({"id": 4, "name": "c"}),
        ];
        let id = |text: &str| {
            find_by_id_or_name("node", text, &candidates, |node| [cell(node, "/id"), cell(node, "/name")])
                .map(|item| item.map(|item| cell(item, "/id")))
                .map_err(|error| error.to_string())
        };
        assert_eq!(id("2"), Ok(Some("2".to_owned())));
        assert_eq!(id("b"), Ok(Some("2".to_owned())));
        assert!(id("c").unwrap_err().contains("more than one node: 3, 4"));
        assert_eq!(id("x"), Ok(None));
    }
}
