//! Warnings about a group's selector, assignment, variables and flow.

use ampora_base::tasks::heavy;
use ampora_changes::groups::revision_ref;
use ampora_changes::members::UnableCounts;
use ampora_changes::versions::read_files;
use ampora_collector::check::SourceFile;
use ampora_collector::own_metrics;
use ampora_collector::parts::{NO_NAME, Part, merge_leniently};
use ampora_fleet::records::{Group, RevisionSpecRef, Role, TEAM_LABEL};
use ampora_fleet::state::Fleet;
use ampora_text::pluralize;

use super::{kinds, named_files};
use crate::Api;

/// Maximum number of enrollment tokens listed in a warning.
const LISTED_TOKENS_MAX: usize = 3;

/// Returns the warnings about a group as `role` may see them, one sentence each.
pub(super) async fn of(api: &Api, fleet: &Fleet, group: &Group, unable: UnableCounts, role: Role) -> Vec<String> {
    let unnamed_file_warning = named_files::warning(api, fleet, group).await;
    let labels_warning = if api.settings.agents_enroll { reported_labels_warning(fleet, group, role) } else { None };
    // The warning compares values, so a viewer's dry run could confirm a guess with it.
    let variables_warning = if role > Role::Viewer { older_values_warning(fleet, group) } else { None };
    let flow_warning = flow_warning(api, group).await;
    let others = [unnamed_file_warning, variables_warning, flow_warning, labels_warning];
    kinds::warnings(fleet, group, unable).into_iter().chain(others).flatten().collect()
}

/// Returns a warning if a group asks for telemetry that its agents will not send.
async fn flow_warning(api: &Api, group: &Group) -> Option<String> {
    if !group.flow {
        return None;
    }
    let spec = group.assigned.as_ref()?;
    let mut versions = Vec::new();
    for used in spec.versions() {
        versions.push(read_files(api, used.template).await.ok()?);
    }
    let declared = spec.parts().to_vec();
    let conflict = heavy(move || {
        // Parts that are meant for different agents may conflict.
        let parts = versions.iter().skip(1).zip(&declared);
        let parts = parts.map(|(files, part)| Part { name: "", files, overrides: part.overrides });
        let files = merge_leniently(NO_NAME, versions.first()?, &parts.collect::<Vec<_>>()).ok()?.files;
        let sources: Vec<_> = files.iter().map(|file| SourceFile { name: &file.name, body: &file.body }).collect();
        own_metrics::obstacle_message(&sources)
    });
    Some(format!("in service::telemetry::metrics of {}, {}", revision_ref(spec), conflict.await.ok()??))
}

/// Returns a warning if agents run with older values of variables than those that are stored in the group.
fn older_values_warning(fleet: &Fleet, group: &Group) -> Option<String> {
    let assigned = fleet.revision_spec(group.assigned.as_ref()?.id)?;
    let name = |spec: &RevisionSpecRef| format!("{}@{}", spec.configuration, spec.version);
    let older_values = |spec: &RevisionSpecRef, is_relevant: &dyn Fn(&str) -> bool| {
        let used = fleet.revision_spec(spec.id)?.variables.iter();
        let older = used.filter(|(name, value)| is_relevant(name) && group.variables.get(*name) != Some(*value));
        let names: Vec<&str> = older.map(|(name, _)| &**name).collect();
        let values = pluralize(names.len(), "an older value", "older values");
        (!names.is_empty()).then(|| format!("agents run {} with {values} of {}", name(spec), names.join(", ")))
    };
    if let Some(warning) = older_values(group.assigned.as_ref()?, &|_| true) {
        return Some(format!("{warning}; assign it again to roll it out"));
    }
    let is_dropped = |name: &str| group.variables.contains_key(name) && !assigned.variables.contains_key(name);
    let warning = older_values(group.settled.as_ref()?, &is_dropped)?;
    Some(format!("{warning} until {} replaces it", name(group.next()?)))
}

/// Returns a warning if agents can join the group through labels that they report themselves, instead of labels from
/// their enrollment token or rule. Viewers do not get the names of the tokens and rules.
fn reported_labels_warning(fleet: &Fleet, group: &Group, role: Role) -> Option<String> {
    let mut tokens = fleet.accounts().peekable();
    if tokens.peek().is_none() && group.selector.depends_on_reports(&[]) {
        return Some(
            "any agent can join this group by reporting matching labels: to prevent that, create enrollment tokens \
             with a label, and use server.KEY in the selector"
                .to_owned(),
        );
    }
    // The tokens whose labels do not decide whether an agent matches the selector.
    let mut permissive = tokens.filter(|token| {
        let team = token.labels.iter().find(|(key, _)| **key == *TEAM_LABEL).map(|(_, team)| team);
        group.admits(team) && group.selector.depends_on_reports(token.labels)
    });
    let mut listed: Vec<_> = permissive.by_ref().take(LISTED_TOKENS_MAX).collect();
    listed.sort_by_key(|token| token.name);
    let names: Vec<_> =
        listed.iter().map(|token| format!("{}{}", token.name, if token.is_rule { " (a rule)" } else { "" })).collect();
    let suffix = if permissive.next().is_some() { " and others" } else { "" };
    let which = match role {
        Role::Viewer => "at least one enrollment token".to_owned(),
        Role::Operator | Role::Admin => format!("the enrollment token {}{suffix}", names.join(", ")),
    };
    (!names.is_empty()).then(|| {
        format!(
            "any agent with {which} can join this group by reporting matching labels: to prevent that, give the token \
             a label, and use server.KEY in the selector"
        )
    })
}
