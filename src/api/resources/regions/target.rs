//! Routes an authorized request by its query parameter `region`: to the local handler, to other clusters, or to both.

use std::fmt;
use std::sync::Arc;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use http::Uri;
use url::form_urlencoded;

use super::grant::RegionKey;
use super::remote::Remote;
use super::{events, export, read};
use crate::Api;
use crate::http::freshness;
use crate::http::problem::{Code, Problem};
use crate::http::route::AcrossRegions;
use crate::resources::agents::filter::invalid_parameter;

/// The path and the decoded query of a request.
#[derive(Clone, Debug)]
pub(super) struct RequestTarget {
    path: String,
    query: Vec<(String, String)>,
}

impl RequestTarget {
    pub(super) fn new(path: &str, query: &str) -> Self {
        Self { path: path.to_owned(), query: form_urlencoded::parse(query.as_bytes()).into_owned().collect() }
    }

    /// Returns the first value of a query parameter.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns a copy in which a parameter is replaced or removed. The parameters are sorted.
    pub(super) fn with(&self, name: &str, value: Option<&str>) -> Self {
        let mut changed = self.clone();
        changed.query.retain(|(key, _)| key != name);
        changed.query.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        changed.query.sort();
        changed
    }
}

impl fmt::Display for RequestTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.query).finish();
        // Leave commas unescaped, because lists of UIDs could otherwise exceed the maximum URI length.
        write!(f, "{}?{}", self.path, query.replace("%2C", ","))
    }
}

/// A request together with the local handler that can answer it.
pub(super) struct LocalCall {
    pub(super) request: Request,
    next: Next,
}

impl LocalCall {
    /// Runs the local handler, with the path and query replaced by `target`.
    pub(super) async fn run(mut self, api: &Api, target: &RequestTarget) -> Result<Response, Problem> {
        *self.request.uri_mut() =
            Uri::try_from(target.to_string()).map_err(|error| Problem::new(Code::UriTooLong, error))?;
        let mut response = freshness::serve_read(api, self.request, self.next).await;
        response.extensions_mut().remove::<Problem>().map_or(Ok(response), Err)
    }
}

/// The clusters to which a request is addressed.
pub(super) struct Scope {
    /// The value of the query parameter `region`: the name of a cluster, or `*` for all.
    pub(super) region: String,
    /// The path and query of the request, without the parameter `region`.
    pub(super) target: RequestTarget,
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
        self.remotes.first().filter(|_| !self.is_all())
    }
}

/// Routes an authorized request according to its parameter `region`.
pub(crate) async fn route_by_region(
    api: &Api,
    route_kind: Option<AcrossRegions>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let target = RequestTarget::new(request.uri().path(), request.uri().query().unwrap_or_default());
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
        AcrossRegions::Agent | AcrossRegions::Object => read::object(api, &scope, local).await,
        AcrossRegions::Events => events::merged(api, scope, local).await,
        AcrossRegions::RolloutCommand => match scope.named_region() {
            Some(remote) => export::send_rollout_command(api, remote, &scope.target, local.request).await,
            None => local.run(api, &scope.target).await,
        },
    }
}

/// Answers a request from another cluster, using only the data of this cluster.
async fn serve_other_cluster(api: &Api, local: LocalCall, target: &RequestTarget) -> Result<Response, Problem> {
    if target.get("region").or(target.get("at")).is_some() {
        return Err(Problem::new(
            Code::RegionForbidden,
            "a cluster answers other clusters only with its own current data",
        ));
    }
    read::with_positions(local.run(api, target).await?).await
}
