//! The wording of messages, and their bodies in each format.

use ampora_fleet::records::{Alert, Incident, MessageFormat, Notice, NoticeKind, RevisionName, Subject};
use ampora_text::counted;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

/// The text and data that are sent for a notice, or for a test of a notification.
#[derive(Clone, Debug)]
pub struct Message {
    /// The same in every attempt, so that a receiver can detect duplicates.
    pub(crate) id: String,
    kind: &'static str,
    at: WallTime,
    /// One sentence. It contains nothing that an agent wrote.
    text: String,
    /// The cause or the details. It may quote an agent.
    reason: String,
    /// The path of a page of the dashboard.
    page: String,
    /// The machine-readable details.
    data: Value,
}

impl Message {
    /// Creates the message that an administrator sends to try a notification. Its id depends only on `request_key`.
    pub fn test(notification: &str, actor: &str, request_key: &str, at: WallTime) -> Self {
        Self {
            id: format!("msg_{}", URL_SAFE_NO_PAD.encode(digest(&SHA256, request_key.as_bytes()))),
            kind: "test",
            at,
            text: format!("This is a test of the notification {notification}."),
            reason: format!("sent by {actor}"),
            page: "/admin/notifications".to_owned(),
            data: json!({"notification": notification}),
        }
    }

    /// Returns the request body. `dashboard` is a URL without a trailing slash, and `cluster` is this cluster's name.
    pub(crate) fn body(&self, format: MessageFormat, dashboard: &str, cluster: Option<&str>) -> Value {
        let Self { id, kind, at, text, reason, page, data } = self;
        let link = format!("{dashboard}{page}");
        match format {
            MessageFormat::Json => json!({
                "id": id, "type": kind, "timestamp": rfc3339(*at), "cluster": cluster,
                "text": text, "reason": reason, "link": link, "data": data,
            }),
            MessageFormat::Slack => {
                let prefix = cluster.map(|name| format!("[{name}] ")).unwrap_or_default();
                // In a code block, an agent's text can neither mention people nor format itself.
                let [text, reason, link] = [text, &reason.replace('`', "'"), &link].map(|text| escape_for_slack(text));
                let text = format!("{prefix}{text} <{link}|Open in Ampora>\n```\n{reason}\n```");
                json!({"text": text, "unfurl_links": false, "unfurl_media": false})
            }
        }
    }
}

/// The parts of a [`Message`] that depend on the subject of its notice.
struct Wording {
    /// The subject of the sentence. For an incident, it is the whole sentence without its full stop.
    subject: String,
    reason: String,
    page: String,
    data: Value,
}

