//! `ampora agents revoke` and `reset-credential`, and the text for an agent's credential.

use ampora_api_types::agents::{AgentCredential, CredentialKind, RESET_CREDENTIAL, REVOKE_AGENT};
use clap::Args;

use crate::CliError;
use crate::client::cells::{cell, spaced};
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::Renderers;
use crate::client::{CommandContext, print_note};

/// Arguments of both commands.
#[derive(Debug, Args)]
pub struct AgentArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
}

const REVOKED: Renderers<AgentCredential> =
    Renderers { text: |credential, _| text(credential) + "\n", names: |credential| vec![cell(&credential.state)] };

pub(super) async fn revoke(context: &CommandContext, args: AgentArgs) -> Result<(), CliError> {
    let reply = context.client.call(REVOKE_AGENT.at([&args.agent.uid(context).await?])).await?;
    context.show(&reply, REVOKED)?;
    if reply.body.kind == CredentialKind::Token {
        print_note(
            "The host still has the token that it shares, and can connect under another uid: replace that token.",
        );
    }
    Ok(())
}

pub(super) async fn reset(context: &CommandContext, args: AgentArgs) -> Result<(), CliError> {
    let uid = args.agent.uid(context).await?;
    context.act_on(RESET_CREDENTIAL.at([&uid]).request, &uid, &format!("{uid} can enroll again")).await
}

/// Describes a credential in one line.
pub(super) fn text(credential: &AgentCredential) -> String {
    let rule = credential.enrollment_rule.as_ref().map(|rule| format!("by rule {}", cell(rule)));
    let token = credential.enrollment_token.as_ref().map(|token| format!("enrollment token {}", cell(token)));
    let end = credential.expires_at.as_ref().map(|at| format!("until {}", cell(at)));
    let parts = [Some(spaced(&credential.kind)), Some(cell(&credential.state)), end, rule, token];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
