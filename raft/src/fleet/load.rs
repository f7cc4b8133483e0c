//! Loads the fleet (the replicated state) from the rows in the store, and rebuilds all indices.
//!
//! Inconsistent rows are rejected with an error that names the row. A node must not apply further log entries to a
//! state that does not match its log.

use std::sync::Arc;

use super::Fleet;
use crate::records::{Counts, Dispatch, DispatchState};
use crate::rows::{Row, RowKey};

/// Why rows cannot be loaded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// There are two rows with the same key.
    #[error("there are two rows with the key {0:?}")]
    DuplicateKey(RowKey),
    /// The value does not belong to the key.
    #[error("the value of row {0:?} does not match its key")]
    KeyMismatch(RowKey),
    /// The row is inconsistent with another one.
    #[error("row {key:?} is inconsistent: {what}")]
    Inconsistent {
        /// The key of the row.
        key: RowKey,
        /// The inconsistency.
        what: &'static str,
    },
}

impl Fleet {
    /// Loads the fleet from its rows, in any order. Rows that are only on disk are ignored.
    ///
    /// # Errors
    /// If a key is repeated, a value does not belong to its key, or rows are inconsistent.
    pub fn load(rows: impl Iterator<Item = (RowKey, Row)>) -> Result<Self, LoadError> {
        let mut fleet = Self::default();
        let (mut has_rows, mut has_meta) = (false, false);
        for (key, row) in rows {
            has_rows = true;
            if key == RowKey::Meta {
                if has_meta {
                    return Err(LoadError::DuplicateKey(key));
                }
                has_meta = true;
            }
            fleet.load_row(key, row)?;
        }
        if has_rows && !has_meta {
            return Err(contradiction(RowKey::Meta, "it is missing"));
        }
        fleet.index_orphans();
        fleet.index_vacant();
        fleet.check_agents()?;
        fleet.check_configurations()?;
        fleet.check_groups()?;
        fleet.check_deliveries()?;
        fleet.check_audit()?;
        fleet.check_cluster()?;
        Ok(fleet)
    }

    fn load_row(&mut self, key: RowKey, row: Row) -> Result<(), LoadError> {
        let is_duplicate = match (&key, row) {
            (RowKey::Meta, Row::Meta(meta)) => {
                self.meta = meta;
                false
            }
            (RowKey::Node(id), Row::Node(node)) if *id == node.id => self.nodes.insert_cow(*id, node).is_some(),
            (RowKey::Agent(uid), Row::Agent(agent)) if *uid == agent.uid => {
                self.derived.index_agent(None, Some(&agent));
                self.agents.insert_cow(*uid, agent).is_some()
            }
            (RowKey::Configuration(name), Row::Configuration(value)) if *name == value.name => {
                self.configurations.insert_cow(Arc::clone(name), value).is_some()
            }
            (RowKey::BodyMeta(hash), Row::BodyMeta(meta)) => {
                self.derived.index_body(*hash, &meta);
                self.bodies.insert_cow(*hash, meta).is_some()
            }
            (RowKey::BodyPart(..), Row::BodyPart(_)) | (RowKey::Audit(_), Row::Audit(_)) => false,
            (RowKey::Downtime, Row::Downtime(downtime)) => {
                let previous = std::mem::replace(&mut self.downtime, downtime);
                previous.wall_ms != 0
            }
            (RowKey::AuditHead, Row::AuditHead(head)) => {
                let previous = std::mem::replace(&mut self.audit, head);
                previous.last != 0
            }
            (RowKey::Group(name), Row::Group(group)) if *name == group.name => {
                self.derived.groups.insert(&group);
                self.groups.insert_cow(Arc::clone(name), group).is_some()
            }
            (RowKey::Dispatch(id), Row::Dispatch(dispatch)) if *id == dispatch.id => {
                self.derived.index_dispatch(&dispatch);
                self.dispatches.insert_cow(*id, dispatch).is_some()
            }
            (RowKey::Delivery(id, uid), Row::Delivery(delivery))
                if (*id, *uid) == (delivery.dispatch, delivery.agent) =>
            {
                self.derived.index_delivery((*id, *uid), &delivery.state);
                self.deliveries.insert_cow((*id, *uid), delivery).is_some()
            }
            (RowKey::Token(id), Row::Token(token)) if *id == token.id => {
                self.derived.index_token(&token);
                self.tokens.insert_cow(Arc::clone(id), token).is_some()
            }
            (RowKey::Idempotency(name), Row::Idempotency(row)) => {
                self.derived.idempotency_order.insert_cow((row.index, Arc::clone(name)));
                self.idempotency.insert_cow(Arc::clone(name), row).is_some()
            }
            (RowKey::Rollout(name), Row::Rollout(rollout)) if *name == rollout.group => {
                self.derived.index_candidate(&rollout);
                self.rollouts.insert_cow(Arc::clone(name), rollout).is_some()
            }
            (RowKey::RolloutRules, Row::RolloutRules(rules)) => self.rollout_rules.replace(rules).is_some(),
            (_, row) => self.load_other_row(&key, row)?,
        };
        if is_duplicate { Err(LoadError::DuplicateKey(key)) } else { Ok(()) }
    }

