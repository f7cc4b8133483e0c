//! `/notifications`: the receivers that get messages about rollouts, lost data and lost nodes.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::groups::deserialize_present;
use crate::paging::PageQuery;

endpoints! {
    /// List notifications by name
    LIST_NOTIFICATIONS = GET "/api/v1/notifications" query(PageQuery) -> NotificationList;
    /// Get a notification, without its URL
    SHOW_NOTIFICATION = GET "/api/v1/notifications/{name}" -> Notification;
    /// Create or change a notification
    PUT_NOTIFICATION = PUT "/api/v1/notifications/{name}" body(PutNotification) -> Notification;
    /// Delete a notification
    DELETE_NOTIFICATION = DELETE "/api/v1/notifications/{name}";
    /// Send a test message
    TEST_NOTIFICATION = POST "/api/v1/notifications/{name}/test" -> NotificationTest;
}

named_enum! {
    /// The form of a notification's messages.
    MessageFormat {
        /// An object for programs.
        Json = "json",
        /// A text for Slack's incoming webhooks.
        Slack = "slack",
    }
}

/// A request to create or change a notification. Omitted fields are unchanged.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutNotification {
    /// The URL that receives the messages, at most 2048 bytes. A new notification needs it. No response contains it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Signs the messages as Standard Webhooks specifies: 24 to 64 bytes in Base64, with or without the prefix `whsec_`.
    /// If it is null, or a new notification has none, the node generates one.
    #[serde(default, deserialize_with = "deserialize_present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub signing_secret: Option<Option<String>>,
    /// New notifications default to `json`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<MessageFormat>,
    /// The wanted kinds, each as a name such as `data_loss`, or as a pattern such as `rollout.*`. New notifications
    /// default to `*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(min_items = 1, max_items = 32)]
    pub kinds: Option<Vec<Arc<str>>>,
    /// Limits the messages to those about one group. Null removes the limit.
    #[serde(default, deserialize_with = "deserialize_present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub group: Option<Option<Arc<str>>>,
    /// The team that owns a new notification, and whose events alone it gets. Defaults to the caller's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<Arc<str>>,
}

impl fmt::Debug for PutNotification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PutNotification").field("kinds", &self.kinds).finish_non_exhaustive()
    }
}

/// A page of notifications, sorted by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct NotificationList {
    pub applied_index: u64,
    pub r#continue: Option<String>,
    pub items: Vec<Notification>,
    /// The names of all kinds of messages.
    pub known_kinds: Vec<String>,
}

/// A notification, without its URL.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Notification {
    pub name: Arc<str>,
    pub format: MessageFormat,
    pub kinds: Vec<Arc<str>>,
    pub group: Option<Arc<str>>,
    pub team: Option<Arc<str>>,
    /// The signing secret, only in the response to the request for which the node has generated it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub signing_secret: Option<String>,
    /// Whether the URL or the signing secret was lost with the secrets key, and has to be set again.
    pub lost: bool,
    /// The number of messages that have yet to be delivered.
    pub waiting: usize,
    /// The number of messages that were given up, because they were too old or too many.
    pub dropped: u64,
    /// The time of the last delivery.
    pub delivered_at: Option<String>,
    /// Set if the last attempt failed.
    pub failure: Option<NotificationFailure>,
    pub updated_at: String,
    pub updated_by: Arc<str>,
}

/// An unbroken series of failed attempts to send a message.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct NotificationFailure {
    pub since: String,
    /// The error of the last attempt.
    pub error: Arc<str>,
}

/// The result of sending a test message.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct NotificationTest {
    /// Whether the receiver answered with 2xx.
    pub delivered: bool,
    /// The reason why it did not.
    pub error: Option<String>,
}
