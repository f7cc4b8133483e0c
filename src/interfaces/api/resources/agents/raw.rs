//! Access to an agent's effective configuration, health tree and components.
//!
//! A *raw* read returns them without redaction. It requires the admin role and is audited.

use ampora_api_types::agents::{BodyQuery, EffectiveConfig, EffectiveFile};
use ampora_fleet::proposal::NoteRead;
use ampora_fleet::records::Role;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::Api;
use crate::http::auth;
use crate::http::backend::ReportedFile;
use crate::http::extract::ReadRequest;
use crate::http::problem::Problem;

/// Whether a body is returned without redaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RawAccess(bool);

impl RawAccess {
    /// Returns whether the raw body is requested, and checks that the caller may read it.
    ///
    /// # Errors
    ///
    /// Returns 403 if a caller other than an admin requests the raw body.
    pub(super) fn authorize(query: &BodyQuery, reader: &ReadRequest) -> Result<RawAccess, Problem> {
        let is_raw = query.raw == Some(true);
        if is_raw {
            auth::authorize(&reader.caller, Role::Admin)?;
        }
        Ok(RawAccess(is_raw))
    }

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
        reader.audit(api, note).await
    }

    /// Converts a reported file. Invalid UTF-8 is returned as base64 in a raw read, and with
    /// replacement characters otherwise.
    pub(super) fn present_file(self, file: &ReportedFile) -> EffectiveFile {
        let (body, body_base64) = match (self.is_raw(), std::str::from_utf8(&file.body)) {
            (false, _) => (Some(ampora_redact::body(&file.body)), None),
            (true, Ok(text)) => (Some(text.to_owned()), None),
            (true, Err(_)) => (None, Some(STANDARD.encode(&file.body))),
        };
        let [content_type, name] = [&file.content_type, &file.name]
            .map(|text| if self.is_raw() { text.clone() } else { ampora_redact::arc_str(text) });
        EffectiveFile { body, body_base64, content_type, name }
    }

    /// Redacts a JSON value unless this is a raw read.
    pub(super) fn redact_unless_raw(self, value: &mut Value) {
        if !self.is_raw() {
            ampora_redact::json(value);
        }
    }
}

/// Applies the current redaction rules to a copy that an older version of Ampora may have stored.
pub(super) fn redacted_again(mut config: EffectiveConfig) -> EffectiveConfig {
    for file in &mut config.files {
        file.name = ampora_redact::arc_str(&file.name);
        if let Some(body) = &mut file.body {
            *body = ampora_redact::body(body.as_bytes());
        }
    }
    config
}
