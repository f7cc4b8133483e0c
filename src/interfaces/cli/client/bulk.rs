//! Dry runs and confirmation for commands that affect many agents or are hard to undo.

use std::io::{BufRead, Write};

use ampora_text::counted;

use super::CommandContext;
use super::error::ClientError;

/// A command may affect this many agents without confirmation.
pub(super) const CONFIRMATION_THRESHOLD: u64 = 10;

/// Safety options of bulk commands.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(super) struct BulkArgs {
    /// Only show how many agents would be affected
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Fail if more agents than this would be affected
    #[arg(long, value_name = "N")]
    pub(super) max_affected: Option<u64>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(super) yes: bool,
}

impl BulkArgs {
    /// Returns whether the affected agents must be counted first, to decide whether to ask for confirmation.
    pub(super) fn needs_count(self) -> bool {
        self.max_affected.is_none() && !self.yes
    }
}

/// Asks for confirmation if more than [`CONFIRMATION_THRESHOLD`] agents are affected.
///
/// `effect` is a phrase such as "would be restarted".
pub(super) fn confirm(
    context: &CommandContext,
    agent_count: u64,
    effect: &str,
    skip_options: &str,
) -> Result<(), ClientError> {
    if agent_count <= CONFIRMATION_THRESHOLD {
        return Ok(());
    }
    ask(context, format!("{} {effect}", counted(agent_count, "agent", "agents")), skip_options)
}

/// Says what would happen and asks for confirmation. Fails if the user declines or there is no terminal.
///
/// `skip_options` names the options that skip the confirmation.
pub(super) fn ask(context: &CommandContext, what: String, skip_options: &str) -> Result<(), ClientError> {
    if !context.output.can_prompt {
        return Err(ClientError::Unconfirmed { what, options: skip_options.to_owned() });
    }
    let mut out = std::io::stderr().lock();
    // A write error can be ignored: a user who sees no prompt does not confirm, so the command fails.
    drop(write!(out, "{what}. Continue? [y/N] ").and_then(|()| out.flush()));
    let mut answer = String::new();
    let read_result = std::io::stdin().lock().read_line(&mut answer);
    if read_result.is_ok() && is_yes(&answer) {
        Ok(())
    } else {
        Err(ClientError::Interrupted(": nothing was changed".to_owned()))
    }
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_y_and_yes_confirm() {
        assert!(is_yes("y\n") && is_yes(" Yes \n"));
        for answer in ["", "\n", "n\n", "yep\n", "no\n"] {
            assert!(!is_yes(answer), "{answer:?}");
        }
    }
}
