//! `NoteSilence`: records which connected agents have stopped sending messages, so that every node reports the same
//! state for them.

use std::sync::Arc;

use super::Fleet;
use super::context::Context;
use super::limits::OPS_MAX;
use crate::effect::Effect;
use crate::ids::{Fence, InstanceUid};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::SilenceNote;
use crate::records::{AgentRecord, Silence};
use crate::rows::RowKey;

impl Fleet {
    /// Returns the recorded silence of an agent, if it belongs to the agent's current session.
    pub fn silence(&self, agent: &AgentRecord) -> Option<Silence> {
        let silence = self.recorded_silence(agent.uid)?;
        (agent.session?.fence == silence.fence).then_some(silence)
    }

    /// Returns the recorded silence of an agent, even if its session has ended.
    pub fn recorded_silence(&self, uid: InstanceUid) -> Option<Silence> {
        self.silences.get(&uid).map(|silence| **silence)
    }

    /// Iterates over all recorded silences, including those of sessions that have ended.
    pub fn silences(&self) -> impl Iterator<Item = (InstanceUid, Silence)> {
        (&self.silences)
            .into_iter()
            .map(|(uid, silence)| (*uid, **silence))
    }

    /// Applies the notes. A note is ignored if its fence belongs to a different session of the agent.
    pub(super) fn note_silence(
        &mut self,
        cx: &mut Context<'_>,
        notes: &[(InstanceUid, SilenceNote)],
    ) -> Result<Outcome, Rejection> {
        if notes.len() > OPS_MAX {
            return Err(Rejection::TooLarge("silent agents".into()));
        }
        for &(uid, note) in notes {
            let recorded_fence = self.silences.get(&uid).map(|silence| silence.fence);
            match note {
                SilenceNote::Silent(silence) if self.valid_fence(uid) == Some(silence.fence) => {
                    self.silences.insert_cow(uid, Arc::new(silence))
                }
                SilenceNote::Ended(fence) if recorded_fence == Some(fence) => {
                    self.silences.remove_cow(&uid)
                }
                SilenceNote::Silent(_) | SilenceNote::Ended(_) => continue,
            };
            cx.dirty(RowKey::Silence(uid));
            cx.effect(Effect::AgentChanged {
                uid,
                may_change_group: false,
            });
        }
        Ok(Outcome::Done)
    }

    /// Returns the fence of the agent's session, if a live node owns it.
    fn valid_fence(&self, uid: InstanceUid) -> Option<Fence> {
        Some(self.valid_session(self.agents.get(&uid)?)?.fence)
    }
}
