//! Serves requests from the clusters that this cluster has invited. They arrive on the peer listener, which also
//! accepts the connections of this cluster's own nodes.
//!
//! A *roster* lists the keys and addresses of a cluster's nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::net::{self, HttpLimits, HttpVersion};
use ampora_base::tasks::Tasks;
use ampora_cluster::Peering;
use ampora_cluster::peer::{KeyHash, RegionHandler, RegionStream};
use ampora_raft::proposal::{Origin, Proposal, RegionStep};
use ampora_raft::records::{Grant, Role, Roster};
use ampora_regions::wire::{
    ACCEPT_PATH, Acceptance, CONTACT_PATH, Contact, MESSAGE_BYTES_MAX, ROLLOUT_PATH, WireRoster,
};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::routing::post;
use axum::{Extension, Json, Router, middleware};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::request::Parts;
use http::{Method, StatusCode};
use hyper::body::Incoming;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tower::ServiceExt;

use super::grant::{self, InvitedCluster, RegionKey};
use super::{check_name, contact, region_proposal, require_done};
use crate::Api;
use crate::http::auth::Access;
use crate::http::extract::{self, ClientAddr, RequestId};
use crate::http::problem::{Code, Problem};
use crate::http::request_layer;
use crate::http::route::Route;
use crate::resources::groups::dry_run::apply_to_copy;
use crate::resources::rollouts;
use crate::resources::summary::FleetSummary;
use crate::router;

/// How often a node looks for new regions, and for connections whose key is no longer trusted.
const CHECK_PERIOD: Duration = Duration::from_millis(500);
/// The time limit for receiving a request body when a caller accepts an invitation or sends its roster.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum interval at which this node writes an invited cluster's roster to the log.
const ROSTER_WRITE_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of event streams that one invited cluster may have open.
const STREAMS_MAX: usize = 128;

const LIMITS: HttpLimits = HttpLimits {
    head_timeout: MESSAGE_TIMEOUT,
    head_bytes: 32 * 1024,
    idle_timeout: Duration::from_secs(30),
    write_timeout: Duration::from_secs(10),
    listener: "peer",
};

/// Handles the connections of invited clusters.
#[derive(Clone)]
struct RegionServer {
    api: Api,
    /// One router per invitation, keyed by the invitation's hash. The key `None` is for unknown callers.
    routers: Arc<Mutex<BTreeMap<Option<KeyHash>, Router>>>,
    tasks: Tasks,
    /// The runtime of the API. The peer listener runs on Raft's runtime, which requests must not delay.
    runtime: Handle,
}

impl Api {
    /// Serves the clusters that this cluster has invited, and periodically calls its regions, until `tasks` is stopped.
    pub fn connect_regions(&self, peering: &Peering, tasks: &Tasks) {
        drop(self.regions.key_and_tasks.set((Arc::clone(&peering.key), tasks.clone())));
        let server: Arc<dyn RegionHandler> = Arc::new(RegionServer {
            api: Api { scan_limiter: Some(Arc::new(Semaphore::new(1))), ..self.clone() },
            routers: Arc::default(),
            // Use a separate task group, so that shutdown does not wait for the connections of other clusters.
            tasks: tasks.child_group(),
            runtime: Handle::current(),
        });
        peering.set_region_handler(&server);
        let (api, stop) = (self.clone(), tasks.stopping());
        tasks.spawn(async move {
            // Keep the handler alive for as long as this task runs.
            let _server = server;
            while stop.run_until_cancelled(sleep(CHECK_PERIOD)).await.is_some() {
                // Starts contacting new regions and stops contacting removed ones.
                api.remotes();
            }
        });
    }
}

/// Held while the roster of an invited cluster is written to the log.
#[derive(Clone, Default)]
struct RosterWriteLock(Arc<tokio::sync::Mutex<()>>);

