//! `ampora agents label` and `ampora agents forget`.

use std::collections::BTreeMap;

use ampora_api_types::agents::{
    Agent, AgentListQuery, AgentRowList, AgentState, FORGET_AGENT, LIST_AGENTS, LabelsQuery, PUT_LABELS, SHOW_AGENT,
    ServerLabels,
};
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::problem::Code;
use ampora_text::counted;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use futures_util::{StreamExt, stream};

use crate::client::cells::{cell, name_or_uid, optional};
use crate::client::change::EffectArgs;
use crate::client::effect::{self, DRY_RUN_NOTICE, Run};
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::{Renderers, print_note, warn_of_no_effect};
use crate::client::text::{agents_text, escape};
use crate::client::{ClientError, CommandContext, bulk};
use crate::{CliError, args::Format, print};

/// The number of agents that are forgotten at a time.
const CONCURRENT_CALLS: usize = 8;

/// Arguments of `agents label`.
#[derive(Debug, Args)]
pub struct LabelArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    /// `KEY=VALUE` sets a label, `KEY-` removes it; others stay
    #[arg(required = true, value_name = "KEY=VALUE|KEY-", value_parser = parse_change)]
    changes: Vec<LabelChange>,
    #[command(flatten)]
    effect: EffectArgs,
}

/// Arguments of `agents forget`.
#[derive(Debug, Args)]
pub struct ForgetArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name, required_unless_present = "filter")]
    agent: Option<AgentName>,
    /// All disconnected agents that match a filter, such as `state=left`
    #[arg(long, conflicts_with = "agent", value_parser = NonEmptyStringValueParser::new())]
    filter: Option<String>,
    /// Do not ask for confirmation
    #[arg(short, long, conflicts_with = "agent")]
    yes: bool,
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

const LABEL_RESULT: Renderers<Agent> =
    Renderers { text: |agent, _| label_result_text(agent), names: |agent| vec![cell(agent.instance_uid)] };

/// Changes labels. Reads the current ones first, because the REST call replaces all of them.
pub(super) async fn label(context: &CommandContext, args: LabelArgs) -> Result<(), CliError> {
    let uid = args.agent.uid_of_connected(context).await?;
    let agent = context.client.call(SHOW_AGENT.at([&uid])).await?.body;
    let labels = apply_changes(&agent, args.changes)?;
    let ChangeQuery { dry_run, max_affected, comment, skip_approval, .. } = args.effect.query();
    let query = LabelsQuery { dry_run, max_affected, comment, skip_approval };
    context.show(&context.client.call(PUT_LABELS.at([&uid]).query(&query).body(&labels)).await?, LABEL_RESULT)
}

/// Returns the agent's server labels with the changes applied. Fails if a change would alter a label that comes from
/// the enrollment token.
fn apply_changes(agent: &Agent, changes: Vec<LabelChange>) -> Result<ServerLabels, ClientError> {
    let mut labels: ServerLabels =
        agent.server_labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    for change in changes {
        let (key, new_value) = match &change {
            LabelChange::Set(key, value) => (key, Some(value.as_str())),
            LabelChange::Remove(key) => (key, None),
        };
        let token_value = agent.token_labels.get(key.as_str()).map(|value| &**value);
        if token_value.is_some() && token_value != new_value {
            return Err(ClientError::Usage(format!(
                "the label {} comes from the enrollment token of the agent and cannot be changed\n\
                 hint: give the agent another token, and revoke this one",
                escape(key)
            )));
        }
        match change {
            LabelChange::Set(key, value) => drop(labels.insert(key, value)),
            LabelChange::Remove(key) if labels.remove(&key).is_none() => {
                warn_of_no_effect(&format!("{key}-"), "no operator has set that label");
            }
            LabelChange::Remove(_) => {}
        }
    }
    Ok(labels)
}

/// Formats the server labels, marking those that come from the enrollment token.
pub(super) fn server_labels(agent: &Agent) -> Vec<String> {
    let labels = agent.server_labels.iter().map(|(key, value)| {
        let source_note = if agent.token_labels.contains_key(key) { " (from its token)" } else { "" };
        format!("{}={}{source_note}", escape(key), escape(value))
    });
    labels.collect()
}

fn label_result_text(agent: &Agent) -> String {
    let labels = match server_labels(agent).as_slice() {
        [] => "no labels".to_owned(),
        labels => labels.join(", "),
    };
    let name = name_or_uid(Some(&agent.name), agent.instance_uid);
    if agent.dry_run == Some(true) {
        let effect = effect::optional_text(agent.effect.as_ref(), Run::Dry);
        return format!("{name} would have {labels}\n{effect}{DRY_RUN_NOTICE}");
    }
    let effect = effect::optional_text(agent.effect.as_ref(), Run::Real);
    format!("{name} has {labels}, group {}\n{effect}", optional(agent.group.as_ref()))
}

/// Forgets an agent, or the disconnected ones that match a filter.
pub(super) async fn forget(context: &CommandContext, args: ForgetArgs) -> Result<(), CliError> {
    let (forgotten, text) = if let Some(agent) = &args.agent {
        let uid = agent.uid(context).await?;
        context.client.call(FORGET_AGENT.at([&uid])).await?;
        (vec![uid.clone()], uid)
    } else {
        let uids = forget_matching(context, args).await?;
        let text = counted(uids.len(), "agent", "agents");
        (uids, text)
    };
    match context.output.format {
        Format::Table | Format::Wide => print(&format!("{text} forgotten\n")),
        Format::Name => forgotten.iter().try_for_each(|uid| print(&format!("{uid}\n"))),
        // The response has no body.
        Format::Json | Format::Yaml | Format::Csv => Ok(()),
    }
}

