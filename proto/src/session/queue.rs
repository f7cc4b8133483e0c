//! Queues and tracks one agent's deliveries: its shares of operators' restarts, pushes and custom messages.
//!
//! Restarts and custom messages are sent at most once. Pushes of the desired configuration are sent at least once.

use std::collections::VecDeque;

use ampora_text::truncate_bytes;
use ampora_time::BootTime;

use super::SessionEvent;
use crate::capabilities::agent;
use crate::excerpt::excerpt;
use crate::wire;

/// The maximum number of queued or unconfirmed deliveries of each kind.
pub const OUTSTANDING_MAX: usize = 16;
/// After a restart command was written, its effect must be visible within this time.
pub const RESTART_CONFIRM_MS: u64 = 120_000;
/// Offers and restarts wait for each other, for at most this time: an offer for the end of a restart, and a restart for
/// the result of an offer.
///
/// Both restart a collector, and a supervisor that gets them together reports the offer as failed.
pub const TURN_WAIT_MS: u64 = 30_000;
/// The result of a push is decided this long after it was written. The session cannot wait for a status instead,
/// because a supervisor does not report an unchanged hash.
pub const PUSH_CONFIRM_MS: u64 = 60_000;
/// The maximum length of an agent's error text in an event. It is long enough for redaction to recognize secrets.
const TEXT_BYTES_MAX: usize = 8 * 1024;

/// The error that operators see when an offer exceeds the outbound limit.
const TOO_LARGE: &str = "the configuration exceeds the message limit";

/// Identifies a delivery within its session. The caller chooses the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryId(pub u64);

/// Why a delivery was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryRefusal {
    /// Too many deliveries of this kind are open.
    #[error("the limit of {OUTSTANDING_MAX} open deliveries of this kind is reached")]
    MailboxFull,
    /// The agent lacks the capability.
    #[error("the agent lacks the capability")]
    Unsupported,
    /// No configuration is assigned.
    #[error("no configuration is assigned to the agent")]
    NothingDesired,
}

#[derive(Debug)]
struct SentRestart {
    id: DeliveryId,
    /// The time at which it was written, or taken from the queue if it is not written yet.
    since: BootTime,
    written: bool,
    /// The agent reported bad health after the command was written.
    unhealthy_seen: bool,
    /// The agent reconnected before the old connection reported the result of the write.
    overtaken: bool,
}

#[derive(Debug)]
struct SentPush {
    id: DeliveryId,
    hash: [u8; 32],
    /// The time at which it was written, or taken from the queue if it is not written yet.
    since: BootTime,
    written: bool,
}

/// The error that operators see when an agent is unhealthy after a push. It includes the agent's own text.
pub fn still_unhealthy(last_error: &str, status: &str) -> String {
    let text = if last_error.is_empty() { status } else { last_error };
    if text.is_empty() {
        return "still unhealthy".to_owned();
    }
    truncate_bytes(&format!("still unhealthy: {text}"), TEXT_BYTES_MAX).to_owned()
}

/// The deliveries of one agent. The size of each list is limited by [`OUTSTANDING_MAX`].
#[derive(Debug, Default)]
pub(super) struct DeliveryQueue {
    restarts: VecDeque<DeliveryId>,
    /// Restarts that were sent and await confirmation.
    sent_restarts: Vec<SentRestart>,
    pushes: Vec<DeliveryId>,
    /// Pushes that were sent and await a result.
    sent_pushes: Vec<SentPush>,
    messages: VecDeque<(DeliveryId, wire::CustomMessage)>,
    /// Messages that were returned for sending, but are not yet confirmed as written.
    unwritten_messages: Vec<DeliveryId>,
    events: Vec<SessionEvent>,
}

impl DeliveryQueue {
    pub(super) fn queue_restart(&mut self, id: DeliveryId) -> Result<(), DeliveryRefusal> {
        if self.restarts.len() + self.sent_restarts.len() >= OUTSTANDING_MAX {
            return Err(DeliveryRefusal::MailboxFull);
        }
        self.restarts.push_back(id);
        Ok(())
    }

    pub(super) fn queue_message(
        &mut self,
        id: DeliveryId,
        message: wire::CustomMessage,
    ) -> Result<(), DeliveryRefusal> {
        if !self.can_queue_message() {
            return Err(DeliveryRefusal::MailboxFull);
        }
        self.messages.push_back((id, message));
        Ok(())
    }

    pub(super) fn can_queue_message(&self) -> bool {
        self.messages.len() + self.unwritten_messages.len() < OUTSTANDING_MAX
    }

    /// Takes the next custom message. It is never sent again, whatever happens (C-251).
    pub(super) fn next_message(&mut self) -> Option<(DeliveryId, wire::CustomMessage)> {
        let (id, message) = self.messages.pop_front()?;
        self.unwritten_messages.push(id);
        Some((id, message))
    }