impl From<&Notice> for Message {
    fn from(notice: &Notice) -> Self {
        let group = notice.group.as_deref();
        let predicate = if is_partial_success(notice) { "has succeeded only in part" } else { predicate(notice.kind) };
        let Wording { subject, reason, page, mut data } = match &notice.subject {
            Subject::Incident(incident) => about_incident(incident),
            Subject::Rollout {
                id,
                configuration,
                version,
                revision,
                actor,
                reason,
                confirmed_count,
                stranded_count,
            } => Wording {
                subject: match (group.unwrap_or_default(), revision) {
                    (group, Some(RevisionName { number, summary })) => {
                        format!("{group} revision {number}: {summary}. The rollout")
                    }
                    (group, None) => format!("The rollout of {configuration}@{version} to {group}"),
                },
                reason: rollout_reason(
                    notice.kind,
                    actor,
                    &ampora_redact::text(reason),
                    *confirmed_count,
                    *stranded_count,
                ),
                page: format!("/rollouts/{id}"),
                data: json!({
                    "rollout": id.to_string(), "revision_number": revision.as_ref().map(|revision| revision.number),
                    "configuration": configuration, "version": version,
                }),
            },
            Subject::Node { id, name } => {
                let is_down = notice.kind == NoticeKind::NodeDown;
                let reason = if is_down { "it stopped renewing its liveness lease" } else { "it registered again" };
                Wording {
                    subject: format!("Node {name}"),
                    reason: reason.to_owned(),
                    page: "/admin/cluster".to_owned(),
                    data: json!({"node": id.0, "name": name}),
                }
            }
            Subject::Policy { name, mode, message, actor } => Wording {
                subject: format!("Policy {name}"),
                reason: format!("by {actor}\n{}: {}", mode.as_str(), ampora_redact::text(message)),
                page: "/admin/policies".to_owned(),
                data: json!({"policy": name, "mode": mode.as_str()}),
            },
            Subject::Approval { request, groups, omitted_count, actor, comment, is_excerpt } => {
                let reason = approval_reason(request.as_ref().map(|(_, title)| &**title), actor.as_deref(), comment);
                let data = json!({"change_request": request.as_ref().map(|(id, _)| id.to_string()), "groups": groups});
                let more = if *omitted_count > 0 { format!(" and {omitted_count} more") } else { String::new() };
                let groups = groups.join(", ") + &more;
                let id = request.as_ref().map(|(id, _)| id);
                let subject =
                    id.map_or(format!("A change of {groups}"), |id| format!("Change request {id} for {groups}"));
                // A team that is told only its own share of a wider change may not view the request.
                let page = match id {
                    Some(id) if !is_excerpt => format!("/rollouts/requests/{id}"),
                    Some(_) | None => "/timeline".to_owned(),
                };
                Wording { subject, reason, page, data }
            }
        };
        data["group"] = json!(group);
        data["team"] = json!(notice.team);
        if is_partial_success(notice) {
            data["partial"] = json!(true);
        }
        let is_sentence = matches!(notice.subject, Subject::Incident(_));
        let text = if is_sentence { format!("{subject}.") } else { format!("{subject} {predicate}.") };
        let id = format!("msg_{:032x}_{}", notice.lineage, notice.seq);
        Self { id, kind: notice.kind.as_str(), at: notice.at, text, reason, page, data }
    }
}

/// Returns `true` if a rollout has succeeded without some agents or teams. Only such a success has a reason.
fn is_partial_success(notice: &Notice) -> bool {
    notice.kind == NoticeKind::RolloutSucceeded
        && matches!(&notice.subject, Subject::Rollout { reason, .. } if !reason.is_empty())
}

fn about_incident(Incident { id, alert, until, .. }: &Incident) -> Wording {
    let Alert { code, title, groups, agents, signals, destination, since, .. } = alert;
    let group = alert.only_group().map(|group| format!("group={group}&")).unwrap_or_default();
    let since = rfc3339(*since);
    let severity = if alert.is_error { "error" } else { "warning" };
    let (text, reason) = match until {
        None => (title.to_string(), alert.detail.to_string()),
        Some(until) => (format!("Over: {title}"), format!("It lasted from {since} to {}.", rfc3339(*until))),
    };
    let data = json!({
        "incident": id.to_string(), "kind": code.kind().as_str(), "code": code.as_str(), "severity": severity,
        "groups": groups, "since": since, "until": until.map(rfc3339), "agents": agents, "signals": signals,
        "destinations": destination.as_slice(),
    });
    Wording { subject: text, reason, page: format!("/timeline?{group}since={since}"), data }
}

