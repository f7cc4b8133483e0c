//! Prints the effect of a change. Every command that can change what agents run prints it in this way.

use ampora_api_types::changes::{Effect, GroupDiff, ValidationOutcome};
use ampora_api_types::policies::{PolicyMode, Violation};
use ampora_api_types::replays::ChangeReplay;

use super::cells::{cell, joined};
use super::text::escape_lines;

/// The last line of every dry run.
pub(super) const DRY_RUN_NOTICE: &str = "dry run: nothing was changed\n";

/// Whether a change is only previewed or has been made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Run {
    Dry,
    Real,
}

/// Formats an effect with one line for each fact. In a dry run, the diffs precede these lines.
pub(super) fn text(effect: &Effect, run: Run) -> String {
    let mut lines: Vec<_> = effect
        .sentences
        .iter()
        .map(|sentence| cell(if run == Run::Dry { &sentence.conditional } else { &sentence.text }))
        .collect();
    lines.extend(effect.notes.iter().map(|note| format!("note: {}", cell(note))));
    lines.extend(effect.policies.iter().map(violation_line));
    lines.extend(effect.validations.iter().map(|validation| cell(&validation.text)));
    lines.extend(effect.replays.iter().flat_map(replay_lines));
    let verdict = if run == Run::Dry { "needs approval" } else { "made without approval" };
    lines.extend(effect.approval.iter().map(|reason| format!("{verdict}: {}", cell(&reason.text))));
    let diffs = if run == Run::Dry { diffs_text(effect) } else { String::new() };
    diffs + &lines.join("\n") + "\n"
}

/// Fails if a reply is that of a dry run whose files a collector has refused.
pub(super) fn check_validations(reply: &serde_json::Value) -> Result<(), crate::CliError> {
    let mut validations = reply["effect"]["validations"].as_array().into_iter().flatten();
    if validations.any(|validation| validation["outcome"] == ValidationOutcome::Refused.as_str()) {
        return Err(crate::CliError::Failed("the agents' collector refuses the new files".to_owned()));
    }
    Ok(())
}

/// Formats the replay of a change, and the option that would declare what it drops.
fn replay_lines(replay: &ChangeReplay) -> Vec<String> {
    let option = replay.expected_drop.map(|drop| {
        let shares = [("traces", drop.traces), ("metrics", drop.metrics), ("logs", drop.logs)].into_iter();
        let shares = shares.filter_map(|(signal, percent)| Some(format!("{signal}={}", percent?)));
        format!("  if that drop is meant, add --expect-drop {}", joined(shares, ","))
    });
    [format!("replay of {}", replay_verdict(replay))].into_iter().chain(option).collect()
}

pub(super) fn replay_verdict(ChangeReplay { group, sample, summary, .. }: &ChangeReplay) -> String {
    cell(format!("sample {sample} from {group}: {summary}"))
}

/// Formats a violation of a policy, beginning with its consequence.
pub(super) fn violation_line(violation: &Violation) -> String {
    let (consequence, remark) = match violation.mode {
        PolicyMode::Deny if violation.denies => ("denied", ""),
        PolicyMode::Deny if violation.error.is_none() => ("warning", " (the group had this violation before)"),
        PolicyMode::Deny | PolicyMode::Warn => ("warning", ""),
        PolicyMode::Audit => ("audited", ""),
    };
    format!("{consequence}: {}{remark}", cell(violation))
}

/// Like [`text`], but returns an empty string for `None`. A resource has an `effect` only in the response to a change.
pub(super) fn optional_text(effect: Option<&Effect>, run: Run) -> String {
    effect.map(|effect| text(effect, run)).unwrap_or_default()
}

/// Formats the diffs of an effect, each with a blank line after it.
pub(super) fn diffs_text(effect: &Effect) -> String {
    let diff_text = |GroupDiff { group, text }: &GroupDiff| {
        format!("# group {}\n{}\n\n", cell(group), escape_lines(text).trim_end_matches('\n'))
    };
    effect.diffs.iter().map(diff_text).collect()
}

#[cfg(test)]
mod tests {
    use ampora_api_types::change_requests::{ApprovalCause, ApprovalReason};
    use ampora_api_types::changes::{Destinations, EndedRollout, MovedAgents, StartedRollout};
    use ampora_api_types::groups::RevisionRef;
    use ampora_api_types::rollouts::{RolloutPlan, RolloutState};
    use insta::assert_snapshot;

    use super::*;

    fn moved(from: Option<&str>, to: Option<&str>, agents: usize) -> MovedAgents {
        MovedAgents { from: from.map(Into::into), to: to.map(Into::into), agents }
    }

