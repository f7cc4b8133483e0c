//! `opamp.*`: the agent listener, with its limits, authentication and heartbeats.

use std::{net::SocketAddr, time::Duration};

use ipnet::IpNet;

use super::{
    TlsSection,
    listeners::{loopback, networks, parse_public_url},
};
use crate::config::{
    key::section,
    raw::RawValue,
    syntax::{address, choice, host_and_port, integer, parsed, seconds},
};

/// Upper limit of `opamp.max_message_bytes`. Messages are held in memory in full.
const MESSAGE_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// The heartbeat interval that OpAMP recommends, and that agents use unless they are offered another.
pub const USUAL_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

/// How clients authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "lowercase")]
pub enum Auth {
    /// No authentication.
    Open,
    /// A token is required.
    Token,
}

section! {
    /// The agent listener and the settings offered to agents.
    OpampSection {
        /// Address for agents, for both WebSocket and plain HTTP. A non-loopback address requires `opamp.auth`.
        listen: SocketAddr = loopback(4320) => address();
        /// The address that instructions for new agents use; port 443 implies TLS.
        advertise: Option<String> => host_and_port().or("`opamp.public_url`, or the listener's address");
        /// The URL at which collectors reach this listener, such as `https://opamp.example.com`. They send their own
        /// telemetry there. An agent gets a new URL with its next configuration, or with `agents push`.
        public_url: Option<String> => parsed("URL", parse_public_url).or("the address by which each agent connects");
        /// URL path of both transports.
        path: String = "/v1/opamp".into() => parsed("path", parse_url_path);
        /// Maximum size of a decompressed message, in both directions. A larger message gets close code 1009 or status
        /// 413.
        max_message_bytes: u64 = 10_485_760 => integer("bytes", 1024..=MESSAGE_BYTES_MAX);
        /// Silence after which an agent is shown as stale.
        heartbeat_window as heartbeat_window_seconds: Duration = Duration::from_secs(90) => seconds(1..=86_400);
        /// Heartbeat interval offered to agents that report heartbeats.
        heartbeat_interval as heartbeat_interval_seconds: Option<Duration> => seconds(1..=3_600)
            .or("each agent's own, which is usually 30");
        /// Total heartbeat rate of this node's agents. To stay under it, the node offers a longer interval, of at most
        /// two thirds of `heartbeat_window_seconds`.
        heartbeat_budget_per_second: u32 = 2_000 => integer("number", 1..=1_000_000);
        /// Share of its agents that a node with more than others asks to reconnect in a minute, so that a node that joins
        /// or returns gets its part. 0 switches rebalancing off.
        rebalance_percent_per_minute: u32 = 20 => integer("number", 0..=100);
        /// Agent authentication: `token` requires an enrollment token or a credential, `open` accepts every agent.
        auth: Option<Auth> => choice().or("`open` on loopback, otherwise required");
        /// TLS settings.
        tls: TlsSection => TlsSection::keys();
        /// Networks whose `X-Forwarded-For` or PROXY header names the client for limits, logs and audit.
        trusted_proxies: Vec<IpNet> => networks();
        /// Maximum number of agent connections to this node.
        max_connections: u32 = 100_000 => integer("number", 1..=1_000_000);
        /// Maximum number of connections that stay open for collectors' own telemetry. They do not count toward
        /// `max_connections`. Further exports are taken too, and their connections are then closed.
        max_telemetry_connections: u32 = 10_000 => integer("number", 0..=1_000_000);
        /// New connections above this rate get 503 and a jittered Retry-After.
        accept_rate_per_second: u32 = 2_000 => integer("number", 1..=1_000_000);
        /// Time between pings to a silent WebSocket.
        ping_interval as ping_interval_seconds: Duration = Duration::from_secs(30) => seconds(1..=3_600);
        /// An agent that does not read for this long is disconnected. Large messages must be read at 32 KiB/s or more.
        write_timeout as write_timeout_seconds: Duration = Duration::from_secs(10) => seconds(1..=3_600);
        /// Maximum rate at which this node requests the full state of agents after a restart or lost messages. Further
        /// requests are delayed.
        full_states_per_second: u32 = 200 => integer("number", 1..=1_000_000);
        /// Maximum rate of full-state data that this node requests. Sizes are estimated first and corrected on arrival.
        full_state_bytes_per_second: u32 = 8_388_608 => integer("bytes", 1024..=1_073_741_824);
        /// Time limit for the first request of a new connection. It drops to 1 s while many connections are silent.
        request_timeout as request_timeout_seconds: Duration = Duration::from_secs(10) => seconds(1..=3_600);
        /// Time limit for receiving the body of a plain HTTP request. A slower request gets status 408.
        body_timeout as body_timeout_seconds: Duration = Duration::from_secs(30) => seconds(1..=3_600);
    }
}

fn parse_url_path(raw: &RawValue) -> Result<String, String> {
    let path = raw.text()?;
    let is_plain = path.bytes().all(|b| b.is_ascii_graphic() && !b"?#{}*".contains(&b));
    if !path.starts_with('/') || !is_plain {
        return Err(format!("expected a path such as /v1/opamp, found `{path}`"));
    }
    Ok(path.to_owned())
}
