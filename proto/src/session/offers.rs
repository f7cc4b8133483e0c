//! Decides which remote configuration to offer to an agent, and when. Configurations are identified by their hashes;
//! the module never reads their content.
//!
//! The desired configuration is offered unless it is the one that the agent last reported (C-122), it failed on the
//! agent (C-131), or it was already offered. An offer is repeated only in the following cases.
//! *Reporting* agents are those that report their configuration status.
//!
//! | case | agents | delay |
//! |---|---|---|
//! | the connection closed before the offer was written | all | none |
//! | the connection closed before the agent sent another message | all | none, then 60 s, doubling to 1 h |
//! | the offer was not confirmed as written | all | 60 s, doubling to 1 h |
//! | the agent reported no status for it (C-139) | reporting | 60 s (polling agents: 10 s), then doubling to 1 h |
//! | the reply may have been lost | polling, not reporting | 30 s, 60 s, then never |
//! | the offer was made in an earlier session | polling, not reporting | none, once |
//! | a new process reports no configuration | all | none |
//! | a new process still reports APPLYING, which a supervisor never ends by itself | reporting | none |
//! | after a restart or after APPLIED, the agent reports another hash (C-121) | reporting | none, then 60 s, doubling |
//! | another offer was made in between, and its result is unknown | reporting | none |
//! | it failed, and the agent has become healthy since (once) | reporting | after being healthy for 6 s |
//! | it failed, and an operator requested a retry | all | none |
//!
//! For an agent that does not report its configuration status, the written hash counts as the reported one (C-124).

mod attribution;
mod retries;

use std::sync::Arc;

use ampora_time::BootTime;

use self::retries::UNREPORTED_TRIES_MAX;
use super::{StoredState, TURN_WAIT_MS, Transport};
use crate::capabilities::agent;
use crate::wire;

/// How long to wait for a status before an offer is repeated. This is ten times as long as a supervisor needs to apply
/// a configuration.
pub const OFFER_RETRY_FIRST_MS: u64 = 60_000;
/// The delay between repeated offers doubles up to this limit.
pub const OFFER_RETRY_MAX_MS: u64 = 3_600_000;

/// The first retry delay for polling agents. They report a status with their next request, so a missing status means
/// that the reply with the offer was lost.
pub const OFFER_RETRY_POLL_MS: u64 = 10_000;
/// How long an agent must be healthy after a failure before the configuration is offered once more.
///
/// An agent also becomes healthy when its supervisor falls back to the previous configuration, and must not get a retry
/// then. The delay leaves time for the report of the fallback, which arrives within 5 s.
pub const RECOVERED_AFTER_MS: u64 = 6_000;

/// The properties of an agent that affect offers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recipient {
    /// The current capability bits.
    pub(super) capabilities: u64,
    /// How the agent is connected.
    pub(super) transport: Transport,
}

impl Recipient {
    fn reports_status(self) -> bool {
        self.capabilities & agent::REPORTS_REMOTE_CONFIG != 0
    }
}

/// State of the single retry after a failure.
///
/// If a collector starts more slowly than its supervisor's timeout, the supervisor reports FAILED although the
/// collector runs. When the supervisor is offered the same hash again, it reports APPLIED. It reports APPLIED even
/// if the collector keeps crashing, so the retry waits until the agent is healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recovery {
    /// The agent has not been healthy since the failure.
    Pending,
    /// The agent has been healthy since this time.
    HealthySince(BootTime),
    /// The retry was made.
    Retried,
}

/// The hash of a configuration. The desired, offered and reported hashes are usually equal, even across many agents, so
/// they share one allocation.
pub type SharedHash = Arc<[u8; 32]>;

/// A configuration that failed on the agent. It is not offered again automatically, except for one retry.
#[derive(Clone, Copy, Debug)]
struct FailedConfig {
    hash: [u8; 32],
    recovery: Recovery,
}

impl FailedConfig {
    fn new(hash: [u8; 32]) -> Box<Self> {
        Box::new(Self { hash, recovery: Recovery::Pending })
    }
}

/// The newest offer.
#[derive(Debug)]
struct LastOffer {
    hash: SharedHash,
    at: BootTime,
    /// How often the hash was offered; 0 if the offer was made in an earlier session.
    tries: u8,
    written: bool,
    /// The agent reported a status for it.
    answered: bool,
    /// That status was APPLIED.
    applied: bool,
    /// The agent sent a message after the offer was written.
    message_seen: bool,
    /// The connection closed before the agent sent another message.
    lost: bool,
    /// The agent reconnected or restarted after the offer.
    reconnected: bool,
    /// The agent's process restarted after the offer.
    restarted: bool,
    /// The agent reported that it no longer uses the offered configuration.
    superseded: bool,
    /// The result of the previous offer, which had another hash, was unknown when this one was made.
    follows_open_offer: bool,
}

