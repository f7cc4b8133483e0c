//! Tracks sequence numbers, and decides when to request an agent's full state.

use ampora_time::BootTime;

use super::{Session, StoredState};

/// The delay before a request for the full state is repeated. An agent answers within milliseconds, or with its next
/// poll.
pub const FULL_STATE_FIRST_MS: u64 = 5_000;
/// The delay between requests doubles up to this limit.
///
/// Requests must become rare because an agent never answers if its full state exceeds its own message limit.
pub const FULL_STATE_MAX_MS: u64 = 600_000;

/// How a message relates to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SequenceStep {
    /// The next sequence number.
    Next,
    /// The same number and the same bytes.
    Repeat,
    /// Number 0 with a description: the agent restarted (C-097).
    Restart,
    /// Any other number.
    Gap,
    /// There is no previous message.
    First,
}

impl Session {
    /// Notes that another agent used the uid in the meantime.
    ///
    /// The full state of this agent is requested even if its next sequence number happens to match. It is offered
    /// nothing until its desired configuration is set again.
    pub fn sender_changed(&mut self) {
        self.sequence.forget_last();
        self.set_desired(None);
    }

    /// Requests the full state with the next reply, even if it was requested recently.
    ///
    /// Use this if several agents share the uid, because the last request may have reached another one.
    pub fn request_full_state_without_delay(&mut self) {
        self.sequence.needs_full_state = true;
        self.sequence.wait_ms = 0;
    }

    /// The last sequence number received, if no earlier data is missing.
    ///
    /// A session that continues from this number does not need to request the full state.
    pub fn resumable_sequence(&self) -> Option<u64> {
        if self.sequence.needs_full_state() { None } else { self.sequence.last() }
    }
}

/// The state of one message sequence.
#[derive(Debug)]
pub(super) struct SequenceTracker {
    /// The sequence number of the newest message.
    last: Option<u64>,
    /// The digest of the newest message, or 0 before the session's first message.
    ///
    /// The digest does not outlive the session. If an agent repeats its last message in a new session, the repetition
    /// therefore counts as a gap. At worst, this causes one unnecessary full report.
    digest: u64,
    /// Data of the agent is missing, so its full state is needed.
    needs_full_state: bool,
    requested_at: BootTime,
    /// How long after `requested_at` the request may be repeated; 0 if no request is open.
    wait_ms: u64,
}

impl SequenceTracker {
    pub(super) fn new(stored: &StoredState) -> Self {
        Self {
            last: if stored.known { stored.last_sequence } else { None },
            digest: 0,
            needs_full_state: stored.known && !stored.has_description,
            requested_at: BootTime::ZERO,
            wait_ms: 0,
        }
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.last
    }

    pub(super) fn note_missing_data(&mut self) {
        self.needs_full_state = true;
    }

    /// Forgets the last number, so that the next message is treated as the first one.
    pub(super) fn forget_last(&mut self) {
        self.last = None;
        self.needs_full_state = true;
        self.wait_ms = 0;
    }

    pub(super) fn needs_full_state(&self) -> bool {
        self.needs_full_state
    }

    /// Notes a message. After a gap, counting continues from the number just received, so that one gap causes only one
    /// request (C-099).
    pub(super) fn advance(
        &mut self,
        number: u64,
        digest: u64,
        has_description: bool,
        is_full_state: bool,
    ) -> SequenceStep {
        let step = match self.last {
            Some(last) if last.checked_add(1) == Some(number) => SequenceStep::Next,
            Some(last) if last == number && self.digest == digest => SequenceStep::Repeat,
            Some(_) | None if number == 0 && has_description => SequenceStep::Restart,
            Some(_) => SequenceStep::Gap,
            None => SequenceStep::First,
        };
        self.last = Some(number);
        self.digest = digest;
        match step {
            SequenceStep::Next | SequenceStep::Restart if has_description => self.full_state_received(),
            SequenceStep::Gap | SequenceStep::First if is_full_state => self.full_state_received(),
            SequenceStep::Gap | SequenceStep::First => self.needs_full_state = true,
            SequenceStep::Next | SequenceStep::Restart | SequenceStep::Repeat => {}
        }
        step
    }

    fn full_state_received(&mut self) {
        self.needs_full_state = false;
        self.wait_ms = 0;
    }

    /// Returns `true` if the reply must request the full state: it is needed, the delay has passed, and
    /// `try_reserve` grants a request from the node's budget. The request is then recorded as made.
    pub(super) fn take_full_state_request(&mut self, now: BootTime, try_reserve: &mut dyn FnMut() -> bool) -> bool {
        let is_too_soon = now < self.requested_at + self.wait_ms;
        if !self.needs_full_state || is_too_soon && self.wait_ms != 0 || !try_reserve() {
            return false;
        }
        self.requested_at = now;
        self.wait_ms = match self.wait_ms {
            0 => FULL_STATE_FIRST_MS,
            wait_ms => (wait_ms * 2).min(FULL_STATE_MAX_MS),
        };
        true
    }
}
