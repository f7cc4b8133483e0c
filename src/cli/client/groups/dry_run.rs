//! Formats the result of `--dry-run`.

use ampora_rest::changes::WouldChange;
use ampora_rest::client::Reply;
use ampora_rest::groups::{Group, GroupVersion};

use super::{agents_text, closing_lines};
use crate::CliError;
use crate::client::CommandContext;
use crate::client::cells::cell;
use crate::client::output::Renderers;

/// Maximum number of UIDs in the text of a dry run.
const DRY_RUN_AGENTS_MAX: usize = 10;

/// A group as it would be after a change.
pub(super) struct DryRun {
    pub(super) group: Group,
    /// The group's settled version before the change, if it is known.
    pub(super) from: Option<GroupVersion>,
}

pub(super) const DRY_RUN: Renderers<DryRun> = Renderers {
    text: |dry_run, _| dry_run_text(dry_run),
    names: |dry_run| dry_run.group.would_change.as_ref().map(affected_uids).unwrap_or_default(),
};

/// Prints the response to a dry run. With `from`, the text suggests a diff from that version to the new one.
pub(super) fn show(
    context: &CommandContext,
    Reply { status, body: group, json }: Reply<Group>,
    from: Option<GroupVersion>,
) -> Result<(), CliError> {
    context.show(&Reply { status, body: DryRun { group, from }, json }, DRY_RUN)
}

/// Returns the UIDs of the agents whose configuration would change.
pub(super) fn affected_uids(would_change: &WouldChange) -> Vec<String> {
    would_change.agents.iter().map(ToString::to_string).collect()
}

/// Returns a hint with the `configs diff` command, if `from` and `to` are different versions of the same configuration.
pub(super) fn diff_hint(from: Option<&GroupVersion>, to: Option<&GroupVersion>) -> Option<String> {
    let (from, to) = from.zip(to).filter(|(from, to)| from.name == to.name && from.version != to.version)?;
    Some(format!(
        "compare the versions with: ampora configs diff {} {} {}\n",
        cell(&from.name),
        from.version,
        to.version
    ))
}

fn dry_run_text(DryRun { group, from }: &DryRun) -> String {
    let WouldChange { mut agents, count, disconnected } = group.would_change.clone().unwrap_or_default();
    agents.truncate(DRY_RUN_AGENTS_MAX);
    let mut text = format!(
        "nothing was changed\n{} would match {}, {} would change\n",
        cell(&group.name),
        agents_text(group.matched),
        agents_text(count)
    );
    if disconnected > 0 {
        text.push_str(&format!("{disconnected} more are offline and would change when they return\n"));
    }
    text.extend(agents.iter().map(|uid| format!("  {uid}\n")));
    if let unlisted @ 1.. = count.saturating_sub(agents.len()) {
        text.push_str(&format!("  and {unlisted} more\n"));
    }
    text.extend(diff_hint(from.as_ref(), group.configuration.as_ref()));
    text + &closing_lines(group)
}
