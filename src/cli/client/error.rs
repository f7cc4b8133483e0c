//! Why a command for a running node did not do what it was asked, in words that say what to do next.

use std::path::{Path, PathBuf};

use super::problem::Problem;
use crate::net::trust::TrustError;

/// Why a command for a running node failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// What was typed cannot be meant.
    #[error("{0}")]
    Usage(String),
    /// A file that was named cannot be read.
    #[error("cannot read {}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// A file cannot be written.
    #[error("cannot write {}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// A file is there that was to be made.
    #[error("{} exists: --force replaces it", .0.display())]
    Exists(PathBuf),
    /// A backup is no use for what was asked.
    #[error("cannot {doing} {}", path.display())]
    Backup {
        /// What was asked.
        doing: &'static str,
        /// The file.
        path: PathBuf,
        /// Why.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// No connection.
    #[error(
        "cannot reach {url}: {reason}\n\
         hint: is a node running there? start one with `ampora serve`, or name another with --url or AMPORA_URL"
    )]
    Unreachable {
        /// The base address.
        url: String,
        /// Why.
        reason: String,
    },
    /// A data directory was named, and no process uses it.
    #[error(
        "no node runs on {dir}\n\
         hint: start it with `ampora serve --data-dir {dir}`, or name another node with --url or --data-dir",
        dir = .0.display()
    )]
    NotRunning(PathBuf),
    /// Somebody is there, and is not known to be the one that was meant.
    #[error(
        "{url} shows a certificate that is not trusted: {reason}\n\
         hint: name the authority that signed it with --ca-file or AMPORA_CA_FILE"
    )]
    Untrusted {
        /// The base address.
        url: String,
        /// Why.
        reason: String,
    },
    /// TLS cannot be spoken with the files given.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// The connection broke or the answer came too late.
    #[error("no answer from {url}: {reason}{}", lost_hint(*.is_change))]
    Lost {
        /// The base address.
        url: String,
        /// Why.
        reason: String,
        /// Whether the request asked for a change.
        is_change: bool,
    },
    /// What answered does not speak as the REST API does.
    #[error(
        "{url} is not the API of a node: the answer was {status}, and {reason}\n\
         hint: --url or AMPORA_URL is the admin address of a node (`admin.listen`, port 4321 by default); agents connect \
         to another port"
    )]
    Foreign {
        /// The whole address.
        url: String,
        /// The HTTP status.
        status: u16,
        /// What was wrong.
        reason: String,
    },
    /// The node wants a token, and none was found.
    #[error(
        "{url} wants a token, and none was found:\n  {}\n\
         hint: {}",
        looked.join("\n  "), token_hint(looked)
    )]
    NoToken {
        /// The base address.
        url: String,
        /// Where it was looked for.
        looked: Vec<String>,
    },
    /// A name that belongs to nothing, or to more than one.
    #[error("{0}")]
    Unnamed(String),
    /// Many agents would be reached, and nobody was there to be asked.
    #[error("{what}: without a terminal this has to be allowed by an option\nhint: {options}")]
    Unconfirmed {
        /// What would happen to how many.
        what: String,
        /// The options that allow it.
        options: String,
    },
    /// The node refused.
    #[error("{0}")]
    Refused(Box<Problem>),
    /// Instructions that did not succeed everywhere.
    #[error("{0}")]
    Undelivered(String),
    /// The chain of audit records is not whole.
    #[error("{0}")]
    Audit(String),
    /// The node says that it cannot serve.
    #[error("the node is not ready")]
    NotReady,
    /// A person stopped it.
    #[error("interrupted{0}")]
    Interrupted(String),
    /// An answer that cannot be written as YAML.
    #[error("cannot write the answer as YAML: {0}")]
    Yaml(String),
}

/// What to do where no token was found.
fn token_hint(looked: &[String]) -> &'static str {
    if looked.iter().any(|place| place.ends_with(DENIED)) {
        "run this as root or as the user of the node, or give a token with --token or AMPORA_TOKEN"
    } else {
        "name the data directory of the node, such as --data-dir /var/lib/ampora, or give a token with --token or \
         AMPORA_TOKEN"
    }
}

/// How the system ends what it says of a file that this user may not read.
const DENIED: &str = "Permission denied (os error 13)";

fn lost_hint(is_change: bool) -> &'static str {
    if is_change {
        "\nhint: the change may have been made: look before you repeat it"
    } else {
        ""
    }
}

impl ClientError {
    /// What was wrong with a backup.
    pub(super) fn backup(
        doing: &'static str,
        path: &Path,
        error: impl std::error::Error + Send + Sync + 'static,
    ) -> Self {
        Self::Backup {
            doing,
            path: path.to_owned(),
            source: Box::new(error),
        }
    }

    /// Whether it is the fault of what was typed.
    pub(crate) fn is_usage(&self) -> bool {
        matches!(self, Self::Usage(_))
    }

    /// Whether asking again later may help a reader that waits for something.
    pub(super) fn is_passing(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::NotRunning(_) | Self::Lost { .. } => true,
            Self::Refused(problem) => problem.retryable,
            Self::Usage(_)
            | Self::File { .. }
            | Self::Untrusted { .. }
            | Self::Trust(_)
            | Self::Write { .. }
            | Self::Exists(_)
            | Self::Backup { .. }
            | Self::Foreign { .. }
            | Self::NoToken { .. }
            | Self::Unnamed(_)
            | Self::Unconfirmed { .. }
            | Self::Undelivered(_)
            | Self::Audit(_)
            | Self::NotReady
            | Self::Interrupted(_)
            | Self::Yaml(_) => false,
        }
    }
}
