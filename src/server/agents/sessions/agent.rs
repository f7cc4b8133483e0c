//! The state of one agent on the node that serves it: session, connection and ownership.
//!
//! The state lock is never held across an await. The lock order is: registry shard, agent, queues.

use std::net::IpAddr;
use std::sync::Arc;

use ampora_base::net::limits::QuotaKey;
use ampora_fleet::records::{AgentUpdate, Description, HostReaders, Principal, Transport};
use ampora_ids::{Fence, InstanceUid, RolloutId};
use ampora_packaging::CollectorChoice;
use ampora_proto::identity::Holder;
pub use ampora_proto::identity::{OTHER_NODE, POLLS};
use ampora_proto::session::{ConnectionKey, DeliveryId, DeliveryRefusal, Session, StoredState};
use ampora_time::{BootTime, WallTime};
use parking_lot::{Mutex, MutexGuard};

use super::full_states::ReservedKib;
use super::interval::Intervals;
use super::last_reported::LastReported;
use super::ownership::Ownership;
use super::wake::SocketWakeup;
use crate::node::LocalNode;

/// An agent that this node serves.
#[derive(Debug)]
pub struct Agent {
    pub uid: InstanceUid,
    /// Held while a message is handled, so that overlapping copies of a poll are answered one after the other (C-049).
    pub message_lock: tokio::sync::Mutex<()>,
    state: Mutex<ConnectionState>,
}

/// The mutable state of an [`Agent`].
#[derive(Debug)]
pub struct ConnectionState {
    /// The OpAMP session.
    pub session: Session,
    /// Which connection may use the uid.
    pub holder: Holder,
    /// Whether the agent is connected, and whether this node owns it.
    pub ownership: Ownership,
    /// Wakes the task of the agent's current socket; `None` if the agent polls or is disconnected.
    pub socket: Option<Arc<SocketWakeup>>,
    /// Whether the registry has dropped this state. A connection must then look the agent up again.
    pub is_removed: bool,
    /// The hash of the last offer and the boot time at which it was sent, until the agent reports it as applied.
    pub offered: Option<Box<([u8; 32], BootTime)>>,
    /// The principal as which the agent last authenticated.
    pub principal: Option<Principal>,
    /// The connection settings that the agent was offered, and that it has reported.
    pub(crate) settings: KnownSettings,
    /// The packages that the session offers, each with the hash of its file. Most agents take none.
    #[expect(clippy::box_collection, reason = "the box takes 8 bytes per session instead of 24")]
    pub(crate) packages: Option<Box<Vec<CollectorChoice>>>,
    /// The agent's latest address.
    pub client: Option<IpAddr>,
    /// The latest description, until it is committed to the fleet.
    pub pending_description: Option<Arc<Description>>,
    /// The record of the last offer, until it is committed to the fleet.
    pub pending_offer: Option<Box<AgentUpdate>>,
    /// The readers of the host, if a report to this node has shown them. The fleet may not have them yet.
    pub(crate) host_readers: Option<HostReaders>,
    /// The last rollout for which the session has discarded an earlier failure in order to retry its files; 0 if there
    /// was none.
    pub retried_for: RolloutId,
    /// Whether the fleet record describes another agent that used this uid in the meantime.
    pub record_is_foreign: bool,
    /// Whether the free text of a report was withheld (see `reports::scrub`), so that the agent has to repeat the
    /// report once the node can remove secrets from it.
    pub was_withheld: bool,
    /// Whether the agent has been asked to repeat a label from which a secret was removed, and that a group has begun
    /// to read.
    pub was_asked_for_labels: bool,
    /// The agent's latest transport.
    pub transport: Transport,
    /// The latest conflict over a uid. Boxed because it is rare.
    pub conflict: Option<Box<UidConflict>>,
    /// Boot time of the last message, or the end of a retry delay; see [`Self::silent_since`].
    pub last_seen: BootTime,
    /// The [`proven_at`](ampora_proto::identity::Sender::proven_at) of the agent's last message or pong.
    pub proven_at: BootTime,
    /// Wall time of the last message, for display.
    pub seen_at: WallTime,
    /// The connection on which the last message arrived.
    pub last_connection: ConnectionKey,
    /// The intervals between recent messages.
    pub intervals: Intervals,
    /// Whether heartbeats are expected: the agent announces them, polls, or has already sent two heartbeats.
    pub expects_heartbeats: bool,
    /// The number of heartbeats received on this connection.
    pub heartbeat_count: u8,
    /// The size that is reserved for the answer to an outstanding request for the agent's full state.
    pub full_state_reserved: ReservedKib,
    /// The time of the agent's entry in [`super::Sessions::timers`], or [`BootTime::MAX`] if it has none.
    pub(crate) timer_at: BootTime,
    /// The reports last recorded in history.
    pub(crate) last_reported: LastReported,
}

