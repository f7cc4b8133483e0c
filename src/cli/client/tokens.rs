//! `ampora tokens`: manages API tokens. A secret is printed only when its token is created.

use clap::{Subcommand, ValueEnum};
use http::Method;
use serde_json::{Map, Value, json};

use super::CommandContext;
use super::args::LimitArgs;
use super::http::{Body, Call};
use super::naming::find_by_id_or_name;
use super::output::{Renderers, print_note};
use super::text::{RenderOptions, age, card, cell, items, table, text_at};
use super::times::parse_seconds;
use crate::{CliError, args::Format};

/// The subcommands of `ampora tokens`.
#[derive(Debug, Subcommand)]
pub enum TokensCommand {
    /// List tokens; the secrets are not kept and cannot be shown
    List(LimitArgs),
    /// Create a token; its secret is shown only once
    #[command(after_help = "\
Examples:
  ampora tokens create grafana --role viewer
  ampora tokens create ci --role operator --ttl 24h -o json")]
    Create(CreateArgs),
    /// Revoke a token: the next request with it is refused
    Revoke {
        /// Token id or name, from `tokens list`
        // The name `token` is taken by `--token`.
        #[arg(value_name = "TOKEN")]
        which: String,
    },
}

/// Arguments of `tokens create`.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name of the person or program, as shown in audit records
    name: String,
    /// viewer: reads; operator: also changes agents and configurations; admin: also manages tokens and nodes
    #[arg(long, value_enum, hide_possible_values = true)]
    role: Role,
    /// Lifetime of the token, such as 24h or 90d [default: forever]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    ttl: Option<u64>,
}

/// The role of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Role {
    /// May read.
    Viewer,
    /// May also change the fleet.
    Operator,
    /// May also manage tokens and nodes.
    Admin,
}

const LIST: Renderers = Renderers { text: list_text, names: ids };

const CREATED: Renderers = Renderers {
    text: |response, _| {
        let mut lines =
            vec![("id", cell(response, "/id")), ("name", cell(response, "/name")), ("role", cell(response, "/role"))];
        lines.extend(secret_lines(response));
        card(&lines)
    },
    names: |response| vec![cell(response, "/id")],
};

const REVOKED: Renderers = Renderers {
    text: |response, _| {
        let name = text_at(response, "/name").map(|name| format!(" ({name})"));
        format!("{}{} revoked\n", cell(response, "/id"), name.unwrap_or_default())
    },
    names: |response| vec![cell(response, "/id")],
};

