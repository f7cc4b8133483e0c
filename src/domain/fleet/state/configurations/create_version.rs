//! `CreateVersion`: creates an immutable version of a configuration from its uploaded content (the body).
//!
//! If the newest version has the same content, that version is returned and none is created. Content that equals an
//! older version creates a new version, so that operators can roll back by deploying an earlier file.

use std::sync::Arc;

use ampora_ids::ConfigHash;
use serde::{Deserialize, Serialize};

use crate::outcome::{Rejection, StoredVersion};
use crate::proposal::{Command, ExpectedResourceVersion, ProposerKind};
use crate::records::{
    AuditAction, AuditSubject, BodyMeta, Configuration, DEBUG_PART, FileMeta, Synopsis, Version, debug_part,
};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{
    CONFIGURATIONS_MAX, DETAIL_BYTES_MAX, FILE_NAMES_BYTES_MAX, FILES_MAX, KEY_BYTES_MAX, VERSION_LIST_BYTES_MAX,
    VERSIONS_MAX,
};
use crate::state::sizes::encoded_bytes;
use crate::state::teams::check_same_team;
use crate::state::{Fleet, limit_reached};

/// Creates a version of a configuration whose body is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateVersion {
    /// The configuration. It is created if it does not exist.
    pub configuration: Arc<str>,
    /// The team; `None` for that of the proposer. An existing configuration must have it.
    pub team: Option<Arc<str>>,
    /// The hash of all files.
    pub hash: ConfigHash,
    /// The files, sorted by name.
    pub files: Vec<FileMeta>,
    /// The kind of agent for which the files are written, and their pipelines.
    pub synopsis: Synopsis,
    /// The operator's comment, at most 512 bytes.
    pub comment: Arc<str>,
    /// The proposal is rejected unless this is the configuration's newest version.
    pub after: Option<ExpectedResourceVersion>,
}

impl Command for CreateVersion {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = StoredVersion;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<StoredVersion, Rejection> {
        self.create(fleet, cx)
    }
}

impl CreateVersion {
    /// Creates the version, on its own or as an edit of a change.
    pub(in crate::state) fn create(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<StoredVersion, Rejection> {
        if let Some(expected) = self.after {
            expected.check(fleet.configurations.get(&self.configuration).map(|stored| u64::from(stored.newest)))?;
        }
        check_limits(self)?;
        let stored = fleet.configurations.get(&self.configuration).cloned();
        if let Some(stored) = &stored {
            check_same_team(cx, &stored.name, stored.team.as_ref(), self.team.as_ref())?;
        }
        if let Some(stored) = &stored
            && let Some(version) = newest_version(stored).filter(|newest| newest.hash == self.hash)
        {
            return Ok(StoredVersion { version: Arc::clone(version), created: false });
        }
        let body = match fleet.bodies.get(&self.hash) {
            Some(body) if body.is_complete() => (**body).clone(),
            Some(_) | None => return Err(Rejection::BodyIncomplete(self.hash)),
        };
        let mut configuration = match stored {
            Some(stored) => Arc::unwrap_or_clone(stored),
            None if fleet.configurations.len() >= CONFIGURATIONS_MAX => {
                return Err(limit_reached("configurations", CONFIGURATIONS_MAX));
            }
            None => {
                let name = Arc::clone(&self.configuration);
                let team = fleet.owner_of_new(cx, self.team.as_ref())?;
                if team.as_ref().is_some_and(|team| is_reserved_for_others(&name, team))
                    || cx.team.is_some() && is_reserved_for_region(fleet, &name)
                {
                    return Err(Rejection::NameTaken(name));
                }
                Configuration { name, team, versions: Vec::new(), newest: 0 }
            }
        };
        let number = next_number(&configuration)?;
        let version = Arc::new(Version {
            number,
            hash: self.hash,
            files: self.files.clone(),
            synopsis: self.synopsis,
            comment: Arc::clone(&self.comment),
            created_at: cx.wall_time,
            created_by: Arc::clone(cx.actor),
        });
        if encoded_bytes(&(&configuration.versions, &version)) > VERSION_LIST_BYTES_MAX {
            return Err(limit_reached("bytes of a version list", VERSION_LIST_BYTES_MAX));
        }
        let target = format!("{}@{number}", configuration.name);
        cx.audit_in(
            configuration.team.as_ref(),
            AuditAction::VersionCreate,
            &target,
            Json::Null,
            Json::from(&*version),
        );
        let saved = (Arc::clone(&configuration.name), number);
        cx.audit_subject(AuditSubject { version: Some(saved), ..AuditSubject::default() });
        configuration.versions.push(Arc::clone(&version));
        configuration.newest = number;
        let references = body.references.saturating_add(1);
        fleet.put_body(cx, self.hash, BodyMeta { references, ..body });
        fleet.put_configuration(cx, configuration);
        Ok(StoredVersion { version, created: true })
    }
}

/// Returns `true` if a name is reserved for the debug logs of another team, or of the groups without a team.
fn is_reserved_for_others(name: &str, team: &str) -> bool {
    name.split('.').next() == Some(DEBUG_PART) && name != debug_part(Some(team))
}

/// Returns `true` if a name is one of those under which an invited cluster stores its configurations.
fn is_reserved_for_region(fleet: &Fleet, name: &str) -> bool {
    let mut regions = fleet.regions.invitations.keys();
    regions.any(|region| name.strip_prefix(&**region).is_some_and(|rest| rest.starts_with('.')))
}

fn newest_version(configuration: &Configuration) -> Option<&Arc<Version>> {
    let mut versions = configuration.versions.iter().rev();
    versions.find(|version| version.number == configuration.newest)
}

fn check_limits(proposal: &CreateVersion) -> Result<(), Rejection> {
    check_length(&proposal.configuration, KEY_BYTES_MAX, "name")?;
    check_length(&proposal.comment, DETAIL_BYTES_MAX, "comment")?;
    if proposal.files.len() > FILES_MAX {
        return Err(Rejection::TooLarge("number of files".into()));
    }
    if encoded_bytes(&proposal.files) > FILE_NAMES_BYTES_MAX {
        return Err(Rejection::TooLarge("names of files".into()));
    }
    Ok(())
}

fn next_number(configuration: &Configuration) -> Result<u32, Rejection> {
    let limit_error = || limit_reached("versions", VERSIONS_MAX);
    if configuration.versions.len() >= VERSIONS_MAX {
        return Err(limit_error());
    }
    configuration.newest.checked_add(1).ok_or_else(limit_error)
}
