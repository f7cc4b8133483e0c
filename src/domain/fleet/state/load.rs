//! Loads the fleet (the replicated state) from the rows in the store, and rebuilds all indices.
//!
//! Inconsistent rows are rejected with an error that names the row. A node must not apply further Raft log entries to a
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
        let mut has_rows = false;
        let mut has_meta = false;
        for (key, row) in rows {
            has_rows = true;
            has_meta |= key == RowKey::Meta;
            match fleet.load_row(key.clone(), row) {
                Some(false) => {}
                Some(true) => return Err(LoadError::DuplicateKey(key)),
                None => return Err(LoadError::KeyMismatch(key)),
            }
        }
        if has_rows && !has_meta {
            return Err(contradiction(RowKey::Meta, "it is missing"));
        }
        if let Some(key) = fleet.first_key_mismatch() {
            return Err(LoadError::KeyMismatch(key));
        }
        fleet.build_indices();
        fleet.check_agents()?;
        fleet.check_configurations()?;
        fleet.check_groups()?;
        fleet.check_deliveries()?;
        fleet.check_audit()?;
        fleet.check_cluster()?;
        Ok(fleet)
    }

    fn build_indices(&mut self) {
        let derived = &mut self.derived;
        self.agents.finish_loading(|agent| derived.index_agent(None, Some(agent)));
        self.bodies.iter().for_each(|(hash, body)| derived.index_body(*hash, body));
        self.groups.values().for_each(|group| derived.groups.insert(group));
        self.dispatches.values().for_each(|dispatch| derived.index_dispatch(dispatch));
        self.deliveries.iter().for_each(|(key, delivery)| derived.index_delivery(*key, &delivery.state));
        self.tokens.values().for_each(|token| derived.index_token(token));
        self.rollouts.values().for_each(|rollout| derived.index_rollout(rollout));
        for (key, row) in self.idempotency_keys.iter() {
            derived.idempotency_order.insert_cow((row.index, Arc::clone(key)));
        }
        self.index_enrollments();
        self.index_credentials();
        self.index_forgotten();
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
        for (hash, body) in self.bodies.iter() {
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
            if group.assigned.iter().chain(&group.settled).any(|spec| self.revision_spec(spec.id).is_none()) {
                let key = RowKey::Group(Arc::clone(&group.name));
                return Err(contradiction(key, "it assigns a revision that does not exist"));
            }
        }
        for (id, record) in self.rollouts.iter() {
            let open = self.open_rollout(&record.group);
            if record.is_open() && open.is_none_or(|open| open.id != *id) {
                let key = RowKey::Rollout(*id);
                return Err(contradiction(key, "its group has another open rollout"));
            }
        }
        Ok(())
    }

    fn check_audit(&self) -> Result<(), LoadError> {
        let head = &self.audit_head;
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
        for ((id, uid), _) in self.deliveries.iter() {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Configuration;

    #[test]
    fn a_record_under_another_key_is_rejected() {
        let key = RowKey::Configuration("a".into());
        let record = Configuration { name: "b".into(), versions: Vec::new(), newest: 0, team: None };
        let rows = [(RowKey::Meta, Row::Meta(Arc::default())), (key.clone(), Row::Configuration(Arc::new(record)))];
        let error = Fleet::load(rows.into_iter()).unwrap_err();
        assert!(matches!(&error, LoadError::KeyMismatch(found) if *found == key), "{error}");
    }
}
