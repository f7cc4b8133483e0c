//! The interface between a socket and a simulated agent. Agents do no I/O and read no clock.

use ampora_proto::wire;
use ampora_time::WallTime;
use uuid::Uuid;

use super::message::Sender;
use super::plan::{Profile, SimulationPlan};

/// The state machine of one agent. Its messages are encoded and start with the WebSocket header byte.
pub(super) trait Agent: Send {
    /// Returns the agent's current uid.
    fn uid(&self) -> Uuid;

    /// Builds the first message of a connection.
    fn first_message(&mut self, plan: &SimulationPlan, wall_time: WallTime) -> Vec<u8>;

    /// Builds the next periodic message of the profile, which is usually a heartbeat.
    fn periodic_message(&mut self, profile: Profile) -> Vec<u8>;

    /// Handles a message from the server.
    fn receive(&mut self, plan: &SimulationPlan, message: wire::ServerToAgent, wall_time: WallTime) -> Reaction;

    /// Returns the wall time at which [`Agent::due_message`] has its next message.
    fn next_due(&self) -> Option<WallTime> {
        None
    }

    /// Builds the next message that is due at `wall_time`.
    fn due_message(&mut self, _wall_time: WallTime) -> Option<Vec<u8>> {
        None
    }

    /// Builds the messages that the agent sends before it disconnects, if any.
    fn last_messages(&mut self) -> Vec<Vec<u8>> {
        Vec::new()
    }
}

/// The agent's reaction to a message from the server.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Reaction {
    /// Messages to send now, in order.
    pub(super) responses: Vec<Vec<u8>>,
    /// A configuration was offered.
    pub(super) offered: bool,
    /// The offered configuration contains [`BAD_MARKER`](super::BAD_MARKER).
    pub(super) is_bad_offer: bool,
    /// The collector was restarted with the offered configuration.
    pub(super) reconfigured: bool,
    /// A restart was carried out.
    pub(super) restarted: bool,
    /// The server requested the full state.
    pub(super) full_state_requested: bool,
    /// The server rejected the previous message.
    pub(super) refused: bool,
    /// The server assigned a new uid.
    pub(super) renamed: bool,
}

impl Reaction {
    /// Records what `message` asks for, and updates the uid of `sender` if the message assigns one. The caller adds the
    /// responses.
    pub(super) fn to(message: &wire::ServerToAgent, sender: &mut Sender) -> Self {
        Self {
            offered: message.remote_config.is_some(),
            restarted: message.command.is_some(),
            full_state_requested: message.flags & wire::ServerToAgentFlags::ReportFullState as u64 != 0,
            refused: message.error_response.is_some(),
            renamed: sender.adopt_uid(message),
            ..Self::default()
        }
    }
}
