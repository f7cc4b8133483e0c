//! Warns about the data that a change may lose: through the restart of collectors, in stuck queues, in new filters, and
//! in exporters that the data gate cannot judge.

use std::collections::BTreeSet;

use ampora_collector::topology::Topology;
use ampora_fleet::state::Fleet;
use ampora_flow::Signal;
use ampora_ids::InstanceUid;
use ampora_rollouts::impact::{AgentImpact, Switch};
use ampora_text::pluralize;

/// Returns the notes about the step from the old to the new files of a switch. `after` is the fleet with the change.
pub(crate) fn file_notes(after: &Fleet, switch: &Switch, old: &Topology, new: &Topology) -> Vec<String> {
    let group = switch.group.as_deref().unwrap_or("no group");
    let mut notes: Vec<_> = old.restart_costs(new).map(|cost| format!("at the restart in {group}, {cost}")).collect();
    let rollout = after.open_rollout(group).filter(|open| open.to.id == switch.to && !open.is_group_rollback);
    for signal in
        Signal::ALL.into_iter().filter(|signal| rollout.is_some_and(|rollout| rollout.expected_drop[*signal] == 0))
    {
        notes.extend(old.added_reducers(new, signal).next().map(|id| {
            format!(
                "{id} is new in {group}: if it drops half of the {signal} or more, declare that with `--expect-drop \
                 {signal}=PERCENT`, or the data gate takes it for a loss"
            )
        }));
    }
    if let Some(rollout) = rollout
        && rollout.to.flow
        && rollout.from.is_some()
    {
        for id in old.changed_exporters(new, &rollout.renewed_secrets()) {
            if let Some(reason) = new.wiring.unconfirmed.get(&id) {
                notes.push(format!(
                    "{id} changes in {group}, and a fault in it can reach every agent: the data gate cannot judge an \
                     exporter that {reason}"
                ));
            }
        }
    }
    notes.iter().map(|note| ampora_redact::text(note).into_owned()).collect()
}

/// Returns notes about the agents that the change restarts although they have a `stuck` queue in memory. Agents whose
/// rollout pauses before such a restart are counted separately.
pub(crate) async fn queue_notes(before: &Fleet, after: &Fleet, stuck: &BTreeSet<InstanceUid>) -> Vec<String> {
    let mut discarding = 0_usize;
    let mut pausing = 0_usize;
    for agent in stuck.iter().filter_map(|uid| after.agent(*uid)) {
        if AgentImpact::of(before, after, agent).is_changed() {
            if after.rollout_sparing_queues(agent).is_some() {
                pausing += 1;
            } else {
                discarding += 1;
            }
        }
        tokio::task::consume_budget().await;
    }
    let consequences = [
        (discarding, "the restart discards that data"),
        (
            pausing,
            "a restart discards that data, so the rollout pauses before it unless the change alters that exporter",
        ),
    ];
    let notes = consequences.into_iter().filter(|(agents, _)| *agents > 0).map(|(agents, consequence)| {
        let subject = pluralize(agents, "agent has", "agents have");
        format!("{agents} {subject} a stuck queue in memory: {consequence}")
    });
    notes.collect()
}
