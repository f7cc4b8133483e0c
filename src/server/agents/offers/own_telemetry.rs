//! Asks agents for their own telemetry: tells each session which signals are wanted, and builds the connection settings
//! that the session offers.
//!
//! A collector restarts for every offer that differs from the last. An agent therefore keeps its telemetry URL, even if
//! it reconnects to another node or host name, until it gets other files or another credential, or an operator pushes
//! its configuration. The URL comes from the host name that the client sends, which can be anything. A URL that one
//! holder of a shared token has chosen is therefore never offered to another holder.

use std::sync::Arc;

use ampora_collector::generated::Reader;
use ampora_collector::own_metrics;
use ampora_fleet::records::{AgentRecord, HostReaders, Principal, ReaderRules, RevisionSpecRef, TelemetryOffer};
use ampora_fleet::state::Fleet;
use ampora_ids::{ConfigHash, InstanceUid};
use ampora_proto::capabilities::agent::REPORTS_OWN_LOGS;
use ampora_proto::session::{Outgoing, OwnTelemetry, TelemetryChange};
use ampora_proto::wire;
use bytes::Bytes;
use memchr::memmem;
use prost::Message as _;

use super::cache::find_spec_where;
use super::{connection_settings, credential, desired};
use crate::node::LocalNode;
use crate::sessions::Sessions;
use crate::sessions::agent::{Agent, ConnectionState};
use crate::sessions::source::MessageSource;

/// Returns the telemetry that an agent should send while it is assigned `spec`. An agent that is assigned nothing keeps
/// sending its metrics, just as it keeps its files.
pub(crate) fn desired(
    node: &LocalNode,
    fleet: &Fleet,
    uid: InstanceUid,
    state: &ConnectionState,
    spec: Option<&RevisionSpecRef>,
) -> Option<OwnTelemetry> {
    let is_on = spec.map_or_else(|| state.session.offered_telemetry().is_some(), |spec| spec.flow);
    is_on.then(|| {
        // Few agents have a stream, so only those need the current time.
        let stream = fleet.log_stream(uid, fleet.meta().fleet_time);
        OwnTelemetry {
            credential_tag: credential::tag(fleet, uid, state.principal.as_ref()),
            has_logs: stream.is_some_and(|stream| node.consensus.fleet_time() < stream.until),
        }
    })
}

/// Returns the reader for the files with this hash, for an agent that is asked for its metrics. `host` holds the
/// readers that the agent has reported to this node.
pub(crate) fn reader(
    fleet: &Fleet,
    agent: &AgentRecord,
    hash: ConfigHash,
    host: Option<HostReaders>,
) -> Option<Reader> {
    if find_spec_where(fleet, agent, hash, |spec| spec.flow)?.reader_rules == ReaderRules::First {
        return None;
    }
    // A repeated offer must have the interval of the first, even if another rollout has begun since. Otherwise it would
    // restart the collector.
    let is_repeated = agent.config.sent_hash == Some(hash) && agent.sent_telemetry();
    let rollout = if is_repeated {
        agent.attempt().and_then(|attempt| fleet.rollout_of(attempt))
    } else {
        fleet.group_of(agent).and_then(|group| fleet.rollout(group.rollout?))
    };
    let is_frequent = rollout.is_some_and(|rollout| rollout.asks_for_frequent_metrics(agent));
    Some(Reader { is_frequent, host: host.or(agent.config.host_readers).unwrap_or_default() })
}

/// Withdraws the offers of own logs whose log streams have expired. This is polled, because no log entry announces an
/// expiry.
pub(crate) fn end_log_streams(sessions: &Sessions) {
    let view = sessions.node.consensus.view();
    for stream in view.fleet.log_streams().filter(|stream| stream.until <= sessions.node.consensus.fleet_time()) {
        if let Some((agent, record)) = sessions.registry.get(stream.agent).zip(view.fleet.agent_record(stream.agent))
            && agent.with(|state| state.session.offered_telemetry().is_some_and(|offered| offered.has_logs))
        {
            agent.with(|state| desired::update_session(sessions, &view.fleet, record, state));
            agent.wake();
        }
    }
}

/// The URL and credential with which one agent sends its own telemetry and downloads packages.
pub(crate) struct Destination {
    url: Arc<str>,
    /// The URL of the agent's current connection. Downloads use it, because changing their URL does not restart the
    /// collector.
    current_url: Option<Arc<str>>,
    credential: String,
    /// Whether `url` differs from the URL that the agent was offered before.
    has_moved: bool,
}

