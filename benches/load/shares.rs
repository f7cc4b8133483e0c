//! Measures the heartbeats of quiet teams and the memory of the node, first alone, and then while one team floods every
//! intake with several tokens.
//!
//! The quiet agents share few connections. The flood goes only to the node that this program has started.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::PutGroup;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_api_types::teams::{PUT_TEAM, PutTeam};
use ampora_base::clock::SystemClock;
use ampora_proto::capabilities::agent::{
    ACCEPTS_REMOTE_CONFIG, REPORTS_EFFECTIVE_CONFIG, REPORTS_HEALTH, REPORTS_OWN_METRICS, REPORTS_STATUS,
};
use ampora_proto::wire;
use ampora_test_kit::{requests, source};
use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use futures_util::future::try_join_all;
use futures_util::{SinkExt, StreamExt};
use prost::Message as _;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, Message};

use super::process::Server;
use super::teams::team_name;

pub(super) const AGENTS_PER_SOCKET: usize = 1000;

/// The number of values of the label `slot`, by which groups can divide the agents of a team.
pub(super) const SLOTS: u128 = 10;

/// The number of the hostile team's tokens.
const HOSTILE_TOKENS: usize = 10;

/// The time in which the flood builds up. It counts for the memory, but not for the heartbeats.
const BUILD_UP: Duration = Duration::from_secs(5);

/// The time after which a hostile client connects again.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Shares {
    /// Number of agents of the quiet teams
    #[arg(long, default_value_t = 100_000)]
    agents: usize,
    /// Number of teams, of which one is hostile
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(2..=1000))]
    teams: u16,
    /// Seconds between two heartbeats of an agent
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    heartbeat_seconds: u64,
    /// Number of hostile connections for each kind of attack
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=1000))]
    attackers: u16,
    /// The attacks
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = Attack::value_variants().to_vec())]
    attacks: Vec<Attack>,
    /// Let the attackers compete with the node and the quiet agents for this machine's processors
    #[arg(long)]
    greedy: bool,
    /// Seconds of each of the two measurements
    #[arg(long, default_value_t = 60)]
    seconds: u64,
}

impl Shares {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let server = Server::ampora(None, &["opamp.auth=token", "opamp.max_connections=8000"]).await?;
        let (address, quiet_teams) = (server.agents_address()?, usize::from(self.teams) - 1);
        let mut joining = Vec::new();
        for team in 0..quiet_teams {
            let token = add_team(&server, &team_name(team), 1).await?.concat();
            let uids = Vec::from_iter((team..self.agents).step_by(quiet_teams).map(|number| number as u128 + 1));
            joining
                .extend(uids.chunks(AGENTS_PER_SOCKET).map(|uids| Quiet::join(address, token.clone(), uids.to_vec())));
        }
        let attackers = self.attackers(&server).await?;
        let mut quiet = try_join_all(joining).await?;
        server.wait_until_quiet().await?;

