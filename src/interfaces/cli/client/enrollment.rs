//! `ampora admin enrollment`: manages the tokens with which agents connect, or which hosts exchange for a credential.

use ampora_api_types::enrollment_tokens::{
    CREATE_ENROLLMENT_TOKEN, DELETE_ENROLLMENT_TOKEN, EnrollmentToken, EnrollmentTokenList, LIST_ENROLLMENT_TOKENS,
    NewEnrollmentToken, RevokeQuery,
};
pub(crate) use ampora_base::terminal::parse_label;
use clap::Subcommand;

use super::args::LimitArgs;
use super::cells::{age, cell, joined, optional};
use super::enrollment_rules::{self, RulesCommand};
use super::naming::{IdAndName, find_by_id_or_name};
use super::output::Renderers;
use super::table::Table;
use super::teams::TeamArgs;
use super::text::card;
use super::times::parse_seconds;
use super::tokens::{expiry, revoke, secret};
use super::{CommandContext, bulk};
use crate::CliError;

/// The subcommands of `ampora admin enrollment`.
#[derive(Debug, Subcommand)]
pub enum EnrollmentCommand {
    /// List enrollment tokens and how many agents used each
    List(LimitArgs),
    /// Create an enrollment token; its secret is shown only once
    #[command(after_help = "\
`ampora enroll` exchanges it for a credential. Agents can also send it in a header: `Authorization: Bearer amp_…`.

Examples:
  ampora admin enrollment create edge --label env=prod --label site=berlin
  ampora admin enrollment create rollout --max-uses 200 --ttl 24h --exchange-only")]
    Create(CreateArgs),
    /// Revoke an enrollment token; every agent that connects with it is disconnected at once
    Revoke {
        /// Token id or name, from `admin enrollment list`
        // The name `token` is taken by `--token`.
        #[arg(value_name = "TOKEN")]
        which: String,
        /// Also revoke the agents that have exchanged it for a credential
        #[arg(long)]
        with_agents: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Manage the rules that admit agents by a JWT or a certificate of another authority
    #[command(subcommand)]
    Rules(RulesCommand),
}

/// Arguments of `admin enrollment create`.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name of the token
    name: String,
    /// Number of agents that may enroll [default: unlimited]
    #[arg(long, value_name = "N")]
    max_uses: Option<u32>,
    /// Serve only `ampora enroll`, and open no connection
    #[arg(long)]
    exchange_only: bool,
    /// How long new agents may enroll, such as 24h; enrolled agents are not affected [default:
    /// forever]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    ttl: Option<u64>,
    /// Label for the agents that use it; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// Forget an agent this long after it has disconnected, such as 10m for pods [default: a week]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    forget_after: Option<u64>,
    #[command(flatten)]
    team: TeamArgs,
}

const LIST: Renderers<EnrollmentTokenList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("ID", |token| &token.id)
            .column("NAME", |token| &token.name)
            .column("STATE", |token| &token.state)
            .column("USED", uses_text)
            .column("LABELS", labels_text)
            .column("CREATED", |token| age(&token.created_at, options.now))
            .column("EXPIRES", |token| expiry(token.expires_at.as_deref()))
            .wide("FORGETS AFTER", |token| optional(token.forget_after_seconds.map(|seconds| format!("{seconds}s"))))
            .wide("BY", |token| &token.created_by)
            .render("there are no enrollment tokens: create one with `ampora admin enrollment create NAME`")
    },
    names: |list| list.items.iter().map(|token| cell(&token.id)).collect(),
};

const CREATED: Renderers<EnrollmentToken> = Renderers {
    text: |token, _| {
        card(&[
            ("id", cell(&token.id)),
            ("name", cell(&token.name)),
            ("uses", uses_text(token)),
            ("labels", labels_text(token)),
            ("expires", expiry(token.expires_at.as_deref())),
            ("token", secret(token.token.as_deref())),
        ])
    },
    names: |token| vec![cell(&token.id)],
};

pub(super) async fn run(context: &CommandContext, command: EnrollmentCommand) -> Result<(), CliError> {
    match command {
        EnrollmentCommand::List(limit) => context.list(LIST_ENROLLMENT_TOKENS.call(), limit.limit, LIST).await,
        EnrollmentCommand::Create(CreateArgs { name, max_uses, exchange_only, ttl, labels, forget_after, team }) => {
            let body = NewEnrollmentToken {
                name,
                max_uses,
                exchange_only,
                ttl_seconds: ttl,
                forget_after_seconds: forget_after,
                labels: Some(labels.into_iter().collect()),
                team: team.team,
            };
            context.show(&context.client.call(CREATE_ENROLLMENT_TOKEN.call().body(&body)).await?, CREATED)
        }
        EnrollmentCommand::Rules(command) => enrollment_rules::run(context, command).await,
        EnrollmentCommand::Revoke { which, with_agents, yes } => {
            let tokens = context.client.list(LIST_ENROLLMENT_TOKENS.call(), None).await?.body.items;
            let token = find_by_id_or_name("enrollment token", &which, &tokens, |token| IdAndName {
                id: cell(&token.id),
                name: cell(&token.name),
            })?;
            if !yes && (with_agents || token.is_some_and(|token| !token.exchange_only)) {
                let effect = "used this token and would be disconnected permanently";
                bulk::confirm(context, token.map_or(0, |token| token.used.into()), effect, "--yes")?;
            }
            // If the token is not listed, send the request anyway, so that the node reports the error.
            let id = token.map_or(which.as_str(), |token| &token.id);
            let call =
                DELETE_ENROLLMENT_TOKEN.at([id]).query(&RevokeQuery { with_agents: with_agents.then_some(true) });
            revoke(context, call.request, id, token.map(|token| &*token.name)).await
        }
    }
}

/// Formats how often a token was used, as `3 of 200`, or as `3` if it has no limit.
fn uses_text(token: &EnrollmentToken) -> String {
    let uses = token.max_uses.map_or_else(|| cell(token.used), |limit| format!("{} of {limit}", token.used));
    if token.exchange_only { format!("{uses}, exchange only") } else { uses }
}

fn labels_text(token: &EnrollmentToken) -> String {
    joined(token.labels.iter().map(|(key, value)| format!("{key}={value}")), ",")
}

#[cfg(test)]
mod tests {
    use ampora_api_types::enrollment_tokens::EnrollmentTokenState;
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn list_and_new_token() {
        let unlimited = EnrollmentToken {
            forget_after_seconds: Some(600),
            created_at: A_MINUTE_AGO.to_owned(),
            created_by: "ann".into(),
            exchange_only: false,
            expires_at: None,
            id: "1".into(),
            labels: [].into(),
            name: "edge".into(),
            state: EnrollmentTokenState::Active,
            token: Some("amp_x".to_owned()),
            used: 2,
            max_uses: None,
            team: None,
        };
        let spent = EnrollmentToken {
            expires_at: Some("1970-01-02T00:00:00.000Z".to_owned()),
            labels: [("env".into(), "lab".into()), ("site".into(), "b".into())].into(),
            state: EnrollmentTokenState::Spent,
            max_uses: Some(2),
            ..unlimited.clone()
        };
        assert_snapshot!("created", rendered(CREATED, &spent));
        let list = EnrollmentTokenList { applied_index: 7, r#continue: None, items: vec![unlimited, spent] };
        assert_snapshot!("list", rendered(LIST, &list));
    }

    #[test]
    fn label_requires_a_key() {
        assert_eq!(parse_label("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        for bad in ["a", "=a"] {
            assert_eq!(parse_label(bad).expect_err(bad), "a label is KEY=VALUE");
        }
    }
}
