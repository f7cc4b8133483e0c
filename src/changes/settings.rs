//! Decides whether findings about the settings of components are errors.
//!
//! The table of settings describes one release of the collector, and another release may have other settings. Such a
//! finding is therefore a warning, unless a connected agent that would get the files reports that release.

use ampora_collector::check::SETTING_RULES;
use ampora_collector::settings;
use ampora_raft::fleet::Fleet;
use ampora_raft::records::{AgentRecord, Group};
use ampora_raft::selector::Selector;
use ampora_rest::checks::{Finding, Severity};

use crate::scan::AgentScan;

/// Turns the findings about settings into errors if the table describes a member of a group.
pub async fn escalate_for_group(fleet: &Fleet, group: &Group, findings: &mut [Finding]) {
    let is_member = |record: &AgentRecord| fleet.group_of(record).is_some_and(|own| own.name == group.name);
    escalate(fleet, &group.selector, is_member, findings).await;
}

/// Like [`escalate_for_group`], for each group that uses the configuration `name`, in this `version` or else in any.
pub async fn escalate_for_users(fleet: &Fleet, name: &str, version: Option<u32>, findings: &mut [Finding]) {
    let users = fleet.groups(None).filter(|group| {
        let assigned = group.assigned.as_ref().filter(|assigned| *assigned.configuration == *name);
        assigned.is_some_and(|assigned| version.is_none_or(|version| version == assigned.version))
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

async fn escalate(
    fleet: &Fleet,
    selector: &Selector,
    is_included: impl Fn(&AgentRecord) -> bool,
    findings: &mut [Finding],
) {
    let is_open = |finding: &Finding| finding.severity != Severity::Error && SETTING_RULES.contains(&&*finding.rule);
    if !findings.iter().any(is_open) {
        return;
    }
    let is_described = |record: &AgentRecord| {
        settings::describes(&record.description.agent_version) && fleet.session_valid(record) && is_included(record)
    };
    let mut scan = AgentScan::new(fleet.search(Some(selector)));
    while let Some(agents) = scan.next().await {
        if agents.into_iter().any(|record| is_described(record)) {
            for finding in findings.iter_mut().filter(|finding| is_open(finding)) {
                finding.severity = Severity::Error;
            }
            findings.sort_by_key(|finding| finding.severity.clone());
            return;
        }
    }
}
