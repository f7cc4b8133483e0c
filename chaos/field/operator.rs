//! A client of the REST API and the metrics, in the namespace of the agents.

use std::time::Duration;

use ampora_rest::cluster::Cluster;
use ampora_test_kit::Response;
use reqwest::Method;
use serde_json::{Value, json};

use crate::lab;

/// Time limit for a read.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit for a change. A proposal waits up to ten seconds for its outcome.
pub(crate) const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the number of agents whose session is held by any node except `excluded_id`.
pub(crate) fn owned_excluding(cluster: &Cluster, excluded_id: u64) -> usize {
    cluster.nodes.iter().filter(|node| node.id != excluded_id).map(|node| node.sessions).sum()
}

/// Returns the number of agents whose session is held by a node.
pub(crate) fn owned(cluster: &Cluster) -> usize {
    owned_excluding(cluster, 0)
}

/// The client. Clones share its connections.
#[derive(Clone)]
pub(crate) struct Operator {
    client: reqwest::Client,
    token: String,
}

impl Operator {
    /// Creates a client with the admin token of the first node.
    pub(crate) fn new(token: String) -> anyhow::Result<Self> {
        let client = reqwest::Client::builder().no_proxy().build()?;
        Ok(Self { client, token })
    }

    /// Sends a request to a path below `/api/v1`.
    pub(crate) async fn request(
        &self,
        slot: u64,
        method: Method,
        path: &str,
        request_body: Option<&Value>,
    ) -> Response {
        let timeout = match method {
            Method::GET => READ_TIMEOUT,
            _ => CHANGE_TIMEOUT,
        };
        let url = format!("http://{}:4321/api/v1{path}", lab::address(slot));
        let request = self.client.request(method, url).timeout(timeout);
        let mut request = request.bearer_auth(&self.token);
        if let Some(request_body) = request_body {
            request = request.json(request_body);
        }
        let Ok(response) = request.send().await else {
            return Response::default();
        };
        Response {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            body: response.json().await.unwrap_or_default(),
        }
    }

    /// Reads a path.
    pub(crate) async fn get(&self, slot: u64, path: &str) -> Response {
        self.request(slot, Method::GET, path, None).await
    }

    /// Returns the cluster as reported by a node.
    pub(crate) async fn cluster(&self, slot: u64) -> Option<Cluster> {
        serde_json::from_value(self.get(slot, "/cluster").await.body).ok()
    }

    /// Makes a minimal change: creates a group without members.
    pub(crate) async fn write(&self, slot: u64, group: &str) -> Response {
        let body = json!({"selector": "missing=here"});
        let path = format!("/groups/{group}");
        self.request(slot, Method::PUT, &path, Some(&body)).await
    }

    /// Returns the metrics of a node, or an empty text if it does not respond.
    pub(crate) async fn metrics(&self, slot: u64) -> String {
        let url = format!("http://{}:4321/metrics", lab::address(slot));
        match self.client.get(url).timeout(READ_TIMEOUT).send().await {
            Ok(response) => response.text().await.unwrap_or_default(),
            Err(_) => String::new(),
        }
    }
}
