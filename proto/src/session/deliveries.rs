//! Passes the desired configuration and the deliveries of dispatches (restart, push, custom message) to a session.
//!
//! These functions send nothing. Call [`Session::next_unsolicited`] afterwards to get the messages to send.

use super::outgoing::SessionEvent;
use super::queue::{DeliveryId, DeliveryRefusal};
use super::{Session, SharedHash};
use crate::capabilities::agent;
use crate::wire;

impl Session {
    /// Sets the configuration that the agent should run, or `None` if none is assigned (C-135).
    pub fn set_desired(&mut self, hash: Option<[u8; 32]>) {
        self.set_desired_shared(hash.map(SharedHash::new));
    }

    /// Like [`Self::set_desired`], but the hash's allocation can be shared with other sessions.
    pub fn set_desired_shared(&mut self, hash: Option<SharedHash>) {
        self.offers.set_desired(hash);
        self.drop_unassigned_pushes();
    }

    /// Returns the hash of the desired configuration.
    pub fn desired(&self) -> Option<[u8; 32]> {
        self.offers.desired()
    }

    /// Ends waiting pushes if no configuration is desired, because there is then nothing to offer.
    pub(super) fn drop_unassigned_pushes(&mut self) {
        if self.offers.desired().is_none()
            && let Some(deliveries) = &mut self.deliveries
        {
            deliveries.drop_pushes();
        }
    }

    /// Offers the desired configuration again, even if the agent already uses it or failed to apply it.
    ///
    /// # Errors
    /// If the agent does not accept configurations, none is desired, or [`super::OUTSTANDING_MAX`] pushes are open.
    pub fn push_config(&mut self, id: DeliveryId) -> Result<(), DeliveryRefusal> {
        if self.capabilities & agent::ACCEPTS_REMOTE_CONFIG == 0 {
            return Err(DeliveryRefusal::Unsupported);
        }
        if self.offers.desired().is_none() {
            return Err(DeliveryRefusal::NothingDesired);
        }
        let deliveries = self.deliveries.get_or_insert_default();
        deliveries.queue_push(id)?;
        if self.offers.is_desired_too_large() && deliveries.cancel(id) {
            deliveries.fail_oversized_push(id);
        }
        Ok(())
    }

    /// Allows a configuration that failed on the agent to be offered again, because an operator requested a retry.
    pub fn forget_failure(&mut self, hash: [u8; 32]) {
        self.offers.forget_failure(hash);
    }

    /// Queues a restart. It is sent at most once (C-242).
    ///
    /// # Errors
    /// If the agent does not accept the command (C-239), or [`super::OUTSTANDING_MAX`] restarts are open.
    pub fn restart(&mut self, id: DeliveryId) -> Result<(), DeliveryRefusal> {
        if self.capabilities & agent::ACCEPTS_RESTART_COMMAND == 0 {
            return Err(DeliveryRefusal::Unsupported);
        }
        self.deliveries.get_or_insert_default().queue_restart(id)
    }

    /// Queues a custom message. Messages are sent in order, each at most once (C-251).
    ///
    /// # Errors
    /// If the agent did not announce the capability (C-249), or [`super::OUTSTANDING_MAX`] messages are waiting.
    pub fn custom_message(&mut self, id: DeliveryId, message: wire::CustomMessage) -> Result<(), DeliveryRefusal> {
        let announced = self.custom_capabilities.as_ref();
        let is_announced = announced.is_some_and(|names| names.contains(&message.capability));
        // If the stored list is incomplete, the capability may be among those that were omitted.
        if !is_announced && !self.has_more_custom_capabilities {
            return Err(DeliveryRefusal::Unsupported);
        }
        self.deliveries.get_or_insert_default().queue_message(id, message)
    }

    /// Returns `true` if another custom message can be queued.
    pub fn can_queue_message(&self) -> bool {
        self.deliveries.as_ref().is_none_or(|queue| queue.can_queue_message())
    }

    /// Cancels a delivery that was not sent yet. Returns `false` if it was sent or does not exist.
    pub fn cancel(&mut self, id: DeliveryId) -> bool {
        self.deliveries.as_mut().is_some_and(|queue| queue.cancel(id))
    }

    /// Ends the session on this node, and ends all deliveries that were not sent yet.
    ///
    /// `moved` means that the agent connected to another node. An agent may reconnect to any node after a restart, so a
    /// move counts as confirmation of the restart commands that were already sent.
    pub fn abandon_deliveries(&mut self, moved: bool) -> Vec<SessionEvent> {
        self.is_owned = false;
        self.is_attached &= !moved;
        self.full_state_due = false;
        self.offers.connection_lost();
        self.telemetry.messages_lost();
        let mut events = Vec::new();
        if let Some(deliveries) = &mut self.deliveries {
            if moved {
                deliveries.confirm_written_restarts();
            }
            deliveries.abandon_unsent();
        }
        self.drain_events(&mut events);
        events
    }
}
