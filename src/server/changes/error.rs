//! The reasons why a change is refused.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ampora_api_types::checks::MissingComponent;
use ampora_api_types::policies::Violation;
use ampora_api_types::problem::ProblemDetail;
use ampora_collector::files::UnreadableFile;
use ampora_collector::parts::MergeError;
use ampora_collector::template::Place;
use ampora_fleet::outcome::Rejection;
use ampora_proto::config::BODY_BYTES_MAX;
use ampora_secrets::MissingKey;
use ampora_text::pluralize;

/// The reason why a change is refused. A `pointer` is a JSON pointer into the request.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The fleet would reject the proposal.
    #[error("{0}")]
    Rejected(Rejection),
    /// A field of the request is not valid.
    #[error("{detail}")]
    Invalid { pointer: String, detail: String },
    /// A selector has a syntax error at this byte offset.
    #[error("{message}")]
    InvalidSelector { pointer: String, offset: usize, message: String },
    #[error("`{key}` is reserved for filters; for a label of this name write `reported.{key}` or `server.{key}`")]
    ReservedKey { pointer: String, key: String },
    #[error("there is no configuration {0:?}")]
    NoConfiguration(String),
    #[error("there is no version {version} of configuration {configuration:?}")]
    NoVersion { configuration: Arc<str>, version: u32 },
    #[error("the files of a version must not exceed {BODY_BYTES_MAX} bytes in total")]
    FilesTooLarge,
    /// The version has no files, or a file has no content.
    #[error("{0}")]
    Empty(String),
    /// The file with this index and name has a syntax error.
    #[error("{name}{}{}", if name.is_empty() { "" } else { ": " }, file.error)]
    Syntax { index: usize, name: String, file: UnreadableFile },
    /// The content of the files is not acceptable at these locations.
    #[error("{detail}")]
    Content { detail: String, errors: Vec<ProblemDetail> },
    /// The files use variables that the group does not define. `names` has the place of the first use of each.
    #[error("group {group} lacks variables that {version} uses: {}", names.keys().cloned().collect::<Vec<_>>().join(", "))]
    VariablesMissing { group: Arc<str>, version: String, names: BTreeMap<String, Place> },
    /// Some members of the group have parts that give different values to one setting.
    #[error("in group {group}, {conflict}, and the later part does not override")]
    PartsConflict { group: Arc<str>, conflict: Box<MergeError> },
    #[error("agents of {group} would get the same files as with {version}, which is blocked")]
    RepeatsBlockedRevision { group: Arc<str>, version: String },
    #[error(
        "{version} uses components that connected agents of {group} lack. A supervisor reports the components that its \
         collector had when the supervisor started: if the collectors were replaced since, restart the supervisors' \
         service, or allow missing components"
    )]
    ComponentsMissing { group: Arc<str>, version: String, missing: Vec<MissingComponent> },
    /// The component lists of some connected agents could not be read.
    #[error(
        "{version} cannot be checked, because the components that {agents} connected {} of {group} reported cannot be read",
        pluralize(*agents, "agent", "agents")
    )]
    ComponentsUnknown { group: Arc<str>, version: String, agents: usize },
    #[error("{agents} {} would change, and the limit is {max}", pluralize(*agents, "agent", "agents"))]
    TooManyAffected { agents: usize, max: usize },
    /// The selector of the stage with this index matches no member.
    #[error("stage {} matches no agent of group {group}", index + 1)]
    StageEmpty { index: usize, group: Arc<str> },
    /// Like `StageEmpty`, for a plan that comes from the group or from an earlier rollout. `plan` names that plan, and
    /// `remedy` says how to fix it.
    #[error("stage {} of {plan} matches no agent of group {group}: {remedy}", index + 1)]
    InheritedStageEmpty { index: usize, group: Arc<str>, plan: String, remedy: &'static str },
    /// Pruning would delete a configuration that a declared group uses.
    #[error("the configuration {configuration} is not listed and would be pruned")]
    PrunesAssigned { configuration: Arc<str>, group: Arc<str> },
    /// The files refer to a secret that has no value, at these locations.
    #[error("{detail}")]
    SecretMissing { detail: String, errors: Vec<ProblemDetail> },
    /// A secret could reach a host that it does not allow, through these locations.
    #[error("{detail}")]
    SecretHost { detail: String, errors: Vec<ProblemDetail> },
    /// Each of these violations refuses the change.
    #[error("{}", .0.first().map(ToString::to_string).unwrap_or_default())]
    PolicyDenied(Vec<Violation>),
    #[error(transparent)]
    MissingKey(#[from] MissingKey),
    #[error("this change needs `ampora cluster finalize-upgrade`")]
    NeedsUpgrade,
    /// The error concerns the object at `pointer`, and its own pointers are relative to that object.
    #[error("{error}")]
    Within { pointer: String, error: Box<ChangeError> },
    /// The error concerns this group. A request that lists several groups locates the error with it.
    #[error("{error}")]
    InGroup { group: Arc<str>, error: Box<ChangeError> },
    /// This node failed. The cause has been logged.
    #[error("{0}")]
    Internal(&'static str),
}

impl ChangeError {
    /// Creates an error for the request field at `pointer`.
    pub fn invalid(pointer: impl Into<String>, detail: impl ToString) -> Self {
        Self::Invalid { pointer: pointer.into(), detail: detail.to_string() }
    }

    pub(crate) fn within(self, pointer: impl Into<String>) -> Self {
        Self::Within { pointer: pointer.into(), error: Box::new(self) }
    }

    pub(crate) fn in_group(self, group: &Arc<str>) -> Self {
        Self::InGroup { group: Arc::clone(group), error: Box::new(self) }
    }

    /// Logs a failure to read a stored body.
    pub(crate) fn unreadable(error: io::Error) -> Self {
        tracing::error!(%error, "failed to read a stored body");
        Self::Internal("a stored body could not be read")
    }

    /// Logs the failure of a task that checks files.
    pub(crate) fn check_failed(error: impl std::fmt::Display) -> Self {
        tracing::error!(%error, "the check of a configuration failed");
        Self::Internal("the files could not be checked")
    }
}

impl From<Rejection> for ChangeError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}
