//! `/cluster/join-tokens` and `/cluster/join`: creates join tokens, and joins this node to another
//! cluster.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use ampora_api_types::join::{CREATE_JOIN_TOKEN, JOIN_CLUSTER, Join, JoinToken, Joining, NewJoinToken};
use ampora_base::config::Secret;
use ampora_cluster::token::{ADDRESSES_MAX, DecodedJoinToken, KEYS_MAX};
use ampora_fleet::proposal::CreateJoinToken;
use ampora_fleet::records;
use ampora_fleet::state::limits::JOIN_USES_MAX;
use ampora_ids::NodeId;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::json;

use crate::Api;
use crate::http::backend::View;
use crate::http::extract::WriteRequest;
use crate::http::problem::{Code, Problem};
use crate::http::route::{ADMIN, Route};

/// Maximum lifetime of a join token: thirty days.
const TTL_SECONDS_MAX: u64 = 2_592_000;

/// The default lifetime of a join token.
const DEFAULT_TTL_SECONDS: u64 = 3_600;

/// The default number of nodes that may use a join token.
const DEFAULT_USES: u32 = 1;

/// The default port of the peer listener.
const PEER_PORT: u16 = 4322;

/// The port offset between nodes on the same machine.
const PORT_OFFSET: u64 = 10;

/// Maximum number of nodes on one machine for which the suggested commands choose ports.
const LOCAL_NODES_MAX: u64 = 100;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::write(CREATE_JOIN_TOKEN, ADMIN, create_token)
            .description(
                "Opens the peer listener on the responding node. The secret is returned only in this \
             response.",
            )
            .example(json!({"max_uses": 1, "ttl_seconds": 3600}))
            .returns(201, "The token and a command that starts a node with it")
            .errors(&[Code::PeerListenerClosed]),
        Route::write(JOIN_CLUSTER, ADMIN, join)
            .description(
                "Nothing changes until the other cluster admits the node. The node then sets its data \
             aside and restarts as a learner. `GET /cluster` shows its progress.",
            )
            .example(json!({"peer_address": "10.0.0.1:4322", "token": "ampj_…"}))
            .returns(202, "The node was admitted and is restarting")
            .errors(&[
                Code::AlreadyMember,
                Code::HoldsData,
                Code::JoinRefused,
                Code::PeerListenerClosed,
                Code::PeerUnreachable,
            ]),
    ]
}

async fn create_token(State(api): State<Api>, write: WriteRequest) -> Result<Response, Problem> {
    let form: NewJoinToken = write.json()?;
    let max_uses = check_range("/max_uses", form.max_uses.unwrap_or(DEFAULT_USES).into(), JOIN_USES_MAX.into())?;
    let max_uses = u32::try_from(max_uses).unwrap_or(JOIN_USES_MAX);
    let ttl_ms = token_ttl_ms(form.ttl_seconds)?;
    api.backend.open_peer_listener().await?;
    let view = api.backend.view();
    let now = api.backend.now();
    let new_token = generate_token(&api, &view);
    let hash = new_token.derive_holder_key().map(|key| key.key_hash());
    let hash = hash.map_err(|error| Problem::new(Code::Internal, error))?;
    let id: Arc<str> = hex::encode(&api.backend.random()[..8]).into();
    let record = records::JoinToken {
        id: id.clone(),
        hash,
        max_uses,
        // Deadline time is the replicated clock for expiries. It also advances while there is no leader.
        expires_at: now.deadline_time(&view.fleet) + ttl_ms,
        created_at: now.wall_time,
        // Set by `Fleet::apply`.
        created_by: Arc::default(),
        redeemed: Vec::new(),
    };
    let stored_id = write.propose(&api, CreateJoinToken { token: record }).await?;
    // The listener is already open. Calling this again makes it accept the new token immediately.
    api.backend.open_peer_listener().await?;
    let fleet = api.backend.view().fleet;
    let stored = fleet.join_tokens().find(|token| token.id == stored_id);
    // If a request is retried with the same idempotency key after its token was removed, report the token as expiring
    // now.
    let expires_at = rfc3339(stored.map_or(now.wall_time, |token| token.created_at + ttl_ms));
    // A retried request returns the original token, whose secret is not stored.
    let secret = (stored_id == id).then(|| new_token.encode());
    let first_address = new_token.addresses.first().map_or("", |address| &**address);
    let commands = secret.as_deref().map(|token| join_commands(token, first_address, &view, max_uses));
    let commands = commands.unwrap_or_default();
    let body =
        JoinToken { command: commands.first().cloned(), commands, expires_at, id: stored_id, token: secret, max_uses };
    Ok((StatusCode::CREATED, Json(body)).into_response())
}

/// Validates the lifetime of a join token or of an invitation for another cluster, and returns it in milliseconds.
pub(crate) fn token_ttl_ms(seconds: Option<u64>) -> Result<u64, Problem> {
    Ok(check_range("/ttl_seconds", seconds.unwrap_or(DEFAULT_TTL_SECONDS), TTL_SECONDS_MAX)? * 1_000)
}

/// Returns `value` if it is in `1..=max`, and otherwise an error for the request field at `pointer`.
fn check_range(pointer: &str, value: u64, max: u64) -> Result<u64, Problem> {
    if (1..=max).contains(&value) {
        return Ok(value);
    }
    let detail = format_args!("must be 1 to {max}");
    Err(Problem::at(Code::ValidationFailed, pointer, detail))
}

