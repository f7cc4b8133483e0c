//! `ampora enrollment`: manages enrollment tokens, with which agents authenticate when they connect.

use std::collections::BTreeMap;

use clap::Subcommand;
use http::Method;
use serde_json::{Map, Value, json};

use super::CommandContext;
use super::args::LimitArgs;
use super::bulk;
use super::http::{Body, Call};
use super::naming::find_by_id_or_name;
use super::output::Renderers;
use super::text::{RenderOptions, age, card, cell, escape, items, number, table, text_at};
use super::times::parse_seconds;
use super::tokens::{ids, revoke, secret_lines};
use crate::CliError;

/// The subcommands of `ampora enrollment`.
#[derive(Debug, Subcommand)]
pub enum EnrollmentCommand {
    /// List enrollment tokens and how many agents used each
    List(LimitArgs),
    /// Create an enrollment token; its secret is shown only once
    #[command(after_help = "\
Agents send it in a header: `Authorization: Bearer amp_…`.

Examples:
  ampora enrollment create edge --label env=prod --label site=berlin
  ampora enrollment create rollout --uses 200 --ttl 24h")]
    Create(CreateArgs),
    /// Revoke an enrollment token; every agent that used it is disconnected at once
    Revoke {
        /// Token id or name, from `enrollment list`
        // The name `token` is taken by `--token`.
        #[arg(value_name = "TOKEN")]
        which: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// Arguments of `enrollment create`.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name of the token
    name: String,
    /// Number of agents that may enroll [default: unlimited]
    #[arg(long, value_name = "N")]
    uses: Option<u32>,
    /// How long new agents may enroll, such as 24h; enrolled agents are not affected [default:
    /// forever]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    ttl: Option<u64>,
    /// Label for the agents that use it; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
}

/// Parses a `KEY=VALUE` argument.
pub(super) fn parse_label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err("a label is KEY=VALUE".to_owned()),
    }
}

const LIST: Renderers = Renderers { text: list_text, names: ids };

const CREATED: Renderers = Renderers {
    text: |response, _| {
        let mut lines = vec![
            ("id", cell(response, "/id")),
            ("name", cell(response, "/name")),
            ("uses", uses_text(response)),
            ("labels", labels_text(response)),
        ];
        lines.extend(secret_lines(response));
        card(&lines)
    },
    names: |response| vec![cell(response, "/id")],
};

pub(super) async fn run(context: &CommandContext, command: EnrollmentCommand) -> Result<(), CliError> {
    match command {
        EnrollmentCommand::List(limit) => {
            let call = Call::get(&["enrollment-tokens"]);
            let response = context.client.pages(call, "items", limit.limit).await?;
            context.show_list(&response, LIST)
        }
        EnrollmentCommand::Create(args) => {
            let mut body = Map::new();
            body.insert("name".to_owned(), json!(args.name));
            body.extend(args.uses.map(|uses| ("uses".to_owned(), json!(uses))));
            body.extend(args.ttl.map(|ttl| ("ttl_seconds".to_owned(), json!(ttl))));
            let labels: BTreeMap<_, _> = args.labels.into_iter().collect();
            body.insert("labels".to_owned(), json!(labels));
            let call = Call::new(Method::POST, &["enrollment-tokens"]).body(Body::Json(Value::Object(body)));
            let response = context.client.call(call).await?.body;
            context.show(&response, CREATED)
        }
        EnrollmentCommand::Revoke { which, yes } => {
            let call = Call::get(&["enrollment-tokens"]);
            let list = context.client.pages(call, "items", None).await?;
            let listed_token = find_by_id_or_name("enrollment token", &which, items(&list, "items"))?;
            // If the token is not listed, send the request anyway, so that the node reports the error.
            let unlisted_token = json!({"id": which});
            let token = listed_token.unwrap_or(&unlisted_token);
            if !yes {
                let effect = "used this token and would be disconnected permanently";
                bulk::confirm(context, number(token, "/used"), effect, "--yes")?;
            }
            revoke(context, &["enrollment-tokens"], token).await
        }
    }
}

fn list_text(response: &Value, options: &RenderOptions) -> String {
    let mut head = vec!["ID", "NAME", "STATE", "USED", "LABELS", "CREATED", "EXPIRES"];
    if options.is_wide {
        head.push("BY");
    }
    let rows = items(response, "items").iter().map(|item| {
        let mut row = vec![
            cell(item, "/id"),
            cell(item, "/name"),
            cell(item, "/state"),
            uses_text(item),
            labels_text(item),
            age(item, "/created_at", options.now_ms),
            text_at(item, "/expires_at").unwrap_or_else(|| "never".to_owned()),
        ];
        if options.is_wide {
            row.push(cell(item, "/created_by"));
        }
        row
    });
    let empty = "there are no enrollment tokens: create one with `ampora enrollment create NAME`";
    table(&head, rows.collect(), empty)
}

/// Formats how often a token was used, as `3 of 200`, or as `3` if it has no limit.
fn uses_text(token: &Value) -> String {
    let used = cell(token, "/used");
    match text_at(token, "/uses") {
        Some(limit) => format!("{used} of {limit}"),
        None => used,
    }
}

fn labels_text(token: &Value) -> String {
    let labels = token.get("labels").and_then(Value::as_object);
    let labels = labels.into_iter().flatten();
    let texts: Vec<String> =
        labels.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())).collect();
    if texts.is_empty() {
        return "-".to_owned();
    }
    escape(&texts.join(",")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_shows_how_often_a_token_was_used() {
        let response = json!({"items": [
            {"id": "1", "name": "edge", "state": "active", "uses": null, "used": 7, "labels": {},
                "created_at": "1970-01-01T00:00:00.000Z", "expires_at": null},
            {"id": "2", "name": "lab", "state": "spent", "uses": 2, "used": 2,
                "labels": {"env": "lab", "site": "b"}, "created_at": "1970-01-01T00:00:00.000Z",
                "expires_at": "1970-01-02T00:00:00.000Z"},
        ]});
        let options = RenderOptions { is_wide: false, now_ms: 60_000 };
        assert_eq!(
            list_text(&response, &options),
            "ID  NAME  STATE   USED    LABELS          CREATED  EXPIRES\n\
             1   edge  active  7       -               60s ago  never\n\
             2   lab   spent   2 of 2  env=lab,site=b  60s ago  1970-01-02T00:00:00.000Z\n"
        );
    }

    #[test]
    fn label_requires_a_key() {
        assert_eq!(parse_label("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(parse_label("a").is_err() && parse_label("=a").is_err());
    }
}
