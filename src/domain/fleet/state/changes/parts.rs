//! Checks the parts that an edit gives to a group.

use std::sync::Arc;

use super::Rendered;
use crate::outcome::Rejection;
use crate::records::{Part, RevisionSpecRef, TemporaryPart};
use crate::state::limits::{OVERLAY_PARTS_MAX, PARTS_MAX, RECIPE_BYTES_MAX, TEMPORARY_PART_BYTES_MAX};
use crate::state::sizes::encoded_bytes;
use crate::state::{Fleet, limit_reached};

impl Fleet {
    /// Returns the revision that a proposer has rendered from the stored version `found`.
    pub(super) fn rendered_spec(
        &self,
        found: RevisionSpecRef,
        rendered: &Rendered,
    ) -> Result<RevisionSpecRef, Rejection> {
        let Rendered { base, parts, .. } = rendered;
        check_count(parts.len())?;
        if encoded_bytes(&(base, parts)) > RECIPE_BYTES_MAX {
            return Err(Rejection::TooLarge("list of parts and labels".into()));
        }
        if base.template != found.template || !parts.iter().all(|part| self.has_part(part)) {
            return Err(Rejection::ChangeOutdated);
        }
        Ok(found.with_files_and_parts(base.clone(), parts.clone(), self.meta.hash_key))
    }

    /// Checks the temporary parts of a group that has the revision `assigned`.
    pub(super) fn check_temporary(
        &self,
        parts: &[Arc<TemporaryPart>],
        assigned: Option<&RevisionSpecRef>,
    ) -> Result<(), Rejection> {
        check_count(parts.len() + assigned.map_or(0, |spec| spec.parts().len()))?;
        let is_first = |(index, temporary): &(usize, &Arc<TemporaryPart>)| {
            parts.iter().take(*index).all(|earlier| !earlier.part.adds_same_as(&temporary.part))
        };
        if parts.iter().enumerate().filter(is_first).count() > OVERLAY_PARTS_MAX {
            Err(limit_reached("different temporary parts of a group", OVERLAY_PARTS_MAX))
        } else if parts.iter().any(|part| encoded_bytes(part) > TEMPORARY_PART_BYTES_MAX) {
            Err(Rejection::TooLarge("temporary part with its selector and variables".into()))
        } else if parts.iter().all(|temporary| self.has_part(&temporary.part)) {
            Ok(())
        } else {
            Err(Rejection::ChangeOutdated)
        }
    }

    fn has_part(&self, part: &Part) -> bool {
        self.has_version(&part.configuration, part.version, part.source.template)
    }
}

fn check_count(parts: usize) -> Result<(), Rejection> {
    if parts > PARTS_MAX { Err(limit_reached("parts of a group", PARTS_MAX)) } else { Ok(()) }
}