impl Destination {
    /// Chooses the destination for a message to an agent.
    pub(crate) fn of(node: &LocalNode, source: &MessageSource, agent: &Agent, outgoing: &Outgoing) -> Self {
        let fleet = &node.consensus.view().fleet;
        let record = fleet.agent_record(agent.uid);
        let principal = agent.with(|state| state.principal.clone());
        let earlier = record.and_then(|record| record.rollout_history.telemetry.as_ref());
        // The holder of a revoked token may have chosen the earlier URL.
        let has_new_credential =
            earlier.is_some_and(|sent| sent.credential_tag != credential::tag(fleet, agent.uid, principal.as_ref()));
        let has_new_files = outgoing.offer.is_some_and(|hash| {
            let is_pushed = !outgoing.delivery_ids.is_empty();
            is_pushed || record.is_none_or(|record| record.config.sent_hash != Some(ConfigHash(hash)))
        });
        let offered = earlier.map(|offer| &offer.url);
        let is_shared = matches!(principal, Some(Principal::Token(_)));
        let kept = offered.filter(|url| !is_shared || names_a_node(fleet, url, source.server_url.as_deref()));
        let current = source.server_url.as_ref();
        let url = if has_new_credential || has_new_files { current.or(kept) } else { kept.or(current) };
        let own_address = || fleet.node(node.id).map_or("", |own| &own.opamp_address);
        let url = url.cloned().unwrap_or_else(|| format!("http://{}", own_address()).into());
        let credential = credential::issue(fleet, agent.uid, principal.as_ref());
        Self {
            has_moved: offered.is_some_and(|offered| *offered != url),
            url,
            current_url: source.server_url.clone(),
            credential,
        }
    }

    /// Adds the settings for own telemetry to a message if they are due, or if the destination has moved. Returns the
    /// offer as the fleet records it.
    pub(crate) fn add_settings(&self, agent: &Agent, outgoing: &mut Outgoing) -> Option<Arc<TelemetryOffer>> {
        if self.has_moved && outgoing.telemetry.is_none() {
            let offered = agent.with(|state| state.session.offered_telemetry());
            outgoing.telemetry = offered.map(|to| TelemetryChange { to: Some(to), kept_hash: None });
        }
        let to = outgoing.telemetry?.to;
        let reports_logs = agent.with(|state| state.session.capabilities()) & REPORTS_OWN_LOGS != 0;
        // An empty endpoint withdraws a signal. A supervisor takes an omitted signal as withdrawn too.
        let signal = |name, is_asked| if is_asked { self.settings(name) } else { Default::default() };
        let offers = wire::ConnectionSettingsOffers {
            opamp: outgoing.message.connection_settings.take().and_then(|settings| settings.opamp),
            own_metrics: Some(signal("metrics", to.is_some())),
            own_logs: reports_logs.then(|| signal("logs", to.is_some_and(|to| to.has_logs))),
            ..Default::default()
        };
        agent.with(|state| connection_settings::attach(state, &mut outgoing.message, offers));
        let OwnTelemetry { credential_tag, has_logs } = to?;
        Some(Arc::new(TelemetryOffer { url: Arc::clone(&self.url), credential_tag, has_logs }))
    }

    /// Replaces the placeholders for the URL and the credential in an encoded offer of files. They occur in the metrics
    /// reader, the taps and the counters; see [`own_metrics`]. Returns `None` if the files have no placeholder.
    pub(crate) fn fill_placeholders(&self, offer: &Bytes) -> Option<Bytes> {
        memmem::find(offer, own_metrics::CREDENTIAL.as_bytes())?;
        let mut message = wire::ServerToAgent::decode(offer.clone()).ok()?;
        let maps = message.remote_config.iter_mut().filter_map(|remote| remote.config.as_mut());
        for file in maps.flat_map(|map| map.config_map.values_mut()) {
            if let Ok(text) = std::str::from_utf8(&file.body) {
                file.body = own_metrics::fill_placeholders(text, &self.url, &self.credential).into();
            }
        }
        Some(message.encode_to_vec().into())
    }

    fn settings(&self, signal: &str) -> wire::TelemetryConnectionSettings {
        let destination_endpoint = format!("{}/v1/{signal}", self.url);
        let headers = Some(self.headers());
        wire::TelemetryConnectionSettings { destination_endpoint, headers, ..Default::default() }
    }

    /// Returns the URL of a download, and the headers with which the agent may use it.
    pub(super) fn download_request(&self, path: &str) -> (String, Option<wire::Headers>) {
        (format!("{}{path}", self.current_url.as_ref().unwrap_or(&self.url)), Some(self.headers()))
    }

    fn headers(&self) -> wire::Headers {
        let header = wire::Header { key: "Authorization".to_owned(), value: format!("Bearer {}", self.credential) };
        wire::Headers { headers: vec![header] }
    }
}

/// Returns whether `url` has the address of a node, and the same scheme as `connection_url`.
fn names_a_node(fleet: &Fleet, url: &str, connection_url: Option<&str>) -> bool {
    url.split_once("://").is_some_and(|(scheme, address)| {
        connection_url.and_then(|url| url.split_once("://")).is_none_or(|(used_scheme, _)| used_scheme == scheme)
            && fleet.nodes().any(|node| *node.opamp_address == *address)
    })
}
