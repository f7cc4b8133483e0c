//! Warns about members that cannot run the version of their group, and about collectors that a bridge deletes for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_changes::members::visit_members;
use ampora_changes::versions::find_version;
use ampora_collector::bridge;
use ampora_raft::fleet::Fleet;
use ampora_raft::records::{ConfigKind, Group, ReleaseRef};
use ampora_view::confirmed::{accepts_config, is_confirmed};
use ampora_view::redact;

use super::warnings::{READ_TIMEOUT, SAMPLE_SIZE};
use crate::Api;
use crate::http::backend::ReportedBodyRef;

/// Maximum number of collectors that a warning names.
const LISTED_MAX: usize = 10;

/// Returns the warnings about the target version of a group.
pub(super) async fn warnings(api: &Api, fleet: &Fleet, group: &Group) -> Vec<String> {
    let Some(version) = fleet.target_release(group) else {
        return Vec::new();
    };
    let (mut unable, mut reports) = (0_usize, Vec::new());
    visit_members(fleet, &group.name, |agent| {
        if !agent.can_run(version) {
            unable += usize::from(accepts_config(agent));
        } else if version.synopsis.kind == ConfigKind::Bridge
            && fleet.session_valid(agent)
            && !is_confirmed(agent, version.hash)
            && reports.len() < SAMPLE_SIZE
        {
            reports.extend(agent.effective.map(|hash| ReportedBodyRef { hash, home: agent.home }));
        }
    })
    .await;
    let left_out = tokio::time::timeout(READ_TIMEOUT, left_out(api, fleet, version, reports)).await;
    let left_out = left_out.ok().flatten().unwrap_or_default();
    wrong_kind_warning(version, unable).into_iter().chain(deletion_warning(version, &left_out)).collect()
}

fn wrong_kind_warning(
    ReleaseRef { configuration, version, synopsis, .. }: &ReleaseRef,
    unable: usize,
) -> Option<String> {
    let made_for = match synopsis.kind {
        ConfigKind::Unusable => {
            return Some(format!(
                "{configuration}@{version} is offered to no agent: the bridge of the Kubernetes operator needs every \
                 file to be a collector resource that is named NAMESPACE/NAME"
            ));
        }
        ConfigKind::Collector => "made for collectors",
        ConfigKind::Bridge => "made for the bridge of the Kubernetes operator",
        ConfigKind::Other => "not made for the bridge of the Kubernetes operator",
    };
    let members = if unable == 1 { "member" } else { "members" };
    (unable > 0).then(|| {
        format!(
            "{configuration}@{version} is {made_for}, so it is not offered to {unable} {members} (config=wrong_kind)"
        )
    })
}

fn deletion_warning(version: &ReleaseRef, collectors: &BTreeSet<Arc<str>>) -> Option<String> {
    let listed: Vec<&str> = collectors.iter().take(LISTED_MAX).map(|name| &**name).collect();
    let suffix = if collectors.len() > LISTED_MAX { " and others" } else { "" };
    (!listed.is_empty()).then(|| {
        format!(
            "the bridge deletes the collectors that {}@{} leaves out: {}{suffix}",
            version.configuration,
            version.version,
            listed.join(", ")
        )
    })
}

/// Returns the managed collectors in the effective configurations of bridges for which `version` has no file.
async fn left_out(
    api: &Api,
    fleet: &Fleet,
    version: &ReleaseRef,
    reports: Vec<ReportedBodyRef>,
) -> Option<BTreeSet<Arc<str>>> {
    let stored = find_version(fleet.configuration(&version.configuration)?, Some(version.version)).ok()?;
    let mut names = BTreeSet::new();
    for report in reports {
        let mut files = api.backend.reported_files(report).await.ok().flatten().unwrap_or_default();
        files.retain(|file| bridge::is_resource_name(&file.name) && stored.files.iter().all(|it| it.name != file.name));
        let managed = heavy(move || {
            files.retain(|file| bridge::is_managed(&file.body));
            files
        });
        names.extend(managed.await.ok()?.iter().map(|file| redact::shared(&file.name)));
    }
    Some(names)
}
