//! `ampora admin tokens`: manages API tokens. A secret is printed only when its token is created.

use ampora_api_types::endpoint::Request;
use ampora_api_types::tokens::{CREATE_TOKEN, DELETE_TOKEN, LIST_TOKENS, NewToken, Role, Token, TokenList};
use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use super::CommandContext;
use super::args::LimitArgs;
use super::cells::{age, cell, joined, optional};
use super::naming::{IdAndName, find_by_id_or_name};
use super::output::{Renderers, print_note};
use super::table::Table;
use super::teams::{self, TeamArgs};
use super::text::card;
use super::times::parse_seconds;
use crate::CliError;

/// The subcommands of `ampora admin tokens`.
#[derive(Debug, Subcommand)]
pub enum TokensCommand {
    /// List tokens; the secrets are not kept and cannot be shown
    List(LimitArgs),
    /// Create a token; its secret is shown only once
    #[command(after_help = "\
Examples:
  ampora admin tokens create grafana --role viewer --no-owner
  ampora admin tokens create laptop --role operator --owner ada@example.com --ttl 24h -o json")]
    Create(CreateArgs),
    /// Revoke a token: the next request with it is refused
    Revoke {
        /// Token id or name, from `admin tokens list`
        // The name `token` is taken by `--token`.
        #[arg(value_name = "TOKEN")]
        which: String,
    },
}

/// Arguments of `admin tokens create`.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name of the token; audit records show it if the token has no owner
    name: String,
    /// Person as whom the token counts [default: you, if you are signed in as a person]
    #[arg(long, value_name = "PERSON")]
    owner: Option<String>,
    /// Create the token of a program, which counts as nobody
    #[arg(long, conflicts_with = "owner")]
    no_owner: bool,
    /// viewer: reads; operator: also changes agents and configurations; admin: also manages tokens and nodes
    #[arg(long, value_parser = role_parser(), hide_possible_values = true)]
    role: Role,
    /// Lifetime of the token, such as 24h or 90d [default: forever]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    ttl: Option<u64>,
    #[command(flatten)]
    team: TeamArgs,
}

pub(super) fn role_parser() -> impl TypedValueParser<Value = Role> {
    PossibleValuesParser::new(Role::ALL.iter().map(Role::as_str)).map(|name| Role::from(name.as_str()))
}

const LIST: Renderers<TokenList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("ID", |token| &token.id)
            .column("NAME", |token| &token.name)
            .column("ROLE", |token| &token.role)
            .teams(|token| token.team.as_ref())
            .column("OWNER", |token| optional(token.owner.as_ref()))
            .column("CREATED", |token| age(&token.created_at, options.now))
            .column("EXPIRES", |token| expiry(token.expires_at.as_deref()))
            .wide("BY", |token| optional(token.created_by.as_ref()))
            .render("no tokens")
    },
    names: |list| list.items.iter().map(|token| cell(&token.id)).collect(),
};

const CREATED: Renderers<Token> = Renderers {
    text: |token, _| {
        let mut lines = vec![("id", cell(&token.id)), ("name", cell(&token.name)), ("role", cell(&token.role))];
        lines.extend(teams::line(token.team.as_ref()));
        lines.push(("owner", optional(token.owner.as_ref())));
        lines.extend([("expires", expiry(token.expires_at.as_deref())), ("token", secret(token.token.as_deref()))]);
        card(&lines)
    },
    names: |token| vec![cell(&token.id)],
};

/// Formats the time at which a token expires.
pub(super) fn expiry(expires_at: Option<&str>) -> String {
    cell(expires_at.unwrap_or("never"))
}

/// Formats the secret of a new token. A response to a repeated request has none.
pub(super) fn secret(secret: Option<&str>) -> String {
    cell(secret.unwrap_or("only shown in the first response; revoke this one and create another"))
}

