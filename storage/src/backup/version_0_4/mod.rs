//! Converts the rows in a backup of version 0.4.0. No other module knows the formats of that version.
//!
//! - `layouts` reads the old encoding of records.
//! - `audit` and `incidents` recover the facts that version 0.4.0 kept inside texts.
//!
//! Three kinds of rows are left out, because they matter for a day at most: idempotency keys, undelivered notices, and
//! the staged edits of changes that were never applied. Delete this module when support for these backups ends.

mod audit;
mod incidents;
mod layouts;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use ampora_fleet::records::{AuditRecord, FileRules, NoticeKind, Notification, Part};
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::{Feature, Fleet};
use ampora_ids::{InstanceUid, RevisionSpecId};
use serde::de::DeserializeOwned;

use self::layouts::OldLayout;
use super::{BackupError, Header, StoredRow};
use crate::codec::{Decoder, EnvelopeKind, verify_envelope};

/// The format of these backups.
pub(super) const FORMAT: u32 = 2;

/// The format of their envelopes.
const ENVELOPE_FORMAT: u16 = 1;

/// The feature level of a cluster whose upgrade to 0.4.0 is finalized.
const FINALIZED_LEVEL: u16 = 2;

/// The number of the table of announced losses, which no longer exists. It is also the tag of its rows.
const ANNOUNCED_LOSSES: u8 = 42;

/// The maximum number of obstacles that an error names.
const OBSTACLES_NAMED_MAX: usize = 50;

/// Decodes an envelope of version 0.4.0.
pub(super) fn decode<T: DeserializeOwned>(kind: EnvelopeKind, envelope: &[u8]) -> io::Result<T> {
    decode_body(verify_envelope(kind, ENVELOPE_FORMAT, envelope)?)
}

fn decode_body<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    Decoder::<OldLayout>::new(body).read_all().map_err(io::Error::other)
}

/// Converts the rows of one backup, in their order.
#[derive(Debug, Default)]
pub(super) struct Converter {
    /// The audit records of one log entry. They are held back because the record with their comment follows them.
    records_of_entry: Vec<AuditRecord>,
    /// What an operator must do in the old cluster before its backup can be converted.
    obstacles: BTreeSet<String>,
    /// The revision specs with parts that version 0.3.0 merged. They outlive their group while an agent has them.
    specs_with_old_rules: BTreeSet<RevisionSpecId>,
    /// For each revision spec, one of the agents that have it or would roll back to it.
    agent_of_spec: BTreeMap<RevisionSpecId, InstanceUid>,
}

impl Converter {
    /// Starts the conversion, and gives the header the feature level of the converted rows.
    pub(super) fn new(header: &mut Header) -> Result<Self, BackupError> {
        if header.feature_level != FINALIZED_LEVEL {
            return Err(BackupError::RetiredFormat);
        }
        header.feature_level = Feature::Base.level();
        Ok(Self::default())
    }

    /// Converts the next row. Appends the rows that are complete to `converted`.
    pub(super) fn convert(&mut self, stored: &StoredRow, converted: &mut Vec<(RowKey, Row)>) -> io::Result<()> {
        if stored.key.first() == Some(&ANNOUNCED_LOSSES) {
            return Ok(());
        }
        let key = RowKey::from_bytes(&stored.key).ok_or_else(|| io::Error::other("a row has an unknown kind"))?;
        if matches!(key, RowKey::Idempotency(_) | RowKey::Notice(_) | RowKey::StagedEdits(..)) {
            return Ok(());
        }
        let mut row = decode_row(&stored.row)?;
        if let Row::Audit(record) = row {
            if self.records_of_entry.last().is_some_and(|last| last.index != record.index) {
                self.finish_entry(converted);
            }
            self.records_of_entry.push(Arc::unwrap_or_clone(record));
            return Ok(());
        }
        // In-memory rows follow all audit records, and every backup has one, so this also flushes the last entry.
        self.finish_entry(converted);
        if let Row::Meta(meta) = &mut row {
            Arc::make_mut(meta).feature_level = Feature::Base.level();
        }
        if let Row::Notification(notification) = &mut row {
            rename_notice_kinds(Arc::make_mut(notification));
        }
        self.check(&row);
        converted.push((key, row));
        Ok(())
    }