/// The desired, reported and offered configurations of an agent.
#[derive(Debug)]
pub(super) struct OfferState {
    desired: Option<SharedHash>,
    /// `None` if the agent has no configuration (C-125), has not reported one, or has a foreign hash.
    reported: Option<SharedHash>,
    /// The reported hash does not have 32 bytes, so it cannot come from this server (C-140).
    reported_foreign: bool,
    /// The last status was FAILED.
    reported_failed: bool,
    /// The last status was APPLYING.
    reported_applying: bool,
    /// The next status is the first of a new process.
    has_restarted: bool,
    /// The last status was the first of a new process, and both it and the previous status were APPLYING. The restart
    /// has therefore interrupted the application of a configuration.
    was_interrupted: bool,
    /// Boxed because it is rare.
    failure: Option<Box<FailedConfig>>,
    offered: Option<LastOffer>,
    /// The hash of an offer that exceeds the outbound limit. Boxed because it is rare.
    discarded: Option<Box<[u8; 32]>>,
}

impl OfferState {
    pub(super) fn new(stored: &StoredState) -> Self {
        let offered = stored.sent_hash.map(|hash| LastOffer {
            tries: 0,
            written: true,
            ..LastOffer::new(hash.into(), BootTime::ZERO)
        });
        let mut state = Self {
            desired: None,
            reported: None,
            reported_foreign: false,
            reported_failed: stored.status == wire::RemoteConfigStatuses::Failed,
            reported_applying: stored.status == wire::RemoteConfigStatuses::Applying,
            has_restarted: false,
            was_interrupted: false,
            failure: stored.failed_hash.map(FailedConfig::new),
            offered,
            discarded: None,
        };
        state.set_reported(stored.reported_hash.as_deref().unwrap_or_default());
        state
    }

    fn set_reported(&mut self, bytes: &[u8]) {
        let known = [self.desired.as_ref(), self.offered.as_ref().map(|offer| &offer.hash), self.reported.as_ref()];
        let equal = known.into_iter().flatten().find(|hash| hash[..] == *bytes).cloned();
        self.reported = equal.or_else(|| bytes.try_into().ok().map(Arc::new));
        self.reported_foreign = self.reported.is_none() && !bytes.is_empty();
    }

    fn reported(&self) -> Option<[u8; 32]> {
        self.reported.as_deref().copied()
    }

    /// Returns the last offer if it had this hash.
    fn offer_of(&self, hash: [u8; 32]) -> Option<&LastOffer> {
        self.offered.as_ref().filter(|offered| *offered.hash == hash)
    }

    /// Returns `true` if the agent has reported a configuration.
    pub(super) fn has_reported_hash(&self) -> bool {
        self.reported.is_some() || self.reported_foreign
    }

    pub(super) fn desired(&self) -> Option<[u8; 32]> {
        self.desired.as_deref().copied()
    }

    /// Returns the desired hash if the agent has reported it or was offered it last.
    pub(super) fn delivered(&self) -> Option<[u8; 32]> {
        self.desired().filter(|hash| self.reported() == Some(*hash) || self.offer_of(*hash).is_some())
    }

    /// Sets the desired hash. A hash other than the failed one clears the recorded failure; `None` keeps it.
    pub(super) fn set_desired(&mut self, hash: Option<SharedHash>) {
        self.desired = hash;
        if let Some(desired) = &self.desired {
            let others = self.reported.iter_mut().chain(self.offered.as_mut().map(|offered| &mut offered.hash));
            others.filter(|other| *other == desired).for_each(|other| other.clone_from(desired));
        }
        if self.desired.is_some() && self.desired() != self.failed_hash() {
            self.failure = None;
        }
    }

