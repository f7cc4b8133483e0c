//! `ampora admin role-bindings`: gives roles to people who sign in at the identity provider, and to bearers of JWTs.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::role_bindings::{
    DELETE_ROLE_BINDING, LIST_ROLE_BINDINGS, NewRoleBinding, PUT_ROLE_BINDING, RoleBinding, RoleBindingList,
    SHOW_ROLE_BINDING,
};
use ampora_api_types::tokens::Role;
use clap::Subcommand;

use super::CommandContext;
use super::args::{LimitArgs, parse_name};
use super::cells::{cell, joined, optional};
use super::output::Renderers;
use super::table::Table;
use super::teams::{self, TeamArgs};
use super::text::card;
use super::tokens::role_parser;
use crate::CliError;

/// The subcommands of `ampora admin role-bindings`.
#[derive(Debug, Subcommand)]
pub enum RoleBindingsCommand {
    /// List role bindings
    List(LimitArgs),
    /// Show a role binding
    Show {
        /// Name of the binding
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// Create or replace a role binding; a caller gets the highest role of all that match
    #[command(after_help = "\
Examples:
  ampora admin role-bindings put ops --role operator --claim groups=ops
  ampora admin role-bindings put pay --role operator --claim groups=pay-ops --team pay
  ampora admin role-bindings put review --role viewer --claim project_id=4711 \\
    --issuer https://gitlab.com --audience https://ampora.example.com")]
    Put(PutArgs),
    /// Delete a role binding; callers lose its role at once
    Delete {
        /// Name of the binding
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

/// Arguments of `admin role-bindings put`.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Name of the binding
    #[arg(value_parser = parse_name)]
    name: String,
    /// viewer, operator or admin
    #[arg(long, value_parser = role_parser(), hide_possible_values = true)]
    role: Role,
    /// Claim that a caller must have; dots lead to nested claims; may be repeated
    #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = parse_claim, required = true)]
    claims: Vec<(Arc<str>, Arc<str>)>,
    /// URL of the issuer [default: `oidc.issuer`]
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
    /// Accept the issuer's JWTs for this audience as tokens, instead of people who sign in
    #[arg(long)]
    audience: Option<String>,
    #[command(flatten)]
    team: TeamArgs,
}

pub(super) fn parse_claim(text: &str) -> Result<(Arc<str>, Arc<str>), &'static str> {
    text.split_once('=').map(|(name, value)| (name.into(), value.into())).ok_or("a claim is NAME=VALUE")
}

const LIST: Renderers<RoleBindingList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |binding| &binding.name)
            .column("ROLE", |binding| &binding.role)
            .teams(|binding| binding.team.as_ref())
            .column("CLAIMS", claims_text)
            .column("ISSUER", |binding| &binding.issuer)
            .column("AUDIENCE", |binding| optional(binding.audience.as_ref()))
            .render("there are no role bindings: create one with `ampora admin role-bindings put NAME`")
    },
    names: |list| list.items.iter().map(|binding| cell(&binding.name)).collect(),
};

const BINDING: Renderers<RoleBinding> = Renderers {
    text: |binding, _| {
        let mut lines = vec![("name", cell(&binding.name)), ("role", cell(&binding.role))];
        lines.extend(teams::line(binding.team.as_ref()));
        lines.extend([
            ("claims", claims_text(binding)),
            ("issuer", cell(&binding.issuer)),
            ("audience", optional(binding.audience.as_ref())),
        ]);
        card(&lines)
    },
    names: |binding| vec![cell(&binding.name)],
};

fn claims_text(binding: &RoleBinding) -> String {
    joined(binding.claims.iter().map(|(name, value)| format!("{name}={value}")), ",")
}

pub(super) async fn run(context: &CommandContext, command: RoleBindingsCommand) -> Result<(), CliError> {
    match command {
        RoleBindingsCommand::List(limit) => context.list(LIST_ROLE_BINDINGS.call(), limit.limit, LIST).await,
        RoleBindingsCommand::Show { name } => {
            context.show(&context.client.call(SHOW_ROLE_BINDING.at([&name])).await?, BINDING)
        }
        RoleBindingsCommand::Put(PutArgs { name, role, claims: given, issuer, audience, team: TeamArgs { team } }) => {
            let claims: BTreeMap<_, _> = given.iter().cloned().collect();
            if claims.len() < given.len() {
                return Err(CliError::Usage("a binding has one value for each claim; create a binding for each value"));
            }
            let body = NewRoleBinding {
                audience: audience.map(Into::into),
                claims,
                issuer: issuer.map(Into::into),
                role,
                team,
            };
            context.show(&context.client.call(PUT_ROLE_BINDING.at([&name]).body(&body)).await?, BINDING)
        }
        RoleBindingsCommand::Delete { name } => {
            context
                .act_on(DELETE_ROLE_BINDING.at([&name]).request, &name, &format!("role binding {name} deleted"))
                .await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::rendered;

    #[test]
    fn list() {
        let binding = |name: &str, audience: Option<&str>| RoleBinding {
            audience: audience.map(Into::into),
            claims: ["groups=ops", "site=a=b"].map(|claim| parse_claim(claim).unwrap()).into(),
            issuer: "https://id.example".into(),
            name: name.into(),
            role: Role::Operator,
            team: audience.map(|_| "pay".into()),
        };
        let items = vec![binding("ci", Some("fleet")), binding("ops", None)];
        insta::assert_snapshot!(rendered(LIST, &RoleBindingList { applied_index: 7, r#continue: None, items }));
    }
}
