//! Sample proposals and rows of notifications and their notices.

use std::sync::Arc;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::{DeleteNotification, DropNotices, NoteAttempt, Proposal, PutNotification};
use ampora_fleet::records::{
    IdempotencyRow, MessageFormat, Notice, NoticeKind, Notification, NotificationFailure, NotificationSettings, Outbox,
    PolicyMode, Sealed, Subject,
};
use ampora_fleet::rows::Row;
use ampora_ids::{KeyId, NodeId, RolloutId};
use ampora_time::{FleetTime, WallTime};

fn settings(format: MessageFormat) -> NotificationSettings {
    let [url, key] = [1, 2].map(|byte| Sealed { key: KeyId([3; 16]), nonce: [4; 12], bytes: vec![byte] });
    let (kinds, group) = (vec!["rollout.*".into()], Some("edge".into()));
    NotificationSettings { url, signing_key: key, format, kinds, group, team: Some("pay".into()) }
}

pub(crate) fn proposals() -> [Proposal; 4] {
    [
        PutNotification { name: "chat".into(), replaces: Some(6), settings: settings(MessageFormat::Json) }.into(),
        DeleteNotification { name: "chat".into() }.into(),
        NoteAttempt { notification: "chat".into(), resource_version: 6, seq: 7, error: Some("refused".into()) }.into(),
        DropNotices { notices: vec![7, 300] }.into(),
    ]
}

pub(crate) fn rows() -> Vec<Row> {
    let [changed_at, delivered_at, since, at] = [8, 9, 10, 11].map(WallTime::from_ms);
    let notification = Notification {
        name: "chat".into(),
        settings: settings(MessageFormat::Slack),
        resource_version: 6,
        changed_at,
        changed_by: "admin".into(),
        cursor: 7,
        delivered_at: Some(delivered_at),
        failure: Some(NotificationFailure { since, error: "refused".into() }),
    };
    let outcome = Outcome::Rejected(Rejection::UnknownNotification("chat".into()));
    let mut rows = vec![
        Row::Notification(notification.into()),
        Row::Outbox(Outbox { last: 12, dropped: [("chat".into(), 13)].into() }.into()),
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) })),
    ];
    let (configuration, actor, reason) = ("edge".into(), "admin".into(), "paused".into());
    let subjects = [
        Subject::Rollout {
            id: RolloutId(14),
            configuration,
            version: 2,
            revision: Some(super::rows::rollouts::revision().name()),
            actor,
            reason,
            confirmed_count: 15,
            stranded_count: 16,
        },
        Subject::Node { id: NodeId(17), name: "one".into() },
        super::approval::subject(),
        super::incidents::subject(),
        Subject::Policy { name: "tls".into(), mode: PolicyMode::Warn, message: "why".into(), actor: "admin".into() },
    ];
    // A sample only pins bytes, so its kind need not fit its subject.
    for (kind, subject) in NoticeKind::ALL.iter().copied().zip(subjects.into_iter().cycle()) {
        let notice = Notice {
            seq: 12,
            lineage: 19,
            at,
            at_fleet: FleetTime::from_ms(18),
            kind,
            team: Some("pay".into()),
            group: Some(kind.as_str().into()),
            subject,
            only_for_groups: Some(vec!["core".into()]),
        };
        rows.push(Row::Notice(notice.into()));
    }
    rows
}
