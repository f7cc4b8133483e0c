//! A client of the REST API and the metrics, in the namespace of the agents.
//!
//! It never repeats a request by itself, so that the tests see every refusal and measure single requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::client::{CallError, Client, Reply};
use ampora_api_types::cluster::{Cluster, SHOW_CLUSTER};
use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::groups::Group;
use ampora_api_types::paging::LIMIT_MAX;
use ampora_api_types::probes::METRICS;
use ampora_test_kit::{client, requests};
use reqwest::Method;
use serde::de::DeserializeOwned;

use crate::{NODES, lab};

/// Time limit for a read.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit for a change. A proposal waits up to ten seconds for its outcome.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the number of agents whose session is held by any node except `excluded_id`.
pub(crate) fn owned_excluding(cluster: &Cluster, excluded_id: u64) -> usize {
    cluster.nodes.iter().filter(|node| node.id != excluded_id).map(|node| node.sessions).sum()
}

/// Returns the number of agents whose session is held by a node.
pub(crate) fn owned(cluster: &Cluster) -> usize {
    owned_excluding(cluster, 0)
}

/// Returns the URL of a node's listener for operators.
pub(crate) fn admin_url(slot: u64) -> String {
    format!("http://{}:4321", lab::address(slot))
}

/// The client. Clones share its connections.
#[derive(Clone)]
pub(crate) struct Operator {
    /// A client for each slot.
    clients: Arc<BTreeMap<u64, Client>>,
    http: reqwest::Client,
    token: String,
}

impl Operator {
    /// Creates a client with the admin token of the first node.
    pub(crate) fn new(token: String) -> anyhow::Result<Self> {
        let clients = (1..=NODES).map(|slot| (slot, client(&admin_url(slot), &token))).collect();
        Ok(Self { clients: Arc::new(clients), http: reqwest::Client::builder().no_proxy().build()?, token })
    }

    async fn reply<R: DeserializeOwned, Q, B>(&self, slot: u64, call: Call<R, Q, B>) -> Result<Reply<R>, CallError> {
        let is_change = call.request.method != Method::GET;
        let limit = if is_change { CHANGE_TIMEOUT } else { READ_TIMEOUT };
        tokio::time::timeout(limit, self.clients[&slot].call_once(call, None)).await.unwrap_or_else(|_| {
            Err(CallError::NoResponse {
                url: admin_url(slot),
                reason: format!("it took longer than {limit:?}"),
                is_change,
            })
        })
    }

    /// Makes a call.
    pub(crate) async fn call<R: DeserializeOwned, Q, B>(&self, slot: u64, call: Call<R, Q, B>) -> Result<R, CallError> {
        Ok(self.reply(slot, call).await?.body)
    }

    /// Reads all pages of a list.
    pub(crate) async fn pages<R: DeserializeOwned, Q>(&self, slot: u64, call: Call<R, Q>) -> Result<Vec<R>, CallError> {
        let (mut pages, mut next) = (Vec::new(), Some(call.limit(LIMIT_MAX)));
        while let Some(call) = next {
            let reply = self.reply(slot, call.clone()).await?;
            next = reply.continue_token().map(|token| call.after(token));
            pages.push(reply.body);
        }
        Ok(pages)
    }

    /// Returns the cluster as reported by a node.
    pub(crate) async fn cluster(&self, slot: u64) -> Option<Cluster> {
        self.call(slot, SHOW_CLUSTER.call()).await.ok()
    }

    /// Makes a minimal change: creates a group without members.
    pub(crate) async fn write(&self, slot: u64, group: &str) -> Result<Group, CallError> {
        self.call(slot, requests::put_empty_group(group)).await
    }

    /// Sends a `GET` whose headers or text are of interest.
    pub(crate) async fn fetch(&self, slot: u64, request: &Request) -> reqwest::Result<reqwest::Response> {
        let url = format!("{}{}", admin_url(slot), request.target());
        self.http.get(url).bearer_auth(&self.token).timeout(READ_TIMEOUT).send().await
    }

    /// Returns the metrics of a node, or an empty text if it does not respond.
    pub(crate) async fn metrics(&self, slot: u64) -> String {
        match self.fetch(slot, &METRICS.call().request).await {
            Ok(response) => response.text().await.unwrap_or_default(),
            Err(_) => String::new(),
        }
    }
}
