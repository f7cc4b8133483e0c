//! A simulated operator that sends reads and writes to all cluster members in rotation, even to a member that is
//! stopping, down or starting.

use std::cell::Cell;
use std::time::Duration;

use anyhow::ensure;
use reqwest::{Client, Method};
use serde::Serialize;
use serde_json::{Value, json};

use super::cluster::{Cluster, host, version};
use super::process::POOL_IDLE;

/// The pause between two rounds of requests.
const PAUSE: Duration = Duration::from_millis(50);

/// The pause before the single retry of a request that received an error response. It equals the node's `Retry-After`.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Statistics that the operator collects during a run.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Observations {
    requests: usize,
    retries: usize,
    writes: usize,
    stale_agents_max: u64,
}

pub(crate) struct Operator {
    client: Client,
    token: String,
    pub(crate) observations: Observations,
}

impl Operator {
    /// Creates an operator with a token of its own, because a node's admin token becomes invalid when the node is
    /// removed.
    pub(crate) async fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let created = cluster.send(Method::POST, "/tokens", json!({"name": "load", "role": "operator"})).await?;
        Ok(Self {
            client: Client::builder()
                .no_proxy()
                .pool_idle_timeout(POOL_IDLE)
                .timeout(Duration::from_secs(15))
                .build()?,
            token: serde_json::from_value(created["token"].clone())?,
            observations: Observations::default(),
        })
    }

    /// Sends requests until a request fails twice, a write is lost or repeated, or an agent is shown as disconnected.
    pub(crate) async fn work(&mut self, members: &Cell<[u8; 3]>) -> anyhow::Result<()> {
        loop {
            self.write(members.get()).await?;
            let summary = self.request(members.get(), "/summary", None).await?;
            ensure!(summary["agents"]["disconnected"] == 0, "agents are shown as disconnected: {summary}");
            let stale = summary["agents"]["stale"].as_u64().unwrap_or_default();
            self.observations.stale_agents_max = self.observations.stale_agents_max.max(stale);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Creates the next version of a configuration. The returned version number proves that every earlier write took
    /// effect exactly once.
    pub(crate) async fn write(&mut self, members: [u8; 3]) -> anyhow::Result<()> {
        let number = self.observations.writes + 1;
        let body = version(&format!("number: {number}\n"));
        let created = self.request(members, "/configurations/counter/versions", Some(body)).await?;
        ensure!(created["version"] == number, "write {number} has the result {created}");
        self.observations.writes = number;
        Ok(())
    }

    async fn request(&mut self, members: [u8; 3], path: &str, body: Option<Value>) -> reqwest::Result<Value> {
        self.observations.requests += 1;
        let (member_index, key) = (self.observations.requests, self.observations.writes);
        let attempt = async |member_index: usize| {
            let url = format!("http://{}:4321/api/v1{path}", host(members[member_index % members.len()]));
            let request = match &body {
                Some(body) => self.client.post(url).header("idempotency-key", key).json(body),
                None => self.client.get(url),
            };
            request.bearer_auth(&self.token).send().await?.error_for_status()?.json().await
        };
        let first: reqwest::Result<Value> = attempt(member_index).await;
        let Err(error) = &first else { return first };
        self.observations.retries += 1;
        if error.is_status() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        attempt(member_index + 1).await
    }
}