/// Forgets the disconnected agents that match the filter, and returns their uids.
async fn forget_matching(context: &CommandContext, args: ForgetArgs) -> Result<Vec<String>, ClientError> {
    let state = Some(AgentState::Disconnected.to_string());
    let fields = Some("row".to_owned());
    let call = LIST_AGENTS.call().query(&AgentListQuery { filter: args.filter, state, fields, ..Default::default() });
    let rows = context.client.list::<AgentRowList, _>(call.returning(), None).await?.body.items;
    if !args.yes {
        bulk::confirm(context, rows.len() as u64, "would be forgotten", "--yes")?;
    }
    let forget = async |uid: String| context.client.call(FORGET_AGENT.at([&uid])).await.map(|_| uid);
    let mut calls = stream::iter(rows).map(|row| forget(row.instance_uid.to_string())).buffered(CONCURRENT_CALLS);
    let mut forgotten = Vec::new();
    let mut skipped = BTreeMap::<String, usize>::new();
    while let Some(result) = calls.next().await {
        match result {
            Ok(uid) => forgotten.push(uid),
            Err(ClientError::Refused(refusal)) if refusal.problem.is(Code::RolloutOpen) => {
                *skipped.entry(cell(&refusal.problem.detail)).or_default() += 1;
            }
            // The agent has returned since, or is gone already.
            Err(error) if error.is_refused_with(Code::AgentConnected) || error.is_refused_with(Code::AgentNotFound) => {
            }
            Err(error) => return Err(error),
        }
    }
    for (reason, count) in skipped {
        print_note(&format!("{} skipped: {reason}", agents_text(count)));
    }
    Ok(forgotten)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ampora_api_types::changes::Effect;

    use super::*;
    use crate::client::testing::agent;

    fn labels(pairs: &[(&str, &str)]) -> BTreeMap<Arc<str>, Arc<str>> {
        pairs.iter().map(|&(key, value)| (key.into(), value.into())).collect()
    }

    #[test]
    fn label_changes_are_parsed() {
        let set = |key: &str, value: &str| Ok(LabelChange::Set(key.to_owned(), value.to_owned()));
        assert_eq!(parse_change("team=core"), set("team", "core"));
        assert_eq!(parse_change("team="), set("team", ""));
        assert_eq!(parse_change("a=b=c-"), set("a", "b=c-"));
        assert_eq!(parse_change("a-="), set("a-", ""));
        assert_eq!(parse_change("zone-"), Ok(LabelChange::Remove("zone".to_owned())));
        for invalid in ["", "-", "=", "=v", "team", "=v-"] {
            assert_eq!(
                parse_change(invalid).expect_err(invalid),
                "expected KEY=VALUE, or KEY- to remove a label",
                "{invalid}"
            );
        }
    }

    #[test]
    fn other_labels_are_kept() {
        let agent = Agent { server_labels: labels(&[("a", "1"), ("b", "2"), ("c", "3")]), ..agent(1, "") };
        let changes = vec![
            LabelChange::Set("a".to_owned(), "9".to_owned()),
            LabelChange::Remove("b".to_owned()),
            LabelChange::Remove("x".to_owned()),
        ];
        assert_eq!(
            apply_changes(&agent, changes).unwrap(),
            [("a".into(), "9".into()), ("c".into(), "3".into())].into()
        );
    }

    #[test]
    fn labels_from_the_enrollment_token_cannot_be_changed() {
        let agent = Agent {
            server_labels: labels(&[("a", "1"), ("b", "2")]),
            token_labels: labels(&[("a", "1")]),
            ..agent(1, "")
        };
        let set = |value: &str| LabelChange::Set("a".to_owned(), value.to_owned());
        assert!(apply_changes(&agent, vec![set("1"), LabelChange::Remove("b".to_owned())]).is_ok());
        for change in [set("2"), LabelChange::Remove("a".to_owned())] {
            let refused = apply_changes(&agent, vec![change]).unwrap_err().to_string();
            assert!(refused.contains("label a comes from"), "{refused}");
        }
    }

    #[test]
    fn output_shows_labels_and_dry_run_effect() {
        let mut agent =
            Agent { group: Some("g".into()), server_labels: labels(&[("a", "1"), ("b", "")]), ..agent(1, "web-1") };
        assert_eq!(label_result_text(&agent), "web-1 has a=1, b=, group g\n");
        agent.token_labels = labels(&[("a", "1")]);
        assert_eq!(label_result_text(&agent), "web-1 has a=1 (from its token), b=, group g\n");
        agent.effect = Some(Effect { changed: 1, ..Effect::default() }.with_sentences());
        assert!(label_result_text(&agent).ends_with("group g\n1 agent will get another configuration\n"));
        agent.dry_run = Some(true);
        assert!(label_result_text(&agent).ends_with(&format!("would get another configuration\n{DRY_RUN_NOTICE}")));
        agent.server_labels.clear();
        assert!(label_result_text(&agent).contains("no labels"));
    }
}
