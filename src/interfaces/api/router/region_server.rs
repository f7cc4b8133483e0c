//! Serves the clusters that this cluster has invited. Their connections arrive on the peer listener, which also accepts
//! those of this cluster's own nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::net::{self, HttpLimits, HttpVersion};
use ampora_base::tasks::{TaskName, Tasks};
use ampora_cluster::Peering;
use ampora_cluster::peer::{KeyHash, RegionHandler, RegionStream};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::{Extension, Router, middleware};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tower::ServiceExt;

use super::guarded_router;
use crate::Api;
use crate::http::auth::grant::{self, InvitedCluster, RegionKey};
use crate::http::extract::ClientAddr;
use crate::http::problem::{Code, Problem};
use crate::http::request_layer;
use crate::http::state::CallerLimits;
use crate::resources::regions::host::{self, MESSAGE_TIMEOUT, RosterWriteLock};

/// How often a node looks for new regions, and for connections whose key is no longer trusted.
const CHECK_PERIOD: Duration = Duration::from_millis(500);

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
        self.enable_region_calls(Arc::clone(&peering.key), tasks.clone());
        let mut api = self.clone();
        api.scan_limiter = Some(Arc::new(Semaphore::new(1)));
        let server: Arc<dyn RegionHandler> = Arc::new(RegionServer {
            api,
            routers: Arc::default(),
            // Use a separate task group, so that shutdown does not wait for the connections of other clusters.
            tasks: tasks.child_group(),
            runtime: Handle::current(),
        });
        peering.set_region_handler(&server);
        let api = self.clone();
        tasks.spawn_restarting(TaskName::RegionSync, move |stop| {
            // The closure keeps the handler alive until `tasks` is stopped.
            let _server = &server;
            let api = api.clone();
            async move {
                while stop.run_until_cancelled(sleep(CHECK_PERIOD)).await.is_some() {
                    api.update_remotes();
                }
            }
        });
    }
}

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
    let mut api = shared.clone();
    api.caller_limits = CallerLimits::new(shared.settings.limits.concurrent_calls, STREAMS_MAX, 100);
    let shared_routes = super::routes().into_iter().filter(|route| route.across_regions.is_some());
    guarded_router(&api, shared_routes.chain(host::routes()).collect())
        .fallback(deny)
        .method_not_allowed_fallback(deny)
        .layer(Extension(RosterWriteLock::default()))
        .layer(middleware::from_fn_with_state(api.clone(), request_layer::handle))
        .with_state(api)
}

/// Rejects a request for a route that other clusters may not call.
async fn deny(State(api): State<Api>, request: Request) -> Problem {
    let denied = || Problem::new(Code::RegionForbidden, "this call is not available to other clusters");
    grant::identify(&api, &request).err().unwrap_or_else(denied)
}

impl RegionHandler for RegionServer {
    fn trusts(&self, key: &KeyHash) -> bool {
        // Used and expired tokens are included, so that their holders learn why they are refused.
        let view = self.api.backend.view();
        view.fleet.regions().invitations.values().any(|stored| stored.hash == *key || stored.has_node(key))
    }

    fn serve(&self, stream: RegionStream, key: KeyHash, peer: SocketAddr) -> BoxFuture<'static, ()> {
        let server = self.clone();
        let server_for_requests = self.clone();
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
