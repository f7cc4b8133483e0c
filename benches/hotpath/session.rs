//! The cost of a heartbeat: decoding its frame, handling it in the session, and encoding the reply.

use ampora_proto::InstanceUid;
use ampora_proto::capabilities::agent;
use ampora_proto::frame::{decode_websocket, encode_websocket};
use ampora_proto::session::{ConnectionKey, MessageContext, Session, StoredState, Transport};
use ampora_proto::wire;
use ampora_time::BootTime;
use bytes::Bytes;
use prost::Message;

/// Number of agents that send heartbeats in rotation, so that no session stays in the processor cache.
const AGENTS: u64 = 1_000;

/// Sessions of agents that have reported their state, and the heartbeats that they will send.
pub struct Heartbeats {
    sessions: Vec<Session>,
    frames: Vec<Bytes>,
    now: BootTime,
}

impl Heartbeats {
    /// Prepares `count` heartbeats.
    ///
    /// # Panics
    /// Panics if a session does not respond as expected.
    pub fn new(count: u64) -> Self {
        let frames = (0..count).map(|n| frame(n % AGENTS, 1 + n / AGENTS, false));
        let mut heartbeats = Self { sessions: Vec::new(), frames: frames.collect(), now: BootTime::from_ms(1_000_000) };
        for n in 0..AGENTS {
            let mut session = Session::new(uid(n), &StoredState::default());
            session.set_owned(true);
            heartbeats.sessions.push(session);
            let reply = heartbeats.respond(n, &frame(n, 0, true));
            let reply = wire::ServerToAgent::decode(reply.slice(1..));
            assert_eq!(reply.map(|reply| reply.flags), Ok(0), "agent {n} is known");
        }
        heartbeats
    }

    /// Answers the first `count` heartbeats. Returns the total size of the replies.
    ///
    /// # Panics
    /// Panics if a heartbeat cannot be decoded.
    pub fn run(&mut self, count: u64) -> usize {
        let frames = std::mem::take(&mut self.frames);
        let mut bytes = 0;
        for (n, frame) in (0..count).zip(&frames) {
            bytes += self.respond(n % AGENTS, frame).len();
        }
        self.frames = frames;
        bytes
    }

    fn respond(&mut self, agent: u64, frame: &Bytes) -> Bytes {
        let incoming = decode_websocket(frame.clone()).expect("the frame should be valid");
        self.now += 1;
        let mut context = MessageContext {
            now: self.now,
            connection: ConnectionKey(agent),
            transport: Transport::WebSocket,
            new_uid: None,
            full_state_allowed: &mut || true,
            components_known: &|_| false,
        };
        let index = usize::try_from(agent).expect("the agent number should fit in usize");
        let handled = self.sessions[index].handle_message(incoming, &mut context);
        encode_websocket(&handled.reply.message, None)
    }
}

fn uid(agent: u64) -> InstanceUid {
    InstanceUid::from_u128(0x0190_0000_0000_7000_8000_0000_0000_0000 | u128::from(agent))
}

fn frame(agent: u64, sequence_num: u64, has_description: bool) -> Bytes {
    let message = wire::AgentToServer {
        instance_uid: Bytes::copy_from_slice(uid(agent).as_bytes()),
        sequence_num,
        capabilities: agent::REPORTS_STATUS | agent::ACCEPTS_REMOTE_CONFIG,
        agent_description: has_description.then(Default::default),
        ..Default::default()
    };
    let mut frame = vec![0];
    frame.extend_from_slice(&message.encode_to_vec());
    Bytes::from(frame)
}
