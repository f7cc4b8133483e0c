//! The symptoms of nodes that are down, and of hosts that the nodes keep refusing.

use ampora_api_types::incidents::IncidentKind;
use ampora_api_types::sentences::number;
use ampora_api_types::summary::ConcernCode;
use ampora_fleet::records::{NoticeKind, Symptom};
use ampora_time::FleetTime;

use super::words::{self, sentences};
use super::{Observed, Scene, symptom};

/// The fewest refusals that are a symptom. A supervisor that restarts may meet its own old connection once or twice.
const REFUSALS_MIN: u32 = 3;

pub(super) fn nodes_down(scene: &Scene<'_>, now: FleetTime) -> Vec<Observed> {
    let fleet = &scene.index.fleet;
    let down = fleet.nodes().filter(|node| !node.live && fleet.peer(node.id).is_some()).map(|node| {
        let lost_at = fleet.liveness(node.id).and_then(|liveness| liveness.lost_at);
        let symptom = Symptom {
            is_for_all_teams: true,
            causes: vec![format!("node/{}", node.id.0).into()],
            title: format!("Node {} is down", node.name).into(),
            detail: "Its agents connect to the other nodes.".into(),
            since: lost_at.map_or(scene.now, |lost_at| scene.now - now.ms_since(lost_at)),
            twin: Some(NoticeKind::NodeDown),
            ..symptom(&IncidentKind::NodeDown, &ConcernCode::NodeDown)
        };
        scene.held(symptom, scene.hold_ms)
    });
    down.collect()
}

pub(super) fn refusals(scene: &Scene<'_>) -> Vec<Observed> {
    let refusals = scene.board.sightings.iter().flat_map(|sightings| &sightings.refusals);
    let refusals = refusals.filter(|(_, refusal)| refusal.count >= REFUSALS_MIN).map(|((team, reason), refusal)| {
        let agent = refusal.agent.and_then(|uid| scene.index.agent(uid));
        let agent = agent.filter(|agent| agent.record.team() == team.as_ref());
        let symptom = Symptom {
            team: team.clone(),
            causes: vec![format!("refused/{reason}").into()],
            groups: words::listed(agent.and_then(|agent| agent.assignment.group.as_ref())),
            title: "Hosts or pods keep being refused".into(),
            detail: sentences([
                // The reason is a fixed text of ours, which redaction would mangle.
                Some(format!("The reason is: {reason}")),
                agent.and_then(|agent| words::who(scene.index, &[agent])),
            ]),
            figure: format!("{} refusals", number(refusal.count as usize)).into(),
            filter: agent.map(|agent| format!("text={}", agent.uid()).into()),
            since: refusal.since,
            ..symptom(&IncidentKind::Refused, &ConcernCode::Refused)
        };
        Observed { symptom, is_ripe: refusal.lasted_ms >= scene.hold_ms }
    });
    refusals.collect()
}