pub(super) async fn run(context: &CommandContext, command: TokensCommand) -> Result<(), CliError> {
    match command {
        TokensCommand::List(limit) => context.list(LIST_TOKENS.call(), limit.limit, LIST).await,
        TokensCommand::Create(CreateArgs { name, owner, no_owner, role, ttl, team }) => {
            let owner = if no_owner { Some(None) } else { owner.map(Some) };
            let call = CREATE_TOKEN.call().body(&NewToken { name, owner, role, ttl_seconds: ttl, team: team.team });
            context.show(&context.client.call(call).await?, CREATED)
        }
        TokensCommand::Revoke { which } => {
            let tokens = context.client.list(LIST_TOKENS.call(), None).await?.body.items;
            let token = find_by_id_or_name("token", &which, &tokens, |token| IdAndName {
                id: cell(&token.id),
                name: cell(&token.name),
            })?;
            // If the token is not listed, send the request anyway, so that the node reports the error.
            let id = token.map_or(which.as_str(), |token| &token.id);
            revoke(context, DELETE_TOKEN.at([id]).request, id, token.map(|token| &*token.name)).await?;
            if let Some(text) = token.and_then(|token| remaining_tokens_warning(&tokens, token)) {
                print_note(&text);
            }
            Ok(())
        }
    }
}

/// Builds a warning that lists the tokens created with a revoked admin token, if there are any. Those tokens stay
/// valid, because programs may depend on them.
fn remaining_tokens_warning(tokens: &[Token], revoked: &Token) -> Option<String> {
    let actor = revoked.owner.as_ref().unwrap_or(&revoked.name);
    let created = tokens.iter().filter(|token| token.id != revoked.id && token.created_by.as_ref() == Some(actor));
    let created: Vec<String> = created.map(|token| format!("{} ({})", token.id, token.name)).collect();
    (revoked.role == Role::Admin && !created.is_empty()).then(|| {
        let creator = cell(actor);
        let created = joined(created, ", ");
        format!(
            "tokens that {creator} created still work: {created}. Revoke them too if {creator} is no longer trusted"
        )
    })
}

/// Sends the request that revokes an API, enrollment or join token, and prints that it was revoked.
pub(super) async fn revoke(
    context: &CommandContext,
    request: Request,
    id: &str,
    name: Option<&str>,
) -> Result<(), CliError> {
    let name = name.map(|name| format!(" ({})", cell(name))).unwrap_or_default();
    context.act_on(request, id, &format!("{}{name} revoked", cell(id))).await
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    fn token(id: &str, name: &str, role: Role, creator: Option<&str>) -> Token {
        Token {
            browser_sessions: 0,
            created_at: A_MINUTE_AGO.to_owned(),
            created_by: creator.map(Into::into),
            expired: false,
            expires_at: None,
            id: id.into(),
            name: name.into(),
            owner: None,
            role,
            token: None,
            team: None,
        }
    }

    fn tokens() -> Vec<Token> {
        let expires_at = Some("1970-01-02T00:00:00.000Z".to_owned());
        vec![
            token("1", "ann", Role::Admin, None),
            Token { expires_at, owner: Some("grace".into()), ..token("2", "ci", Role::Operator, Some("ann")) },
            token("3", "a\u{1b}[2J", Role::Viewer, Some("ci")),
        ]
    }

    #[test]
    fn list() {
        let list = TokenList { applied_index: 7, r#continue: None, items: tokens() };
        assert_snapshot!(rendered(LIST, &list));
    }

    #[test]
    fn a_new_token_shows_its_secret_or_explains_why_it_is_missing() {
        let repeated = token("1", "ci", Role::Viewer, None);
        assert!(rendered(CREATED, &repeated).contains("revoke this one"));
        assert_snapshot!("created", rendered(CREATED, &Token { token: Some("amp_x".to_owned()), ..repeated }));
    }

    #[test]
    fn warning_lists_tokens_created_by_a_revoked_admin() {
        let tokens = tokens();
        let text = remaining_tokens_warning(&tokens, &tokens[0]).unwrap();
        assert!(text.starts_with("tokens that ann created still work: 2 (ci). "), "{text}");
        assert_eq!(remaining_tokens_warning(&tokens, &tokens[1]), None);
        assert_eq!(remaining_tokens_warning(&tokens[..1], &tokens[0]), None);
    }
}
