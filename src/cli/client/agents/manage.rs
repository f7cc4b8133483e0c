//! `ampora agents label` and `ampora agents forget`.

use clap::Args;
use http::Method;
use serde_json::{Map, Value, json};

use crate::client::legacy::Body;
use crate::client::legacy::Call;
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::Renderers;
use crate::client::text::{cell, escape, number};
use crate::client::{ClientError, CommandContext};
use crate::{CliError, args::Format};

/// Arguments of `agents label`.
#[derive(Debug, Args)]
pub struct LabelArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    /// `KEY=VALUE` sets a label, `KEY-` removes it; others stay
    #[arg(required = true, value_name = "KEY=VALUE|KEY-", value_parser = parse_change)]
    changes: Vec<LabelChange>,
    /// Only show whether the agent would get a different configuration
    #[arg(long)]
    dry_run: bool,
    /// Fail if the configuration of more than this many agents (0 or 1) would change
    #[arg(long, value_name = "N")]
    max_affected: Option<u32>,
}

/// Arguments of `agents forget`.
#[derive(Debug, Args)]
pub struct ForgetArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
}

/// A change to one label.
#[derive(Debug, Clone, PartialEq, Eq)]
enum LabelChange {
    Set(String, String),
    Remove(String),
}

/// Parses `KEY=VALUE` or `KEY-`. The node validates keys and values.
fn parse_change(text: &str) -> Result<LabelChange, String> {
    if let Some((key, value)) = text.split_once('=').filter(|(key, _)| !key.is_empty()) {
        return Ok(LabelChange::Set(key.to_owned(), value.to_owned()));
    }
    match text.strip_suffix('-').filter(|key| !key.is_empty() && !key.contains('=')) {
        Some(key) => Ok(LabelChange::Remove(key.to_owned())),
        None => Err("expected KEY=VALUE, or KEY- to remove a label".to_owned()),
    }
}

const LABEL_RESULT: Renderers<serde_json::Value> =
    Renderers { text: |agent, _| label_result_text(agent), names: |agent| vec![cell(agent, "/instance_uid")] };

const FORGOTTEN: Renderers<serde_json::Value> = Renderers {
    text: |response, _| format!("{} forgotten\n", cell(response, "/instance_uid")),
    names: |response| vec![cell(response, "/instance_uid")],
};

/// Changes labels. Reads the current ones first, because the REST call replaces all of them.
pub(super) async fn label(context: &CommandContext, args: LabelArgs) -> Result<(), CliError> {
    let uid = args.agent.uid(context).await?;
    let agent = context.client.get(Call::get(&["agents", &uid])).await?;
    let labels = apply_changes(&agent, args.changes)?;
    let call = Call::new(Method::PUT, &["agents", &uid, "labels"])
        .with("dry_run", args.dry_run.then_some(true))
        .with("max_affected", args.max_affected)
        .body(Body::Json(Value::Object(labels)));
    let response = context.client.old_call(call).await?;
    context.old_show(&response.body, LABEL_RESULT)
}

/// Returns the agent's server labels with the changes applied. Fails if a change would alter a label that comes from
/// the enrollment token.
fn apply_changes(agent: &Value, changes: Vec<LabelChange>) -> Result<Map<String, Value>, ClientError> {
    let current = agent.get("server_labels").and_then(Value::as_object);
    let mut labels = current.cloned().unwrap_or_default();
    for change in changes {
        let (key, new_value) = match &change {
            LabelChange::Set(key, value) => (key, Some(value.as_str())),
            LabelChange::Remove(key) => (key, None),
        };
        let token_value = token_label(agent, key);
        if token_value.is_some() && token_value != new_value {
            return Err(ClientError::Usage(format!(
                "the label {} comes from the enrollment token of the agent and cannot be changed\n\
                 hint: give the agent another token, and revoke this one",
                escape(key)
            )));
        }
        match change {
            LabelChange::Set(key, value) => drop(labels.insert(key, Value::String(value))),
            LabelChange::Remove(key) => drop(labels.remove(&key)),
        }
    }
    Ok(labels)
}

/// Returns the value of a label that comes from the agent's enrollment token.
fn token_label<'a>(agent: &'a Value, key: &str) -> Option<&'a str> {
    agent.get("token_labels")?.get(key)?.as_str()
}

