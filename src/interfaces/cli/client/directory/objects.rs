//! The files that `export` writes for policies, teams, role bindings, enrollment rules and notifications. Each has the
//! body of the object's `PUT`, without the fields that have their defaults.

use std::path::Path;
use std::sync::Arc;

use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::enrollment_rules::{LIST_ENROLLMENT_RULES, NewEnrollmentRule};
use ampora_api_types::notifications::{LIST_NOTIFICATIONS, PutNotification};
use ampora_api_types::policies::{LIST_POLICIES, NewPolicy};
use ampora_api_types::role_bindings::{LIST_ROLE_BINDINGS, NewRoleBinding};
use ampora_api_types::teams::{LIST_TEAMS, PutTeam};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::layout::{ENROLLMENT_RULES, NOTIFICATIONS, POLICIES, ROLE_BINDINGS, TEAMS};
use super::read_yaml;
use crate::client::error::ClientError;
use crate::client::http::Client;

pub(super) struct ObjectFile {
    pub(super) folder: &'static str,
    /// The name of the object.
    pub(super) name: String,
    pub(super) content: Value,
}

/// Returns the file of each object that an administrator of `team` can change. `None` stands for an administrator of
/// the whole cluster.
pub(super) async fn fetch(client: &Client, team: Option<&Arc<str>>) -> Result<Vec<ObjectFile>, ClientError> {
    let kinds: [(_, Request, &[&str]); 5] = [
        (POLICIES, LIST_POLICIES.call().request, &["expression", "groups", "message", "mode", "team"]),
        (NOTIFICATIONS, LIST_NOTIFICATIONS.call().request, &["format", "group", "kinds", "team"]),
        (TEAMS, LIST_TEAMS.call().request, &["description"]),
        (ROLE_BINDINGS, LIST_ROLE_BINDINGS.call().request, &["audience", "claims", "issuer", "role", "team"]),
        (
            ENROLLMENT_RULES,
            LIST_ENROLLMENT_RULES.call().request,
            &["certificate", "forget_after_seconds", "jwt", "labels", "team"],
        ),
    ];
    let mut objects = Vec::new();
    for (folder, request, fields) in
        kinds.into_iter().filter(|(folder, ..)| team.is_none() || [POLICIES, NOTIFICATIONS].contains(folder))
    {
        let list = client.list(Call::<Value>::from(request), None).await?.json;
        for item in list["items"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|object| team.is_none() || object["team"] == json!(team))
        {
            let file = fields
                .iter()
                .filter(|field| team.is_none() || **field != "team")
                .map(|field| (*field, item[field].clone()));
            objects.push(ObjectFile {
                folder,
                name: item["name"].as_str().unwrap_or_default().to_owned(),
                content: without_defaults(file.collect()),
            });
        }
    }
    Ok(objects)
}

/// Reads an existing file in the form that [`fetch`] returns; `None` if it is not valid.
pub(super) fn read(folder: &str, path: &Path) -> Option<Value> {
    fn read_as<T: DeserializeOwned + Serialize>(path: &Path) -> Option<Value> {
        Some(without_defaults(json!(read_yaml::<T>(path, "the file").ok()?)))
    }
    match folder {
        POLICIES => read_as::<NewPolicy>(path),
        NOTIFICATIONS => read_as::<PutNotification>(path),
        TEAMS => read_as::<PutTeam>(path),
        ROLE_BINDINGS => read_as::<NewRoleBinding>(path),
        _ => read_as::<NewEnrollmentRule>(path),
    }
}

/// Adds the URL and signing secret to a notification, because the API never returns them. They are copied from the
/// `old` file. If there is no such file, the URL becomes a reference to a file in the directory of `apply --secrets`.
pub(super) fn with_credentials(folder: &str, name: &str, mut object: Value, old: Option<&Value>) -> Value {
    if folder == NOTIFICATIONS {
        let reference = json!({"url": format!("${{ampora:secret.{name}-url}}")});
        ["url", "signing_secret"]
            .into_iter()
            .for_each(|field| object[field] = old.unwrap_or(&reference)[field].clone());
    }
    without_defaults(object)
}

fn without_defaults(value: Value) -> Value {
    let Value::Object(fields) = value else { return value };
    let defaults = json!({"description": "", "format": "json", "kinds": ["*"], "labels": {}});
    // Recurse only into `jwt`. In labels and claims, a key and value may look like a default without being one.
    let nested = |(key, value)| if key == "jwt" { (key, without_defaults(value)) } else { (key, value) };
    fields.into_iter().filter(|(key, value)| !value.is_null() && *value != defaults[key]).map(nested).collect()
}
