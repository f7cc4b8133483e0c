//! `opamp.*`: the agent listener, with its limits, authentication and heartbeats.

use std::{net::SocketAddr, time::Duration};

use super::{
    IpNetwork, TlsSection,
    listeners::{display_networks, display_path, loopback, parse_networks},
};
use crate::config::{
    Config,
    key::{ConfigKey, DisplayValue, KeyStatus},
    raw::RawValue,
};

/// Upper limit of `opamp.max_message_bytes`. Messages are held in memory in full.
const MESSAGE_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// How clients authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Auth {
    /// No authentication.
    Open,
    /// A token is required.
    Token,
}

/// The agent listener and the settings offered to agents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpampSection {
    /// Address of the listener; port 0 lets the system choose.
    pub listen: SocketAddr,
    /// The address used by other nodes and in printed commands; `None` means the listener's
    /// address.
    pub advertise: Option<String>,
    /// The URL path for both WebSocket and plain HTTP.
    pub path: String,
    /// Maximum size of a message after decompression, in both directions.
    pub max_message_bytes: u64,
    /// An agent that sends nothing for this long is reported as stale.
    pub heartbeat_window: Duration,
    /// The heartbeat interval to offer to agents that support it. It is not offered yet.
    pub heartbeat_interval: Duration,
    /// The limit on the total heartbeat rate of this node's agents. It has no effect yet.
    pub heartbeat_budget_per_second: u32,
    /// How agents authenticate. `None` means no authentication and is only allowed on loopback.
    pub auth: Option<Auth>,
    /// TLS settings.
    pub tls: TlsSection,
    /// Networks whose forwarding headers are trusted.
    pub trusted_proxies: Vec<IpNetwork>,
    /// Maximum number of agent connections to this node.
    pub max_connections: u32,
    /// New connections above this rate are rejected with a request to retry later.
    pub accept_rate_per_second: u32,
    /// Time between pings to a silent WebSocket.
    pub ping_interval: Duration,
    /// An agent that does not read for this long is disconnected.
    pub write_timeout: Duration,
    /// Maximum rate at which agents are asked to report their full state.
    pub full_states_per_second: u32,
    /// Maximum number of bytes of full-state reports that this node requests per second.
    pub full_state_bytes_per_second: u32,
    /// Time limit for the first request of a new connection.
    pub request_timeout: Duration,
    /// Time limit for receiving a request body.
    pub body_timeout: Duration,
}

impl Default for OpampSection {
    fn default() -> Self {
        Self {
            listen: loopback(4320),
            advertise: None,
            path: "/v1/opamp".to_owned(),
            max_message_bytes: 10_485_760,
            heartbeat_window: Duration::from_secs(90),
            heartbeat_interval: Duration::from_secs(30),
            heartbeat_budget_per_second: 2_000,
            auth: None,
            tls: TlsSection::default(),
            trusted_proxies: Vec::new(),
            max_connections: 100_000,
            accept_rate_per_second: 2_000,
            ping_interval: Duration::from_secs(30),
            write_timeout: Duration::from_secs(10),
            full_states_per_second: 200,
            full_state_bytes_per_second: 8_388_608,
            request_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
        }
    }
}

fn set_path(config: &mut Config, raw: &RawValue) -> Result<(), String> {
    let path = raw.text()?;
    let is_plain = path.bytes().all(|b| b.is_ascii_graphic() && !b"?#{}*".contains(&b));
    if !path.starts_with('/') || !is_plain {
        return Err(format!("expected a path such as /v1/opamp, found `{path}`"));
    }
    path.clone_into(&mut config.opamp.path);
    Ok(())
}