/// Generates a join token. It lists this node's peer address first, then those of the voters.
pub(crate) fn generate_token(api: &Api, view: &View) -> DecodedJoinToken {
    let mut secret = [0; 32];
    secret[..16].copy_from_slice(&api.backend.random());
    secret[16..].copy_from_slice(&api.backend.random());
    let status = api.backend.status();
    let rank = |node: NodeId| (node != status.node, !status.voters.contains(&node), node);
    let mut peers: Vec<_> = view.fleet.peers().collect();
    peers.sort_by_key(|peer| rank(peer.id));
    let addresses = peers.iter().take(ADDRESSES_MAX);
    let keys = peers.iter().take(KEYS_MAX);
    DecodedJoinToken {
        // The lineage is the random ID of the cluster. A restore assigns a new one.
        cluster: view.fleet.meta().lineage,
        addresses: addresses.map(|peer| peer.address.clone()).collect(),
        keys: keys.map(|peer| peer.key).collect(),
        secret: Secret::new(secret),
    }
}

/// The file in which the suggested command stores the token. A process argument would be visible to other users.
const TOKEN_FILE: &str = "ampora-join.token";

/// Returns shell commands that store the token in a file and start a node.
///
/// A cluster on loopback gets one command for each node that may join, with unused ports. Any other
/// cluster gets a single command that listens on all interfaces.
fn join_commands(token: &str, peer_address: &str, view: &View, max_uses: u32) -> Vec<String> {
    // `printf` is a shell builtin, so the token appears in no process's arguments.
    let save_token = format!("(umask 077; printf '%s\\n' {token} > {TOKEN_FILE}) &&");
    let join = format!("--set cluster.join={peer_address} --set cluster.join_token_file={TOKEN_FILE}");
    let address: Option<SocketAddr> = peer_address.parse().ok();
    let loopback = address.filter(|address| address.ip().is_loopback());
    let Some(loopback) = loopback else {
        let wildcard = if address.is_some_and(|address| address.is_ipv6()) { "[::]" } else { "0.0.0.0" };
        return vec![format!("{save_token} ampora serve --set peer.listen={wildcard}:{PEER_PORT} {join}")];
    };
    let next_node_id = view.fleet.peers().map(|peer| peer.id.0).max().unwrap_or(1) + 1;
    let used_ports = ports_in_use(view);
    let default_ports = [("opamp", 4320), ("admin", 4321), ("peer", PEER_PORT)];
    let is_free = |offset: u16| default_ports.iter().all(|(_, port)| !used_ports.contains(&(port + offset)));
    // Each local node gets a slot, which determines its ports. Slot 0 has the default ports. The first slot to try
    // normally follows from the next node ID. In a restored cluster, IDs start too high for that, so the number of
    // members is used instead.
    let member_count = view.fleet.peers().count() as u64;
    let first_slot = if next_node_id > LOCAL_NODES_MAX { member_count } else { next_node_id - 1 };
    let candidates = (first_slot..=LOCAL_NODES_MAX).filter_map(|slot| {
        let offset = u16::try_from(PORT_OFFSET * slot).ok()?;
        is_free(offset).then_some((slot + 1, offset))
    });
    let lines = candidates.take(max_uses as usize).map(|(number, offset)| {
        let listeners = default_ports.map(|(listener, port)| {
            format!("--set {listener}.listen={}", SocketAddr::new(loopback.ip(), port + offset))
        });
        format!("{save_token} ampora serve --data-dir ampora-data-{number} {} {join}", listeners.join(" "))
    });
    lines.collect()
}

/// Returns the ports that any member uses. Its `Peer` record has the port for other nodes, and its `Node` record the
/// rest.
fn ports_in_use(view: &View) -> BTreeSet<u16> {
    let port = |address: &str| address.rsplit_once(':')?.1.parse().ok();
    let peers = view.fleet.peers().filter_map(|peer| port(&peer.address));
    let nodes = view.fleet.nodes();
    let nodes = nodes.flat_map(|node| [port(&node.opamp_address), port(&node.admin_address)]);
    peers.chain(nodes.flatten()).collect()
}

async fn join(State(api): State<Api>, write: WriteRequest) -> Result<Response, Problem> {
    let form: Join = write.json()?;
    if let Err(error) = DecodedJoinToken::decode(&form.token) {
        return Err(Problem::at(Code::ValidationFailed, "/token", error));
    }
    let view = api.backend.view();
    let status = api.backend.status();
    let is_standalone = status.voters == [status.node]
        && status.learners.is_empty()
        && view.fleet.nodes().all(|node| node.id == status.node || !node.live);
    if !is_standalone {
        return Err(Problem::new(
            Code::AlreadyMember,
            "this node already belongs to a cluster: remove it there, and start it with an empty \
             data directory",
        ));
    }
    if !form.discard
        && let Some(data) = first_kind_of_user_data(&view)
    {
        return Err(Problem::new(
            Code::HoldsData,
            format_args!(
                "this node holds {data}, which would be set aside: set \"discard\": true to \
                 confirm"
            ),
        ));
    }
    let address = form.peer_address.unwrap_or_default();
    api.backend.join_cluster(address, form.token).await?;
    let body = Joining { state: "joining".to_owned() };
    Ok((StatusCode::ACCEPTED, Json(body)).into_response())
}

/// Returns the first kind of user data that the node holds, if any.
fn first_kind_of_user_data(view: &View) -> Option<&'static str> {
    let fleet = &view.fleet;
    // Every node starts with one admin token.
    let has_extra_tokens = fleet.tokens_after(None).nth(1).is_some();
    fleet.first_kind_of_user_data().or(has_extra_tokens.then_some("tokens"))
}
