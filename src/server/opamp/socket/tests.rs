//! Tests of a socket whose handler is slow to answer.

use std::future::{pending, ready};

use ampora_base::config::Config;
use futures_util::{SinkExt, StreamExt};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::*;
use crate::MessageReply;
use crate::budget::tests::{budget, reservation};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A handler that echoes the first message and never answers another one.
#[derive(Default)]
struct StallingHandler {
    has_answered: bool,
}

impl AgentConnection for StallingHandler {
    async fn message(&mut self, bytes: Bytes) -> MessageReply {
        if std::mem::replace(&mut self.has_answered, true) {
            pending::<()>().await;
        }
        MessageReply { bytes, malformed: false }
    }

    fn may_wait(&self) -> bool {
        self.has_answered
    }

    fn has_push(&self) -> bool {
        false
    }

    fn poll_push(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }

    async fn next_push(&mut self) -> Option<Push> {
        None
    }

    fn on_written(&mut self) {}

    fn on_pong(&mut self, _: Option<BootTime>) {}

    async fn on_closed(self, _: CloseReason) {}
}

/// Sends two messages in one write, and returns the first `count` messages that the client receives.
///
/// The server starts to drain when `draining` completes.
async fn exchange(draining: impl Future<Output = ()>, count: usize) -> Vec<Message> {
    let (client, server) = tokio::io::duplex(1024);
    let mut client = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
    client.feed(Message::binary("first")).await.unwrap();
    client.send(Message::binary("second")).await.unwrap();
    let reader = FrameReader::new(server, Bytes::new(), reservation(&budget(), "a"));
    let limits = OpampLimits::from_config(&Config::default());
    let mut socket = Socket::new(reader, StallingHandler::default(), &limits);
    let serving = async {
        socket.serve(pin!(draining)).await;
        pending().await
    };
    let receiving = client.take(count).map(Result::unwrap).collect();
    tokio::select! {
        messages = tokio::time::timeout(TIMEOUT, receiving) => messages.unwrap(),
        never = serving => never,
    }
}

#[tokio::test]
async fn a_reply_is_flushed_before_the_next_message_waits() {
    assert_eq!(exchange(pending(), 1).await, [Message::binary("first")]);
}

#[tokio::test]
async fn a_drain_closes_the_socket_before_the_next_message_waits() {
    let going_away = CloseFrame { code: CloseCode::Away, reason: "this node is stopping".into() };
    assert_eq!(exchange(ready(()), 2).await, [Message::binary("first"), Message::Close(Some(going_away))]);
}