    /// Notes a reported status. Returns the reported hash if the status is FAILED.
    ///
    /// APPLIED does not clear a failure while the agent is unhealthy.
    pub(super) fn record_status(&mut self, status: &wire::RemoteConfigStatus, is_unhealthy: bool) -> Option<[u8; 32]> {
        let state = status.status();
        let applying_hash = self.reported_applying.then(|| self.reported());
        self.reported_applying = state == wire::RemoteConfigStatuses::Applying;
        self.was_interrupted =
            std::mem::take(&mut self.has_restarted) && self.reported_applying && applying_hash.is_some();
        if self.was_interrupted {
            self.offered = None;
        }
        self.set_reported(&status.last_remote_config_hash);
        self.reported_failed = state == wire::RemoteConfigStatuses::Failed;
        let applied = state == wire::RemoteConfigStatuses::Applied;
        if let Some(offered) = &mut self.offered {
            if self.reported.as_ref() == Some(&offered.hash) {
                offered.answered = true;
                offered.applied = applied;
                offered.superseded = false;
            } else if offered.reconnected || offered.applied {
                offered.superseded = true;
            }
        }
        let Some(hash) = self.reported() else {
            self.offered.take_if(|offered| offered.restarted && !self.reported_foreign);
            return None;
        };
        // The agent returned to its previous configuration without reporting a result for the offer.
        if let Some(offered) = self.offered.as_ref().map(|offered| *offered.hash)
            && applied
            && offered != hash
            && self.desired() == Some(offered)
            && applying_hash == Some(Some(offered))
        {
            self.failure = Some(FailedConfig::new(offered));
        }
        let is_known_failure = self.failed_hash() == Some(hash);
        if applied && is_known_failure && !is_unhealthy {
            self.failure = None;
        }
        let is_wanted = self.desired().is_none_or(|desired| desired == hash);
        if self.reported_failed && is_wanted && !is_known_failure {
            self.failure = Some(FailedConfig::new(hash));
        }
        self.reported_failed.then_some(hash)
    }

    /// Notes that the agent became healthy, or reported health again after a failure.
    pub(super) fn record_healthy(&mut self, now: BootTime) {
        let Some(failure) = &mut self.failure else {
            return;
        };
        if self.reported.as_deref() != Some(&failure.hash) {
            return;
        }
        if !self.reported_failed {
            self.failure = None;
        } else if failure.recovery == Recovery::Pending {
            failure.recovery = Recovery::HealthySince(now);
        }
    }

    pub(super) fn record_unhealthy(&mut self) {
        if let Some(failure) = &mut self.failure
            && matches!(failure.recovery, Recovery::HealthySince(_))
        {
            failure.recovery = Recovery::Pending;
        }
    }

    pub(super) fn failed_hash(&self) -> Option<[u8; 32]> {
        self.failure.as_ref().map(|failure| failure.hash)
    }

    /// Returns `true` if the agent reported this hash with a status other than FAILED.
    pub(super) fn is_in_use(&self, hash: [u8; 32]) -> bool {
        self.reported() == Some(hash) && !self.reported_failed
    }

    /// Returns the time until which the last offer counts as being applied, unless the agent reports its result.
    pub(super) fn applying_until(&self, recipient: Recipient) -> Option<BootTime> {
        let offered = self.offered.as_ref().filter(|offered| offered.tries > 0 && recipient.reports_status())?;
        // A supervisor reports no status if it is offered the configuration that it already runs.
        let has_result = (offered.answered || self.is_in_use(*offered.hash)) && !self.reported_applying;
        (!has_result).then_some(offered.at + TURN_WAIT_MS)
    }

    /// Notes that the agent reconnected or restarted.
    pub(super) fn agent_reconnected(&mut self) {
        if let Some(offered) = &mut self.offered {
            offered.reconnected = true;
        }
    }

    /// Notes that the agent's process restarted. An agent that does not report its status may have lost its
    /// configuration.
    pub(super) fn process_restarted(&mut self, recipient: Recipient) {
        self.has_restarted = true;
        if !recipient.reports_status() {
            self.offered = None;
        }
        if let Some(offered) = &mut self.offered {
            offered.restarted = true;
        }
    }

    /// Notes that the agent sent a message.
    pub(super) fn message_received(&mut self) {
        if let Some(offered) = &mut self.offered {
            offered.message_seen |= offered.written;
        }
    }

    pub(super) fn record_written(&mut self, hash: [u8; 32], now: BootTime) {
        if let Some(offered) = &mut self.offered
            && *offered.hash == hash
        {
            offered.written = true;
            offered.at = now;
        }
    }

    /// Discards an offer that was not written. Marks an offer as possibly lost if the agent sent nothing after it.
    pub(super) fn connection_lost(&mut self) {
        let Some(offered) = &mut self.offered else {
            return;
        };
        if offered.written {
            offered.lost |= !offered.message_seen && !offered.answered && offered.tries > 0;
            return;
        }
        if let Some(failure) = &mut self.failure
            && failure.recovery == Recovery::Retried
        {
            failure.recovery = Recovery::HealthySince(offered.at);
        }
        self.offered = None;
    }

    /// Notes that `hash` exceeds the limit for outgoing messages, so that it is not offered again.
    pub(super) fn discard(&mut self, hash: [u8; 32]) {
        self.discarded = Some(Box::new(hash));
        self.offered.take_if(|offered| *offered.hash == hash);
    }