    /// Loads rows of tokens, enrollments, rollout records and the cluster. Returns whether the row was a duplicate.
    fn load_other_row(&mut self, key: &RowKey, row: Row) -> Result<bool, LoadError> {
        Ok(match (key, row) {
            (RowKey::EnrollmentToken(id), Row::EnrollmentToken(token)) if *id == token.id => {
                self.derived.enrollment_hashes.insert_cow((token.hash, Arc::clone(id)));
                self.enrollment_tokens.insert_cow(Arc::clone(id), token).is_some()
            }
            (RowKey::Enrollment(uid), Row::Enrollment(enrollment)) if *uid == enrollment.agent => {
                self.index_enrollment(&enrollment);
                self.enrollments.insert_cow(*uid, enrollment).is_some()
            }
            (RowKey::BrowserSessions(id), Row::BrowserSessions(row)) => {
                self.browser_sessions.insert_cow(Arc::clone(id), row).is_some()
            }
            (RowKey::LastBackup, Row::LastBackup(row)) => self.last_backup.replace(row).is_some(),
            (RowKey::TokenNote(id), Row::TokenNote(note)) if *id == note.token => {
                self.token_notes.insert_cow(Arc::clone(id), note).is_some()
            }
            (RowKey::Regions, Row::Regions(row)) => std::mem::replace(&mut self.regions, row) != Arc::default(),
            (RowKey::Variables(name), Row::Variables(row)) => {
                self.variables.insert_cow(Arc::clone(name), row).is_some()
            }
            (RowKey::Silence(uid), Row::Silence(row)) => self.silences.insert_cow(*uid, row).is_some(),
            (RowKey::RolloutRecord(id), Row::RolloutRecord(record)) if *id == record.id => {
                self.derived.index_rollout_record(&record);
                self.rollout_records.insert_cow(*id, record).is_some()
            }
            (_, row) => {
                let is_duplicate = self.load_cluster_row(key, row);
                is_duplicate.ok_or_else(|| LoadError::KeyMismatch(key.clone()))?
            }
        })
    }

    fn check_agents(&self) -> Result<(), LoadError> {
        for agent in self.agent_records(None) {
            let Some(session) = agent.session else {
                continue;
            };
            let is_epoch_known = match self.nodes.get(&session.node) {
                Some(node) => session.epoch <= node.epoch,
                None => self.is_removed(session.node),
            };
            if !is_epoch_known || session.fence.0 > self.meta.fence {
                let what = "its session has a fence or an epoch that was never assigned";
                return Err(contradiction(RowKey::Agent(agent.uid), what));
            }
        }
        Ok(())
    }

    fn check_cluster(&self) -> Result<(), LoadError> {
        for lease in self.leases() {
            if lease.fence.0 > self.meta.fence {
                let key = RowKey::Lease(Arc::clone(&lease.name));
                return Err(contradiction(key, "its fence was never assigned"));
            }
        }
        self.check_member_notes()?;
        for peer in self.peers() {
            if self.peer_with_key(&peer.key) != Some(peer.id) {
                let what = "another peer has the same key";
                return Err(contradiction(RowKey::Peer(peer.id), what));
            }
        }
        Ok(())
    }

