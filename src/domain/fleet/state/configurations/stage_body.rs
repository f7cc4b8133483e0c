//! `StageBody`: stores one part of the uploaded content (the *body*) of a configuration version.
//!
//! Parts can arrive in any order, and are kept on disk, not in memory.

use ampora_ids::ConfigHash;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::BodyMeta;
use crate::state::context::Context;
use crate::state::limits::{BODY_BYTES_MAX, BODY_PART_BYTES_MAX, BODY_PARTS_MAX, STAGED_BODIES_MAX};
use crate::state::{Fleet, first};

/// Stores one part of a configuration body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageBody {
    /// The hash of the version that the part belongs to.
    pub hash: ConfigHash,
    /// The number of the part, from 0.
    pub part: u16,
    /// The number of parts, 1 to 64.
    pub parts: u16,
    /// The content, at most 256 KiB.
    pub bytes: bytes::Bytes,
}

impl Command for StageBody {
    const PROPOSER: ProposerKind = ProposerKind::Preparation;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if self.bytes.len() > BODY_PART_BYTES_MAX || self.parts > BODY_PARTS_MAX {
            return Err(Rejection::TooLarge("part of a body".into()));
        }
        if self.part >= self.parts {
            return Err(Rejection::BodyMismatch(self.hash));
        }
        let stored = fleet.bodies.get(&self.hash);
        let mut body = match stored {
            Some(body) if body.parts != self.parts => {
                return Err(Rejection::BodyMismatch(self.hash));
            }
            Some(body) => (**body).clone(),
            None => BodyMeta {
                parts: self.parts,
                present: 0,
                size: 0,
                references: 0,
                staged_at: cx.wall_time,
                staged_index: cx.index,
            },
        };
        let part_bit = 1 << self.part;
        if body.present & part_bit != 0 {
            return Ok(());
        }
        let size = body.size as usize + self.bytes.len();
        body.size = match u32::try_from(size) {
            Ok(stored_size) if size <= BODY_BYTES_MAX => stored_size,
            Ok(_) | Err(_) => return Err(Rejection::TooLarge("body".into())),
        };
        body.present |= part_bit;
        fleet.put_body(cx, self.hash, body);
        fleet.body_parts.put(cx, (self.hash, self.part), self.bytes.clone());
        if fleet.derived.staged.len() > STAGED_BODIES_MAX
            && let Some((_, oldest)) = first(&fleet.derived.staged)
        {
            fleet.remove_body(cx, oldest);
        }
        Ok(())
    }
}

impl BodyMeta {
    /// Returns `true` if all parts are stored.
    pub fn is_complete(&self) -> bool {
        self.present.count_ones() == u32::from(self.parts)
    }
}
