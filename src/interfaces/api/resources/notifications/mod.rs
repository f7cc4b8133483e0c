//! `/notifications`: manages the receivers of messages, and sends test messages.

pub(super) mod health;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_api_types::notifications::{
    self as rest, DELETE_NOTIFICATION, LIST_NOTIFICATIONS, NotificationFailure, NotificationList, NotificationTest,
    PUT_NOTIFICATION, SHOW_NOTIFICATION, TEST_NOTIFICATION,
};
use ampora_changes::ChangeError;
use ampora_changes::names::validate_name;
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{DeleteNotification, PutNotification};
use ampora_fleet::records::{MessageFormat, NoticeKind, Notification, NotificationSettings, Sealed};
use ampora_fleet::state::Fleet;
use ampora_notifications::{Credential, InvalidCredential, Message};
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use super::secrets::key::prepare_to_encrypt;
use crate::Api;
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, Route};

/// The maximum number of patterns in `kinds`.
const KINDS_MAX: usize = 32;

pub(super) const RESOURCE: Resource = Resource {
    tag: "notifications",
    text: "Receivers of messages about rollouts, lost data and lost nodes.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::NAME],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_NOTIFICATIONS, ADMIN, list).returns(200, "A page of results"),
        Route::new(SHOW_NOTIFICATION, ADMIN, show)
            .returns(200, "The notification")
            .errors(&[Code::NotificationNotFound]),
        Route::write(PUT_NOTIFICATION, ADMIN, put)
            .description(
                "The URL and the signing secret are encrypted with the secrets key. A signing secret that the node \
                 generates is returned only in this response. Messages that are waiting go to the new URL, if the new \
                 settings want them.",
            )
            .example(
                json!({"url": "https://chat.example/hook", "format": "slack", "kinds": ["rollout.*", "data_loss"]}),
            )
            .returns(200, "The updated notification")
            .returns(201, "The new notification")
            .errors(&[
                Code::GroupNotFound,
                Code::InvalidParameter,
                Code::NameTaken,
                Code::NotificationNotFound,
                Code::SecretsKeyFile,
                Code::SecretsKeyMissing,
                Code::TeamNotFound,
                Code::ValidationFailed,
            ]),
        Route::write(DELETE_NOTIFICATION, ADMIN, delete)
            .description("Messages that are waiting are not delivered.")
            .returns(204, "The resource was deleted")
            .errors(&[Code::NotificationNotFound]),
        Route::write(TEST_NOTIFICATION, ADMIN, test)
            .description(
                "The answering node sends one message at once, and does not retry it. A request with the same \
                 idempotency key sends it again, with the same id.",
            )
            .returns(200, "Whether the receiver accepted the message")
            .errors(&[Code::NotificationNotFound]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<NotificationList> {
    let view = api.backend.view();
    let (items, next) = page.take(view.fleet.notifications(after.as_deref()), |item| item.name.as_bytes());
    Json(NotificationList {
        applied_index: view.applied_index,
        r#continue: next,
        items: items.into_iter().map(|notification| to_body(&view.fleet, notification)).collect(),
        known_kinds: NoticeKind::ALL.iter().map(|kind| kind.as_str().to_owned()).collect(),
    })
}

async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<Json<rest::Notification>, Problem> {
    let fleet = api.backend.view().fleet;
    Ok(Json(to_body(&fleet, find(&fleet, &name)?)))
}

async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    mut write: WriteRequest,
) -> Result<(StatusCode, Json<rest::Notification>), Problem> {
    let name = validate_name(&name, "/path/name")?;
    let body = write.json().map_err(|problem| {
        // The parser's message may quote the URL.
        let detail = "the body can have the texts url, signing_secret, format, group and team, and the list kinds";
        if problem.code() == Code::ValidationFailed { Problem::new(Code::ValidationFailed, detail) } else { problem }
    })?;
    let mut edit = Edit::parse(&api, body)?;
    let fleet = prepare_to_encrypt(&api, &mut write).await?.fleet;
    let replaces = fleet.notification(&name).map(|stored| stored.resource_version);
    let mut generated = None;
    if write.earlier_outcome(&fleet)?.is_none() {
        if edit.signing_key.as_ref().map_or(replaces.is_none(), Option::is_none) {
            let (key, text) = Credential::new_signing_secret();
            edit.signing_key = Some(Some(key));
            generated = Some(text);
        }
        let settings = edit.into_settings(&api, &fleet, &name)?;
        let signing_key = settings.signing_key.clone();
        write.propose(&api, PutNotification { name: Arc::clone(&name), replaces, settings }).await?;
        // A request with the same idempotency key may have been first.
        let stored = api.backend.view().fleet.notification(&name).cloned();
        if stored.is_none_or(|stored| stored.settings.signing_key != signing_key) {
            generated = None;
        }
    }
    let status = replaces.map_or(StatusCode::CREATED, |_| StatusCode::OK);
    let fleet = api.backend.view().fleet;
    Ok((status, Json(rest::Notification { signing_secret: generated, ..to_body(&fleet, find(&fleet, &name)?) })))
}

async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, DeleteNotification { name: name.into() }).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn test(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<NotificationTest>, Problem> {
    // Another node may have stored the URL a moment ago.
    api.backend.read_barrier().await?;
    let fleet = api.backend.view().fleet;
    let now = api.backend.now().wall_time;
    let notification = find(&fleet, &name)?;
    let key = write.origin.idempotency.as_ref().map_or(&write.origin.request_id, |idempotency| &idempotency.key);
    let message = Message::test(&name, &write.caller.actor, key, now);
    let sent = api.settings.sender.send((&fleet, api.backend.vault()), notification, &message, now).await;
    Ok(Json(NotificationTest { delivered: sent.is_ok(), error: sent.err().map(|error| error.to_string()) }))
}

/// Validates a notification of `apply`, whose omitted fields have their defaults. `fleet` is a copy with the earlier
/// steps of the request. Returns `None` if the cluster has no secrets key yet, which happens only in a dry run.
pub(crate) fn declare(
    api: &Api,
    fleet: &Fleet,
    name: Arc<str>,
    body: rest::PutNotification,
) -> Result<Option<PutNotification>, Problem> {
    let mut edit = Edit::parse(api, body)?;
    let replaces = fleet.notification(&name).map(|stored| stored.resource_version);
    edit.format.get_or_insert(MessageFormat::Json);
    edit.kinds.get_or_insert_with(|| vec!["*".into()]);
    edit.group.get_or_insert_default();
    if replaces.is_none() && edit.signing_key.as_ref().is_none_or(Option::is_none) {
        edit.signing_key = Some(Some(Credential::new_signing_secret().0));
    }
    // A dry run of secrets gives the copy a throwaway key if the cluster has none.
    let has_real_key = fleet.keyring().key.is_some() && api.backend.view().fleet.keyring().key.is_some();
    if !has_real_key {
        return Ok(None);
    }
    let settings = edit.into_settings(api, fleet, &name)?;
    Ok(Some(PutNotification { name, replaces, settings }))
}

/// The valid fields of a request. `None` keeps a setting.
struct Edit {
    url: Option<Credential>,
    signing_key: Option<Option<Credential>>,
    format: Option<MessageFormat>,
    kinds: Option<Vec<Arc<str>>>,
    group: Option<Option<Arc<str>>>,
    team: Option<Arc<str>>,
}

impl Edit {
    fn parse(api: &Api, body: rest::PutNotification) -> Result<Self, Problem> {
        let invalid = |pointer| move |error: InvalidCredential| Problem::at(Code::ValidationFailed, pointer, error);
        let signing_key = body.signing_secret.map(|text| text.as_deref().map(Credential::signing_secret).transpose());
        let group = body.group.map(|name| name.map(|name| validate_name(&name, "/group")).transpose());
        Ok(Self {
            url: body.url.map(|url| api.settings.sender.parse_url(&url)).transpose().map_err(invalid("/url"))?,
            signing_key: signing_key.transpose().map_err(invalid("/signing_secret"))?,
            format: body.format.as_ref().map(parse_format).transpose()?,
            kinds: body.kinds.map(check_kinds).transpose()?,
            group: group.transpose()?,
            team: body.team,
        })
    }

    fn into_settings(self, api: &Api, fleet: &Fleet, name: &str) -> Result<NotificationSettings, Problem> {
        let contents = api.decrypted_secrets();
        let keyring = fleet.keyring();
        let stored = fleet.notification(name).map(|stored| &stored.settings);
        let seal_or_keep = |given: Option<Credential>, stored: Option<&Sealed>, pointer: &str| {
            let invalid = |detail| Err(Problem::at(Code::ValidationFailed, pointer, detail));
            match (given, stored) {
                (Some(given), _) => Ok(given.seal(&contents, keyring, name, stored).map_err(ChangeError::from)?),
                (None, Some(stored)) if !keyring.has_lost(stored) => Ok(stored.clone()),
                (None, Some(_)) => invalid("the value was lost with the secrets key: set it again"),
                (None, None) => invalid("a new notification needs a URL"),
            }
        };
        let stored_key = stored.map(|stored| &stored.signing_key);
        Ok(NotificationSettings {
            url: seal_or_keep(self.url, stored.map(|stored| &stored.url), "/url")?,
            signing_key: seal_or_keep(self.signing_key.flatten(), stored_key, "/signing_secret")?,
            team: self.team,
            format: self.format.or(stored.map(|stored| stored.format)).unwrap_or(MessageFormat::Json),
            kinds: self.kinds.or_else(|| stored.map(|stored| stored.kinds.clone())).unwrap_or_else(|| vec!["*".into()]),
            group: self.group.unwrap_or_else(|| stored.and_then(|stored| stored.group.clone())),
        })
    }
}

fn parse_format(format: &rest::MessageFormat) -> Result<MessageFormat, Problem> {
    match format {
        rest::MessageFormat::Json => Ok(MessageFormat::Json),
        rest::MessageFormat::Slack => Ok(MessageFormat::Slack),
        rest::MessageFormat::Other(_) => Err(Problem::at(Code::ValidationFailed, "/format", "use json or slack")),
    }
}

/// Refuses a pattern that matches no kind, because a misspelled one would silence the notification.
fn check_kinds(kinds: Vec<Arc<str>>) -> Result<Vec<Arc<str>>, Problem> {
    if !(1..=KINDS_MAX).contains(&kinds.len()) {
        return Err(Problem::at(Code::ValidationFailed, "/kinds", format_args!("give 1 to {KINDS_MAX} kinds")));
    }
    let Some(index) = kinds.iter().position(|pattern| !NoticeKind::ALL.iter().any(|kind| kind.matches(pattern))) else {
        return Ok(kinds);
    };
    let known: Vec<_> = NoticeKind::ALL.iter().map(|kind| kind.as_str()).collect();
    let detail = format!("no kind matches; use a pattern such as rollout.* or one of {}", known.join(", "));
    Err(Problem::at(Code::ValidationFailed, format!("/kinds/{index}"), detail))
}

fn find<'a>(fleet: &'a Fleet, name: &str) -> Result<&'a Notification, Problem> {
    Ok(fleet.notification(name).ok_or_else(|| Rejection::UnknownNotification(name.into()))?)
}

fn to_body(fleet: &Fleet, notification: &Notification) -> rest::Notification {
    let Notification { name, settings, failure, .. } = notification;
    rest::Notification {
        name: Arc::clone(name),
        format: match settings.format {
            MessageFormat::Json => rest::MessageFormat::Json,
            MessageFormat::Slack => rest::MessageFormat::Slack,
        },
        kinds: settings.kinds.clone(),
        group: settings.group.clone(),
        team: settings.team.clone(),
        signing_secret: None,
        lost: fleet.is_notification_lost(notification),
        waiting: fleet.backlog(notification).count(),
        dropped: fleet.outbox().dropped.get(name).copied().unwrap_or(0),
        delivered_at: notification.delivered_at.map(rfc3339),
        failure: failure
            .as_ref()
            .map(|failure| NotificationFailure { since: rfc3339(failure.since), error: Arc::clone(&failure.error) }),
        updated_at: rfc3339(notification.changed_at),
        updated_by: Arc::clone(&notification.changed_by),
    }
}