pub(super) const KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "opamp.listen",
        accepts: "address",
        default: "127.0.0.1:4320",
        description: "Address for agents, for both WebSocket and plain HTTP. A non-loopback address \
             requires `opamp.auth`.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.socket_address().map(|listen| config.opamp.listen = listen),
        get: |config| DisplayValue::text(config.opamp.listen),
    },
    ConfigKey {
        name: "opamp.advertise",
        accepts: "host:port",
        default: "the listener's address",
        description: "The address that instructions for new agents use; port 443 implies TLS.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.host_and_port().map(|address| config.opamp.advertise = Some(address)),
        get: |config| DisplayValue::optional(config.opamp.advertise.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "opamp.path",
        accepts: "path",
        default: "/v1/opamp",
        description: "URL path of both transports.",
        status: KeyStatus::Implemented,
        set: set_path,
        get: |config| DisplayValue::text(&config.opamp.path),
    },
    ConfigKey {
        name: "opamp.max_message_bytes",
        accepts: "bytes, 1024 to 1073741824",
        default: "10485760",
        description: "Maximum size of a decompressed message, in both directions. A larger message gets \
             close code 1009 or status 413.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let limit = raw.integer(1024..=MESSAGE_BYTES_MAX)?;
            config.opamp.max_message_bytes = limit;
            Ok(())
        },
        get: |config| DisplayValue::Number(config.opamp.max_message_bytes),
    },
    ConfigKey {
        name: "opamp.heartbeat_window_seconds",
        accepts: "seconds, 1 to 86400",
        default: "90",
        description: "Silence after which an agent is shown as stale.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=86_400).map(|window| config.opamp.heartbeat_window = window),
        get: |config| DisplayValue::seconds(config.opamp.heartbeat_window),
    },
    ConfigKey {
        name: "opamp.heartbeat_interval_seconds",
        accepts: "seconds, 1 to 3600",
        default: "30",
        description: "Heartbeat interval offered to agents that support it. It grows with the fleet and \
             is never 0.",
        status: KeyStatus::Planned,
        set: |config, raw| raw.seconds(1..=3_600).map(|interval| config.opamp.heartbeat_interval = interval),
        get: |config| DisplayValue::seconds(config.opamp.heartbeat_interval),
    },
    ConfigKey {
        name: "opamp.heartbeat_budget_per_second",
        accepts: "number, 1 to 1000000",
        default: "2000",
        description: "Total heartbeat rate of this node's agents; the offered interval grows to stay \
             under it.",
        status: KeyStatus::Planned,
        set: |config, raw| {
            let budget = raw.count(1..=1_000_000)?;
            config.opamp.heartbeat_budget_per_second = budget;
            Ok(())
        },
        get: |config| DisplayValue::number(config.opamp.heartbeat_budget_per_second),
    },
    ConfigKey {
        name: "opamp.auth",
        accepts: "`open`, `token`",
        default: "`open` on loopback, otherwise required",
        description: "Agent authentication: `token` requires an enrollment token, `open` accepts every \
             agent.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let choices = [("open", Auth::Open), ("token", Auth::Token)];
            raw.one_of(&choices).map(|auth| config.opamp.auth = Some(auth))
        },
        get: |config| {
            DisplayValue::optional(config.opamp.auth, |auth| match auth {
                Auth::Open => DisplayValue::text("open"),
                Auth::Token => DisplayValue::text("token"),
            })
        },
    },
    ConfigKey {
        name: "opamp.tls.cert_file",
        accepts: "path",
        default: "none",
        description: "Certificate chain of this listener, PEM.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.opamp.tls.cert_file = Some(path)),
        get: |config| display_path(config.opamp.tls.cert_file.as_ref()),
    },
    ConfigKey {
        name: "opamp.tls.key_file",
        accepts: "path",
        default: "none",
        description: "Private key of this listener, PEM.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.opamp.tls.key_file = Some(path)),
        get: |config| display_path(config.opamp.tls.key_file.as_ref()),
    },
    ConfigKey {
        name: "opamp.tls.client_ca_file",
        accepts: "path",
        default: "none",
        description: "CA certificates, PEM. If set, agents must present a client certificate.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.opamp.tls.client_ca_file = Some(path)),
        get: |config| display_path(config.opamp.tls.client_ca_file.as_ref()),
    },
    ConfigKey {
        name: "opamp.trusted_proxies",
        accepts: "list of networks",
        default: "none",
        description: "Networks whose `X-Forwarded-For` or PROXY header names the client for limits, logs and audit.",
        status: KeyStatus::Implemented,
        set: |config, raw| parse_networks(raw).map(|list| config.opamp.trusted_proxies = list),
        get: |config| display_networks(&config.opamp.trusted_proxies),
    },
    ConfigKey {
        name: "opamp.max_connections",
        accepts: "number, 1 to 1000000",
        default: "100000",
        description: "Maximum number of agent connections to this node.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=1_000_000).map(|limit| config.opamp.max_connections = limit),
        get: |config| DisplayValue::number(config.opamp.max_connections),
    },
    ConfigKey {
        name: "opamp.accept_rate_per_second",
        accepts: "number, 1 to 1000000",
        default: "2000",
        description: "New connections above this rate get 503 and a jittered Retry-After.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=1_000_000).map(|rate| config.opamp.accept_rate_per_second = rate),
        get: |config| DisplayValue::number(config.opamp.accept_rate_per_second),
    },
    ConfigKey {
        name: "opamp.ping_interval_seconds",
        accepts: "seconds, 1 to 3600",
        default: "30",
        description: "Time between pings to a silent WebSocket.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=3_600).map(|interval| config.opamp.ping_interval = interval),
        get: |config| DisplayValue::seconds(config.opamp.ping_interval),
    },
    ConfigKey {
        name: "opamp.write_timeout_seconds",
        accepts: "seconds, 1 to 3600",
        default: "10",
        description: "An agent that does not read for this long is disconnected. Large messages must be \
             read at 32 KiB/s or more.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=3_600).map(|timeout| config.opamp.write_timeout = timeout),
        get: |config| DisplayValue::seconds(config.opamp.write_timeout),
    },
    ConfigKey {
        name: "opamp.full_states_per_second",
        accepts: "number, 1 to 1000000",
        default: "200",
        description: "Maximum rate at which this node requests the full state of agents after a restart \
             or lost messages. Further requests are delayed.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let rate = raw.count(1..=1_000_000)?;
            config.opamp.full_states_per_second = rate;
            Ok(())
        },
        get: |config| DisplayValue::number(config.opamp.full_states_per_second),
    },
    ConfigKey {
        name: "opamp.full_state_bytes_per_second",
        accepts: "bytes, 1024 to 1073741824",
        default: "8388608",
        description: "Maximum rate of full-state data that this node requests. Sizes are estimated first \
             and corrected on arrival.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let bytes = raw.count(1024..=1_073_741_824)?;
            config.opamp.full_state_bytes_per_second = bytes;
            Ok(())
        },
        get: |config| DisplayValue::number(config.opamp.full_state_bytes_per_second),
    },
    ConfigKey {
        name: "opamp.request_timeout_seconds",
        accepts: "seconds, 1 to 3600",
        default: "10",
        description: "Time limit for the first request of a new connection. It drops to 1 s while many \
             connections are silent.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=3_600).map(|timeout| config.opamp.request_timeout = timeout),
        get: |config| DisplayValue::seconds(config.opamp.request_timeout),
    },
    ConfigKey {
        name: "opamp.body_timeout_seconds",
        accepts: "seconds, 1 to 3600",
        default: "30",
        description: "Time limit for receiving the body of a plain HTTP request. A slower request gets \
             status 408.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=3_600).map(|timeout| config.opamp.body_timeout = timeout),
        get: |config| DisplayValue::seconds(config.opamp.body_timeout),
    },
];