    fn started(group: &str, plan: RolloutPlan) -> StartedRollout {
        let to = RevisionRef { name: "edge".into(), version: 4, ..RevisionRef::default() };
        StartedRollout { group: group.into(), plan, to, renewed_secrets: Vec::new(), starts_at: None, plan_of: None }
    }

    fn ended(rollout: &str, group: &str, state: RolloutState) -> EndedRollout {
        EndedRollout { rollout: rollout.to_owned(), started_by: "ada".into(), group: group.into(), state }
    }

    /// Returns an effect in which every field is set.
    fn large_effect() -> Effect {
        let inheriting = StartedRollout {
            starts_at: Some("2027-01-11T21:00:00.000Z".to_owned()),
            plan_of: Some("52".to_owned()),
            ..started("prod-nodes", RolloutPlan::Staged)
        };
        let renewing = StartedRollout { renewed_secrets: vec!["key".into()], ..started("lab", RolloutPlan::AllAtOnce) };
        Effect {
            changed: 212,
            at_once: 18,
            offline: 3,
            unmanaged: 13,
            moved: vec![
                moved(Some("prod-nodes"), Some("canary"), 120),
                moved(Some("prod-gateways"), Some("canary"), 24),
                moved(Some("legacy"), None, 13),
                moved(None, Some("canary"), 2),
            ],
            starts: vec![started("canary", RolloutPlan::SlowStart), renewing, inheriting],
            ends: vec![
                ended("52", "prod-nodes", RolloutState::Replaced),
                ended("53", "legacy", RolloutState::RollingBack),
            ],
            destinations: Destinations {
                added: vec!["logs.example.net:443".to_owned(), "traces.example.net:4317".to_owned()],
                removed: vec!["old.example.net:443".to_owned()],
            },
            diffs: vec![GroupDiff {
                group: "canary".into(),
                text: "--- edge@3\n+++ edge@4\n@@ -1 +1 @@\n-limit_mib: 512\n+limit_mib: 256\n".to_owned(),
            }],
            deleted_collectors: vec!["shop/gateway".into()],
            notes: vec!["The components of 2 agents could not be read.".to_owned()],
            approval: vec![ApprovalReason {
                group: "canary".into(),
                cause: ApprovalCause::Edit,
                text: "every change of canary needs approval".to_owned(),
            }],
            ..Effect::default()
        }
        .with_sentences()
    }

    #[test]
    fn dry_run_shows_the_diffs_and_every_fact() {
        assert_snapshot!(text(&large_effect(), Run::Dry));
    }

    #[test]
    fn real_run_shows_every_fact() {
        assert_snapshot!(text(&large_effect(), Run::Real));
    }

    #[test]
    fn single_agents_are_singular() {
        let moved = vec![moved(None, Some("prod"), 1), moved(Some("lab"), None, 1)];
        let effect =
            Effect { changed: 1, at_once: 1, offline: 1, unmanaged: 1, moved, ..Effect::default() }.with_sentences();
        assert_snapshot!(text(&effect, Run::Real));
    }

    #[test]
    fn agents_that_lose_their_group_are_named_once() {
        let effect = Effect { unmanaged: 3, moved: vec![moved(Some("lab"), None, 3)], ..Effect::default() };
        let text = text(&effect.with_sentences(), Run::Real);
        assert!(text.ends_with("keep what they run, because no group takes them from lab\n"), "{text}");
    }

    #[test]
    fn empty_effect_is_one_line() {
        assert_eq!(
            text(&Effect::default().with_sentences(), Run::Dry),
            "no connected agent would get another configuration\n"
        );
    }

    #[test]
    fn sentences_of_the_node_are_shown_as_they_are() {
        let sentences = serde_json::json!([{"kind": "new", "text": "it rains", "conditional": "it would rain"}]);
        let effect = Effect { changed: 1, sentences: serde_json::from_value(sentences).unwrap(), ..Effect::default() };
        assert_eq!([Run::Real, Run::Dry].map(|run| text(&effect, run)), ["it rains\n", "it would rain\n"]);
    }

    #[test]
    fn control_characters_are_escaped() {
        let clear = "\u{1b}[2J";
        let effect = Effect {
            destinations: Destinations { added: vec![clear.to_owned()], removed: Vec::new() },
            diffs: vec![GroupDiff { group: clear.into(), text: clear.to_owned() }],
            deleted_collectors: vec![clear.into()],
            notes: vec![clear.to_owned()],
            ..Effect::default()
        };
        assert!(!text(&effect.with_sentences(), Run::Dry).contains('\u{1b}'));
    }
}
