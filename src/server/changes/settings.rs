//! Decides whether findings about the settings of components are errors.
//!
//! Settings are validated against a table that describes one version of the collector. Other versions may have other
//! settings, so a finding is only a warning, unless a connected agent that would get the files runs that version.
//! Likewise, a setting that later versions have removed is an error if such an agent runs one of them.

use ampora_api_types::checks::{Finding, Severity};
use ampora_collector::check::{REMOVED_SETTING, SETTING_RULES};
use ampora_collector::settings;
use ampora_fleet::records::{AgentRecord, Group, RevisionSpecRef};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;

use crate::scan::AgentScan;

/// The collectors of some connected agents, compared with the table.
#[derive(Debug, Default)]
pub struct CollectorVersions {
    has_described: bool,
    /// The first version that was found to be newer than the table.
    newer: Option<String>,
}

impl CollectorVersions {
    /// Scans the members of a group.
    pub async fn of_group(fleet: &Fleet, group: &Group) -> Self {
        Self::scan(fleet, &group.selector, |record| fleet.group_of(record).is_some_and(|own| own.name == group.name))
            .await
    }

    /// Scans the agents that match `selector`.
    pub async fn of_selected(fleet: &Fleet, selector: &Selector) -> Self {
        Self::scan(fleet, selector, |_| true).await
    }

    async fn scan(fleet: &Fleet, selector: &Selector, is_included: impl Fn(&AgentRecord) -> bool) -> Self {
        let mut found = Self::default();
        let mut scan = AgentScan::new(fleet.search(Some(selector)));
        while let Some(agents) = scan.next().await {
            for record in agents.into_iter().filter(|record| fleet.session_valid(record) && is_included(record)) {
                let version = record.description.agent_version();
                found.has_described |= settings::describes(version);
                if found.newer.is_none() && settings::is_newer(version) {
                    found.newer = Some(ampora_redact::text(version).into_owned());
                }
            }
        }
        found
    }

    /// Turns the findings about settings into errors, as far as they are certain for these collectors.
    pub fn escalate(&self, findings: &mut [Finding]) {
        for finding in findings.iter_mut().filter(|finding| can_escalate(finding)) {
            let is_certain = if finding.rule == REMOVED_SETTING { self.newer.is_some() } else { self.has_described };
            if is_certain {
                finding.severity = Severity::Error;
            }
        }
        findings.sort_by_key(|finding| finding.severity.clone());
    }

    /// Returns the limit of the check for collectors that are newer than its table.
    pub fn not_checked(&self) -> Option<String> {
        let release = &settings::TABLE.release;
        self.newer.as_ref().map(|newer| {
            format!("the settings of collector {newer}, which agents run: the check knows those of {release}")
        })
    }
}

fn can_escalate(finding: &Finding) -> bool {
    finding.severity != Severity::Error && (SETTING_RULES.contains(&&*finding.rule) || finding.rule == REMOVED_SETTING)
}

/// Escalates findings for each group that has `name` as its configuration or as a part, in this `version` or
/// else in any.
pub async fn escalate_for_groups_using(fleet: &Fleet, name: &str, version: Option<u32>, findings: &mut [Finding]) {
    let users = fleet.groups(None).filter(|group| {
        let mut used = group.assigned.iter().flat_map(RevisionSpecRef::versions);
        used.any(|used| **used.name == *name && version.is_none_or(|version| version == used.number))
    });
    let users: Vec<_> = users.collect();
    for group in users {
        if findings.iter().any(can_escalate) {
            CollectorVersions::of_group(fleet, group).await.escalate(findings);
        }
    }
}

/// Returns whether an agent is connected, and runs the collector version that the table describes.
pub(crate) fn runs_validated_version(fleet: &Fleet, record: &AgentRecord) -> bool {
    settings::describes(record.description.agent_version()) && fleet.session_valid(record)
}
