//! The records that a [`super::Holder`] keeps of the other agents that use its uid.

use ampora_time::BootTime;

use super::{OTHER_NODE, POLLS};
use crate::session::ConnectionKey;

/// The maximum number of displaced agents, and of newcomers, per uid. Further clones are detected later.
pub(super) const REMEMBERED_MAX: usize = 128;

/// The state of the question whether the agent on another node, which has displaced an agent here, is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// The next sign of life starts a probe.
    Due,
    Running,
    FoundAlive,
    FoundSilent,
}

/// How an agent ranks against agents with the same uid on other nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seniority {
    /// On arrival, the agent took the uid from another connection.
    pub(super) is_late: bool,
    /// How often the agent took the uid back from another node.
    pub(super) reclaims: u8,
}

/// An agent that held the uid before.
#[derive(Clone, Copy, Debug)]
pub(super) struct Displaced {
    pub(super) connection: ConnectionKey,
    pub(super) fingerprint: Option<u64>,
    /// The sequence number of its last message with a description.
    pub(super) sequence: u64,
    /// The sequence number of the last message on its connection.
    pub(super) last_sequence: u64,
    pub(super) seniority: Seniority,
    /// The time at which it was displaced.
    pub(super) at: BootTime,
    /// The time of its last message or pong, from [`super::GRACE_MS`] after its displacement onwards.
    pub(super) alive_at: Option<BootTime>,
    pub(super) probe: Probe,
}

/// An agent that must use another uid, with the properties that identify it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Newcomer {
    pub(super) socket: Option<ConnectionKey>,
    pub(super) fingerprint: Option<u64>,
}

/// The other agents that use a uid. They are forgotten once all of them have been inactive for [`super::ALIAS_MS`].
#[derive(Debug, Default)]
pub(super) struct Contest {
    pub(super) displaced: Vec<Displaced>,
    pub(super) newcomers: Vec<Newcomer>,
    /// The seniority of the holder.
    pub(super) seniority: Seniority,
    /// The number of polls whose sequence number was already used.
    pub(super) reused_polls: u8,
    /// Until this time, repetitions of the last number do not count as reused.
    pub(super) retries_until: BootTime,
    /// The time of the last activity.
    pub(super) at: BootTime,
}

impl Contest {
    /// Makes `agent` a newcomer, while `keeper` keeps the uid. Returns the fingerprint that identifies the newcomer,
    /// or `None` if it cannot be told apart from that of `keeper` or of a displaced agent.
    pub(super) fn require_new_uid(&mut self, agent: &Displaced, keeper: &Displaced) -> Option<u64> {
        let is_unique = |fingerprint: &u64| {
            let mut others = self.displaced.iter().chain([keeper]);
            keeper.fingerprint.is_some() && others.all(|other| other.fingerprint != Some(*fingerprint))
        };
        let shared = [POLLS, OTHER_NODE, keeper.connection];
        let newcomer = Newcomer {
            socket: Some(agent.connection).filter(|connection| !shared.contains(connection)),
            fingerprint: agent.fingerprint.filter(is_unique),
        };
        if self.newcomers.len() >= REMEMBERED_MAX {
            self.newcomers.remove(0);
        }
        self.newcomers.push(newcomer);
        newcomer.fingerprint
    }
}