/// Returns the lines for the expiry and the secret of a new token.
pub(super) fn secret_lines(response: &Value) -> [(&'static str, String); 2] {
    let expires = text_at(response, "/expires_at").unwrap_or_else(|| "never".to_owned());
    let text = text_at(response, "/token")
        .unwrap_or_else(|| "only shown in the first response; revoke this one and create another".to_owned());
    [("expires", expires), ("token", text)]
}

/// Returns the ids of the items in a list response.
pub(super) fn ids(response: &Value) -> Vec<String> {
    let items = items(response, "items").iter();
    items.map(|item| cell(item, "/id")).collect()
}

pub(super) async fn run(context: &CommandContext, command: TokensCommand) -> Result<(), CliError> {
    match command {
        TokensCommand::List(limit) => {
            let call = Call::get(&["tokens"]);
            let response = context.client.pages(call, "items", limit.limit).await?;
            context.show_list(&response, LIST)
        }
        TokensCommand::Create(args) => {
            let role = match args.role {
                Role::Viewer => "viewer",
                Role::Operator => "operator",
                Role::Admin => "admin",
            };
            let mut body = Map::new();
            body.insert("name".to_owned(), json!(args.name));
            body.insert("role".to_owned(), json!(role));
            body.extend(args.ttl.map(|ttl| ("ttl_seconds".to_owned(), json!(ttl))));
            let call = Call::new(Method::POST, &["tokens"]).body(Body::Json(Value::Object(body)));
            let response = context.client.call(call).await?.body;
            context.show(&response, CREATED)
        }
        TokensCommand::Revoke { which } => {
            let list = context.client.pages(Call::get(&["tokens"]), "items", None);
            let list = list.await?;
            let listed_token = find_by_id_or_name("token", &which, items(&list, "items"))?;
            // If the token is not listed, send the request anyway, so that the node reports the error.
            let unlisted_token = json!({"id": which});
            let token = listed_token.unwrap_or(&unlisted_token);
            revoke(context, &["tokens"], token).await?;
            if let Some(text) = remaining_tokens_warning(&list, &cell(token, "/id")) {
                print_note(&text);
            }
            Ok(())
        }
    }
}

/// Builds a warning that lists the tokens created with the revoked admin token `id`, if there are any. Those tokens
/// stay valid, because programs may depend on them.
fn remaining_tokens_warning(list: &Value, id: &str) -> Option<String> {
    let tokens = items(list, "items");
    let revoked = tokens.iter().find(|item| cell(item, "/id") == id)?;
    let creator = text_at(revoked, "/name").filter(|_| cell(revoked, "/role") == "admin")?;
    let created =
        tokens.iter().filter(|item| cell(item, "/id") != id && text_at(item, "/created_by").as_ref() == Some(&creator));
    let created: Vec<String> = created.map(|item| format!("{} ({})", cell(item, "/id"), cell(item, "/name"))).collect();
    (!created.is_empty()).then(|| {
        format!(
            "tokens that {creator} created still work: {}. Revoke them too if {creator} is no longer \
             trusted",
            created.join(", ")
        )
    })
}

/// Revokes an API, enrollment or join token. `collection` is the REST path of the list that holds the token.
pub(super) async fn revoke(context: &CommandContext, collection: &[&str], token: &Value) -> Result<(), CliError> {
    let id = cell(token, "/id");
    let path = [collection, &[&*id]].concat();
    let call = Call::new(Method::DELETE, &path);
    context.client.call(call).await?;
    // The response has no body, so there is nothing to print as JSON or YAML.
    if matches!(context.output.format, Format::Json | Format::Yaml) {
        return Ok(());
    }
    context.show(&json!({"id": id, "name": token["name"]}), REVOKED)
}

fn list_text(response: &Value, options: &RenderOptions) -> String {
    let mut head = vec!["ID", "NAME", "ROLE", "CREATED", "EXPIRES"];
    if options.is_wide {
        head.push("BY");
    }
    let rows = items(response, "items").iter().map(|item| {
        let mut row = vec![
            cell(item, "/id"),
            cell(item, "/name"),
            cell(item, "/role"),
            age(item, "/created_at", options.now_ms),
            text_at(item, "/expires_at").unwrap_or_else(|| "never".to_owned()),
        ];
        if options.is_wide {
            row.push(cell(item, "/created_by"));
        }
        row
    });
    table(&head, rows.collect(), "no tokens")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_lists_tokens_created_by_a_revoked_admin() {
        let token = |id: &str, name: &str, role: &str, by: &str| json!({"id": id, "name": name, "role": role, "created_by": by});
        let list = json!({"items": [
            token("1", "ann", "admin", "admin"), token("2", "ci", "operator", "ann"), token("3", "x", "viewer", "bob"),
        ]});
        let text = remaining_tokens_warning(&list, "1").unwrap();
        assert!(text.starts_with("tokens that ann created still work: 2 (ci). "), "{text}");
        assert_eq!(remaining_tokens_warning(&list, "2"), None);
        assert_eq!(remaining_tokens_warning(&list, "3"), None);
    }

    #[test]
    fn output_shows_the_secret_or_explains_why_it_is_missing() {
        let mut created = json!({"id": "1", "name": "ci", "role": "viewer", "token": "amp_x"});
        let options = RenderOptions { is_wide: false, now_ms: 0 };
        let text = (CREATED.text)(&created, &options);
        assert_eq!(text, "id       1\nname     ci\nrole     viewer\nexpires  never\ntoken    amp_x\n");
        created.as_object_mut().unwrap().remove("token");
        assert!((CREATED.text)(&created, &options).contains("revoke this one"));
    }
}