/// Details of a duplicate uid, kept for logs and error messages.
#[derive(Debug, Default)]
pub struct UidConflict {
    /// Boot time at which another live agent was found to use this uid.
    pub shared_at: Option<BootTime>,
    /// The duplicate uid that the agent had before it was assigned a new one. It is kept until the conflict is logged.
    pub former_uid: Option<InstanceUid>,
}

/// The first bytes of the hash of connection settings.
pub(crate) type HashTag = [u8; 4];

/// The connection settings that an agent was offered, and that it has reported, since it came to this node.
#[derive(Debug, Default)]
pub(crate) struct KnownSettings {
    pub(crate) offered: Option<HashTag>,
    pub(crate) reported: Option<HashTag>,
    /// The heartbeat interval that the agent was offered; 0 if it may be using its own default.
    pub(crate) heartbeat_seconds: u16,
}

impl ConnectionState {
    /// Returns `true` if no connection, claim or delivery needs this state any more.
    pub(crate) fn is_idle(&self) -> bool {
        self.ownership.can_drop() && self.session.can_drop()
    }

    /// Returns the boot time at which the connection was last seen to be alive, by a message or a pong.
    pub fn alive_at(&self) -> BootTime {
        self.socket.as_ref().map_or(self.last_seen, |socket| socket.last_pong().max(self.last_seen))
    }

    /// Returns the boot time from which silence is measured. Pongs count only if no heartbeats are expected.
    pub fn silent_since(&self) -> BootTime {
        if self.expects_heartbeats { self.last_seen } else { self.alive_at() }
    }

    /// Returns the quota key to which the reports of `agent` are charged. With `None`, returns the quota key of the
    /// connection, to which claims and releases are charged.
    pub fn quota_key(&self, node: &LocalNode, agent: Option<InstanceUid>) -> QuotaKey {
        node.consensus.view().fleet.quota_key(agent, self.principal.as_ref(), self.client)
    }

    /// Asks the agent's socket to send a ping. Returns `false` if there is no socket.
    pub fn ping(&self) -> bool {
        self.socket.as_ref().inspect(|socket| socket.ping()).is_some()
    }
}

impl Agent {
    /// Creates a disconnected agent whose session is not owned yet.
    pub fn new(uid: InstanceUid, stored: &StoredState, transport: Transport) -> Self {
        Self {
            uid,
            message_lock: tokio::sync::Mutex::new(()),
            state: Mutex::new(ConnectionState {
                session: Session::new(uid, stored),
                holder: Holder::default(),
                ownership: Ownership::new(stored.known),
                socket: None,
                is_removed: false,
                offered: None,
                principal: None,
                settings: KnownSettings::default(),
                packages: None,
                client: None,
                pending_description: None,
                retried_for: RolloutId::default(),
                pending_offer: None,
                host_readers: None,
                record_is_foreign: false,
                was_withheld: false,
                was_asked_for_labels: false,
                transport,
                conflict: None,
                last_seen: BootTime::ZERO,
                proven_at: BootTime::ZERO,
                seen_at: WallTime::ZERO,
                last_connection: POLLS,
                intervals: Intervals::default(),
                expects_heartbeats: false,
                heartbeat_count: 0,
                full_state_reserved: ReservedKib::default(),
                timer_at: BootTime::MAX,
                last_reported: LastReported::default(),
            }),
        }
    }

    /// Locks the state.
    pub fn lock(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock()
    }

    /// Runs `f` on the state.
    pub fn with<T>(&self, f: impl FnOnce(&mut ConnectionState) -> T) -> T {
        let mut state = self.state.lock();
        f(&mut state)
    }

    /// Wakes the socket's task, because there may be a message to send to this agent.
    pub fn wake(&self) {
        if let Some(socket) = &self.lock().socket {
            socket.wake_for(self.uid);
        }
    }

    /// Returns the fence of the session if this node owns the agent.
    pub fn fence(&self) -> Option<Fence> {
        self.lock().ownership.fence()
    }

    /// Whether the mailbox has room for another custom message.
    pub fn can_queue_message(&self) -> bool {
        self.state.lock().session.can_queue_message()
    }

    /// Offers the desired configuration again.
    ///
    /// # Errors
    /// Fails if the agent does not accept configuration, none is assigned, or its mailbox is full.
    pub fn push_config(&self, id: DeliveryId) -> Result<(), DeliveryRefusal> {
        self.state.lock().session.push_config(id)?;
        self.wake();
        Ok(())
    }
}

// With its reference counts, an agent fits an allocation of 640 bytes. The allocator's next size is 768.
const _: () = assert!(size_of::<Agent>() <= 624);
