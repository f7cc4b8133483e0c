//! Describes the effect of a change in words. Every command that can change what agents run prints it in this way.

use std::collections::BTreeMap;

use ampora_api_types::changes::{Effect, EndedRollout, GroupDiff, MovedAgents, StartedRollout};
use ampora_api_types::rollouts::{RolloutPlan, RolloutState};

use super::cells::{cell, spaced};
use super::text::{agents_text, enumerated, escape_lines};

/// The last line of every dry run.
pub(super) const DRY_RUN_NOTICE: &str = "dry run: nothing was changed\n";

/// Whether a change is only previewed or has been made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Run {
    Dry,
    Real,
}

impl Run {
    /// Conjugates a regular verb whose subject is singular.
    fn verb(self, infinitive: &str) -> String {
        match self {
            Self::Dry => format!("would {infinitive}"),
            Self::Real => format!("{infinitive}s"),
        }
    }
}

/// Formats an effect with one line for each fact. In a dry run, the diffs precede these lines.
pub(super) fn text(effect: &Effect, run: Run) -> String {
    let mut lines = agent_lines(effect, run);
    if abandoning_group(effect).is_none() {
        lines.extend(move_lines(&effect.moved, run));
    }
    lines.extend(effect.ends.iter().map(|ended| end_line(ended, run)));
    lines.extend(effect.starts.iter().map(|started| start_line(started, run)));
    for (verb, places) in [("start", &effect.destinations.added), ("stop", &effect.destinations.removed)] {
        if !places.is_empty() {
            lines.push(format!("data {} going to {}", run.verb(verb), enumerated(places.iter().map(cell))));
        }
    }
    if !effect.deleted_collectors.is_empty() {
        let collectors = enumerated(effect.deleted_collectors.iter().map(cell));
        lines.push(format!("the bridge of the Kubernetes operator {} {collectors}", run.verb("delete")));
    }
    lines.extend(effect.notes.iter().map(|note| format!("note: {}", cell(note))));
    let verdict = if run == Run::Dry { "needs approval" } else { "made without approval" };
    lines.extend(effect.approval.iter().map(|objection| format!("{verdict}: {}", cell(&objection.text))));
    let diffs = if run == Run::Dry { diffs_text(effect) } else { String::new() };
    diffs + &lines.join("\n") + "\n"
}

/// Like [`text`], for a resource that has an effect only in the answer to a change.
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

/// Returns the group that the unmanaged agents leave, if they end up in none and no other agent moves.
fn abandoning_group(effect: &Effect) -> Option<&str> {
    match &effect.moved[..] {
        [MovedAgents { from, to: None, agents }] if *agents == effect.unmanaged => from.as_deref(),
        _ => None,
    }
}

fn agent_lines(effect: &Effect, run: Run) -> Vec<String> {
    let Effect { changed, at_once, offline, unmanaged, .. } = *effect;
    let will = if run == Run::Dry { "would" } else { "will" };
    let subject = if changed == 0 { "no connected agent".to_owned() } else { agents_text(changed) };
    let pace = match at_once {
        0 => String::new(),
        _ if at_once == changed => " at once".to_owned(),
        // The first stage may open at once too, but its agents are not counted.
        _ => format!(", {at_once} of them without waiting for a stage"),
    };
    let mut lines = vec![format!("{subject} {will} get another configuration{pace}")];
    if offline > 0 {
        let (are, they_return) = if offline == 1 { ("is", "it returns") } else { ("are", "they return") };
        let agents = agents_text(offline);
        lines.push(format!("{agents} {are} offline and {will} get another configuration when {they_return}"));
    }
    if unmanaged > 0 {
        let (they_run, them) = if unmanaged == 1 { ("it runs", "it") } else { ("they run", "them") };
        let cause = abandoning_group(effect).map(|from| format!(", because no group takes {them} from {}", cell(from)));
        let (agents, cause) = (agents_text(unmanaged), cause.unwrap_or_default());
        lines.push(format!("{agents} {will} become unmanaged and keep what {they_run}{cause}"));
    }
    lines
}

