//! Reads the directory of `apply --secrets`. A file without a usable value is left out, so that it holds up no other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ampora_api_types::notifications::PutNotification;
use ampora_api_types::secrets::PutSecret;

use crate::CliError;
use crate::client::args::parse_name;
use crate::client::secrets::{list_directory, read_file};

/// The values in the files, by `NAME` or `TEAM/NAME`.
#[derive(Default)]
pub(super) struct SecretFiles {
    values: BTreeMap<String, String>,
    /// One message for each file or folder that was left out.
    pub(super) errors: Vec<String>,
}

impl SecretFiles {
    pub(super) fn read(directory: &Path) -> Result<Self, CliError> {
        let mut files = Self::default();
        for (name, path) in list_directory(directory)? {
            if !path.is_dir() || parse_name(&name).is_err() {
                files.add(name.clone(), read_file(&name, &path));
                continue;
            }
            match list_directory(&path) {
                Ok(entries) => {
                    entries.iter().for_each(|(own, path)| files.add(format!("{name}/{own}"), read_file(own, path)));
                }
                Err(error) => files.add(name, Err(error)),
            }
        }
        Ok(files)
    }

    fn add(&mut self, key: String, value: Result<String, CliError>) {
        match value {
            Ok(value) => drop(self.values.insert(key, value)),
            Err(error) => self.errors.push(format!("{:#}", anyhow::Error::from(error))),
        }
    }

    /// Iterates over the team of each secret that has one.
    pub(super) fn team_names(&self) -> impl Iterator<Item = &str> {
        self.values.keys().filter_map(|key| team_in(key))
    }

    /// Returns the secrets of a team, or those without a team.
    pub(super) fn of_team(&self, team: Option<&str>) -> BTreeMap<String, PutSecret> {
        let own = self.values.iter().filter(|(key, _)| team_in(key) == team);
        let body = |value: &String| PutSecret {
            value: Some(value.clone()),
            team: team.map(Into::into),
            ..PutSecret::default()
        };
        own.map(|(key, value)| (key.clone(), body(value))).collect()
    }

    /// Replaces each URL and signing secret of the form `${ampora:secret.NAME}` with that value, or with `None` if it is
    /// missing. The folder of the notification's team is searched first. The used values are removed, so that they are
    /// not stored as secrets, which any configuration could use.
    pub(super) fn move_into_notifications(&mut self, notifications: &mut BTreeMap<String, PutNotification>) {
        let mut used = BTreeSet::new();
        for PutNotification { url, signing_secret, team, .. } in notifications.values_mut() {
            let mut resolve = |text: Option<String>| {
                let name = text.as_ref()?.strip_prefix("${ampora:secret.").and_then(|rest| rest.strip_suffix('}'));
                let Some(name) = name else { return text };
                let of_team = team.as_ref().and_then(|team| self.values.get_key_value(&format!("{team}/{name}")));
                let (key, value) = of_team.or_else(|| self.values.get_key_value(name))?;
                used.insert(key.clone());
                Some(value.clone())
            };
            *url = resolve(url.take());
            *signing_secret = resolve(signing_secret.take().flatten()).map(Some);
        }
        self.values.retain(|key, _| !used.contains(key));
    }
}

fn team_in(key: &str) -> Option<&str> {
    key.split_once('/').map(|(team, _)| team)
}
