//! Warns about members that cannot run the version of their group.

use ampora_changes::groups::revision_name;
use ampora_changes::members::UnableCounts;
use ampora_fleet::records::{ConfigKind, Group, RevisionSpecRef};
use ampora_fleet::state::Fleet;
use ampora_text::pluralize;

/// Returns the warnings about the target version of a group.
pub(super) fn warnings(fleet: &Fleet, group: &Group, unable: UnableCounts) -> [Option<String>; 2] {
    let Some(spec) = fleet.target_spec(group) else { return [None, None] };
    [
        wrong_kind_warning(spec, unable.wrong_kind),
        cannot_render_warning(&revision_name(fleet, &group.name, spec), unable.unrenderable),
    ]
}

fn cannot_render_warning(name: &str, unable: usize) -> Option<String> {
    let members = pluralize(unable, "member", "members");
    (unable > 0).then(|| format!("{name} cannot be rendered for {unable} {members} (config_reason=cannot_render)"))
}

fn wrong_kind_warning(
    RevisionSpecRef { configuration, version, synopsis, .. }: &RevisionSpecRef,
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
    let members = pluralize(unable, "member", "members");
    (unable > 0).then(|| {
        format!(
            "{configuration}@{version} is {made_for}, so it is not offered to {unable} {members} \
             (config_reason=wrong_kind)"
        )
    })
}
