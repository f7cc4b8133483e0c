//! Agents that send a heartbeat whenever they receive a reply.
//!
//! The agents of `ampora agents simulate` need as much processor time for a message as the fastest servers do, so they would
//! limit the measurement. These agents decode only their first reply.

use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ampora_base::tasks::Tasks;
use ampora_proto::capabilities::agent::{ACCEPTS_REMOTE_CONFIG, REPORTS_HEARTBEAT, REPORTS_STATUS};
use ampora_proto::wire;
use anyhow::{Context, ensure};
use futures_util::{SinkExt, StreamExt};
use prost::Message as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

use super::process::Server;

const BINARY: OpCode = OpCode::Data(Data::Binary);

/// Agents with one connection each. They stop when the server closes their connections.
pub(crate) struct HeartbeatFleet {
    replies: Arc<AtomicU64>,
    agents: Vec<JoinHandle<anyhow::Result<()>>>,
}

impl HeartbeatFleet {
    /// Connects `count` agents. Each keeps `in_flight` heartbeats unanswered.
    pub(crate) async fn connect(server: &Server, count: usize, in_flight: usize) -> anyhow::Result<Self> {
        let mut connected = Vec::new();
        for number in 1..=count {
            connected.push(Agent::connect(server, number).await?);
        }
        let (replies, tasks) = (Arc::<AtomicU64>::default(), Tasks::new());
        let start = |agent: Agent| tasks.spawn(agent.run(in_flight, replies.clone()));
        let agents = connected.into_iter().map(start).collect();
        Ok(Self { replies, agents })
    }

    /// Returns the number of replies so far. Fails if an agent has lost its connection.
    pub(crate) fn replies(&self) -> anyhow::Result<u64> {
        ensure!(!self.agents.iter().any(JoinHandle::is_finished), "an agent lost its connection");
        Ok(self.replies.load(Ordering::Relaxed))
    }
}

struct Agent {
    stream: TcpStream,
    /// The last message that was sent.
    message: wire::AgentToServer,
}

impl Agent {
    /// Opens a WebSocket, and describes the agent to the server.
    async fn connect(server: &Server, number: usize) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(server.agents_address()?).await?;
        stream.set_nodelay(true)?;
        let (mut socket, _) = tokio_tungstenite::client_async(server.agents.as_str(), stream).await?;
        let mut message = wire::AgentToServer {
            instance_uid: (number as u128).to_be_bytes().to_vec().into(),
            capabilities: REPORTS_STATUS | ACCEPTS_REMOTE_CONFIG | REPORTS_HEARTBEAT,
            agent_description: Some(wire::AgentDescription::default()),
            ..Default::default()
        };
        socket.send(Message::binary([vec![0], message.encode_to_vec()].concat())).await?;
        let reply = socket.next().await.context("the server closed a socket")??.into_data();
        let error = wire::ServerToAgent::decode(reply.get(1..).unwrap_or_default())?.error_response;
        ensure!(error.is_none(), "the server refused an agent: {error:?}");
        message.agent_description = None;
        Ok(Self { stream: socket.into_inner(), message })
    }

    async fn run(mut self, in_flight: usize, replies: Arc<AtomicU64>) -> anyhow::Result<()> {
        let (mut received, mut frames) = (Vec::with_capacity(1024), Vec::new());
        let mut due = in_flight;
        loop {
            frames.clear();
            for _ in 0..due {
                self.append_heartbeat(&mut frames)?;
            }
            self.stream.write_all(&frames).await?;
            if self.stream.read_buf(&mut received).await? == 0 {
                return Ok(());
            }
            due = take_messages(&mut received)?;
            replies.fetch_add(due as u64, Ordering::Relaxed);
        }
    }

    fn append_heartbeat(&mut self, frames: &mut Vec<u8>) -> anyhow::Result<()> {
        self.message.sequence_num += 1;
        // A mask of zeros leaves the payload unchanged. The server still has to apply it.
        let header = FrameHeader { opcode: BINARY, mask: Some([0; 4]), ..FrameHeader::default() };
        header.format(1 + self.message.encoded_len() as u64, frames)?;
        frames.push(0);
        Ok(self.message.encode(frames)?)
    }
}

/// Removes the complete frames from `received`, and returns how many of them were binary messages.
fn take_messages(received: &mut Vec<u8>) -> anyhow::Result<usize> {
    let mut cursor = Cursor::new(received.as_slice());
    let (mut complete_bytes, mut messages) = (0, 0);
    while let Some((header, length)) = FrameHeader::parse(&mut cursor)?
        && cursor.position() + length <= received.len() as u64
    {
        complete_bytes = cursor.position() + length;
        cursor.set_position(complete_bytes);
        messages += usize::from(header.opcode == BINARY);
    }
    received.drain(..usize::try_from(complete_bytes)?);
    Ok(messages)
}
