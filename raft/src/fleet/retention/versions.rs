//! Removes old versions that nothing refers to, and bodies that no other version uses.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::super::Fleet;
use super::super::context::Context;
use super::super::limits::VERSIONS_KEPT;
use super::BODY_ROWS;
use crate::ids::ConfigHash;
use crate::outcome::{Rejection, Removal};
use crate::records::{BodyMeta, Configuration};

impl Fleet {
    pub(super) fn trim_versions(&mut self, cx: &mut Context<'_>, name: &Arc<str>) -> Result<Removal, Rejection> {
        let stored = self.configurations.get(name).cloned();
        let stored = stored.ok_or_else(|| Rejection::UnknownConfiguration(Arc::clone(name)))?;
        let removable = self.removable_versions(&stored);
        let mut removed = BTreeSet::new();
        for version in &stored.versions {
            if !removable.contains(&version.number) {
                continue;
            }
            // One more row is needed for the configuration itself.
            if cx.rows_left() <= BODY_ROWS {
                break;
            }
            self.release_body(cx, version.hash);
            removed.insert(version.number);
        }
        if !removed.is_empty() {
            let mut remaining = Arc::unwrap_or_clone(stored);
            remaining.versions.retain(|version| !removed.contains(&version.number));
            self.put_configuration(cx, remaining);
        }
        Ok(Removal { count: u32::try_from(removed.len()).unwrap_or(u32::MAX), more: removed.len() < removable.len() })
    }

    /// Removes one reference to a body. The body is removed together with its last reference.
    pub(in super::super) fn release_body(&mut self, cx: &mut Context<'_>, hash: ConfigHash) {
        let Some(body) = self.bodies.get(&hash) else {
            return;
        };
        if body.references <= 1 {
            self.remove_body(cx, hash);
            return;
        }
        let body = BodyMeta { references: body.references - 1, ..(**body).clone() };
        self.put_body(cx, hash, body);
    }

    /// Returns the version numbers that can be removed from a configuration.
    ///
    /// A version can be removed if it is not among the newest, is not assigned to any group, and is not the version
    /// that a group would revert to.
    pub fn removable_versions(&self, configuration: &Configuration) -> BTreeSet<u32> {
        let versions = &configuration.versions;
        let excess = versions.len().saturating_sub(VERSIONS_KEPT);
        let old = versions.iter().take(excess).map(|version| version.number);
        let mut removable: BTreeSet<u32> = old.collect();
        if removable.is_empty() {
            return removable;
        }
        for group in self.groups(None) {
            let assigned =
                group.assignment.iter().flat_map(|assignment| assignment.settled.iter().chain(&assignment.next));
            let rollout = self.rollouts.get(&group.name);
            let previous = rollout.and_then(|rollout| rollout.previous.as_ref());
            let referenced = assigned.chain(previous);
            for version in referenced.filter(|version| version.configuration == configuration.name) {
                removable.remove(&version.version);
            }
        }
        removable
    }
}
