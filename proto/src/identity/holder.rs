//! Decides which agent keeps an instance UID that several agents use.
//!
//! The documentation of the [parent module](super) states the rules, and defines the terms *holder*, *displaced*,
//! *newcomer*, *fingerprint* and *alias*.

use ampora_time::BootTime;

use super::contest::{Contest, Displaced, Newcomer, Probe, REMEMBERED_MAX, Seniority};
use super::{ALIAS_MS, CONTEST_MS, GRACE_MS, TAKEOVER_MS};
use crate::session::ConnectionKey;

/// The connection key of all polls. Polling agents can only be told apart by their descriptions.
pub const POLLS: ConnectionKey = ConnectionKey(0);
/// The connection key that represents any connection to another node.
pub const OTHER_NODE: ConnectionKey = ConnectionKey(u64::MAX);

/// How many times an agent may take its uid back from other nodes before it gets a new one. Without a limit, two agents
/// that both appear to be first would take the uid from each other forever.
const RECLAIMS_MAX: u8 = 3;
/// After this many polls with a reused sequence number, several agents may be sharing the uid. The senders are then
/// asked for their descriptions, so that they can be told apart.
const REUSED_POLLS_TO_ASK: u8 = 4;
/// After this many polls with a reused sequence number, the server stops asking. If it has not told the senders apart,
/// it warns that they seem to have equal descriptions.
const REUSED_POLLS_TO_WARN: u8 = 12;
/// Repeated polls within this time count once, because one agent may be retrying.
const RETRY_WINDOW_MS: u64 = 5_000;

/// The action to take for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UidAction {
    /// Pass the message to the session.
    Serve,
    /// Pass the message to the session and move the session to this connection. Detach the agent from `displaced`.
    ///
    /// Keep the displaced socket open until it has been silent for one ping interval. If it were closed, an agent that
    /// is still alive on it would reconnect and appear to be the later arrival.
    TakeOver {
        /// The connection that held the uid.
        displaced: ConnectionKey,
    },
    /// The sender, a displaced agent, gets its uid back. Pass the message to the session, move the session back to this
    /// connection, and give `newcomer` a new uid.
    Keep {
        /// The connection that loses the uid.
        newcomer: ConnectionKey,
        /// The fingerprint of the newcomer's description, if no rival shares it. Messages with this fingerprint are
        /// then redirected to the new uid.
        fingerprint: Option<u64>,
    },
    /// The sender neither gets the uid nor needs a new one yet. Send a plain reply, ignore the message's content, and
    /// ping the sender's socket.
    Bystander,
    /// Treat the sender as a bystander. Also find out whether the agent on the other node is alive, and pass the result
    /// to [`Holder::record_probe`].
    Probe {
        /// The time of the takeover. Only an answer to a later ping counts.
        since: BootTime,
    },
    /// Give the sender a uid of its own, or the one that it was given before, and process the message under it.
    NewUid {
        /// The fingerprint of the sender's description, if no rival shares it. Messages with this fingerprint are
        /// then redirected to the new uid.
        fingerprint: Option<u64>,
    },
}

/// The facts known about a message before the session processes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The connection that the message arrived on.
    pub connection: ConnectionKey,
    /// The fingerprint of the description in the message, if there is one.
    pub fingerprint: Option<u64>,
    /// The sequence number of the message.
    pub sequence: u64,
    /// The sequence number of the previous message that was served under the uid.
    pub previous: Option<u64>,
    /// The latest time at which the sender is known to have been on its connection. For a socket, this is when the last
    /// answered ping was sent. For a poll, it is the time of arrival.
    pub proven_at: BootTime,
}

impl Sender {
    /// Creates a sender that is known only by its connection.
    pub fn on(connection: ConnectionKey) -> Self {
        Self { connection, fingerprint: None, sequence: 0, previous: Some(0), proven_at: BootTime::ZERO }
    }

    fn breaks_sequence(&self) -> bool {
        self.previous.is_some_and(|previous| previous.checked_add(1) != Some(self.sequence))
    }
}

/// The state of one uid on this node: its holder (the agent that uses it now), and any other agents that claim it.
#[derive(Debug, Default)]
pub struct Holder {
    connection: Option<ConnectionKey>,
    fingerprint: Option<u64>,
    /// The sequence number of the last message that had a description or changed the holder.
    sequence: u64,
    /// The sequence number of the holder's last message.
    last_sequence: u64,
    /// The last message broke the sequence and had no description, so it may have come from another agent.
    has_sequence_break: bool,
    /// Boxed because it is rare.
    contest: Option<Box<Contest>>,
}

