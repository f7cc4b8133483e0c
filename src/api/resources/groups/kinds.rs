//! Warns about members that cannot run the version of their group.

use ampora_changes::members::visit_members;
use ampora_raft::fleet::Fleet;
use ampora_raft::records::{ConfigKind, Group, ReleaseRef};

/// Returns the warning about the target version of a group.
pub(super) async fn warning(fleet: &Fleet, group: &Group) -> Option<String> {
    let version = fleet.target_release(group)?;
    let mut unable = 0;
    visit_members(fleet, &group.name, |agent| {
        unable += usize::from(agent.accepts_config() && !agent.has_kind_for(version))
    })
    .await;
    wrong_kind_warning(version, unable)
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