        let times = [self.heartbeat_seconds, self.seconds].map(Duration::from_secs);
        let alone_us = heartbeat_p99_us(&mut quiet, times).await?;
        let (bytes_before, cpu_before) = (server.memory(), server.cpu_seconds()?);
        server.reset_peak_memory()?;
        let (stop, hostile_connections) = (Arc::new(Notify::new()), attackers.len() * self.attacks.len());
        let flood = std::thread::spawn({
            let (stop, attacks, is_yielding) = (Arc::clone(&stop), self.attacks.clone(), !self.greedy);
            move || flood(&attackers, &attacks, is_yielding, &stop)
        });
        tokio::time::sleep(BUILD_UP).await;
        let flooded_us = heartbeat_p99_us(&mut quiet, times).await?;
        let ratio = flooded_us as f64 / alone_us as f64;
        let result = json!({
            "agents": self.agents,
            "invented_agents": server.call(SHOW_SUMMARY.call()).await?.agents.total.saturating_sub(self.agents),
            "teams": self.teams,
            "hostile_connections": hostile_connections,
            "heartbeat_p99_us": {"alone": alone_us, "flooded": flooded_us, "ratio": ratio},
            "memory_growth_bytes": server.peak_memory().saturating_sub(bytes_before),
            "processor_share": (server.cpu_seconds()? - cpu_before) / (BUILD_UP.as_secs() + self.seconds) as f64,
            "exports_dropped": server.metric("ampora_flow_exports_total{outcome=\"overload\"}").await?,
            "events_dropped": server.dropped_events().await?,
        });
        stop.notify_one();
        flood.join().map_err(|_| anyhow::anyhow!("the flood panicked"))??;
        Ok(result)
    }

    /// Creates the hostile team, and one agent with a credential for telemetry for each attacker.
    async fn attackers(&self, server: &Server) -> anyhow::Result<Vec<Arc<Attacker>>> {
        let (address, tokens) = (server.agents_address()?, add_team(server, "hostile", HOSTILE_TOKENS).await?);
        server.call(requests::create_version("edge", "receivers: {nop: }\n")).await?;
        let (team, flow) = (Some("hostile".into()), Some(Switch::On));
        let group = PutGroup { team, flow, ..requests::assigning_at_once("edge", "*") };
        server.call(requests::put_group("hostile", &group)).await?;
        let export = std::fs::read(source("src/domain/flow/fixtures/three-pipelines.bin"))?;
        let attackers = (1..=self.attackers).zip(tokens.iter().cycle()).map(async |(number, token)| {
            let (mut socket, uid) = (connect(address, token).await?, u128::from(number) << 64);
            let mut reply = describe(&mut socket, uid).await?;
            let credential = loop {
                match reply.connection_settings.and_then(|offers| offers.own_metrics?.headers?.headers.pop()) {
                    Some(header) => break header.value,
                    None => reply = receive(&mut socket).await?,
                }
            };
            anyhow::Ok(Arc::new(Attacker { address, token: token.clone(), uid, credential, export: export.clone() }))
        });
        try_join_all(attackers).await
    }
}

/// Returns the 99th percentile of the times that heartbeats take, at this interval and for this long.
pub(super) async fn heartbeat_p99_us(quiet: &mut [Quiet], [interval, length]: [Duration; 2]) -> anyhow::Result<u64> {
    let sockets = quiet.len() as f64;
    let beating =
        quiet.iter_mut().enumerate().map(|(number, socket)| socket.beat(interval, number as f64 / sockets, length));
    let mut latencies_us = try_join_all(beating).await?.concat();
    latencies_us.sort_unstable();
    latencies_us.get(latencies_us.len() * 99 / 100).copied().context("no heartbeat was sent")
}

/// Lets every attacker make every attack until `stop`. Real attackers have machines of their own, so with `is_yielding`,
/// this thread takes only the processor time that the node and the quiet agents leave.
fn flood(attackers: &[Arc<Attacker>], attacks: &[Attack], is_yielding: bool, stop: &Notify) -> anyhow::Result<()> {
    if is_yielding {
        rustix::process::setpriority_process(None, 19)?;
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut flood = JoinSet::new();
        for (attacker, attack) in attackers.iter().flat_map(|it| attacks.iter().map(move |kind| (it, *kind))) {
            flood.spawn(Arc::clone(attacker).repeat(attack));
        }
        stop.notified().await;
    });
    Ok(())
}

/// Creates a team with some tokens, and returns their values for the header `Authorization`.
pub(super) async fn add_team(server: &Server, name: &str, tokens: usize) -> anyhow::Result<Vec<String>> {
    server.call(PUT_TEAM.at([name]).body(&PutTeam::default())).await?;
    let token = NewEnrollmentToken { name: name.to_owned(), team: Some(name.into()), ..NewEnrollmentToken::default() };
    let create = async |_| {
        let secret = server.call(CREATE_ENROLLMENT_TOKEN.call().body(&token)).await?.token;
        Ok(format!("Bearer {}", secret.context("the token has no secret")?))
    };
    try_join_all((0..tokens).map(create)).await
}

pub(super) type Socket = WebSocketStream<TcpStream>;

pub(super) async fn connect(address: SocketAddr, token: &str) -> anyhow::Result<Socket> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let request = ClientRequestBuilder::new(format!("ws://{address}/v1/opamp").parse()?);
    Ok(tokio_tungstenite::client_async(request.with_header("authorization", token), stream).await?.0)
}