impl Holder {
    /// Decides what to do with a message, by the rules in the [module documentation](super).
    pub fn message(&mut self, sender: Sender, now: BootTime) -> UidAction {
        self.expire_contest(now);
        if let Some(Newcomer { fingerprint, .. }) = self.find_newcomer(sender) {
            self.touch_contest(now);
            return UidAction::NewUid { fingerprint };
        }
        let action = match self.connection {
            None => {
                self.set_holder(sender);
                UidAction::Serve
            }
            Some(holder) if holder == sender.connection => {
                self.handle_holder_message(sender, now);
                UidAction::Serve
            }
            Some(holder) => self.handle_challenge(holder, sender, now),
        };
        if self.connection == Some(sender.connection) {
            self.last_sequence = sender.sequence;
        }
        action
    }

    /// Notes a pong from a socket that carries only this agent. It matters only for displaced agents and newcomers.
    /// See [`Sender::proven_at`] for `proven_at`.
    pub fn pong(&mut self, connection: ConnectionKey, proven_at: BootTime, now: BootTime) -> Option<UidAction> {
        self.expire_contest(now);
        let sender = Sender::on(connection);
        if let Some(Newcomer { fingerprint, .. }) = self.find_newcomer(sender) {
            return Some(UidAction::NewUid { fingerprint });
        }
        let holder = self.connection.filter(|holder| *holder != connection)?;
        let position = self.find_displaced(|agent| agent.connection == connection && proven_at >= agent.at)?;
        Some(self.handle_sign_of_life(holder, position, None, now)).filter(|action| *action != UidAction::Bystander)
    }

    /// Ends the probe that [`UidAction::Probe`] started for the agent on `connection`. The result takes effect with
    /// that agent's next sign of life.
    ///
    /// `is_alive` is `None` if the other node cannot tell yet. The probe is then repeated, until [`CONTEST_MS`] after
    /// the takeover.
    pub fn record_probe(&mut self, connection: ConnectionKey, is_alive: Option<bool>, now: BootTime) {
        let mut displaced = self.contest.iter_mut().flat_map(|contest| &mut contest.displaced);
        if let Some(agent) = displaced.find(|agent| agent.connection == connection && agent.probe == Probe::Running) {
            agent.probe = match is_alive {
                Some(true) => Probe::FoundAlive,
                None if is_recent(agent.at, now) => Probe::Due,
                Some(false) | None => Probe::FoundSilent,
            };
        }
    }

    /// Notes that a connection is closed. The next connection then gets the uid without a takeover.
    pub fn connection_gone(&mut self, connection: ConnectionKey) {
        if self.connection == Some(connection) {
            self.connection = None;
        }
    }

    /// The connection that holds the uid.
    pub fn connection(&self) -> Option<ConnectionKey> {
        self.connection
    }

    /// Notes that this node took the session from another live node. The agents on this node then count as late
    /// arrivals, unless this node is only taking the session back.
    pub fn record_remote_takeover(&mut self, now: BootTime) {
        if self.has_reclaimed() || self.find_displaced(|agent| agent.connection == OTHER_NODE).is_some() {
            return;
        }
        let contest = self.touch_contest(now);
        contest.seniority.is_late = true;
        for agent in &mut contest.displaced {
            agent.seniority.is_late |= agent.seniority.reclaims == 0;
        }
    }

    /// Returns `true` if the holder took the uid back from another node recently.
    fn has_reclaimed(&self) -> bool {
        self.contest.as_ref().is_some_and(|contest| contest.seniority.reclaims > 0)
    }

    /// Returns `true` if the last poll may have come from any of several agents, so that a description is needed.
    pub fn is_ambiguous(&self) -> bool {
        self.has_sequence_break
            && self.connection == Some(POLLS)
            && self.contest.as_ref().is_some_and(|contest| {
                !contest.newcomers.is_empty()
                    || contest.displaced.iter().any(|agent| agent.connection == POLLS)
                    || (REUSED_POLLS_TO_ASK..REUSED_POLLS_TO_WARN).contains(&contest.reused_polls)
            })
    }

    /// Returns `true`, at most once per [`ALIAS_MS`], if polling agents with equal descriptions seem to share the uid.
    pub fn take_duplicate_warning(&mut self) -> bool {
        let Some(contest) = &mut self.contest else {
            return false;
        };
        let is_due = contest.reused_polls == REUSED_POLLS_TO_WARN;
        contest.reused_polls += u8::from(is_due);
        is_due && contest.displaced.is_empty() && contest.newcomers.is_empty()
    }

    fn expire_contest(&mut self, now: BootTime) {
        let is_expired = |at: BootTime| now >= at + ALIAS_MS;
        self.contest.take_if(|contest| is_expired(contest.at));
        if let Some(contest) = &mut self.contest {
            contest.displaced.retain(|agent| !is_expired(agent.at));
        }
    }

