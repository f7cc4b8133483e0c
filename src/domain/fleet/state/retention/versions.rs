//! Removes old versions that nothing refers to, and bodies that no other version uses.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::ConfigHash;

use super::super::Fleet;
use super::super::context::Context;
use super::super::limits::VERSIONS_KEPT;
use super::BODY_ROWS;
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
    /// A version can be removed if it is not among the newest, is not needed by any group, and is not the version
    /// that a group would roll back to.
    pub fn removable_versions(&self, configuration: &Configuration) -> BTreeSet<u32> {
        let versions = &configuration.versions;
        let excess = versions.len().saturating_sub(VERSIONS_KEPT);
        let old = versions.iter().take(excess).map(|version| version.number);
        let mut removable: BTreeSet<u32> = old.collect();
        for version in versions.iter().take(excess) {
            let spec = configuration.reference_to(version);
            let mut previous = self.groups(None).filter_map(|group| group.previous.as_ref());
            let is_previous = previous.any(|spec| spec.uses(&configuration.name, version.number));
            if is_previous || self.group_needing(&spec).is_some() {
                removable.remove(&version.number);
            }
        }
        removable
    }
}
