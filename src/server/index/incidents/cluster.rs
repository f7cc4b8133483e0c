//! The alerts about nodes that are down, and about hosts that the nodes keep refusing.

use std::sync::Arc;

use ampora_api_types::sentences::number;
use ampora_fleet::records::{Alert, AlertCode, Cause};
use ampora_time::FleetTime;

use super::wording::{describe_affected, sentences};
use super::{ActiveAlert, AlertContext, sorted_groups};

/// The minimum number of refusals for an alert. A supervisor that restarts may be refused once or twice because its old
/// connection is still open.
const REFUSALS_MIN: u32 = 3;

pub(super) fn nodes_down(context: &AlertContext<'_>, now: FleetTime) -> Vec<ActiveAlert> {
    let fleet = &context.index.fleet;
    let mut alerts = Vec::new();
    for node in fleet.nodes().filter(|node| !node.live && fleet.peer(node.id).is_some()) {
        let lost_at = fleet.liveness(node.id).and_then(|liveness| liveness.lost_at);
        let alert = Alert {
            is_for_all_teams: true,
            causes: vec![Cause::Node(node.id)],
            title: format!("Node {} is down", node.name).into(),
            detail: "Its agents connect to the other nodes.".into(),
            since: lost_at.map_or(context.now, |lost_at| context.now - now.ms_since(lost_at)),
            ..Alert::new(AlertCode::NodeDown)
        };
        alerts.push(context.firing_after(alert, context.pending_ms));
    }
    alerts
}

pub(super) fn refusals(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let mut alerts = Vec::new();
    for ((team, reason), refusal) in
        context.cluster_flow.observations.iter().flat_map(|observations| &observations.refusals)
    {
        if refusal.count < REFUSALS_MIN {
            continue;
        }
        let agent = refusal.agent.and_then(|uid| context.index.agent(uid));
        let agent = agent.filter(|agent| agent.record.team() == team.as_ref());
        let alert = Alert {
            team: team.clone(),
            causes: vec![Cause::Refusal(Arc::clone(reason))],
            groups: sorted_groups(agent.and_then(|agent| agent.assignment.group.as_ref())),
            title: "Hosts or pods keep being refused".into(),
            detail: sentences([
                // The reason is a fixed text of ours, which redaction would mangle.
                Some(format!("The reason is: {reason}")),
                agent.and_then(|agent| describe_affected(context.index, &[agent])),
            ]),
            figure: format!("{} refusals", number(refusal.count as usize)).into(),
            filter: agent.map(|agent| format!("text={}", agent.uid()).into()),
            since: refusal.since,
            ..Alert::new(AlertCode::AgentsRefused)
        };
        alerts.push(ActiveAlert { alert, is_firing: refusal.lasted_ms >= context.pending_ms });
    }
    alerts
}