    /// Returns the contest, creating it if necessary, and sets the time of its last activity.
    fn touch_contest(&mut self, now: BootTime) -> &mut Contest {
        let contest = self.contest.get_or_insert_default();
        contest.at = now;
        contest
    }

    /// The index of the first displaced agent that satisfies a condition.
    fn find_displaced(&self, is_wanted: impl Fn(&Displaced) -> bool) -> Option<usize> {
        self.contest.as_ref()?.displaced.iter().position(is_wanted)
    }

    fn find_newcomer(&self, sender: Sender) -> Option<Newcomer> {
        self.contest.as_ref()?.newcomers.iter().copied().find(|newcomer| {
            newcomer.socket == Some(sender.connection)
                || sender.fingerprint.is_some() && newcomer.fingerprint == sender.fingerprint
        })
    }

    /// Makes the sender the holder. A sender without a description inherits the fingerprint if the sequence continues.
    fn set_holder(&mut self, sender: Sender) {
        let inherited = if sender.breaks_sequence() { None } else { self.fingerprint };
        self.connection = Some(sender.connection);
        self.fingerprint = sender.fingerprint.or(inherited);
        self.sequence = sender.sequence;
        self.has_sequence_break = false;
    }

    fn holder_as_displaced(&self, connection: ConnectionKey, now: BootTime) -> Displaced {
        Displaced {
            connection,
            fingerprint: self.fingerprint,
            sequence: self.sequence,
            last_sequence: self.last_sequence,
            seniority: self.contest.as_ref().map(|contest| contest.seniority).unwrap_or_default(),
            at: now,
            alive_at: None,
            probe: Probe::Due,
        }
    }

    /// Remembers the holder before another agent takes its place.
    fn displace(&mut self, holder: ConnectionKey, now: BootTime) {
        let agent = self.holder_as_displaced(holder, now);
        let contest = self.touch_contest(now);
        contest.displaced.truncate(REMEMBERED_MAX - 1);
        contest.displaced.push(agent);
        contest.seniority = Seniority { is_late: true, reclaims: 0 };
    }

    /// Handles a message on the connection of the holder. Over HTTP, it may come from any agent.
    fn handle_holder_message(&mut self, sender: Sender, now: BootTime) {
        let contest = self.contest.as_ref();
        let is_retry =
            Some(sender.sequence) == sender.previous && contest.is_some_and(|contest| now < contest.retries_until);
        // A new process starts at sequence number 0 or 1, so these numbers do not count as reused.
        if sender.connection == POLLS && sender.sequence > 1 && Some(sender.sequence) <= sender.previous && !is_retry {
            let last_active_at = contest.map_or(now, |contest| contest.at);
            let contest = self.touch_contest(last_active_at);
            contest.retries_until = now + RETRY_WINDOW_MS;
            contest.reused_polls = contest.reused_polls.saturating_add(1);
        }
        if sender.fingerprint.is_none() {
            self.has_sequence_break = sender.breaks_sequence();
            return;
        }
        let is_other = self.fingerprint.is_some() && self.fingerprint != sender.fingerprint;
        // Clones that started together use the same sequence numbers, so one seems to continue the other's sequence.
        let clone_index =
            self.find_displaced(|agent| agent.fingerprint == sender.fingerprint && agent.sequence == self.sequence);
        if is_other && (self.has_sequence_break || sender.breaks_sequence() || clone_index.is_some()) {
            let returning_index = self.find_displaced(|agent| {
                agent.fingerprint == sender.fingerprint
                    && (is_recent(agent.at, now) || sender.sequence > agent.sequence)
            });
            if let Some(position) = returning_index {
                self.restore_holder(sender.connection, position, sender.connection, now);
            } else {
                self.displace(sender.connection, now);
            }
        }
        if let Some(contest) = &mut self.contest {
            let own = (sender.connection, sender.fingerprint);
            contest.displaced.retain(|agent| (agent.connection, agent.fingerprint) != own);
        }
        self.set_holder(sender);
    }

