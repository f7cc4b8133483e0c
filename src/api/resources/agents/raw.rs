//! Response types for an agent's effective configuration, health tree and components.
//!
//! A *raw* read returns them without redaction. It requires the admin role and is audited.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{NoteRead, Proposal};
use ampora_raft::records::Role;
use ampora_view::redact;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use crate::Api;
use crate::http::auth;
use crate::http::backend::ReportedFile;
use crate::http::extract::ReadRequest;
use crate::http::problem::Problem;
use crate::http::reject::outcome_error;

/// Query parameters for reported bodies.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct BodyQuery {
    /// Disables redaction. Requires the admin role, and creates an audit record first.
    raw: Option<bool>,
}

/// The configuration that an agent reports it is running.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct EffectiveConfig {
    pub(super) files: Vec<EffectiveFile>,
    /// The SHA-256 hash of the reported body.
    pub(super) hash: String,
    pub(super) redacted: bool,
}

impl EffectiveConfig {
    /// Applies the current redaction rules to a copy that an older release may have stored.
    pub(super) fn redacted_again(mut self) -> Self {
        for file in &mut self.files {
            file.name = redact::shared(&file.name);
            if let Some(body) = &mut file.body {
                *body = redact::body(body.as_bytes());
            }
        }
        self
    }
}

/// A file of an effective configuration.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct EffectiveFile {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    body: Option<String>,
    /// Replaces `body` in a raw response if the content is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    body_base64: Option<String>,
    content_type: Arc<str>,
    name: Arc<str>,
}

/// The health of an agent or one of its components.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct HealthTree {
    /// Additional attributes reported by the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) attributes: Option<BTreeMap<String, Value>>,
    #[schema(no_recursion)]
    pub(super) components: BTreeMap<String, HealthTree>,
    pub(super) healthy: bool,
    pub(super) last_error: Arc<str>,
    pub(super) start_time: Option<String>,
    pub(super) status: Arc<str>,
    pub(super) status_time: Option<String>,
    /// Set on the root if components were omitted because the tree exceeds 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) truncated: Option<bool>,
}

/// The components of an agent.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Components {
    /// The reported components; null if the agent sent only their hash.
    pub(super) components: Value,
    /// The hash computed by the agent, in hexadecimal.
    pub(super) hash: Option<String>,
    /// Set if components were omitted because they exceed 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) truncated: Option<bool>,
}

/// Whether a body is returned without redaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RawAccess(bool);

impl BodyQuery {
    /// Returns whether the raw body is requested, and checks that the caller may read it.
    ///
    /// # Errors
    ///
    /// Returns 403 if a caller other than an admin requests the raw body.
    pub(super) fn authorize_raw(&self, reader: &ReadRequest) -> Result<RawAccess, Problem> {
        let is_raw = self.raw == Some(true);
        if is_raw {
            auth::authorize(&reader.caller, Role::Admin)?;
        }
        Ok(RawAccess(is_raw))
    }
}

impl RawAccess {
    pub(super) fn is_raw(self) -> bool {
        self.0
    }

    /// Commits an audit record if this is a raw read. Must be called before any data is returned.
    ///
    /// # Errors
    ///
    /// Fails if the record cannot be committed, for example without a quorum.
    pub(super) async fn audit(self, api: &Api, reader: &ReadRequest, note: NoteRead) -> Result<(), Problem> {
        if !self.is_raw() {
            return Ok(());
        }
        let committed = reader.audit(api, Proposal::NoteRead(note)).await?;
        if committed.outcome == Outcome::Done { Ok(()) } else { Err(outcome_error(committed.outcome)) }
    }

    /// Converts a reported file. Invalid UTF-8 is returned as base64 in a raw read, and with
    /// replacement characters otherwise.
    pub(super) fn present_file(self, file: &ReportedFile) -> EffectiveFile {
        let (body, body_base64) = match (self.is_raw(), std::str::from_utf8(&file.body)) {
            (false, _) => (Some(redact::body(&file.body)), None),
            (true, Ok(text)) => (Some(text.to_owned()), None),
            (true, Err(_)) => (None, Some(STANDARD.encode(&file.body))),
        };
        EffectiveFile {
            body,
            body_base64,
            content_type: file.content_type.clone(),
            name: if self.is_raw() { file.name.clone() } else { redact::shared(&file.name) },
        }
    }

    /// Redacts a JSON value unless this is a raw read.
    pub(super) fn redact_unless_raw(self, value: &mut Value) {
        if !self.is_raw() {
            redact::json(value);
        }
    }
}
