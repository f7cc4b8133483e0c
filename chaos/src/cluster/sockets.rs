//! The server side of an agent connection.
//!
//! It does what the `opamp` module does in production, without WebSocket frames.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ampora_agents::connections::endpoint::AgentEndpoint;
use ampora_agents::server::AgentServer;
use ampora_opamp::{AgentConnection, AgentHandler, ClientInfo, CloseReason, Push};

use crate::handle::NewConnection;
use crate::invariants::Oracle;

/// Serves a connection until either side closes it.
pub(super) async fn serve(server: Arc<AgentServer>, oracle: Oracle, number: u64, mut incoming: NewConnection) {
    let mut socket = AgentEndpoint::new(server.clone()).connect(ClientInfo {
        client: IpAddr::V4(Ipv4Addr::LOCALHOST),
        connection: number,
        can_use_certificate: false,
        certificate_expiry: None,
        principal: None,
        server_url: None,
    });
    let stopping = server.node.tasks.stopping();
    let close_reason = loop {
        let received = tokio::select! {
            biased;
            () = stopping.cancelled() => break CloseReason::Draining,
            received = incoming.from_agent.recv() => received,
            () = std::future::poll_fn(|cx| socket.poll_push(cx)) => {
                match socket.next_push().await {
                    Some(Push::Message(bytes)) => {
                        oracle.on_sent(&server, incoming.uid, &bytes);
                        if incoming.to_agent.send(bytes).await.is_err() {
                            break CloseReason::Lost;
                        }
                        socket.on_written();
                    }
                    // a simulated agent is always responsive: a closed connection is detected by the closed channel
                    Some(Push::Ping) => socket.on_pong(Some(server.node.clock.boot_time())),
                    Some(Push::Close { .. }) => break CloseReason::ByUs,
                    None => {}
                }
                continue;
            }
        };
        let Some(payload) = received else {
            break CloseReason::Lost;
        };
        let response = socket.message(payload).await;
        oracle.on_sent(&server, incoming.uid, &response.bytes);
        if incoming.to_agent.send(response.bytes).await.is_err() {
            break CloseReason::Lost;
        }
        socket.on_written();
    };
    socket.on_closed(close_reason).await;
}