    /// Handles a message from a connection that is not the holder.
    fn handle_challenge(&mut self, holder: ConnectionKey, sender: Sender, now: BootTime) -> UidAction {
        // Another node always takes over, because the replicated log has already assigned the session to it.
        if sender.connection != OTHER_NODE {
            if self.may_be_late(sender) {
                return UidAction::Bystander;
            }
            if are_different(sender.fingerprint, self.fingerprint)
                && let Some(position) =
                    self.find_displaced(|agent| agent.fingerprint == sender.fingerprint && is_recent(agent.at, now))
            {
                return self.restore_holder(holder, position, sender.connection, now);
            }
            if let Some(position) = self.find_displaced(|agent| {
                agent.connection == sender.connection && (agent.connection != POLLS || is_recent(agent.at, now))
            }) {
                return self.handle_sign_of_life(holder, position, sender.fingerprint, now);
            }
            let alive_index = self.find_displaced(|agent| agent.alive_at.is_some_and(|at| is_recent(at, now)));
            let just_displaced_index = self.find_displaced(|agent| now < agent.at + TAKEOVER_MS);
            if alive_index.and(just_displaced_index).is_some() {
                return UidAction::Bystander;
            }
        }
        self.displace(holder, now);
        self.set_holder(sender);
        UidAction::TakeOver { displaced: holder }
    }

    /// Returns `true` if a message on a displaced socket may have been sent before the takeover.
    ///
    /// A message that does not continue the sequence of that socket is not late: the agent has been elsewhere, and a
    /// gateway has brought it back. It then no longer counts as displaced.
    fn may_be_late(&mut self, sender: Sender) -> bool {
        let position = self.find_displaced(|agent| agent.connection == sender.connection && agent.connection != POLLS);
        let Some(position) = position else { return false };
        let Some(contest) = &mut self.contest else { return false };
        let agent = &mut contest.displaced[position];
        let last_sequence = std::mem::replace(&mut agent.last_sequence, sender.sequence);
        if matches!(sender.sequence.checked_sub(last_sequence), Some(0 | 1)) {
            return sender.proven_at < agent.at;
        }
        contest.displaced.remove(position);
        false
    }

    /// Handles a sign of life from the displaced agent at `position`.
    fn handle_sign_of_life(
        &mut self,
        holder: ConnectionKey,
        position: usize,
        fingerprint: Option<u64>,
        now: BootTime,
    ) -> UidAction {
        let previous_holder = self.holder_as_displaced(holder, now);
        let contest = self.touch_contest(now);
        let Some(agent) = contest.displaced.get_mut(position) else {
            return UidAction::Bystander;
        };
        agent.fingerprint = fingerprint.or(agent.fingerprint);
        let Displaced { connection, seniority, .. } = *agent;
        if holder == OTHER_NODE && connection != POLLS && (seniority.is_late || seniority.reclaims >= RECLAIMS_MAX) {
            match agent.probe {
                Probe::Due => {
                    agent.probe = Probe::Running;
                    return UidAction::Probe { since: agent.at };
                }
                Probe::Running => return UidAction::Bystander,
                Probe::FoundAlive => {
                    let agent = contest.displaced.remove(position);
                    return UidAction::NewUid { fingerprint: contest.require_new_uid(&agent, &previous_holder) };
                }
                Probe::FoundSilent => {}
            }
        } else if !are_different(agent.fingerprint, previous_holder.fingerprint) {
            if now < agent.at + GRACE_MS {
                return UidAction::Bystander;
            }
            let last_alive_at = agent.alive_at.replace(now);
            if !last_alive_at.is_some_and(|at| is_recent(at, now)) {
                return UidAction::Bystander;
            }
        }
        self.restore_holder(holder, position, connection, now)
    }

    /// Gives the uid back to the displaced agent at `position`, which now uses `connection`.
    fn restore_holder(
        &mut self,
        holder: ConnectionKey,
        position: usize,
        connection: ConnectionKey,
        now: BootTime,
    ) -> UidAction {
        let previous_holder = self.holder_as_displaced(holder, now);
        let contest = self.touch_contest(now);
        let mut by_arrival = contest.displaced.split_off(position).into_iter();
        let Some(keeper) = by_arrival.next().map(|agent| Displaced { connection, ..agent }) else {
            return UidAction::Bystander;
        };
        for agent in by_arrival {
            contest.require_new_uid(&agent, &keeper);
        }
        let fingerprint = contest.require_new_uid(&previous_holder, &keeper);
        contest.seniority = Seniority {
            reclaims: keeper.seniority.reclaims.saturating_add(u8::from(holder == OTHER_NODE)),
            ..keeper.seniority
        };
        self.connection = Some(connection);
        self.fingerprint = keeper.fingerprint;
        self.sequence = keeper.sequence;
        self.last_sequence = keeper.last_sequence;
        UidAction::Keep { newcomer: holder, fingerprint }
    }
}

/// Returns `true` if `at` is less than [`CONTEST_MS`] ago.
fn is_recent(at: BootTime, now: BootTime) -> bool {
    now < at + CONTEST_MS
}

/// Returns `true` if both fingerprints are known and differ.
fn are_different(one: Option<u64>, other: Option<u64>) -> bool {
    one.is_some() && other.is_some() && one != other
}