pub(super) fn message(uid: u128, sequence_num: u64, fields: wire::AgentToServer) -> Message {
    let capabilities =
        REPORTS_STATUS | REPORTS_HEALTH | REPORTS_EFFECTIVE_CONFIG | REPORTS_OWN_METRICS | ACCEPTS_REMOTE_CONFIG;
    let instance_uid = uid.to_be_bytes().to_vec().into();
    let message = wire::AgentToServer { instance_uid, sequence_num, capabilities, ..fields };
    Message::binary([vec![0], message.encode_to_vec()].concat())
}

fn description(uid: u128) -> wire::AgentToServer {
    let value = Some(wire::AnyValue { value: Some(wire::any_value::Value::StringValue((uid % SLOTS).to_string())) });
    let non_identifying_attributes = vec![wire::KeyValue { key: "slot".to_owned(), value }];
    let description = wire::AgentDescription { non_identifying_attributes, ..Default::default() };
    wire::AgentToServer { agent_description: Some(description), ..Default::default() }
}

pub(super) async fn receive(socket: &mut Socket) -> anyhow::Result<wire::ServerToAgent> {
    loop {
        if let Message::Binary(bytes) = socket.next().await.context("the server closed a socket")?? {
            let message = wire::ServerToAgent::decode(bytes.get(1..).unwrap_or_default())?;
            ensure!(message.error_response.is_none(), "the server refused an agent: {:?}", message.error_response);
            return Ok(message);
        }
    }
}

pub(super) async fn exchange(socket: &mut Socket, uid: u128, message: Message) -> anyhow::Result<wire::ServerToAgent> {
    socket.send(message).await?;
    loop {
        let reply = receive(socket).await?;
        if *reply.instance_uid == uid.to_be_bytes() {
            return Ok(reply);
        }
    }
}

/// Repeats the first message of an agent until the server has taken it.
pub(super) async fn describe(socket: &mut Socket, uid: u128) -> anyhow::Result<wire::ServerToAgent> {
    loop {
        let reply = exchange(socket, uid, message(uid, 0, description(uid))).await?;
        if reply.flags & wire::ServerToAgentFlags::ReportFullState as u64 == 0 {
            return Ok(reply);
        }
    }
}

/// A socket with agents of a quiet team.
pub(super) struct Quiet {
    socket: Socket,
    uids: Vec<u128>,
    heartbeats: usize,
}

impl Quiet {
    pub(super) async fn join(address: SocketAddr, token: String, uids: Vec<u128>) -> anyhow::Result<Self> {
        let mut socket = connect(address, &token).await?;
        for uid in &uids {
            describe(&mut socket, *uid).await?;
        }
        Ok(Self { socket, uids, heartbeats: 0 })
    }

    /// Sends the heartbeats of its agents in turn, and returns their latencies. It begins after the fraction `phase` of
    /// the time between two of them.
    pub(super) async fn beat(
        &mut self,
        interval: Duration,
        phase: f64,
        duration: Duration,
    ) -> anyhow::Result<Vec<u64>> {
        let period = interval.div_f64(self.uids.len() as f64);
        tokio::time::sleep(period.mul_f64(phase)).await;
        let (mut ticks, began, mut latencies_us) = (tokio::time::interval(period), SystemClock.micros(), Vec::new());
        while SystemClock.elapsed(began) < duration {
            ticks.tick().await;
            let (uid, round) = (self.uids[self.heartbeats % self.uids.len()], self.heartbeats / self.uids.len());
            let sent = SystemClock.micros();
            exchange(&mut self.socket, uid, message(uid, round as u64 + 1, wire::AgentToServer::default())).await?;
            latencies_us.push(SystemClock.micros().saturating_sub(sent));
            self.heartbeats += 1;
        }
        Ok(latencies_us)
    }
}

