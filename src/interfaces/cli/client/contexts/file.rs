//! The file of contexts. A *context* is a cluster's address under a name, with the credentials for it.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::ProcessContext;
use crate::client::error::ClientError;

/// All contexts of a user.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::client) struct Contexts {
    /// The name of the context that commands use unless an option or a variable selects a node.
    pub(in crate::client) current: Option<String>,
    #[serde(rename = "contexts")]
    pub(in crate::client) by_name: BTreeMap<String, Context>,
}

/// The address of one cluster, and the credentials for it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(in crate::client) struct Context {
    pub(in crate::client) url: String,
    pub(in crate::client) ca_file: Option<PathBuf>,
    pub(in crate::client) client_cert: Option<PathBuf>,
    /// The bearer token; `None` after `ampora logout`.
    pub(in crate::client) token: Option<String>,
    /// The name under which the token acts, for display.
    pub(in crate::client) user: Option<String>,
    /// The team in which the token acts, for display.
    pub(in crate::client) team: Option<String>,
    /// The end of the session in RFC 3339, for display.
    pub(in crate::client) expires_at: Option<String>,
}

impl Contexts {
    /// Reads the file. A user who has none, or who has inherited the `HOME` of another user, has no contexts.
    pub(in crate::client) fn load(process: &ProcessContext) -> Result<Self, ClientError> {
        let Some(path) = path(process) else {
            return Ok(Self::default());
        };
        let is_absent = |kind| {
            matches!(kind, io::ErrorKind::NotFound | io::ErrorKind::NotADirectory | io::ErrorKind::PermissionDenied)
        };
        match fs::read(&path) {
            Err(error) if is_absent(error.kind()) => Ok(Self::default()),
            read => {
                let parsed = read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
                parsed.map_err(|source| ClientError::File { path, source })
            }
        }
    }

    /// Reads the file, changes it, and replaces it atomically with one that only the user can read.
    pub(in crate::client) fn update(
        process: &ProcessContext,
        change: impl FnOnce(&mut Self) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        let path = path(process).ok_or_else(|| ClientError::Usage("contexts need the variable HOME".to_owned()))?;
        let mut contexts = Self::load(process)?;
        change(&mut contexts)?;
        contexts.write(&path).map_err(|source| ClientError::Write { path, source })
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let directory = path.parent().unwrap_or(path);
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        ampora_files::replace_shared(path, &serde_json::to_vec_pretty(self)?)
    }

    /// Returns the name in `--context`, or else in `AMPORA_CONTEXT`, or else that of the current context.
    pub(in crate::client) fn chosen<'a>(
        &'a self,
        option: Option<&'a str>,
        process: &'a ProcessContext,
    ) -> Option<&'a str> {
        option.or_else(|| process.variable("AMPORA_CONTEXT")).or(self.current.as_deref())
    }

    pub(in crate::client) fn get(&self, name: &str) -> Result<&Context, ClientError> {
        self.by_name.get(name).ok_or_else(|| {
            ClientError::Usage(format!(
                "there is no context `{name}`\nhint: `ampora context list` shows them, and `ampora login URL` adds one"
            ))
        })
    }
}

fn path(process: &ProcessContext) -> Option<PathBuf> {
    let in_home = || Some(Path::new(process.variable("HOME")?).join(".config"));
    Some(process.variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(in_home)?.join("ampora/contexts.json"))
}
