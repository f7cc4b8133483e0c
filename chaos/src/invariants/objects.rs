//! The invariants of packages, incidents and revisions, which every state of the fleet must meet.
//!
//! - `package_kept`: the collector that a group runs, or ran before, is stored.
//! - `incident_once`: a cause has at most one open incident, however often a proposal is repeated.
//! - `one_number`: a group has each revision spec under one number, also after it has returned to it.

use std::collections::BTreeSet;

use ampora_fleet::state::Fleet;

use crate::trace::Trace;

/// The group that is given collectors. It has no agents, so its rollouts need not end.
pub const UPGRADED_GROUP: &str = "upgraded";

pub(super) fn check(trace: &Trace, fleet: &Fleet) {
    let mut causes = BTreeSet::new();
    if let Some(twin) = fleet.open_incidents().find(|incident| !causes.insert(incident.alert.causes.first())) {
        trace.violation("incident_once", format_args!("incident {} has the cause of another", twin.id));
    }
    let Some(group) = fleet.group(UPGRADED_GROUP) else { return };
    for collector in group.assigned.iter().chain(&group.previous).filter_map(|spec| spec.collector()) {
        if fleet.package(&collector.package.to_string()).is_none() {
            trace.violation("package_kept", format_args!("{} is gone", collector.package));
        }
    }
    let mut specs = BTreeSet::new();
    if let Some(twin) = fleet.revisions(UPGRADED_GROUP).find(|it| !specs.insert(it.spec.reference.id)) {
        trace.violation("one_number", format_args!("revision {} equals an earlier one", twin.number));
    }
}