/// Returns the end of the sentence that begins with the subject of a notice.
fn predicate(kind: NoticeKind) -> &'static str {
    match kind {
        NoticeKind::RolloutStarted => "has started",
        NoticeKind::RolloutWaiting => "waits for an operator",
        NoticeKind::RolloutPaused => "is paused",
        NoticeKind::RolloutResumed => "continues",
        NoticeKind::RolloutRollingBack => "is being rolled back",
        NoticeKind::RolloutRolledBack => "has been rolled back",
        NoticeKind::RolloutFailed => "has failed",
        NoticeKind::RolloutSucceeded => "has succeeded",
        NoticeKind::RolloutCancelled => "was cancelled",
        NoticeKind::RolloutReplaced => "was replaced",
        NoticeKind::DataLoss => "lose data",
        NoticeKind::DataLossEnded => "no longer report lost data",
        NoticeKind::NodeDown => "is down",
        NoticeKind::NodeUp => "is back",
        NoticeKind::RequestOpened => "waits for approval",
        NoticeKind::RequestApplied => "was approved and applied",
        NoticeKind::RequestRejected => "was rejected",
        NoticeKind::RequestWithdrawn => "was withdrawn",
        NoticeKind::RequestOutdated => "is outdated",
        NoticeKind::RequestExpired => "has expired",
        NoticeKind::SkipApproval => "was made without approval",
        NoticeKind::PolicySaved => "was saved",
        NoticeKind::PolicyDeleted => "was deleted",
        NoticeKind::IncidentOpened | NoticeKind::IncidentClosed => "",
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the rollout itself has the reason for the other kinds")]
fn rollout_reason(
    kind: NoticeKind,
    actor: &str,
    stored_reason: &str,
    confirmed_count: u32,
    stranded_count: u32,
) -> String {
    match kind {
        NoticeKind::RolloutStarted => format!("started by {actor}"),
        NoticeKind::RolloutWaiting => "a manual stage has passed".to_owned(),
        NoticeKind::RolloutResumed => format!("resumed by {actor}"),
        NoticeKind::RolloutReplaced => format!("{actor} started another rollout"),
        NoticeKind::RolloutSucceeded if stored_reason.is_empty() => {
            format!("up to date on {}", agents(confirmed_count))
        }
        NoticeKind::RolloutSucceeded => format!("up to date on {}; {stored_reason}", agents(confirmed_count)),
        NoticeKind::RolloutFailed => format!("{stored_reason}; {} could not go back", agents(stranded_count)),
        _ => stored_reason.to_owned(),
    }
}

/// Returns one line with the title of a request, and one with the actor and the comment.
fn approval_reason(title: Option<&str>, actor: Option<&str>, comment: &str) -> String {
    let remark = match (actor, ampora_redact::text(comment)) {
        (Some(actor), comment) if comment.is_empty() => format!("by {actor}"),
        (Some(actor), comment) => format!("by {actor}: {comment}"),
        (None, comment) => comment.into_owned(),
    };
    format!("{}\n{remark}", title.unwrap_or_default()).trim().to_owned()
}

fn agents(count: u32) -> String {
    counted(count, "agent", "agents")
}

fn escape_for_slack(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use ampora_fleet::records::AlertCode;
    use ampora_flow::Signal;
    use ampora_ids::RolloutId;
    use ampora_time::FleetTime;

    use super::*;

    fn body(format: MessageFormat, kind: NoticeKind, subject: Subject) -> Value {
        let (at, at_fleet, group) = (WallTime::from_ms(1_700_000_000_000), FleetTime::ZERO, Some("prod".into()));
        let team = Some("pay".into());
        let notice = Notice { seq: 7, lineage: 0xa1, at, at_fleet, kind, team, group, subject, only_for_groups: None };
        Message::from(&notice).body(format, "https://ampora.example", Some("eu"))
    }

    fn rollout(reason: &str) -> Subject {
        let (configuration, actor, reason) = ("edge".into(), "ada".into(), reason.into());
        Subject::Rollout {
            id: RolloutId(52),
            configuration,
            version: 2,
            revision: Some(RevisionName { number: 7, summary: "added part logs".into() }),
            actor,
            reason,
            confirmed_count: 3,
            stranded_count: 0,
        }
    }

    #[test]
    fn a_message_has_a_sentence_a_redacted_reason_and_a_link() {
        let message = body(MessageFormat::Json, NoticeKind::RolloutRollingBack, rollout("refused: password=hunter22"));
        let expected = json!({
            "id": "msg_000000000000000000000000000000a1_7",
            "type": "rollout.rolling_back",
            "timestamp": "2023-11-14T22:13:20.000Z",
            "cluster": "eu",
            "text": "prod revision 7: added part logs. The rollout is being rolled back.",
            "reason": "refused: password=[REDACTED]",
            "link": "https://ampora.example/rollouts/52",
            "data": {
                "group": "prod", "team": "pay", "rollout": "52", "revision_number": 7,
                "configuration": "edge", "version": 2,
            },
        });
        assert_eq!(message, expected);
    }

    #[test]
    fn a_success_with_reverted_agents_says_so() {
        let whole = body(MessageFormat::Json, NoticeKind::RolloutSucceeded, rollout(""));
        assert_eq!(whole["text"], "prod revision 7: added part logs. The rollout has succeeded.");
        let reverts = rollout("1 agent lost data and was reverted");
        let partial = body(MessageFormat::Json, NoticeKind::RolloutSucceeded, reverts);
        assert_eq!(partial["text"], "prod revision 7: added part logs. The rollout has succeeded only in part.");
        assert_eq!(partial["reason"], "up to date on 3 agents; 1 agent lost data and was reverted");
        assert_eq!(partial["data"]["partial"], true);
    }

    #[test]
    fn a_rollout_whose_revision_was_removed_is_named_by_its_version() {
        let mut subject = rollout("");
        if let Subject::Rollout { revision, .. } = &mut subject {
            *revision = None;
        }
        let message = body(MessageFormat::Json, NoticeKind::RolloutStarted, subject);
        assert_eq!(message["text"], "The rollout of edge@2 to prod has started.");
        assert_eq!(message["data"].get("revision_number"), Some(&Value::Null));
    }

    #[test]
    fn a_loss_names_its_signals_and_destinations() {
        let alert = Alert {
            groups: vec!["prod".into()],
            title: "prod loses logs".into(),
            detail: "1 agent loses logs on the way to logs.example:443.".into(),
            signals: [Signal::Logs].into(),
            destination: Some("logs.example:443".into()),
            ..Alert::new(AlertCode::DataLoss)
        };
        let mut incident = Incident::opened(9, alert, FleetTime::ZERO);
        let message = body(MessageFormat::Json, NoticeKind::DataLoss, Subject::Incident(incident.clone().into()));
        assert_eq!(message["text"], "prod loses logs.");
        assert_eq!(message["reason"], "1 agent loses logs on the way to logs.example:443.");
        assert_eq!(message["data"]["code"], "data_loss");
        assert_eq!(message["data"]["signals"], json!(["logs"]));
        assert_eq!(message["data"]["destinations"], json!(["logs.example:443"]));

        incident.close(WallTime::from_ms(60_000), FleetTime::ZERO);
        let message = body(MessageFormat::Json, NoticeKind::DataLossEnded, Subject::Incident(incident.into()));
        assert_eq!(message["text"], "Over: prod loses logs.");
    }

    #[test]
    fn a_change_request_has_its_title_and_its_link() {
        let request = Some((ampora_ids::ChangeRequestId(214), "2 agents will send logs to a new host".into()));
        let (groups, actor, comment) = (vec!["prod".into()], Some("mara".into()), "SEC-1182".into());
        let subject = Subject::Approval { request, groups, omitted_count: 0, actor, comment, is_excerpt: false };
        let message = body(MessageFormat::Json, NoticeKind::RequestOpened, subject);
        assert_eq!(message["text"], "Change request 214 for prod waits for approval.");
        assert_eq!(message["reason"], "2 agents will send logs to a new host\nby mara: SEC-1182");
        assert_eq!(message["link"], "https://ampora.example/rollouts/requests/214");
    }

    #[test]
    fn an_excerpt_links_to_the_timeline_of_its_team() {
        let (request, groups) = (Some((ampora_ids::ChangeRequestId(214), "".into())), vec!["prod".into()]);
        let subject =
            Subject::Approval { request, groups, omitted_count: 2, actor: None, comment: "".into(), is_excerpt: true };
        let message = body(MessageFormat::Json, NoticeKind::RequestExpired, subject);
        assert_eq!(message["text"], "Change request 214 for prod and 2 more has expired.");
        assert_eq!(message["link"], "https://ampora.example/timeline");
    }

    #[test]
    fn an_agents_text_stays_inside_its_code_block_in_slack() {
        let message = body(MessageFormat::Slack, NoticeKind::RolloutPaused, rollout("bad `key` in <receiver> & more"));
        let expected = "[eu] prod revision 7: added part logs. The rollout is paused. <https://ampora.example/rollouts/52|Open in Ampora>\n\
                        ```\nbad 'key' in &lt;receiver&gt; &amp; more\n```";
        assert_eq!(message["text"], expected);
    }

    #[test]
    fn the_documentation_lists_every_kind() {
        let page = include_str!("../../../docs/guides/notifications.md");
        for kind in NoticeKind::ALL {
            assert!(page.contains(&format!("| `{}` |", kind.as_str())), "{kind:?}");
        }
    }
}
