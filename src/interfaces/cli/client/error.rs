//! Errors of client commands, with hints on how to resolve them.

use std::path::{Path, PathBuf};

use ampora_api_types::client::CallError;
use ampora_api_types::problem::Code;
use ampora_base::net::trust::TrustError;

use super::problem::Refusal;

/// The failure of a client command.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The arguments are invalid.
    #[error("{0}")]
    Usage(String),
    /// An input file cannot be read.
    #[error("cannot read {}", path.display())]
    File { path: PathBuf, source: std::io::Error },
    /// One or more input files are invalid. The text lists each file with its error.
    #[error("{0}")]
    InvalidFiles(String),
    /// A file cannot be written.
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: std::io::Error },
    /// The output file already exists.
    #[error("{} exists: --force replaces it", .0.display())]
    Exists(PathBuf),
    /// A backup cannot be read or restored.
    #[error("cannot {operation} {}", path.display())]
    Backup {
        /// The operation that failed, as a verb.
        operation: &'static str,
        path: PathBuf,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A call failed other than by a refusal: for example, it got no valid response, or its change needs approval.
    #[error("{}{}", .0, call_hint(.0))]
    Call(CallError),
    /// No running node uses this data directory.
    #[error(
        "no node runs on {dir}\n\
         hint: start it with `ampora serve --data-dir {dir}`, or name another node with --url or --data-dir",
        dir = .0.display()
    )]
    NotRunning(PathBuf),
    /// The TLS files are unusable.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// The node requires a token, but none was found.
    #[error(
        "{url} requires a token, but none was found:\n  {}\n\
         hint: {}",
        searched.join("\n  "), cause.hint()
    )]
    NoToken {
        /// The base URL of the node.
        url: String,
        /// One message for each source that was tried.
        searched: Vec<String>,
        /// The cause, which decides the hint.
        cause: MissingToken,
    },
    /// A name matches no object, or more than one.
    #[error("{0}")]
    UnresolvedName(String),
    /// A command needs confirmation, but there is no terminal.
    #[error("{what}: cannot ask for confirmation without a terminal\nhint: {options}")]
    Unconfirmed {
        /// The consequence that has to be confirmed.
        what: String,
        /// The options that skip the confirmation.
        options: String,
    },
    /// The node rejected the request.
    #[error("{0}")]
    Refused(Refusal),
    /// A dispatch was stopped, reached no agent, did not finish in time, or has deliveries that did not succeed.
    #[error("{0}")]
    Undelivered(String),
    /// The audit chain is broken.
    #[error("{0}")]
    Audit(String),
    /// The node reports that it is not ready.
    #[error("the node is not ready")]
    NotReady,
    /// The user interrupted the command or declined to confirm it. The text is appended directly to "interrupted".
    #[error("interrupted{0}")]
    Interrupted(String),
    /// The response cannot be serialized as YAML.
    #[error("cannot write the answer as YAML: {0}")]
    Yaml(String),
}

/// The reason why no token was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingToken {
    /// No option, variable or file has one.
    NotGiven,
    /// The user may not read the token file of the local node.
    FileDenied,
    /// The context has no token.
    SignedOut,
}

impl MissingToken {
    fn hint(self) -> &'static str {
        match self {
            Self::NotGiven => {
                "name the data directory of the node, such as --data-dir /var/lib/ampora, or give a token with --token \
                 or AMPORA_TOKEN; `ampora login URL` signs in at a remote cluster"
            }
            Self::FileDenied => {
                "run this as root or as the user of the node, or give a token with --token or AMPORA_TOKEN"
            }
            Self::SignedOut => "sign in with `ampora login`",
        }
    }
}

fn call_hint(error: &CallError) -> &'static str {
    match error {
        CallError::Unreachable { .. } => {
            "\nhint: is a node running there? start one with `ampora serve`, or name another with --url or AMPORA_URL"
        }
        CallError::Untrusted { .. } => "\nhint: pass its CA with --ca-file or AMPORA_CA_FILE",
        CallError::NoResponse { is_change: true, .. } => {
            "\nhint: the change may have been made: check before you retry"
        }
        CallError::UnexpectedResponse { .. } => {
            "\nhint: --url or AMPORA_URL is the admin address of a node (`admin.listen`, port 4321 by default); agents \
             connect to another port"
        }
        CallError::NoResponse { .. }
        | CallError::NeedsApproval(_)
        | CallError::InvalidToken
        | CallError::DotSegment
        | CallError::Refused(_) => "",
    }
}

impl From<CallError> for ClientError {
    fn from(error: CallError) -> Self {
        if let CallError::Refused(problem) = error {
            return Self::Refused(Refusal { problem, token_from: None });
        }
        Self::Call(error)
    }
}

impl ClientError {
    /// Creates a [`Self::Backup`] error.
    pub(super) fn backup(
        operation: &'static str,
        path: &Path,
        error: impl std::error::Error + Send + Sync + 'static,
    ) -> Self {
        Self::Backup { operation, path: path.to_owned(), source: Box::new(error) }
    }

    /// Returns whether the node refused the call with this code.
    pub(super) fn is_refused_with(&self, code: Code) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.problem.is(code))
    }

    /// Returns whether this is a usage error.
    pub(crate) fn is_usage(&self) -> bool {
        matches!(self, Self::Usage(_) | Self::Call(CallError::InvalidToken | CallError::DotSegment))
    }

    /// Returns whether the error may be temporary, so that polling should continue.
    pub(super) fn is_transient(&self) -> bool {
        if let Self::Refused(refusal) = self {
            return refusal.problem.retryable;
        }
        matches!(self, Self::NotRunning(_) | Self::Call(CallError::Unreachable { .. } | CallError::NoResponse { .. }))
    }
}