impl RegionServer {
    fn router_for(&self, request: &Request) -> Router {
        let invited = InvitedCluster::of(&self.api, request.headers(), request.extensions().get());
        let view = self.api.backend.view();
        let invitations = &view.fleet.regions().invitations;
        let mut routers = self.routers.lock();
        routers.retain(|hash, _| hash.is_none_or(|hash| invitations.values().any(|stored| stored.hash == hash)));
        let entry = routers.entry(invited.ok().map(|invited| invited.invitation.hash));
        entry.or_insert_with(|| build_router(&self.api)).clone()
    }
}

/// Builds a router with limits of its own, so that one cluster cannot lock out local operators or other clusters.
fn build_router(shared: &Api) -> Router {
    let api = &Api {
        request_permits: Arc::new(Semaphore::new(shared.settings.limits.concurrent_calls)),
        stream_permits: Arc::new(Semaphore::new(STREAMS_MAX)),
        body_limiter: Arc::default(),
        ..shared.clone()
    };
    let mut routes = router::routes();
    routes.retain(|route| route.across_regions.is_some());
    routes.push(Route {
        access: Access::Needs(Role::Operator),
        handler: post(rollouts::import),
        ..Route::old_new(Method::POST, ROLLOUT_PATH, "", "")
    });
    router::guarded_router(api, routes)
        .route(ACCEPT_PATH, post(accept))
        .route(CONTACT_PATH, post(exchange_rosters).delete(leave))
        .fallback(grant::deny)
        .method_not_allowed_fallback(grant::deny)
        .layer(Extension(RosterWriteLock::default()))
        .layer(middleware::from_fn_with_state(api.clone(), request_layer::handle))
        .with_state(api.clone())
}

impl RegionHandler for RegionServer {
    fn trusts(&self, key: &KeyHash) -> bool {
        // Used and expired tokens are included, so that their holders learn why they are refused.
        let view = self.api.backend.view();
        view.fleet.regions().invitations.values().any(|stored| stored.hash == *key || stored.has_node(key))
    }

    fn serve(&self, stream: RegionStream, key: KeyHash, peer: SocketAddr) -> BoxFuture<'static, ()> {
        let (server, server_for_requests) = (self.clone(), self.clone());
        let handler = move |request: http::Request<Incoming>| {
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(RegionKey(key));
            request.extensions_mut().insert(ClientAddr(peer.ip().to_canonical()));
            server_for_requests.router_for(&request).oneshot(request).map(|Ok(response)| response)
        };
        let _runtime = self.runtime.enter();
        let task = self.tasks.spawn(async move {
            let trust_revoked = async {
                while server.trusts(&key) {
                    sleep(CHECK_PERIOD).await;
                }
            };
            tokio::select! {
                _ = net::serve_http(stream, HttpVersion::Http2, handler, LIMITS, &server.tasks) => {}
                () = trust_revoked => {}
            }
        });
        AbortOnDropHandle::new(task).map(drop).boxed()
    }
}

/// Accepts the invitation whose token the caller holds.
async fn accept(
    State(api): State<Api>,
    Extension(RegionKey(key)): Extension<RegionKey>,
    request: Request,
) -> Result<Json<Contact>, Problem> {
    let (parts, acceptance) = read_message::<Acceptance>(request).await?;
    check_name(&acceptance.region)?;
    let view = api.backend.view();
    let found = view.fleet.regions().invitations.iter().find(|(_, stored)| stored.hash == key);
    let (name, invitation) =
        found.ok_or_else(|| Problem::new(Code::Unauthenticated, "the key is not that of an invitation"))?;
    let own_name = api.cluster_name(&view.fleet).unwrap_or_else(|| Arc::clone(&acceptance.region));
    let proposal = region_proposal(
        name,
        Some(Arc::clone(&own_name)),
        RegionStep::Accept(key, validate_roster(&acceptance.roster)?),
    );
    // Apply the proposal to a copy first, so that a used or expired token causes no write to the Raft log.
    apply_to_copy(&api, &view, origin(&parts, name), &proposal)?;
    if own_name != acceptance.region {
        return Err(Problem::new(
            Code::RegionNameClash,
            format_args!("the invitation is from {own_name}: add it under that name"),
        ));
    }
    if let Some(other) = acceptance.invited.filter(|invited| invited != name) {
        return Err(Problem::new(Code::RegionNameClash, format_args!("the invitation is for {name}, not for {other}")));
    }
    // An invitation that has a roster is already accepted.
    if invitation.roster.is_none() {
        propose(&api, &parts, name, proposal).await?;
    }
    contact_response(&api, Arc::clone(name), invitation.grant).await
}

