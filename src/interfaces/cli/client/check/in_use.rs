//! Reads and merges a configuration and its parts: local files, or those that the agents of a group run.

use std::path::PathBuf;

use ampora_api_types::groups::{CombinedVersion, GroupCombinations};
use ampora_collector::parts::{self, MergeError, Merged, Part};
use ampora_collector::{variables, yaml};
use ampora_fleet::records::FileRules;
use ampora_proto::config::Files;

use super::{InputFile, read_files, to_files};
use crate::client::args::parse_version_name;
use crate::client::configs::raw_files;
use crate::client::error::ClientError;
use crate::client::http::Client;

/// The files of one *layer* of a merge: the base configuration or one of its parts.
pub(super) struct LayerFiles {
    /// The name by which the output refers to it, such as `edge@3`.
    pub(super) name: String,
    /// The files as they were written. Only these are quoted, because a variable may hold a secret.
    pub(super) written: Vec<InputFile>,
    /// The files with their variables filled in. Names and line numbers are unchanged, and references to labels and
    /// secrets remain.
    pub(super) rendered: Files,
    /// Whether this is a part with `+override`, whose values replace conflicting values of earlier layers.
    pub(super) overrides: bool,
}

impl LayerFiles {
    /// Reads the files of a configuration, and then one file for each part, which is given as `FILE[+override]`.
    pub(super) fn local(files: &[PathBuf], parts: &[String]) -> Result<Vec<Self>, ClientError> {
        let read = |paths: &[PathBuf], overrides| {
            let written = read_files(paths)?;
            let name = written.iter().map(|file| &*file.path).collect::<Vec<_>>().join(", ");
            Ok(Self { name, rendered: to_files(&written)?, written, overrides })
        };
        let parts = parts.iter().map(|part| {
            let overriding = part.strip_suffix("+override");
            read(&[overriding.unwrap_or(part).into()], overriding.is_some())
        });
        [read(files, false)].into_iter().chain(parts).collect()
    }

    /// Fetches the files of each version in `list`, in the same order. A *combination* is a configuration with the
    /// parts that some members of a group get. This needs the role `operator`.
    pub(super) async fn all_of(client: &Client, list: &GroupCombinations) -> Result<Vec<Self>, ClientError> {
        let mut sources = Vec::new();
        for CombinedVersion { name, r#override, rules, variables } in &list.versions {
            let unknown = || ClientError::Usage(format!("{name} is merged by rules that only a later ampora knows"));
            let rules = rules.map_or(Some(FileRules::First), FileRules::numbered).ok_or_else(unknown)?;
            let version = parse_version_name(name).map_err(ClientError::Usage)?;
            let files = raw_files(client, &version.name, version.version.unwrap_or_default()).await?;
            let rendered = variables::render(&files, variables, rules);
            let rendered = rendered.map_err(|error| ClientError::Usage(format!("in {name}, {error}")))?;
            let written = files.iter().map(|file| InputFile {
                path: if file.name.is_empty() { name.clone() } else { format!("{name}/{}", file.name) },
                name: file.name.clone(),
                text: yaml::decode_text(&file.body).unwrap_or_default().into_owned(),
            });
            sources.push(Self { name: name.clone(), written: written.collect(), rendered, overrides: *r#override });
        }
        Ok(sources)
    }
}

/// Merges a configuration and the parts that follow it, as a node does.
///
/// # Errors
/// Fails if the files cannot be merged. A node would then offer them to no agent.
pub(super) fn merge(sources: &[&LayerFiles]) -> Result<Merged, MergeError> {
    let all: Vec<_> = sources
        .iter()
        .map(|source| Part { name: &source.name, files: &source.rendered, overrides: source.overrides })
        .collect();
    match all.split_first() {
        Some((base, parts)) => parts::merge(base.name, base.files, parts),
        None => parts::merge(parts::NO_NAME, &Files::default(), &[]),
    }
}
