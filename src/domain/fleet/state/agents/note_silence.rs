//! `NoteSilence`: records which connected agents have stopped sending messages, so that every node reports the same
//! state for them.

use ampora_ids::{Fence, InstanceUid};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AgentRecord, Silence};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::OPS_MAX;

/// Records that agents fell silent, or are no longer silent. At most [`crate::state::limits::OPS_MAX`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteSilence {
    /// The agents, each with its change.
    pub notes: Vec<(InstanceUid, SilenceNote)>,
}

/// A change in the silence of one agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SilenceNote {
    /// The agent is silent.
    Silent(Silence),
    /// The silence is over: the agent sent a message in the session with this fence, or that session has ended.
    Ended(Fence),
}

impl Command for NoteSilence {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    /// Applies the notes. A note is ignored if its fence belongs to a different session of the agent.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let notes = &self.notes;
        if notes.len() > OPS_MAX {
            return Err(Rejection::TooLarge("silent agents".into()));
        }
        for &(uid, note) in notes {
            let recorded_fence = fleet.silences.get(&uid).map(|silence| silence.fence);
            match note {
                SilenceNote::Silent(silence) if fleet.valid_fence(uid) == Some(silence.fence) => {
                    fleet.silences.put(cx, uid, silence)
                }
                SilenceNote::Ended(fence) if recorded_fence == Some(fence) => fleet.silences.remove(cx, &uid),
                SilenceNote::Silent(_) | SilenceNote::Ended(_) => continue,
            };
            cx.effect(Effect::AgentChanged { uid, may_change_desired: false });
        }
        Ok(())
    }
}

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
        self.silences.iter().map(|(uid, silence)| (*uid, **silence))
    }

    /// Returns the fence of the agent's session, if a live node owns it.
    fn valid_fence(&self, uid: InstanceUid) -> Option<Fence> {
        Some(self.valid_session(self.agents.get(&uid)?)?.fence)
    }
}