/// Records the caller's roster, and answers with this cluster's roster.
async fn exchange_rosters(
    State(api): State<Api>,
    InvitedCluster { name, invitation }: InvitedCluster,
    Extension(RosterWriteLock(write_lock)): Extension<RosterWriteLock>,
    request: Request,
) -> Result<Json<Contact>, Problem> {
    let roster = validate_roster(&read_message(request).await?.1)?;
    if invitation.roster.as_ref().is_some_and(|stored| stored.lineage != roster.lineage) {
        // A recovered cluster keeps its trusted key but gets a new lineage. A roster of another lineage never replaces
        // the stored one, so reject the caller instead of letting its roster become outdated.
        return Err(Problem::new(Code::Unauthenticated, "the cluster was restored and needs a new invitation"));
    }
    if invitation.roster.is_some_and(|stored| roster.supersedes(&stored)) {
        // The task outlives the request, so that a caller cannot bypass `ROSTER_WRITE_INTERVAL` by disconnecting.
        let (api, name) = (api.clone(), Arc::clone(&name));
        Tasks::new().spawn(async move {
            if let Ok(_guard) = write_lock.try_lock() {
                contact::record_roster(&api, &name, RegionStep::UpdateInvited(roster)).await;
                sleep(ROSTER_WRITE_INTERVAL).await;
            }
        });
    }
    contact_response(&api, name, invitation.grant).await
}

/// Revokes the caller's invitation at the caller's own request.
async fn leave(
    State(api): State<Api>,
    InvitedCluster { name, .. }: InvitedCluster,
    parts: Parts,
) -> Result<StatusCode, Problem> {
    propose(&api, &parts, &name, region_proposal(&name, None, RegionStep::Revoke)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn read_message<T: DeserializeOwned>(request: Request) -> Result<(Parts, T), Problem> {
    let (parts, body) = request.into_parts();
    let body = extract::read_body(&parts.headers, body, MESSAGE_BYTES_MAX, MESSAGE_TIMEOUT).await?;
    let message = extract::json(&parts.headers, &body)?;
    Ok((parts, message))
}

fn validate_roster(roster: &WireRoster) -> Result<Roster, Problem> {
    roster
        .to_roster()
        .ok_or_else(|| Problem::new(Code::ValidationFailed, "the keys or addresses are malformed or too many"))
}

fn origin(parts: &Parts, cluster: &str) -> Origin {
    Origin {
        actor: grant::actor_name(grant::operator_name(&parts.headers), cluster),
        request_id: parts.extensions.get().map(|RequestId(id)| Arc::clone(id)).unwrap_or_default(),
        idempotency: None,
    }
}

/// Proposes a change on behalf of the invited `cluster`, with an audit record.
async fn propose(api: &Api, parts: &Parts, cluster: &str, proposal: Proposal) -> Result<(), Problem> {
    let client_address = parts.extensions.get().map(|ClientAddr(address)| address.to_string());
    let audited = proposal.by_operator(client_address.unwrap_or_default().into());
    require_done(api.backend.propose(origin(parts, cluster), audited).await?)
}

/// Builds the answer to the cluster called `invited`: its grant, and this cluster's roster and summary.
async fn contact_response(api: &Api, invited: Arc<str>, grant: Grant) -> Result<Json<Contact>, Problem> {
    let summary = FleetSummary::of(api, &*api.index().await?, &api.backend.status());
    Ok(Json(Contact {
        invited,
        grant,
        roster: contact::own_roster(api).into(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        summary: serde_json::from_value(json!(summary)).map_err(|error| Problem::new(Code::Internal, error))?,
    }))
}
