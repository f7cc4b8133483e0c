//! `ampora admin enrollment rules`: admits agents by a JWT, or by a certificate of another authority.

use std::path::PathBuf;
use std::sync::Arc;

use ampora_api_types::enrollment_rules::{
    CertificateRule, DELETE_ENROLLMENT_RULE, EnrollmentRule, EnrollmentRuleList, JwtRule, LIST_ENROLLMENT_RULES,
    NewEnrollmentRule, PUT_ENROLLMENT_RULE, SHOW_ENROLLMENT_RULE,
};
use clap::{ArgGroup, Subcommand};

use super::args::{LimitArgs, parse_name};
use super::cells::{cell, joined, optional};
use super::output::Renderers;
use super::role_bindings::parse_claim;
use super::table::Table;
use super::teams::{self, TeamArgs};
use super::text::card;
use super::times::parse_seconds;
use super::{CommandContext, parse_label, read_trimmed};
use crate::CliError;

/// The subcommands of `ampora admin enrollment rules`.
#[derive(Debug, Subcommand)]
pub enum RulesCommand {
    /// List enrollment rules
    List(LimitArgs),
    /// Show an enrollment rule
    Show {
        /// Name of the rule
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// Create or replace an enrollment rule
    #[command(after_help = "\
Examples:
  ampora admin enrollment rules put spire --authorities bundle.pem \\
    --pattern 'spiffe://example.org/node/{node}' --label 'node={node}'
  ampora admin enrollment rules put pods --issuer https://oidc.example.com --audience ampora \\
    --claim sub=system:serviceaccount:collectors:collector --identity kubernetes.io.node.name")]
    Put(Box<PutArgs>),
    /// Delete an enrollment rule; its agents are disconnected at once
    Delete {
        /// Name of the rule
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

/// Arguments of `admin enrollment rules put`.
#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("accepts").required(true).args(["authorities", "issuer"])))]
pub struct PutArgs {
    /// Name of the rule; the uids of its agents follow from it
    #[arg(value_parser = parse_name)]
    name: String,
    /// Accept client certificates of these authorities, PEM
    #[arg(long, value_name = "FILE", requires = "pattern")]
    authorities: Option<PathBuf>,
    /// URI or DNS name that a certificate must have, with placeholders in braces
    #[arg(long, conflicts_with = "issuer")]
    pattern: Option<Arc<str>>,
    /// Accept JWTs of this issuer
    #[arg(long, value_name = "URL", requires_all = ["audience", "claims", "identity"])]
    issuer: Option<Arc<str>>,
    /// Audience that a JWT must name
    #[arg(long, conflicts_with = "authorities")]
    audience: Option<Arc<str>>,
    /// Claim that a JWT must have; dots lead to nested claims; may be repeated
    #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = parse_claim, conflicts_with = "authorities")]
    claims: Vec<(Arc<str>, Arc<str>)>,
    /// Claim whose every value is one agent
    #[arg(long, value_name = "CLAIM", conflicts_with = "authorities")]
    identity: Option<Arc<str>>,
    /// JWK set of the issuer; `-` for standard input [default: the nodes fetch it]
    #[arg(long, value_name = "FILE", conflicts_with = "authorities")]
    keys: Option<PathBuf>,
    /// Label for the agents, with claims or placeholders in braces; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// Forget an agent this long after it has disconnected, such as 10m for pods [default: a week]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    forget_after: Option<u64>,
    #[command(flatten)]
    team: TeamArgs,
}

const LIST: Renderers<EnrollmentRuleList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |rule| &rule.name)
            .column("ACCEPTS", accepts_text)
            .column("LABELS", labels_text)
            .wide("TEAM", |rule| optional(rule.team.as_ref()))
            .render("there are no enrollment rules: create one with `ampora admin enrollment rules put NAME`")
    },
    names: |list| list.items.iter().map(|rule| cell(&rule.name)).collect(),
};

const RULE: Renderers<EnrollmentRule> = Renderers {
    text: |rule, _| {
        let mut lines = vec![("name", cell(&rule.name)), ("accepts", accepts_text(rule))];
        if let Some(jwt) = &rule.jwt {
            let claims = joined(jwt.claims.iter().map(|(name, value)| format!("{name}={value}")), ",");
            let keys = cell(if jwt.keys.is_some() { "stored in the rule" } else { "fetched from the issuer" });
            lines.extend([
                ("audience", cell(&jwt.audience)),
                ("claims", claims),
                ("identity", cell(&jwt.identity)),
                ("keys", keys),
            ]);
        }
        lines.push(("labels", labels_text(rule)));
        lines.extend(rule.forget_after_seconds.map(|seconds| ("forgets after", format!("{seconds}s"))));
        lines.extend(teams::line(rule.team.as_ref()));
        card(&lines)
    },
    names: |rule| vec![cell(&rule.name)],
};

fn accepts_text(rule: &EnrollmentRule) -> String {
    let certificates = rule.certificate.as_ref().map(|certificate| format!("certificates for {}", certificate.pattern));
    optional(certificates.or_else(|| Some(format!("JWTs of {}", rule.jwt.as_ref()?.issuer))))
}

fn labels_text(rule: &EnrollmentRule) -> String {
    joined(rule.labels.iter().map(|(key, value)| format!("{key}={value}")), ",")
}

pub(super) async fn run(context: &CommandContext, command: RulesCommand) -> Result<(), CliError> {
    let client = &context.client;
    match command {
        RulesCommand::List(limit) => context.list(LIST_ENROLLMENT_RULES.call(), limit.limit, LIST).await,
        RulesCommand::Show { name } => context.show(&client.call(SHOW_ENROLLMENT_RULE.at([&name])).await?, RULE),
        RulesCommand::Put(args) => {
            let PutArgs {
                name,
                authorities,
                pattern,
                issuer,
                audience,
                claims,
                identity,
                keys,
                labels,
                forget_after,
                team,
            } = *args;
            let [authorities, keys] = [authorities, keys].map(|file| file.as_deref().map(read_trimmed).transpose());
            let certificate =
                authorities?.zip(pattern).map(|(authorities, pattern)| CertificateRule { authorities, pattern });
            let claims = claims.into_iter().collect();
            let keys = keys?.map(Arc::from);
            let jwt = issuer.zip(audience.zip(identity));
            let jwt = jwt.map(|(issuer, (audience, identity))| JwtRule { issuer, audience, claims, identity, keys });
            let body = NewEnrollmentRule {
                certificate,
                jwt,
                labels: labels.into_iter().collect(),
                forget_after_seconds: forget_after,
                team: team.team,
            };
            context.show(&client.call(PUT_ENROLLMENT_RULE.at([&name]).body(&body)).await?, RULE)
        }
        RulesCommand::Delete { name } => context.delete(DELETE_ENROLLMENT_RULE.at([&name]).request, &name).await,
    }
}
