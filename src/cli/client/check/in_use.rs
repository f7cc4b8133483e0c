//! Fetches the files that the agents of a group run.

use ampora_collector::variables;
use ampora_proto::config::Files;
use ampora_rest::groups::Group;

use crate::client::configs::raw_files;
use crate::client::error::ClientError;
use crate::client::http::Client;

/// Files that one collector gets together.
pub(super) struct FilesInUse {
    /// The name by which the output refers to the files, such as `edge@3`.
    pub(super) name: String,
    /// The files as they were written. Only these are quoted, because a variable may hold a secret.
    pub(super) written: Files,
    /// The files as an agent gets them. They have the same names and line numbers.
    pub(super) rendered: Files,
}

/// Returns each set of files that members of the group run or are about to run. This needs the role `operator`.
pub(super) async fn files_in_use(client: &Client, group: &Group) -> Result<Vec<FilesInUse>, ClientError> {
    let mut versions: Vec<_> = group.settled.iter().chain(&group.next).collect();
    versions.dedup_by_key(|version| version.to_string());
    let mut in_use = Vec::new();
    for version in versions {
        let written = raw_files(client, &version.name, version.version).await?;
        // The settled version may use a variable that the open rollout removes. Its references then get stand-ins.
        let rendered = variables::render(&written, &group.variables).unwrap_or_else(|_| written.clone());
        in_use.push(FilesInUse { name: version.to_string(), written, rendered });
    }
    Ok(in_use)
}