    /// Drops the queued messages whose capability is not in the agent's new list of custom capabilities (C-247).
    pub(super) fn drop_unsupported_messages(&mut self, capabilities: &[String]) {
        let events = &mut self.events;
        self.messages.retain(|(id, message)| {
            let is_supported = capabilities.contains(&message.capability);
            if !is_supported {
                events.push(SessionEvent::Unsupported(*id));
            }
            is_supported
        });
    }

    /// Queues a push. Unfetched events count towards the limit, so that the events of failed pushes cannot pile up.
    pub(super) fn queue_push(&mut self, id: DeliveryId) -> Result<(), DeliveryRefusal> {
        let open_count = self.pushes.len() + self.sent_pushes.len() + self.events.len();
        if open_count >= OUTSTANDING_MAX {
            return Err(DeliveryRefusal::MailboxFull);
        }
        self.pushes.push(id);
        Ok(())
    }

    /// Ends all waiting pushes, because no configuration is assigned to the agent any more.
    pub(super) fn drop_pushes(&mut self) {
        self.events.extend(self.pushes.drain(..).map(SessionEvent::PushUnassigned));
    }

    /// Fails a push whose offer is too large for a message.
    pub(super) fn fail_oversized_push(&mut self, id: DeliveryId) {
        self.events.push(SessionEvent::PushFailed(id, TOO_LARGE.to_owned()));
    }

    pub(super) fn cancel(&mut self, id: DeliveryId) -> bool {
        let queued_len =
            |deliveries: &Self| deliveries.restarts.len() + deliveries.pushes.len() + deliveries.messages.len();
        let len_before = queued_len(self);
        self.restarts.retain(|queued| *queued != id);
        self.pushes.retain(|queued| *queued != id);
        self.messages.retain(|(queued, _)| *queued != id);
        len_before != queued_len(self)
    }

    /// Takes the next restart. It is never sent again, whatever happens (C-242).
    pub(super) fn next_restart(&mut self, now: BootTime) -> Option<DeliveryId> {
        let id = self.restarts.pop_front()?;
        self.sent_restarts.push(SentRestart {
            id,
            since: now,
            written: false,
            unhealthy_seen: false,
            overtaken: false,
        });
        Some(id)
    }

    pub(super) fn has_restarts(&self) -> bool {
        !self.restarts.is_empty()
    }

    /// Returns the time until which a restart that was sent counts as under way, unless it is confirmed.
    pub(super) fn restarting_until(&self) -> Option<BootTime> {
        self.sent_restarts.iter().map(|sent| sent.since + TURN_WAIT_MS).max()
    }

    pub(super) fn has_pushes(&self) -> bool {
        !self.pushes.is_empty()
    }

    /// Assigns all waiting pushes to an offer of `hash` that is about to be sent.
    pub(super) fn attach_pushes(&mut self, hash: [u8; 32], now: BootTime) -> Vec<DeliveryId> {
        let ids = std::mem::take(&mut self.pushes);
        self.sent_pushes.extend(ids.iter().map(|id| SentPush { id: *id, hash, since: now, written: false }));
        ids
    }

    pub(super) fn record_written(&mut self, ids: &[DeliveryId], now: BootTime) {
        let events = &mut self.events;
        self.unwritten_messages.retain(|id| {
            let written = ids.contains(id);
            if written {
                events.push(SessionEvent::MessageWritten(*id));
            }
            !written
        });
        for sent in self.sent_restarts.iter_mut().filter(|sent| ids.contains(&sent.id)) {
            sent.written = true;
            sent.since = now;
        }
        for sent in self.sent_pushes.iter_mut().filter(|sent| ids.contains(&sent.id)) {
            sent.written = true;
            sent.since = now;
        }
        self.confirm_restarts(|sent| sent.written && sent.overtaken);
    }

    /// Handles a new connection. An agent can act on a restart before the old connection has reported the write, so
    /// such a restart waits for that report.
    pub(super) fn connection_replaced(&mut self) {
        self.sent_restarts.iter_mut().for_each(|sent| sent.overtaken = !sent.written);
        self.connection_lost();
    }

    /// Handles deliveries that were being written when the connection closed. Pushes are queued again. Restarts and
    /// custom messages are not, because they may have reached the agent.
    pub(super) fn connection_lost(&mut self) {
        let events = &mut self.events;
        events.extend(self.unwritten_messages.drain(..).map(SessionEvent::MessageLost));
        self.sent_restarts.retain(|sent| {
            let is_lost = !sent.written && !sent.overtaken;
            if is_lost {
                events.push(SessionEvent::RestartUnconfirmed(sent.id));
            }
            !is_lost
        });
        let pushes = &mut self.pushes;
        self.sent_pushes.retain(|sent| {
            if !sent.written {
                pushes.push(sent.id);
            }
            sent.written
        });
    }

    /// Ends all waiting deliveries and reports their results, because another node may act for the agent from now
    /// on.
    pub(super) fn abandon_unsent(&mut self) {
        self.connection_lost();
        let events = &mut self.events;
        events.extend(self.restarts.drain(..).map(SessionEvent::RestartUnconfirmed));
        events.extend(self.messages.drain(..).map(|(id, _)| SessionEvent::MessageLost(id)));
        events.extend(self.pushes.drain(..).map(SessionEvent::PushUnconfirmed));
    }

