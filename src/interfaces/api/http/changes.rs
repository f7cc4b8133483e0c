//! Connects the handlers with the crate `changes`: supplies its context, and converts its errors to problems.

use std::io;
use std::sync::Arc;

use ampora_api_types::checks::MissingComponent;
use ampora_changes::{Bodies, ChangeContext, ChangeError};
use ampora_fleet::proposal::Origin;
use ampora_fleet::records::Role;
use ampora_ids::{BodyHash, ConfigHash, NodeId};
use ampora_proto::config::File;
use ampora_secrets::DecryptedSecrets;
use ampora_text::pluralize;
use futures_util::future::BoxFuture;
use serde_json::Value;

use super::backend::{ReportedBodyRef, ReportedKind};
use super::problem::{Code, Problem, ProblemDetail};
use crate::Api;

impl Api {
    /// Returns the context for a change that `origin` makes now.
    pub(crate) fn change_context(&self, origin: Origin) -> ChangeContext<'_> {
        let now = self.backend.now();
        let fleet = self.backend.view().fleet;
        ChangeContext {
            bodies: self,
            origin,
            fleet_time: now.fleet_time,
            wall_time: now.wall_time,
            hides_secrets: false,
            may_have_written_versions: false,
            agents_enroll: self.settings.agents_enroll,
            requires_client_certificates: self.settings.requires_client_certificates,
            lacks_secrets_key: self.backend.vault().missing_key(&fleet).is_some(),
            secrets: self.decrypted_secrets(),
            flow: self.backend.flow(),
        }
    }

    /// Returns the secrets that this node can read in the newest committed state.
    ///
    /// Handlers use this instead of `Vault::contents`, because many of them also hold the copy of a dry run. The vault
    /// would take the values of such a copy for the committed ones, and keep them.
    pub(crate) fn decrypted_secrets(&self) -> Arc<DecryptedSecrets> {
        self.backend.vault().contents(&self.backend.view().fleet)
    }

    /// Like [`Self::change_context`], for a change whose result a caller with `role` gets to see.
    pub(crate) fn change_context_for(&self, origin: Origin, role: Role) -> ChangeContext<'_> {
        ChangeContext { hides_secrets: role == Role::Viewer, ..self.change_context(origin) }
    }
}

impl Bodies for Api {
    fn version(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>> {
        self.backend.read_body(hash)
    }

    fn components(&self, hash: BodyHash, body_node: NodeId) -> BoxFuture<'_, io::Result<Option<Value>>> {
        self.backend.reported_json(ReportedKind::Components, ReportedBodyRef { hash, body_node })
    }

    fn effective(&self, hash: BodyHash, body_node: NodeId) -> BoxFuture<'_, io::Result<Option<Vec<File>>>> {
        Box::pin(async move {
            let files = self.backend.reported_files(ReportedBodyRef { hash, body_node }).await?;
            Ok(files.map(|files| files.into_iter().map(File::from).collect()))
        })
    }
}

impl From<ChangeError> for Problem {
    fn from(error: ChangeError) -> Problem {
        let detail = error.to_string();
        let (code, errors) = match error {
            ChangeError::Rejected(rejection) => return rejection.into(),
            ChangeError::Within { pointer, error } => return Problem::from(*error).within(&pointer),
            ChangeError::InGroup { error, .. } => return Problem::from(*error),
            ChangeError::PolicyDenied(violations) => return Problem::denial(violations),
            ChangeError::Invalid { pointer, detail } => (Code::ValidationFailed, vec![at(pointer, detail)]),
            ChangeError::InvalidSelector { pointer, offset, message } => {
                (Code::InvalidSelector, vec![at_position(pointer, (1, offset + 1), message)])
            }
            ChangeError::ReservedKey { pointer, .. } => (Code::ReservedKey, vec![at(pointer, &detail)]),
            ChangeError::NoConfiguration(_) => (Code::ConfigurationNotFound, Vec::new()),
            ChangeError::NoVersion { .. } => (Code::VersionNotFound, Vec::new()),
            ChangeError::FilesTooLarge => (Code::PayloadTooLarge, Vec::new()),
            ChangeError::Empty(_) => (Code::EmptyConfiguration, Vec::new()),
            ChangeError::Syntax { index, file, .. } => {
                let code = if file.is_yaml { Code::InvalidYaml } else { Code::ValidationFailed };
                let position = (file.error.line, file.error.column);
                (code, vec![at_position(format!("/files/{index}/body"), position, file.error.message)])
            }
            ChangeError::Content { errors, .. } => (Code::ValidationFailed, errors),
            ChangeError::VariablesMissing { version, names, .. } => {
                let describe = |(name, place)| {
                    at("/variables", format!("{version} uses the variable {name} on {place}, and it is not defined"))
                };
                (Code::VariablesMissing, names.iter().map(describe).collect())
            }
            ChangeError::PartsConflict { .. } => (Code::PartsConflict, vec![at("/parts", &detail)]),
            ChangeError::RepeatsBlockedRevision { .. } => (Code::RevisionBlocked, Vec::new()),
            ChangeError::ComponentsMissing { missing, .. } => {
                (Code::ComponentsMissing, missing.iter().map(describe_missing).collect())
            }
            ChangeError::ComponentsUnknown { .. } => (Code::ComponentsMissing, vec![at("/configuration", &detail)]),
            ChangeError::TooManyAffected { .. } => (Code::TooManyAffected, vec![at("/max_affected", &detail)]),
            ChangeError::StageEmpty { index, .. } => {
                (Code::StageEmpty, vec![at(format!("/stages/{index}/selector"), &detail)])
            }
            ChangeError::InheritedStageEmpty { index, .. } => {
                (Code::StageEmpty, vec![at(format!("/plan/stages/{index}/selector"), &detail)])
            }
            ChangeError::PrunesAssigned { group, .. } => {
                (Code::ConfigurationInUse, vec![at(format!("/groups/{group}/configuration"), &detail)])
            }
            ChangeError::SecretMissing { errors, .. } => (Code::SecretMissing, errors),
            ChangeError::SecretHost { errors, .. } => (Code::SecretHost, errors),
            ChangeError::MissingKey(_) => (Code::SecretsKeyMissing, Vec::new()),
            ChangeError::NeedsUpgrade => (Code::Unavailable, Vec::new()),
            ChangeError::Internal(_) => (Code::Internal, Vec::new()),
        };
        errors.into_iter().fold(Problem::new(code, detail), Problem::with)
    }
}

fn at(pointer: impl Into<String>, detail: impl Into<String>) -> ProblemDetail {
    ProblemDetail { pointer: Some(pointer.into()), detail: detail.into(), ..ProblemDetail::default() }
}

fn at_position(pointer: String, (line, column): (usize, usize), detail: String) -> ProblemDetail {
    ProblemDetail { line: Some(line as u64), column: Some(column as u64), ..at(pointer, detail) }
}

fn describe_missing(MissingComponent { agents, examples, kind, r#type: name }: &MissingComponent) -> ProblemDetail {
    let examples: Vec<_> = examples.iter().map(ToString::to_string).collect();
    let lack = pluralize(*agents, "agent lacks", "agents lack");
    at("/configuration", format!("{agents} {lack} the {kind} {name}, such as {}", examples.join(", ")))
}