/// The behavior of one hostile connection.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Attack {
    /// It sends heartbeats without waiting for replies. Gaps in their numbers make the node ask for full states.
    Heartbeats,
    /// It keeps reporting another health and another effective configuration of 100 kB.
    Reports,
    /// It keeps inventing agents.
    NewAgents,
    /// It connects, describes its agent and leaves.
    Reconnects,
    /// It never finishes a poll of 8 MB.
    StalledPolls,
    /// It never finishes an export of 1 MB.
    StalledExports,
    /// It sends exports as fast as they are answered.
    Exports,
}

/// A host of the hostile team.
struct Attacker {
    address: SocketAddr,
    token: String,
    /// The uid of its agent. It uses the following ones too.
    uid: u128,
    /// The agent's credential for telemetry.
    credential: String,
    export: Vec<u8>,
}

impl Attacker {
    async fn repeat(self: Arc<Self>, attack: Attack) {
        loop {
            // The node is expected to refuse and to disconnect an attacker.
            drop(self.attack(attack).await);
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    async fn attack(&self, attack: Attack) -> anyhow::Result<()> {
        match attack {
            Attack::Heartbeats => {
                let fields = |number| if number == 0 { description(self.uid) } else { wire::AgentToServer::default() };
                self.pour(|number| message(self.uid + 1, number + number / 100, fields(number))).await
            }
            Attack::Reports => self.pour(|number| message(self.uid + 2, number, report(number))).await,
            Attack::NewAgents => {
                self.pour(|number| message(self.uid + 3 + u128::from(number), 0, description(self.uid))).await
            }
            Attack::Reconnects => describe(&mut connect(self.address, &self.token).await?, self.uid).await.map(drop),
            Attack::StalledPolls => self.stall("/v1/opamp", &self.token, 8_000).await,
            Attack::StalledExports => self.stall("/v1/metrics", &self.credential, 1_000).await,
            Attack::Exports => {
                let mut stream = TcpStream::connect(self.address).await?;
                let request = [head("/v1/metrics", &self.credential, self.export.len()), self.export.clone()].concat();
                loop {
                    stream.write_all(&request).await?;
                    ensure!(stream.read(&mut [0; 1024]).await? > 0, "the server closed a connection");
                }
            }
        }
    }

    /// Sends numbered messages as fast as the node reads them, and discards its replies.
    async fn pour(&self, message: impl Fn(u64) -> Message) -> anyhow::Result<()> {
        let (mut sink, mut replies) = connect(self.address, &self.token).await?.split();
        let sending = async {
            for number in 0.. {
                sink.send(message(number)).await?;
                tokio::task::yield_now().await;
            }
            anyhow::Ok(())
        };
        tokio::select! {
            sent = sending => sent,
            () = async { while let Some(Ok(_)) = replies.next().await {} } => Ok(()),
        }
    }

    /// Sends all but the last byte of a body, and waits until the node gives up.
    async fn stall(&self, path: &str, authorization: &str, kilobytes: usize) -> anyhow::Result<()> {
        static ZEROS: [u8; 50_000] = [0; 50_000];
        let mut stream = TcpStream::connect(self.address).await?;
        stream.write_all(&head(path, authorization, kilobytes * 1000 + 1)).await?;
        for _ in 0..kilobytes * 1000 / ZEROS.len() {
            stream.write_all(&ZEROS).await?;
        }
        Ok(stream.read_u8().await.map(drop)?)
    }
}

fn head(path: &str, authorization: &str, bytes: usize) -> Vec<u8> {
    let headers = format!("Host: a\r\nAuthorization: {authorization}\r\nContent-Type: application/x-protobuf");
    format!("POST {path} HTTP/1.1\r\n{headers}\r\nContent-Length: {bytes}\r\n\r\n").into_bytes()
}

fn report(number: u64) -> wire::AgentToServer {
    let file = wire::AgentConfigFile { body: format!("# {number:07}\n").repeat(10_000).into(), ..Default::default() };
    let config_map = Some(wire::AgentConfigMap { config_map: [(String::new(), file)].into() });
    wire::AgentToServer {
        health: Some(wire::ComponentHealth { last_error: number.to_string(), ..Default::default() }),
        effective_config: Some(wire::EffectiveConfig { config_map }),
        ..description(0)
    }
}
