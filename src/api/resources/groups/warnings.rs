//! Warnings about a group's selector and assignment.

use std::time::Duration;

use ampora_raft::fleet::Fleet;
use ampora_raft::records::{Group, Role};

use super::{kinds, named_files};
use crate::Api;

/// Maximum number of effective configurations that are read for one warning.
pub(super) const SAMPLE_SIZE: usize = 4;
/// Total timeout for reading the effective configurations, some of which are stored on other nodes.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of enrollment tokens listed in a warning.
const LISTED_TOKENS_MAX: usize = 3;

/// Returns the warnings about a group as `role` may see them, one sentence each.
pub(super) async fn of(api: &Api, fleet: &Fleet, group: &Group, role: Role) -> Vec<String> {
    let unnamed_file_warning = named_files::warning(api, fleet, group).await;
    let labels_warning = reported_labels_warning(fleet, group, role).filter(|_| api.settings.agents_enroll);
    kinds::warnings(api, fleet, group).await.into_iter().chain(unnamed_file_warning).chain(labels_warning).collect()
}

/// Returns a warning if agents can join the group through labels that they report themselves, instead of labels from
/// their enrollment token. Viewers do not get the names of the tokens.
fn reported_labels_warning(fleet: &Fleet, group: &Group, role: Role) -> Option<String> {
    let mut tokens = fleet.enrollment_tokens(None).peekable();
    if tokens.peek().is_none() && group.selector.depends_on_reports(&[]) {
        return Some(
            "agents decide by the labels that they report whether they are in this group: create \
             enrollment tokens with a label and select it by server.KEY"
                .to_owned(),
        );
    }
    // The tokens whose labels do not decide whether an agent matches the selector.
    let mut permissive = tokens.filter(|token| group.selector.depends_on_reports(&token.labels));
    let mut listed: Vec<_> = permissive.by_ref().take(LISTED_TOKENS_MAX).collect();
    listed.sort_by(|a, b| a.name.cmp(&b.name));
    let names: Vec<&str> = listed.iter().map(|token| &*token.name).collect();
    let suffix = if permissive.next().is_some() { " and others" } else { "" };
    let which = match role {
        Role::Viewer => "at least one enrollment token".to_owned(),
        Role::Operator | Role::Admin => format!("the enrollment token {}{suffix}", names.join(", ")),
    };
    (!names.is_empty()).then(|| {
        format!(
            "agents with {which} decide by the labels that they report whether they are in this group: give the \
             token a label and select it by server.KEY"
        )
    })
}