    /// Forgets an offer that was not written, and returns whether there was one.
    pub(super) fn forget_unwritten(&mut self) -> bool {
        self.offered.take_if(|offered| !offered.written).is_some()
    }

    /// Returns `true` if the desired configuration exceeds the outbound limit.
    pub(super) fn is_desired_too_large(&self) -> bool {
        self.desired.is_some() && self.discarded.as_deref() == self.desired.as_deref()
    }

    /// When to offer the desired hash: `None` for never, [`BootTime::ZERO`] for immediately. `has_push` means that a
    /// push is waiting.
    pub(super) fn due_at(&self, recipient: Recipient, has_push: bool) -> Option<BootTime> {
        let hash = self.desired()?;
        let accepts_config = recipient.capabilities & agent::ACCEPTS_REMOTE_CONFIG != 0;
        if !accepts_config || self.is_desired_too_large() {
            return None;
        }
        if has_push {
            return Some(BootTime::ZERO);
        }
        if let Some(failure) = self.failure.as_ref().filter(|failure| failure.hash == hash) {
            return self.recovered_at(failure);
        }
        if self.reported() == Some(hash) && !self.is_status_outdated(hash) {
            return None;
        }
        match &self.offered {
            Some(offered) if *offered.hash == hash => offered.due_at(recipient),
            Some(_) | None => Some(BootTime::ZERO),
        }
    }

    /// Returns the time at which the agent has been healthy for long enough to retry the failed configuration.
    fn recovered_at(&self, failure: &FailedConfig) -> Option<BootTime> {
        let is_last_status = self.reported_failed && self.reported() == Some(failure.hash);
        match failure.recovery {
            Recovery::HealthySince(at) if is_last_status => Some(at + RECOVERED_AFTER_MS),
            Recovery::HealthySince(_) | Recovery::Pending | Recovery::Retried => None,
        }
    }

    /// Returns `true` if the reported status of this hash is outdated.
    ///
    /// This is the case if another offer was made since and not answered, or if the hash had failed and is to be
    /// retried. After the hash is offered again, its status is current.
    fn is_status_outdated(&self, hash: [u8; 32]) -> bool {
        match &self.offered {
            Some(offered) if *offered.hash == hash => false,
            Some(offered) => self.reported_failed || !offered.answered && offered.tries > 0,
            None => self.reported_failed || self.was_interrupted,
        }
    }

    pub(super) fn forget_failure(&mut self, hash: [u8; 32]) {
        self.failure.take_if(|failure| failure.hash == hash);
        self.offered.take_if(|offered| *offered.hash == hash && offered.answered);
    }

    /// Returns the hash to offer with the next message, if an offer is due, and records the offer.
    pub(super) fn take_due(&mut self, now: BootTime, recipient: Recipient, has_push: bool) -> Option<[u8; 32]> {
        let due_at = self.due_at(recipient, has_push)?;
        if now < due_at {
            return None;
        }
        let hash = self.desired()?;
        self.has_restarted = false;
        self.was_interrupted = false;
        let previous = self.offer_of(hash);
        // Reset the retry count if the previous process applied the configuration and ran for a while.
        let previous = previous.filter(|offered| !offered.ran_before_restart(now));
        let tries = match previous.map(|offered| offered.tries) {
            // The earlier session has probably repeated the offer already.
            Some(0) if !recipient.reports_status() => UNREPORTED_TRIES_MAX,
            tries => tries.unwrap_or(0).saturating_add(1),
        };
        if let Some(failure) = &mut self.failure
            && failure.hash == hash
            && matches!(failure.recovery, Recovery::HealthySince(_))
        {
            failure.recovery = Recovery::Retried;
        }
        let follows_open_offer = self.follows_open_offer(hash);
        self.offered = Some(LastOffer { tries, follows_open_offer, ..LastOffer::new(self.desired.clone()?, now) });
        Some(hash)
    }

    /// The hash to offer again because the reply that carried it was probably lost, if it is still desired.
    pub(super) fn hash_to_repeat(&self) -> Option<[u8; 32]> {
        let hash = self.desired()?;
        let was_offered = self.offer_of(hash).is_some();
        let is_in_use = self.is_in_use(hash);
        (was_offered && !self.is_desired_too_large() && !is_in_use).then_some(hash)
    }
}

impl LastOffer {
    fn new(hash: SharedHash, at: BootTime) -> Self {
        Self {
            hash,
            at,
            tries: 1,
            written: false,
            answered: false,
            applied: false,
            message_seen: false,
            lost: false,
            reconnected: false,
            restarted: false,
            superseded: false,
            follows_open_offer: false,
        }
    }
}
