//! Describes the sender of an agent's message, and the path by which the message reached this node.

use std::net::IpAddr;
use std::sync::Arc;

use ampora_base::net::limits::QuotaKey;
use ampora_base::observability::refusals::log_refusal_with;
use ampora_fleet::records::{AgentIdentity, Principal, Transport};
use ampora_ids::InstanceUid;
use ampora_proto::identity::POLLS;
use ampora_proto::session::ConnectionKey;
use ampora_time::BootTime;

use super::wake::SocketWakeup;
use crate::node::LocalNode;

/// The sender of a message.
#[derive(Clone, Debug)]
pub struct MessageSource {
    /// How the message reached this node.
    pub channel: Channel,
    /// The address of the client, if it is known.
    pub client: Option<IpAddr>,
    /// The principal as which the sender has authenticated; `None` if tokens are not required.
    pub principal: Option<Principal>,
    /// See [`ampora_opamp::ClientInfo::can_use_certificate`].
    pub can_use_certificate: bool,
    /// See [`ampora_opamp::ClientInfo::server_url`].
    pub server_url: Option<Arc<str>>,
}

/// The path by which a message reaches a node.
#[derive(Clone, Debug)]
pub enum Channel {
    /// A WebSocket, with the handle that wakes its task.
    Socket(ConnectionKey, Arc<SocketWakeup>),
    /// A poll that the agent sent directly to this node.
    Polling {
        /// Whether this node tried to forward the poll to the owner and got no answer.
        is_owner_unresponsive: bool,
    },
    /// A poll that another node has forwarded.
    ForwardedPoll,
}

impl MessageSource {
    /// Returns the socket's key, or the key shared by all polls.
    pub fn connection(&self) -> ConnectionKey {
        match self.channel {
            Channel::Socket(connection, _) => connection,
            Channel::Polling { .. } | Channel::ForwardedPoll => POLLS,
        }
    }

    /// Returns the handle that wakes the socket's task; `None` for polls.
    pub fn socket(&self) -> Option<&Arc<SocketWakeup>> {
        match &self.channel {
            Channel::Socket(_, wake) => Some(wake),
            Channel::Polling { .. } | Channel::ForwardedPoll => None,
        }
    }

    /// Returns the agent whose own credential the sender has presented.
    pub fn identity(&self) -> Option<&AgentIdentity> {
        self.principal.as_ref()?.identity()
    }

    /// Returns the quota key to which a message of `agent` is charged. With `None`, returns the quota key of the
    /// connection.
    pub fn quota_key(&self, node: &LocalNode, agent: Option<InstanceUid>) -> QuotaKey {
        node.consensus.view().fleet.quota_key(agent, self.principal.as_ref(), self.client)
    }

    /// Asks the socket to send a ping. Does nothing for a poll.
    pub fn ping(&self) {
        if let Some(socket) = self.socket() {
            socket.ping();
        }
    }

    /// Returns the [`proven_at`](ampora_proto::identity::Sender::proven_at) of a message or pong that arrives at `now`.
    pub fn proven_at(&self, now: BootTime) -> BootTime {
        self.socket().map_or(now, |socket| socket.answered_ping())
    }

    /// Returns the transport that the agent uses.
    pub fn transport(&self) -> Transport {
        self.socket().map_or(Transport::Http, |_| Transport::WebSocket)
    }

    /// Whether the session may be taken from another live node.
    pub fn may_take_over(&self) -> bool {
        match self.channel {
            Channel::Socket(..) => true,
            Channel::Polling { is_owner_unresponsive } => is_owner_unresponsive,
            Channel::ForwardedPoll => false,
        }
    }

    /// Logs the refusal of an agent, with rate limiting.
    pub fn log_refusal(&self, reason: &'static str, detail: &str) {
        if let Some(client) = self.client {
            log_refusal_with(client, reason, detail);
        }
    }
}
