//! Matches the tokens that a gateway forwards with the agents whose messages follow.
//!
//! A request to connect has a token but no uid, and an agent's messages have a uid but no token. An enrolled agent is
//! served with the token that it is bound to, once that token has been admitted on the socket. A new agent can only be
//! matched by order. Tokens therefore take *turns*: while admitted agents of one token have yet to send their first
//! message, the requests of other tokens wait.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ampora_ids::InstanceUid;
use lru::LruCache;

/// A turn ends after this many ticks without a first message.
const TURN_TICKS: u8 = 10;

/// A request is refused after this many ticks of waiting. The gateway itself gives up after 30 s.
const WAIT_TICKS: u8 = 25;

/// The maximum number of unanswered requests.
const UNANSWERED_MAX: usize = 512;

/// The number of agents that are remembered in addition to the attached ones, such as those that wait for their
/// enrollment or were refused.
const UNATTACHED_MAX: usize = 1024;

/// The outcome of a request with a valid token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Admit,
    RetryLater,
}

/// The facts about a message that decide its token.
#[derive(Debug)]
pub(super) struct ForwardedMessage {
    pub(super) uid: InstanceUid,
    pub(super) sequence: u64,
    pub(super) has_description: bool,
    /// The token with which the uid is enrolled, unless that token was revoked.
    pub(super) bound_token: Option<Arc<str>>,
}

/// The tokens and agents of one gateway's socket.
#[derive(Debug)]
pub(super) struct Admissions {
    /// Every token that was admitted on the socket.
    tokens: BTreeSet<Arc<str>>,
    turn: Option<Turn>,
    /// The requests that wait for a turn, oldest first.
    waiting: VecDeque<WaitingRequest>,
    /// The IDs of requests that have waited, with their outcome.
    decided: VecDeque<(String, Decision)>,
    agents: LruCache<InstanceUid, KnownAgent>,
}

#[derive(Debug)]
struct Turn {
    token: Arc<str>,
    /// The number of admitted agents that have not sent a message yet. It is never 0.
    expected_agents: usize,
    quiet_ticks: u8,
}

#[derive(Debug)]
struct WaitingRequest {
    id: String,
    token: Arc<str>,
    ticks: u8,
}

#[derive(Clone, Debug)]
struct KnownAgent {
    /// `None` if no token could be matched. That result is stored too, or the agent's next message would use up the
    /// turn of another token.
    token: Option<Arc<str>>,
    last_sequence: u64,
}

impl Admissions {
    pub(super) fn new() -> Self {
        Self {
            tokens: BTreeSet::new(),
            turn: None,
            waiting: VecDeque::new(),
            decided: VecDeque::new(),
            agents: LruCache::unbounded(),
        }
    }

    /// Handles a request with a valid token. If it returns `None`, [`Self::take_decided`] returns the outcome later.
    pub(super) fn request(&mut self, id: &str, token: Arc<str>) -> Option<Decision> {
        if self.waiting.is_empty() && self.turn.as_ref().is_none_or(|turn| turn.token == token) {
            self.admit(token);
            return Some(Decision::Admit);
        }
        if self.waiting.len() + self.decided.len() >= UNANSWERED_MAX {
            return Some(Decision::RetryLater);
        }
        self.waiting.push_back(WaitingRequest { id: id.to_owned(), token, ticks: 0 });
        None
    }

    /// Returns the token with which a message is served, or `None` if the message must be refused. `attached_agents`
    /// is the number of agents on the socket.
    pub(super) fn token_for(&mut self, message: ForwardedMessage, attached_agents: usize) -> Option<Arc<str>> {
        let ForwardedMessage { uid, sequence, has_description, bound_token } = message;
        let known = self.agents.pop(&uid);
        // Clients number their messages from 0 or 1. An agent that reconnects without a restart looks like one that
        // stayed connected.
        let is_first = known.as_ref().is_none_or(|known| has_description && sequence <= known.last_sequence.min(1));
        let known_token = known.and_then(|known| known.token);
        let turn_token = self.turn.as_ref().map(|turn| turn.token.clone());
        let only_token = || if self.tokens.len() == 1 { self.tokens.first().cloned() } else { None };
        let token = match bound_token {
            Some(bound) => self.tokens.contains(&bound).then_some(bound),
            None if is_first => turn_token.clone().or(known_token).or_else(only_token),
            None => known_token,
        };
        if is_first && token == turn_token {
            self.count_first_message();
        }
        self.agents.put(uid, KnownAgent { token: token.clone(), last_sequence: sequence });
        while self.agents.len() > attached_agents + UNATTACHED_MAX {
            self.agents.pop_lru();
        }
        token
    }

    /// Records that the sender of the latest message is served under `uid`, which may be a replacement for its own.
    pub(super) fn served_as(&mut self, uid: InstanceUid) {
        if let Some((_, latest)) = self.agents.peek_mru().filter(|(latest_uid, _)| **latest_uid != uid) {
            self.agents.put(uid, latest.clone());
        }
    }

    /// Whether requests are waiting. [`Self::tick`] must then be called once a second.
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Refuses the requests that have waited too long, and ends a turn whose agents stay silent.
    pub(super) fn tick(&mut self) {
        for request in &mut self.waiting {
            request.ticks += 1;
        }
        while let Some(request) = self.waiting.pop_front_if(|request| request.ticks >= WAIT_TICKS) {
            self.decided.push_back((request.id, Decision::RetryLater));
        }
        if let Some(turn) = &mut self.turn {
            turn.quiet_ticks += 1;
            if turn.quiet_ticks >= TURN_TICKS {
                self.begin_next_turn();
            }
        }
    }

    /// Whether [`Self::take_decided`] has an outcome to return.
    pub(super) fn has_decided(&self) -> bool {
        !self.decided.is_empty()
    }

    /// Takes the ID and the outcome of a request that has waited.
    pub(super) fn take_decided(&mut self) -> Option<(String, Decision)> {
        self.decided.pop_front()
    }

    fn admit(&mut self, token: Arc<str>) {
        self.tokens.insert(token.clone());
        let expected_agents = self.turn.as_ref().map_or(0, |turn| turn.expected_agents) + 1;
        self.turn = Some(Turn { token, expected_agents, quiet_ticks: 0 });
    }

    fn count_first_message(&mut self) {
        let Some(turn) = &mut self.turn else {
            return;
        };
        turn.expected_agents -= 1;
        turn.quiet_ticks = 0;
        if turn.expected_agents == 0 {
            self.begin_next_turn();
        }
    }

    /// Admits the oldest waiting request, and all others with the same token.
    fn begin_next_turn(&mut self) {
        self.turn = None;
        for request in std::mem::take(&mut self.waiting) {
            if self.turn.as_ref().is_none_or(|turn| turn.token == request.token) {
                self.admit(request.token);
                self.decided.push_back((request.id, Decision::Admit));
            } else {
                self.waiting.push_back(request);
            }
        }
    }
}

#[cfg(test)]
mod tests;