/// Returns one line for each group that takes agents, and one for each group whose agents are left without a group.
fn move_lines(moved: &[MovedAgents], run: Run) -> Vec<String> {
    let mut sources_by_group = BTreeMap::<&str, Vec<String>>::new();
    let mut losses = Vec::new();
    for MovedAgents { from, to, agents } in moved {
        if let Some(to) = to {
            let sources = sources_by_group.entry(to).or_default();
            let count = if sources.is_empty() { agents_text(*agents) } else { agents.to_string() };
            let source = from.as_ref().map_or("without a group".to_owned(), |from| format!("from {}", cell(from)));
            sources.push(format!("{count} {source}"));
        } else if let Some(from) = from {
            losses.push(format!("{} {} {} without a group", cell(from), run.verb("leave"), agents_text(*agents)));
        }
    }
    let gains = sources_by_group.into_iter();
    let gains = gains.map(|(group, sources)| format!("{} {} {}", cell(group), run.verb("take"), enumerated(sources)));
    gains.chain(losses).collect()
}

fn end_line(EndedRollout { rollout, started_by, group, state }: &EndedRollout, run: Run) -> String {
    let outcome = if *state == RolloutState::RollingBack {
        format!("{} back", run.verb("roll"))
    } else {
        format!("{} as {}", run.verb("end"), spaced(state))
    };
    format!("rollout {} of {}, started by {}, {outcome}", cell(rollout), cell(group), cell(started_by))
}

fn start_line(started: &StartedRollout, run: Run) -> String {
    let StartedRollout { group, plan, to, renewed_secrets, starts_at, plan_of } = started;
    let secrets = match &renewed_secrets[..] {
        [] => String::new(),
        [secret] => format!(" with a new value of {}", cell(secret)),
        secrets => format!(" with new values of {}", enumerated(secrets.iter().map(cell))),
    };
    let manner = match plan {
        RolloutPlan::SlowStart => "by slow start".to_owned(),
        RolloutPlan::AllAtOnce => "all at once".to_owned(),
        RolloutPlan::Staged => "in stages".to_owned(),
        RolloutPlan::Other(name) => format!("by {}", cell(name)),
    };
    let origin = plan_of.as_ref().map(|id| format!(", with the plan of rollout {} from its first stage", cell(id)));
    let time = starts_at.as_ref().map_or("now".to_owned(), |time| format!("at {}", cell(time)));
    let origin = origin.unwrap_or_default();
    format!("{} {} out {}{secrets} {manner}{origin}, starting {time}", cell(group), run.verb("roll"), cell(to))
}

#[cfg(test)]
mod tests {
    use ampora_api_types::change_requests::{Objection, ObjectionCause};
    use ampora_api_types::changes::Destinations;
    use ampora_api_types::groups::GroupVersion;
    use insta::assert_snapshot;

    use super::*;

    fn moved(from: Option<&str>, to: Option<&str>, agents: usize) -> MovedAgents {
        MovedAgents { from: from.map(Into::into), to: to.map(Into::into), agents }
    }

    fn started(group: &str, plan: RolloutPlan) -> StartedRollout {
        let to = GroupVersion { parts: Vec::new(), hash: String::new(), name: "edge".into(), version: 4 };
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
            approval: vec![Objection {
                group: "canary".into(),
                cause: ObjectionCause::Edit,
                text: "every change of canary needs approval".to_owned(),
            }],
        }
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
        let effect = Effect { changed: 1, at_once: 1, offline: 1, unmanaged: 1, moved, ..Effect::default() };
        assert_snapshot!(text(&effect, Run::Real));
    }

    #[test]
    fn agents_that_lose_their_group_are_named_once() {
        let effect = Effect { unmanaged: 3, moved: vec![moved(Some("lab"), None, 3)], ..Effect::default() };
        let text = text(&effect, Run::Real);
        assert!(text.ends_with("keep what they run, because no group takes them from lab\n"), "{text}");
    }

    #[test]
    fn empty_effect_is_one_line() {
        assert_eq!(text(&Effect::default(), Run::Dry), "no connected agent would get another configuration\n");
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
        assert!(!text(&effect, Run::Dry).contains('\u{1b}'));
    }
}
