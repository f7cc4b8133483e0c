//! `StageBody`: stores one part of the uploaded content (the *body*) of a configuration version.
//!
//! Parts can arrive in any order, and are kept on disk, not in memory.

use super::context::Context;
use super::limits::{BODY_BYTES_MAX, BODY_PART_BYTES_MAX, BODY_PARTS_MAX, STAGED_BODIES_MAX};
use super::{Fleet, first};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::StageBody;
use crate::records::BodyMeta;
use crate::rows::{Row, RowKey};

impl Fleet {
    pub(super) fn stage_body(
        &mut self,
        cx: &mut Context<'_>,
        proposal: &StageBody,
    ) -> Result<Outcome, Rejection> {
        if proposal.bytes.len() > BODY_PART_BYTES_MAX || proposal.parts > BODY_PARTS_MAX {
            return Err(Rejection::TooLarge("part of a body".into()));
        }
        if proposal.part >= proposal.parts {
            return Err(Rejection::BodyMismatch(proposal.hash));
        }
        let stored = self.bodies.get(&proposal.hash);
        let mut body = match stored {
            Some(body) if body.parts != proposal.parts => {
                return Err(Rejection::BodyMismatch(proposal.hash));
            }
            Some(body) => (**body).clone(),
            None => BodyMeta {
                parts: proposal.parts,
                present: 0,
                size: 0,
                references: 0,
                staged_ms: cx.wall_ms,
                staged_index: cx.index,
            },
        };
        let part_bit = 1 << proposal.part;
        if body.present & part_bit != 0 {
            return Ok(Outcome::Done);
        }
        let size = body.size as usize + proposal.bytes.len();
        body.size = u32::try_from(size)
            .ok()
            .filter(|_| size <= BODY_BYTES_MAX)
            .ok_or_else(|| Rejection::TooLarge("body".into()))?;
        body.present |= part_bit;
        self.put_body(cx, proposal.hash, body);
        cx.put(
            RowKey::BodyPart(proposal.hash, proposal.part),
            Some(Row::BodyPart(proposal.bytes.clone())),
        );
        if self.derived.staged.len() > STAGED_BODIES_MAX
            && let Some((_, oldest)) = first(&self.derived.staged)
        {
            self.remove_body(cx, oldest);
        }
        Ok(Outcome::Done)
    }
}

impl BodyMeta {
    /// Returns `true` if all parts are stored.
    pub fn is_complete(&self) -> bool {
        self.present.count_ones() == u32::from(self.parts)
    }
}
