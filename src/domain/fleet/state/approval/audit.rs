//! Audits and announces skipped approvals and the steps of change requests.
//!
//! A change that concerns several owners belongs to no team. Each team whose groups demand its approval then gets an
//! *excerpt*, which names only those groups. It has neither the title nor the comments of a request, which may describe
//! the others.

use std::sync::Arc;

use crate::records::{AuditAction, AuditSubject, ChangeRequest, GroupsByTeam, NoticeKind, Subject};
use crate::state::Fleet;
use crate::state::audit::{Json, runs_of_groups};
use crate::state::context::Context;
use crate::state::limits::NOTICE_GROUPS_MAX;

/// The team that sees one copy of an audit record or a notice, and the groups that this copy names.
struct Recipient<'a> {
    team: Option<&'a Arc<str>>,
    groups: &'a [Arc<str>],
    is_excerpt: bool,
}

impl<'a> Recipient<'a> {
    /// Iterates over the recipient of the full record, and then over the other teams, which get excerpts.
    fn all(
        team: Option<&'a Arc<str>>,
        groups: &'a [Arc<str>],
        other_teams: &'a GroupsByTeam,
    ) -> impl Iterator<Item = Self> {
        let excerpts = other_teams.iter().map(|(team, groups)| Self { team: Some(team), groups, is_excerpt: true });
        [Self { team, groups, is_excerpt: false }].into_iter().chain(excerpts)
    }

    fn of_request(request: &'a ChangeRequest) -> impl Iterator<Item = Self> {
        Self::all(request.team.as_ref(), &request.groups, &request.other_teams)
    }

    /// Returns a text of a request, or an empty one in an excerpt.
    fn text(&self, text: &Arc<str>) -> Arc<str> {
        if self.is_excerpt { Arc::default() } else { Arc::clone(text) }
    }
}

impl Fleet {
    /// Returns those of `groups` that have another team than the change.
    pub(super) fn other_teams(&self, team: Option<&Arc<str>>, groups: &[Arc<str>]) -> GroupsByTeam {
        let mut found = GroupsByTeam::new();
        for group in groups.iter().filter_map(|name| self.group(name)) {
            if let Some(owner) = group.team.as_ref().filter(|owner| Some(*owner) != team) {
                found.entry(Arc::clone(owner)).or_default().push(Arc::clone(&group.name));
            }
        }
        found
    }

    /// Audits and announces that a change of `team` has bypassed the approval of `groups`.
    pub(super) fn publish_skipped_approval(
        &mut self,
        cx: &mut Context<'_>,
        reason: &Arc<str>,
        team: Option<&Arc<str>>,
        groups: &[Arc<str>],
        other_teams: &GroupsByTeam,
    ) {
        for recipient in Recipient::all(team, groups, other_teams) {
            let after = Json::object([("reason", Json::from(reason))]);
            self.audit_groups(cx, recipient.team, AuditAction::ChangeSkipApproval, recipient.groups, &after);
            let actor = Some(Arc::clone(cx.actor));
            let comment = Arc::clone(reason);
            let (groups, omitted_count) = self.groups_to_name(recipient.groups);
            let subject = Subject::Approval {
                request: None,
                groups,
                omitted_count,
                actor,
                comment,
                is_excerpt: recipient.is_excerpt,
            };
            let first_group = recipient.groups.first().cloned();
            self.announce(cx, NoticeKind::SkipApproval, recipient.team.cloned(), first_group, subject);
        }
    }

    pub(super) fn announce_request(
        &mut self,
        cx: &mut Context<'_>,
        kind: NoticeKind,
        request: &ChangeRequest,
        actor: Option<&Arc<str>>,
        comment: &Arc<str>,
    ) {
        for recipient in Recipient::of_request(request) {
            let (groups, omitted_count) = self.groups_to_name(recipient.groups);
            let subject = Subject::Approval {
                request: Some((request.id, recipient.text(&request.summary.title))),
                groups,
                omitted_count,
                actor: actor.cloned(),
                comment: recipient.text(comment),
                is_excerpt: recipient.is_excerpt,
            };
            self.announce(cx, kind, recipient.team.cloned(), recipient.groups.first().cloned(), subject);
        }
    }

    /// Appends the audit records of an operator's step with a request.
    pub(super) fn audit_request(
        &mut self,
        cx: &mut Context<'_>,
        action: AuditAction,
        request: &ChangeRequest,
        comment: &Arc<str>,
    ) {
        for recipient in Recipient::of_request(request) {
            for chunk in runs_of_groups(recipient.groups) {
                let after = Json::object([
                    ("comment", Json::from(&recipient.text(comment))),
                    ("groups", Json::text(chunk.join(", "))),
                    ("requested_by", Json::from(&request.requester.actor)),
                    ("title", Json::from(&recipient.text(&request.summary.title))),
                ]);
                cx.audit_in(recipient.team, action, &request.id, Json::Null, after);
                cx.audit_subject(AuditSubject {
                    groups: chunk.to_vec(),
                    change_request: Some(request.id),
                    ..AuditSubject::default()
                });
                self.append_audit_record(cx);
            }
        }
    }

    /// Returns the groups that a notice names, and the number of groups that it omits.
    fn groups_to_name(&self, groups: &[Arc<str>]) -> (Vec<Arc<str>>, u32) {
        let (first, further) = groups.split_at(groups.len().min(NOTICE_GROUPS_MAX));
        let has_notification = |group: &&Arc<str>| {
            self.notifications.values().any(|notification| notification.settings.group.as_ref() == Some(group))
        };
        let named: Vec<_> = first.iter().chain(further.iter().filter(has_notification)).cloned().collect();
        let omitted_count = u32::try_from(groups.len() - named.len()).unwrap_or(u32::MAX);
        (named, omitted_count)
    }
}
