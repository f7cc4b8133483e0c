//! Finds the agents that must get or lose temporary parts or taps, and proposes the moves that the planner derives for them.

use std::collections::BTreeMap;

use ampora_changes::scan::{AgentScan, STRIDE};
use ampora_fleet::records::AgentRecord;
use ampora_fleet::state::Fleet;
use ampora_rollouts::overlays::OverlayPlanner;
use ampora_time::FleetTime;

use crate::leases::LeaseGuard;

/// Returns the agents whose overlay is not the one that is due. Visits only the agents that have or may need one.
pub(super) async fn find_outdated(fleet: &Fleet) -> Vec<&AgentRecord> {
    let mut outdated = BTreeMap::new();
    for (count, agent) in (1..).zip(fleet.agents_with_overlay().collect::<Vec<_>>()) {
        outdated.extend((!fleet.has_due_parts(agent)).then_some((agent.uid, &**agent)));
        if count % STRIDE == 0 {
            tokio::task::yield_now().await;
        }
    }
    let mut selectors = Vec::new();
    for group in fleet.groups(None) {
        let tapped = fleet.taps_of(group).filter_map(|tap| fleet.agent(tap.agent));
        outdated.extend(tapped.filter(|agent| !fleet.has_due_parts(agent)).map(|agent| (agent.uid, &**agent)));
        selectors.extend(
            group.temporary.iter().map(|temporary| temporary.part.selector.as_ref().unwrap_or(&group.selector)),
        );
        if fleet.may_need_renewals(group) {
            selectors.push(&group.selector);
        }
    }
    let mut scan = AgentScan::new(fleet.search_any(selectors));
    while let Some(agents) = scan.next().await {
        outdated
            .extend(agents.into_iter().filter(|agent| !fleet.has_due_parts(agent)).map(|agent| (agent.uid, &**agent)));
    }
    outdated.into_values().collect()
}

/// Proposes the moves that are due.
pub(super) async fn move_overlays(
    lease: &LeaseGuard,
    planner: &mut OverlayPlanner,
    fleet: &Fleet,
    outdated: &[&AgentRecord],
    now: FleetTime,
) {
    for moves in planner.plan(fleet, outdated, (now, fleet.clock_record().trusted_time(now))) {
        match lease.propose(moves).await {
            Ok(Ok(())) => {}
            Ok(Err(rejection)) => tracing::error!(%rejection, "the moves of temporary parts were rejected"),
            Err(error) => return tracing::debug!(%error, "cannot commit the moves of temporary parts"),
        }
    }
}