    /// Confirms all written restarts. Called when a new connection or sequence shows that the agent restarted.
    pub(super) fn confirm_written_restarts(&mut self) {
        self.confirm_restarts(|sent| sent.written);
    }

    /// Notes a health report. A restart is confirmed when the agent becomes unhealthy and then healthy again.
    pub(super) fn record_health(&mut self, healthy: bool) {
        if healthy {
            self.confirm_restarts(|sent| sent.unhealthy_seen);
        } else {
            self.sent_restarts.iter_mut().for_each(|sent| sent.unhealthy_seen |= sent.written);
        }
    }

    fn confirm_restarts(&mut self, is_confirmed: impl Fn(&SentRestart) -> bool) {
        let events = &mut self.events;
        self.sent_restarts.retain(|sent| {
            let confirmed = is_confirmed(sent);
            if confirmed {
                events.push(SessionEvent::RestartConfirmed(sent.id));
            }
            !confirmed
        });
    }

    /// Fails the written pushes of `hash`, because the agent reported the error `text` for it.
    pub(super) fn config_failed(&mut self, hash: [u8; 32], text: &str) {
        self.fail_pushes(text, |sent| sent.written && sent.hash == hash);
    }

    /// Fails the pushes whose offer cannot be sent.
    pub(super) fn offer_discarded(&mut self, hash: [u8; 32]) {
        self.fail_pushes(TOO_LARGE, |sent| !sent.written && sent.hash == hash);
    }

    fn fail_pushes(&mut self, text: &str, has_failed: impl Fn(&SentPush) -> bool) {
        let events = &mut self.events;
        let text = excerpt(text, TEXT_BYTES_MAX);
        self.sent_pushes.retain(|sent| {
            let failed = has_failed(sent);
            if failed {
                events.push(SessionEvent::PushFailed(sent.id, text.clone().into_owned()));
            }
            !failed
        });
    }

    /// Drops deliveries that the agent no longer supports (C-244).
    pub(super) fn drop_unsupported(&mut self, capabilities: u64) {
        if capabilities & agent::ACCEPTS_RESTART_COMMAND == 0 {
            self.events.extend(self.restarts.drain(..).map(SessionEvent::Unsupported));
        }
        if capabilities & agent::ACCEPTS_REMOTE_CONFIG == 0 {
            self.events.extend(self.pushes.drain(..).map(SessionEvent::Unsupported));
        }
    }

    /// Ends the sent restarts and pushes whose deadline has passed, and reports their results.
    ///
    /// `is_in_use` returns whether the agent uses a hash. `health_error` is the error text of an unhealthy agent.
    /// Health matters because a supervisor reports APPLIED for an unchanged hash even while its collector crashes.
    pub(super) fn expire(
        &mut self,
        now: BootTime,
        is_in_use: impl Fn([u8; 32]) -> bool,
        health_error: Option<&String>,
    ) {
        let events = &mut self.events;
        self.sent_restarts.retain(|sent| {
            let is_expired = now >= sent.since + RESTART_CONFIRM_MS;
            if is_expired && sent.overtaken {
                events.push(SessionEvent::RestartUnconfirmed(sent.id));
            } else if is_expired {
                events.push(SessionEvent::RestartTimedOut(sent.id));
            }
            !is_expired
        });
        self.sent_pushes.retain(|sent| {
            let is_expired = now >= sent.since + PUSH_CONFIRM_MS;
            if is_expired {
                events.push(match health_error {
                    _ if !sent.written || !is_in_use(sent.hash) => SessionEvent::PushUnconfirmed(sent.id),
                    Some(reason) => SessionEvent::PushFailed(sent.id, reason.clone()),
                    None => SessionEvent::PushSucceeded(sent.id),
                });
            }
            !is_expired
        });
    }

    /// The earliest deadline of a sent restart or push, or [`BootTime::ZERO`] if events wait to be fetched.
    pub(super) fn next_deadline(&self) -> Option<BootTime> {
        if !self.events.is_empty() {
            return Some(BootTime::ZERO);
        }
        let restarts = self.sent_restarts.iter().map(|sent| sent.since + RESTART_CONFIRM_MS);
        let pushes = self.sent_pushes.iter().map(|sent| sent.since + PUSH_CONFIRM_MS);
        restarts.chain(pushes).min()
    }

    pub(super) fn events_mut(&mut self) -> &mut Vec<SessionEvent> {
        &mut self.events
    }

    pub(super) fn is_empty(&self) -> bool {
        self.restarts.is_empty()
            && self.sent_restarts.is_empty()
            && self.pushes.is_empty()
            && self.sent_pushes.is_empty()
            && self.messages.is_empty()
            && self.unwritten_messages.is_empty()
            && self.events.is_empty()
    }
}