    /// Notes what keeps a row from being converted.
    fn check(&mut self, row: &Row) {
        self.obstacles.extend(obstacle_in(row));
        if let Row::RevisionSpec(spec) = row
            && spec.reference.parts().iter().any(has_old_rules)
        {
            self.specs_with_old_rules.insert(spec.reference.id);
        }
        if let Row::Agent(agent) = row {
            let rollback_target = agent.attempt().and_then(|attempt| attempt.rollback_target);
            for spec in agent.rollout_history.spec.into_iter().chain(rollback_target) {
                self.agent_of_spec.insert(spec, agent.uid);
            }
        }
    }

    fn finish_entry(&mut self, converted: &mut Vec<(RowKey, Row)>) {
        audit::attach_comment(&mut self.records_of_entry);
        for record in self.records_of_entry.drain(..) {
            converted.push((RowKey::Audit(record.seq), Row::Audit(Arc::new(record))));
        }
    }

    /// Fails if some rows cannot be carried over unchanged.
    pub(super) fn finish(&self) -> Result<(), BackupError> {
        let agents = self.specs_with_old_rules.iter().filter_map(|spec| self.agent_of_spec.get(spec));
        let of_agents = agents.map(|uid| {
            format!(
                "agent {uid}, and maybe others, has parts that version 0.3.0 merged: let it apply another revision, or \
                 forget it"
            )
        });
        let mut obstacles: Vec<_> = self.obstacles.iter().cloned().chain(of_agents).collect();
        if obstacles.is_empty() {
            return Ok(());
        }
        if obstacles.len() > OBSTACLES_NAMED_MAX {
            let omitted = obstacles.split_off(OBSTACLES_NAMED_MAX);
            obstacles.push(format!("and {} more", omitted.len()));
        }
        Err(BackupError::NotConvertible { obstacles })
    }
}

/// Fills in the fields of a converted row that must be looked up in the fleet of the whole backup.
pub(super) fn complete(row: &mut Row, fleet: &Fleet) {
    if let Row::Audit(record) = row {
        audit::complete(Arc::make_mut(record), fleet);
    }
}

fn decode_row(envelope: &[u8]) -> io::Result<Row> {
    let mut body = verify_envelope(EnvelopeKind::Row, ENVELOPE_FORMAT, envelope)?.to_vec();
    if let Some(tag) = body.first_mut()
        && *tag > ANNOUNCED_LOSSES
    {
        *tag -= 1;
    }
    decode_body(&body)
}

/// Rewrites the filter of a notification. Patterns with `*` still match the same notices.
fn rename_notice_kinds(notification: &mut Notification) {
    for pattern in &mut notification.settings.kinds {
        if &**pattern == "change_request.emergency" {
            *pattern = NoticeKind::SkipApproval.as_str().into();
        }
    }
}

/// Version 0.3.0 merged parts by rules that this version lacks. Agents could get other files under the same hash.
fn has_old_rules(part: &Part) -> bool {
    part.source.rules == FileRules::First
}

/// Says what keeps a row from being converted, and what to do about it.
#[expect(clippy::wildcard_enum_match_arm, reason = "all other rows can be converted")]
fn obstacle_in(row: &Row) -> Option<String> {
    match row {
        Row::Rollout(rollout) if rollout.is_open() => {
            Some(format!("rollout {} of group {} is open: let it end, or roll it back", rollout.id, rollout.group))
        }
        Row::ChangeRequest(request) if request.decision.is_none() => {
            Some(format!("change request {} is open: approve, reject or withdraw it", request.id))
        }
        Row::Revision(revision) if revision.spec.reference.parts().iter().any(has_old_rules) => Some(format!(
            "{} revision {} has parts that version 0.3.0 merged, so its files could differ: create a new group for \
             its agents, and then delete this one in a separate change",
            revision.group, revision.number
        )),
        Row::Group(group) if group.temporary.iter().any(|temporary| has_old_rules(&temporary.part)) => {
            Some(format!("group {} has a temporary part that version 0.3.0 merged: remove it", group.name))
        }
        Row::Agent(agent) => {
            let overlay = agent.rollout_history.overlay.as_ref()?;
            let is_affected = overlay.parts.iter().any(|temporary| has_old_rules(&temporary.part));
            is_affected
                .then(|| format!("agent {} has a temporary part that version 0.3.0 merged: remove it", agent.uid))
        }
        _ => None,
    }
}
