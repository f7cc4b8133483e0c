//! Compares a fleet whose agents keep being replaced, as pods are, with one whose agents stay. Both run at the same time,
//! and are measured once the agents that have left are forgotten.

use std::collections::VecDeque;
use std::time::Duration;

use ampora_api_types::agents::AgentListQuery;
use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_proto::wire;
use ampora_test_kit::requests;
use anyhow::Context;
use clap::Args;
use futures_util::SinkExt;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use super::process::Server;
use super::shares::{Socket, connect, describe, exchange, message};

/// The number of agents that share a socket. One of them is replaced every second.
const AGENTS_PER_SOCKET: u128 = 500;

/// The heartbeats on one socket per second, so that each agent sends one about every 30 s.
const HEARTBEATS_PER_SECOND: usize = 17;

const FORGET_AFTER_SECONDS: u64 = 120;

/// The time after the last replacement: the retention, the period of its task, and some to spare.
const REST_SECONDS: u64 = FORGET_AFTER_SECONDS + 90;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Churn {
    /// Number of agents that are replaced per second; the fleet has 500 times as many
    #[arg(long, default_value_t = 20)]
    per_second: u16,
    /// Seconds for which agents are replaced
    #[arg(long, default_value_t = 1200)]
    seconds: u64,
}

impl Churn {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let (steady, churned) = tokio::try_join!(self.live(0), self.live(self.seconds))?;
        Ok(json!({"steady": measure(&steady.0).await?, "churned": measure(&churned.0).await?}))
    }

    /// Runs a fleet whose agents are replaced during the first seconds, and returns it while it is still connected.
    async fn live(&self, churn_seconds: u64) -> anyhow::Result<(Server, Vec<Socket>)> {
        let server = Server::ampora(None, &["opamp.auth=token"]).await?;
        let forget_after_seconds = Some(FORGET_AFTER_SECONDS);
        let token = NewEnrollmentToken { name: "pods".into(), forget_after_seconds, ..NewEnrollmentToken::default() };
        let token = server.call(CREATE_ENROLLMENT_TOKEN.call().body(&token)).await?.token.context("no token")?;
        let (address, bearer) = (server.agents_address()?, format!("Bearer {token}"));
        let sockets = (1..=u128::from(self.per_second)).map(async |number| {
            let (mut socket, mut uids) = (connect(address, &bearer).await?, number << 64..);
            let mut agents = VecDeque::new();
            let mut seconds = tokio::time::interval(Duration::from_secs(1));
            for second in 0..self.seconds + REST_SECONDS {
                seconds.tick().await;
                if let Some((uid, sent)) = agents.pop_front_if(|_| second < churn_seconds) {
                    let goodbye =
                        wire::AgentToServer { agent_disconnect: Some(Default::default()), ..Default::default() };
                    socket.send(message(uid, sent + 1, goodbye)).await?;
                }
                for uid in uids.by_ref().take(AGENTS_PER_SOCKET as usize - agents.len()) {
                    describe(&mut socket, uid).await?;
                    exchange(&mut socket, uid, message(uid, 1, reports(uid))).await?;
                    agents.push_back((uid, 1));
                }
                for (uid, sent) in agents.iter_mut().take(HEARTBEATS_PER_SECOND) {
                    *sent += 1;
                    exchange(&mut socket, *uid, message(*uid, *sent, wire::AgentToServer::default())).await?;
                }
                agents.rotate_left(HEARTBEATS_PER_SECOND);
            }
            anyhow::Ok(socket)
        });
        let sockets = try_join_all(sockets).await?;
        Ok((server, sockets))
    }
}

/// Returns a health, and an effective configuration of 4 kB that no other agent has.
fn reports(uid: u128) -> wire::AgentToServer {
    let body = format!("instance: {uid}\n{}", "# a line of a usual configuration file\n".repeat(100));
    let config_map = [(String::new(), wire::AgentConfigFile { body: body.into(), ..Default::default() })].into();
    wire::AgentToServer {
        health: Some(wire::ComponentHealth { healthy: true, ..Default::default() }),
        effective_config: Some(wire::EffectiveConfig { config_map: Some(wire::AgentConfigMap { config_map }) }),
        ..Default::default()
    }
}

async fn measure(server: &Server) -> anyhow::Result<Value> {
    let (memory_bytes, totals) = (server.memory(), server.call(SHOW_SUMMARY.call()).await?.agents);
    let by_name = AgentListQuery { sort: Some("name".to_owned()), ..AgentListQuery::default() };
    let list_p95_us = server.time_request(200, |_| requests::list_agents().query(&by_name).request).await?[1];
    // A backup has the replicated state, and nothing else.
    let backup = tempfile::tempdir()?;
    let file = backup.path().join("fleet.backup");
    tokio::task::block_in_place(|| {
        anyhow::Ok(server.node()?.run(&["cluster", "backup", "save", &file.to_string_lossy()]))
    })?;
    let state_bytes = std::fs::metadata(file)?.len();
    Ok(json!({"agents": totals, "memory_bytes": memory_bytes, "list_p95_us": list_p95_us, "state_bytes": state_bytes}))
}
