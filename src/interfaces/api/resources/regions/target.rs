//! Routes an authorized request by its query parameter `region`: to the local handler, to other clusters, or to both.

use std::sync::Arc;

use ampora_api_types::endpoint;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use http::{Method, Uri};
use url::form_urlencoded;

use super::remote::Remote;
use super::{events, export, read};
use crate::Api;
use crate::http::auth::grant::RegionKey;
use crate::http::extract::invalid_parameter;
use crate::http::freshness;
use crate::http::problem::{Code, Problem};
use crate::http::route::AcrossRegions;

/// A request together with the local handler that can answer it.
pub(super) struct LocalCall {
    pub(super) request: Request,
    next: Next,
}

impl LocalCall {
    /// Runs the local handler, with the path and query replaced by `target`.
    pub(super) async fn run(mut self, api: &Api, target: &endpoint::Request) -> Result<Response, Problem> {
        *self.request.uri_mut() =
            Uri::try_from(target.target()).map_err(|error| Problem::new(Code::UriTooLong, error))?;
        let mut response = freshness::serve_read(api, self.request, self.next).await;
        response.extensions_mut().remove::<Problem>().map_or(Ok(response), Err)
    }
}

/// The clusters to which a request is addressed.
pub(super) struct Scope {
    /// The value of the query parameter `region`: the name of a cluster, or `*` for all.
    pub(super) region: String,
    /// A `GET` with the path and query of the request, without the parameter `region`.
    pub(super) target: endpoint::Request,
    /// The name of this cluster.
    pub(super) own_name: Arc<str>,
    /// The other clusters to call. Empty if the request names this cluster.
    pub(super) remotes: Vec<Arc<Remote>>,
}

impl Scope {
    pub(super) fn is_all(&self) -> bool {
        self.region == "*"
    }

    /// Returns the region that the request names, or `None` for `*` and for this cluster.
    pub(super) fn named_region(&self) -> Option<&Arc<Remote>> {
        if self.is_all() { None } else { self.remotes.first() }
    }
}

/// Routes an authorized request according to its parameter `region`.
pub(crate) async fn route_by_region(
    api: &Api,
    route_kind: Option<AcrossRegions>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let mut target = endpoint::Request::new(Method::GET, request.uri().path().to_owned());
    target.query = form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes()).into_owned().collect();
    // Only requests from other clusters have a `RegionKey`.
    if request.extensions().get::<RegionKey>().is_some() {
        return serve_other_cluster(api, LocalCall { request, next }, &target).await;
    }
    let Some(region) = target.get("region").map(str::to_owned) else {
        return Ok(freshness::serve_read(api, request, next).await);
    };
    // Reject `region` on routes that do not support it. Some handlers ignore their query, and would otherwise act on
    // this cluster instead of the named one.
    let route_kind = route_kind.ok_or_else(|| invalid_parameter("region", "is not a parameter of this call"))?;
    if target.query.iter().filter(|(key, _)| key == "region").count() > 1 {
        return Err(invalid_parameter("region", "can be given only once"));
    }
    if target.get("at").is_some() {
        let detail = "region cannot be combined with `at`";
        return Err(Problem::at(Code::HistoryUnsupported, "/query/region", detail));
    }
    let own_name = api.own_region();
    let remotes = match &*region {
        "*" if route_kind.allows_all_regions() => api.remotes(),
        "*" => {
            return Err(invalid_parameter("region", "must name one region in this call"));
        }
        name if *name == *own_name => Vec::new(),
        name => vec![api.remote(name)?],
    };
    let scope = Scope { region, target: target.with("region", None), own_name, remotes };
    let local = LocalCall { request, next };
    match route_kind {
        AcrossRegions::List => read::list(api, &scope, local).await,
        AcrossRegions::Counts => read::counts(api, &scope, local).await,
        AcrossRegions::Summary => read::summary(api, &scope, local).await,
        AcrossRegions::Flow => read::flow(api, &scope, local).await,
        AcrossRegions::Agent | AcrossRegions::Object => read::object(api, &scope, local).await,
        AcrossRegions::Events => events::merged(api, scope, local).await,
        AcrossRegions::RolloutCommand => match scope.named_region() {
            Some(remote) => export::send_rollout_command(api, remote, &scope.target, local.request).await,
            None => local.run(api, &scope.target).await,
        },
    }
}

/// Answers a request from another cluster, using only the data of this cluster.
async fn serve_other_cluster(api: &Api, local: LocalCall, target: &endpoint::Request) -> Result<Response, Problem> {
    if target.get("region").or(target.get("at")).is_some() {
        return Err(Problem::new(
            Code::RegionForbidden,
            "a cluster answers other clusters only with its own current data",
        ));
    }
    read::with_positions(local.run(api, target).await?).await
}