/// Formats a server label, marking those that come from the enrollment token.
pub(super) fn server_label_text(agent: &Value, key: &str, value: &Value) -> String {
    let source_note = token_label(agent, key).map_or("", |_| " (from its token)");
    let value = escape(value.as_str().unwrap_or_default());
    format!("{}={value}{source_note}", escape(key))
}

fn label_result_text(agent: &Value) -> String {
    let server_labels = agent.get("server_labels").and_then(Value::as_object);
    let labels = server_labels.into_iter().flatten();
    let labels = labels.map(|(key, value)| server_label_text(agent, key, value));
    let labels: Vec<String> = labels.collect();
    let labels = match labels.as_slice() {
        [] => "no labels".to_owned(),
        labels => labels.join(", "),
    };
    let uid = cell(agent, "/instance_uid");
    if agent.get("dry_run") == Some(&Value::Bool(true)) {
        let effect = match number(agent, "/would_change/count") {
            0 => "would keep its configuration",
            _ => "would be offered another configuration",
        };
        return format!("{uid} {effect}, with {labels}\nnothing was changed\n");
    }
    format!("{uid} has {labels}, group {}\n", cell(agent, "/group"))
}

/// Forgets an agent.
pub(super) async fn forget(context: &CommandContext, args: ForgetArgs) -> Result<(), CliError> {
    let uid = args.agent.uid(context).await?;
    let call = Call::new(Method::DELETE, &["agents", &uid]);
    context.client.old_call(call).await?;
    // The response has no body, so there is nothing to print as JSON or YAML.
    if matches!(context.output.format, Format::Json | Format::Yaml) {
        return Ok(());
    }
    context.old_show(&json!({"instance_uid": uid}), FORGOTTEN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_changes_are_parsed() {
        let set = |key: &str, value: &str| Ok(LabelChange::Set(key.to_owned(), value.to_owned()));
        assert_eq!(parse_change("team=core"), set("team", "core"));
        assert_eq!(parse_change("team="), set("team", ""));
        assert_eq!(parse_change("a=b=c-"), set("a", "b=c-"));
        assert_eq!(parse_change("a-="), set("a-", ""));
        assert_eq!(parse_change("zone-"), Ok(LabelChange::Remove("zone".to_owned())));
        for invalid in ["", "-", "=", "=v", "team", "=v-"] {
            assert!(parse_change(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn other_labels_are_kept() {
        let agent = json!({"server_labels": {"a": "1", "b": "2", "c": "3"}});
        let changes = vec![
            LabelChange::Set("a".to_owned(), "9".to_owned()),
            LabelChange::Remove("b".to_owned()),
            LabelChange::Remove("x".to_owned()),
        ];
        assert_eq!(apply_changes(&agent, changes).map(Value::Object).unwrap(), json!({"a": "9", "c": "3"}));
    }

    #[test]
    fn labels_from_the_enrollment_token_cannot_be_changed() {
        let agent = json!({"server_labels": {"a": "1", "b": "2"}, "token_labels": {"a": "1"}});
        let set = |value: &str| LabelChange::Set("a".to_owned(), value.to_owned());
        assert!(apply_changes(&agent, vec![set("1"), LabelChange::Remove("b".to_owned())]).is_ok());
        for change in [set("2"), LabelChange::Remove("a".to_owned())] {
            let refused = apply_changes(&agent, vec![change]).unwrap_err().to_string();
            assert!(refused.contains("label a comes from"), "{refused}");
        }
    }

    #[test]
    fn output_shows_labels_and_dry_run_effect() {
        let mut agent = json!({"instance_uid": "u", "group": "g", "server_labels": {"a": "1", "b": ""}});
        assert_eq!(label_result_text(&agent), "u has a=1, b=, group g\n");
        agent["token_labels"] = json!({"a": "1"});
        assert_eq!(label_result_text(&agent), "u has a=1 (from its token), b=, group g\n");
        agent["dry_run"] = json!(true);
        agent["would_change"] = json!({"count": 1});
        assert!(label_result_text(&agent).starts_with("u would be offered another"));
        agent["server_labels"] = json!({});
        assert!(label_result_text(&agent).contains("no labels"));
    }
}