    fn check_configurations(&self) -> Result<(), LoadError> {
        let mut references = std::collections::BTreeMap::new();
        for configuration in self.configurations(None) {
            let versions = &configuration.versions;
            if !versions.is_sorted_by(|a, b| a.number < b.number)
                || versions.last().is_some_and(|last| last.number > configuration.newest)
            {
                let key = RowKey::Configuration(Arc::clone(&configuration.name));
                return Err(contradiction(key, "its versions are not in order"));
            }
            for version in versions {
                *references.entry(version.hash).or_insert(0_u32) += 1;
            }
        }
        for (hash, body) in &self.bodies {
            let version_count = references.remove(hash).unwrap_or(0);
            if version_count != body.references || version_count > 0 && !body.is_complete() {
                return Err(contradiction(RowKey::BodyMeta(*hash), "its references differ"));
            }
        }
        match references.into_keys().next() {
            Some(hash) => Err(contradiction(RowKey::BodyMeta(hash), "it is missing")),
            None => Ok(()),
        }
    }

    fn check_groups(&self) -> Result<(), LoadError> {
        for group in self.groups(None) {
            let assignment = group.assignment.iter();
            let versions = assignment.flat_map(|assigned| assigned.settled.iter().chain(&assigned.next));
            for version in versions {
                if !self.can_offer(&group.name, version) {
                    let key = RowKey::Group(Arc::clone(&group.name));
                    return Err(contradiction(key, "it assigns a version that does not exist"));
                }
            }
        }
        for (name, _) in &self.rollouts {
            if self.groups.get(name).is_none() {
                let key = RowKey::Rollout(Arc::clone(name));
                return Err(contradiction(key, "its group is missing"));
            }
        }
        for (name, _) in &self.variables {
            if self.groups.get(name).is_none() {
                let key = RowKey::Variables(Arc::clone(name));
                return Err(contradiction(key, "its group is missing"));
            }
        }
        for (id, record) in &self.rollout_records {
            let open = self.open_rollout(&record.group);
            if record.is_open() && open.is_none_or(|open| open.id != *id) {
                let key = RowKey::RolloutRecord(*id);
                return Err(contradiction(key, "its group has another open rollout"));
            }
        }
        Ok(())
    }

    fn check_audit(&self) -> Result<(), LoadError> {
        let head = &self.audit;
        if head.first > head.last.saturating_add(1) || head.last > 0 && head.first == 0 {
            return Err(contradiction(RowKey::AuditHead, "its numbers are not in order"));
        }
        Ok(())
    }

    fn check_deliveries(&self) -> Result<(), LoadError> {
        for dispatch in self.dispatches(None) {
            let mut actual = Counts::default();
            for delivery in self.deliveries(dispatch.id, None) {
                *actual.counter_mut(&delivery.state) += 1;
            }
            if dispatch.id.0 > self.meta.dispatch || !counts_agree(dispatch, actual) {
                let key = RowKey::Dispatch(dispatch.id);
                return Err(contradiction(key, "its counts differ from its deliveries"));
            }
        }
        for ((id, uid), _) in &self.deliveries {
            if self.dispatches.get(id).is_none() {
                let key = RowKey::Delivery(*id, *uid);
                return Err(contradiction(key, "its dispatch is missing"));
            }
        }
        Ok(())
    }
}

/// Returns `true` if the `counted` numbers of deliveries match the counters of the dispatch.
///
/// A finished dispatch may have fewer deliveries, because they are removed over several entries.
pub(super) fn counts_agree(dispatch: &Dispatch, counted: Counts) -> bool {
    let stored = dispatch.counts;
    match dispatch.state {
        DispatchState::Expanding { .. } => counted == stored,
        DispatchState::Active => counted == stored && stored.queued + stored.sent > 0,
        DispatchState::Done { .. } => {
            (stored.queued, stored.sent, counted.queued, counted.sent) == (0, 0, 0, 0)
                && counted.succeeded <= stored.succeeded
                && counted.failed <= stored.failed
                && counted.expired <= stored.expired
                && counted.cancelled <= stored.cancelled
        }
    }
}

/// Builds the error for a row that is inconsistent with other rows.
pub(super) fn contradiction(key: RowKey, what: &'static str) -> LoadError {
    LoadError::Inconsistent { key, what }
}
