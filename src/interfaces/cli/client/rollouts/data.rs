//! Formats the verdict of the *data gate*, which stops a rollout if agents with the new revision lose data, and the
//! rates of the new and the old revision.

use ampora_api_types::data_gate::{DataCheck, DataSide, DataVerdict, ExpectedDrop};
use ampora_api_types::flow::Signal;
use ampora_api_types::rollout_plans::GateAction;
use ampora_api_types::rollouts::{Gate, Rollout, RolloutState};
use uuid::Uuid;

use crate::client::cells::{cell, joined, spaced};
use crate::client::flow::numbers::{signals_with_traffic, with_rates};
use crate::client::table::Table;
use crate::client::text::{RenderOptions, agents_text};

/// Returns the lines for the declared drop, for the verdict, and for the agents on which it rests.
pub(super) fn lines(rollout: &Rollout) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if let Some(ExpectedDrop { traces, metrics, logs }) = rollout.expected_drop {
        let drops = Signal::ALL.iter().zip([traces, metrics, logs]);
        let drops = drops.filter_map(|(signal, percent)| Some(format!("{} % of {signal}", percent?)));
        lines.push(("expected drop", joined(drops, ", ")));
    }
    if let Some(DataCheck { verdict, text, new, old, .. }) = &rollout.data {
        // If the data gate is holding the rollout back, the rollout's `reason` already explains the verdict.
        let is_bad_verdict = matches!(verdict, DataVerdict::Suspect | DataVerdict::Backend | DataVerdict::Losing);
        let reason_explains_it = is_bad_verdict && rollout.gate == Some(Gate::Data) && rollout.reason.is_some();
        let explanation = if reason_explains_it { String::new() } else { format!(": {}", cell(text)) };
        lines.push(("data", format!("{}{explanation}", spaced(verdict))));
        let sides = [("new revision", new), ("old revision", old)].into_iter().filter(|(_, side)| side.agents > 0);
        lines.extend(sides.map(|(title, side)| (title, side_text(side))));
    }
    lines
}

/// Suggests the next commands after a gate has paused a rollout or rolled it back.
pub(super) fn hints(rollout: &Rollout) -> Vec<String> {
    let id = super::argument(&rollout.group, &rollout.id);
    let group = cell(&rollout.group);
    let data = if rollout.gate == Some(Gate::Data) { rollout.data.as_ref() } else { None };
    let Some(data) = data else {
        let hint = format!(
            "if the revision is the cause: `ampora rollouts rollback {id}`; if not: `ampora rollouts resume {id}`"
        );
        return Vec::from_iter((rollout.state == RolloutState::Paused && rollout.gate.is_some()).then_some(hint));
    };
    let expect_drop_hint = |command| {
        if !data.may_be_intended {
            return None;
        }
        let signal = data.signal?;
        Some(format!("if the drop is intended: `ampora {command} {group} --expect-drop {signal}=PERCENT`"))
    };
    let are_reverted = rollout.on_gate != Some(GateAction::Pause) && rollout.counts.failed >= data.new.losing.max(1);
    match (&rollout.state, &data.verdict) {
        (RolloutState::Paused, DataVerdict::Losing) if are_reverted => {
            let back =
                format!("agents that lost data were reverted: `ampora rollouts rollback {id}` returns all others");
            [back].into_iter().chain(expect_drop_hint("groups put")).collect()
        }
        (RolloutState::Paused, DataVerdict::Losing) if data.old.active == 0 && !data.may_be_intended => {
            vec![format!("check the backend first: `ampora rollouts rollback {id}` discards the queues in memory")]
        }
        (RolloutState::Paused, DataVerdict::Losing) => {
            let back = format!("the loss goes on: `ampora rollouts rollback {id}` ends it");
            [back].into_iter().chain(expect_drop_hint("groups put")).collect()
        }
        (RolloutState::Paused, DataVerdict::Ok) => {
            vec![format!("data arrives again: `ampora rollouts resume {id}` continues the rollout")]
        }
        (RolloutState::Paused, _) => vec![format!("once data arrives: `ampora rollouts resume {id}`")],
        (RolloutState::RolledBack, DataVerdict::Losing) => Vec::from_iter(expect_drop_hint("rollouts retry")),
        _ => Vec::new(),
    }
}

fn side_text(side: &DataSide) -> String {
    let text = format!("{}, {} reporting, {} losing data", agents_text(side.agents as usize), side.active, side.losing);
    match example(side.example_name.as_deref(), &side.examples) {
        Some(agent) => format!("{text}, such as {agent}"),
        None => text,
    }
}

/// Returns an example agent for display: `name`, or else the first of `uids`.
pub(super) fn example(name: Option<&str>, uids: &[Uuid]) -> Option<String> {
    name.map(cell).or_else(|| uids.first().map(Uuid::to_string))
}

/// Formats the rates of both versions, signal by signal. `-o wide` adds the rates of the same agents before the change.
pub(super) fn table(rollout: &Rollout, options: &RenderOptions) -> String {
    // Show no table if delivery cannot be judged: the rates omit the unconfirmed items, which would look like a loss.
    let Some(DataCheck { new, old, .. }) =
        rollout.data.as_ref().filter(|data| data.verdict != DataVerdict::CannotBeJudged)
    else {
        return String::new();
    };
    let mut sides = Vec::new();
    for (title, side) in [("new", new), ("old", old)].into_iter().filter(|(_, side)| side.agents > 0) {
        sides.push((title.to_owned(), side.signals));
        if options.is_wide
            && let Some(before) = side.before
        {
            sides.push((format!("{title}, before"), before));
        }
    }
    // If either revision has traffic of a signal, both get a row, because a rate of zero may be the loss.
    let has_traffic = |signal: &&Signal| {
        let all = [new, old].into_iter().flat_map(|side| side.before.iter().chain([&side.signals]));
        all.flat_map(signals_with_traffic).any(|(other, _)| other == **signal)
    };
    let rows = Signal::ALL.iter().filter(has_traffic);
    let rows: Vec<_> =
        rows.flat_map(|&signal| sides.iter().map(move |(title, all)| (signal, title, *all.of(signal)))).collect();
    let table =
        Table::new(&rows, options).column("SIGNAL", |(signal, ..)| signal).column("REVISION", |(_, title, _)| title);
    with_rates(table, |(.., rates)| *rates).render_as_section()
}
