//! Decides whether findings about the settings of components are errors.
//!
//! Settings are validated against a table that describes one version of the collector. Other versions may have other
//! settings, so a finding is only a warning, unless a connected agent that would get the files runs that version.

use ampora_api_types::checks::{Finding, Severity};
use ampora_collector::check::SETTING_RULES;
use ampora_collector::settings;
use ampora_fleet::records::{AgentRecord, Group, RevisionSpecRef};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;

use crate::scan::AgentScan;

/// Turns the findings about settings into errors if a member of the group runs the version that the table describes.
pub async fn escalate_for_group(fleet: &Fleet, group: &Group, findings: &mut [Finding]) {
    let is_member = |record: &AgentRecord| fleet.group_of(record).is_some_and(|own| own.name == group.name);
    escalate(fleet, &group.selector, is_member, findings).await;
}

/// Like [`escalate_for_group`], for each group that has `name` as its configuration or as a part, in this `version` or
/// else in any.
pub async fn escalate_for_groups_using(fleet: &Fleet, name: &str, version: Option<u32>, findings: &mut [Finding]) {
    let users = fleet.groups(None).filter(|group| {
        let mut used = group.assigned.iter().flat_map(RevisionSpecRef::versions);
        used.any(|used| **used.name == *name && version.is_none_or(|version| version == used.number))
    });
    let users: Vec<_> = users.collect();
    for group in users {
        escalate_for_group(fleet, group, findings).await;
    }
}

/// Like [`escalate_for_group`], for the agents that match `selector`.
pub async fn escalate_for_selected(fleet: &Fleet, selector: &Selector, findings: &mut [Finding]) {
    escalate(fleet, selector, |_| true, findings).await;
}

/// Returns whether an agent is connected, and runs the collector version that the table describes.
pub(crate) fn runs_validated_version(fleet: &Fleet, record: &AgentRecord) -> bool {
    settings::describes(record.description.agent_version()) && fleet.session_valid(record)
}

async fn escalate(
    fleet: &Fleet,
    selector: &Selector,
    is_included: impl Fn(&AgentRecord) -> bool,
    findings: &mut [Finding],
) {
    let can_escalate =
        |finding: &Finding| finding.severity != Severity::Error && SETTING_RULES.contains(&&*finding.rule);
    if !findings.iter().any(can_escalate) {
        return;
    }
    let mut scan = AgentScan::new(fleet.search(Some(selector)));
    while let Some(agents) = scan.next().await {
        if agents.into_iter().any(|record| runs_validated_version(fleet, record) && is_included(record)) {
            for finding in findings.iter_mut().filter(|finding| can_escalate(finding)) {
                finding.severity = Severity::Error;
            }
            findings.sort_by_key(|finding| finding.severity.clone());
            return;
        }
    }
}
