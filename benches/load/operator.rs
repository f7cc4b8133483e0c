//! A simulated operator that sends reads and writes to all cluster members in rotation, even to a member that is
//! stopping, down or starting.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use ampora_api_types::client::{CallError, Client};
use ampora_api_types::endpoint::Call;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_api_types::tokens::Role;
use ampora_test_kit::{client, requests};
use anyhow::{Context, ensure};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::cluster::{Cluster, host};

/// Time limit for one request.
const TIMEOUT: Duration = Duration::from_secs(15);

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
    stale_agents_max: usize,
}

pub(crate) struct Operator {
    /// A client for each slot that has been called.
    clients: BTreeMap<u8, Client>,
    token: String,
    pub(crate) observations: Observations,
}

impl Operator {
    /// Creates an operator with a token of its own, because a node's admin token becomes invalid when the node is
    /// removed.
    pub(crate) async fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let token = cluster.call(requests::create_token("load", Role::Operator)).await?.token.context("no token")?;
        Ok(Self { clients: BTreeMap::new(), token, observations: Observations::default() })
    }

    /// Sends requests until a request fails twice, a write is lost or repeated, or an agent is shown as disconnected.
    pub(crate) async fn work(&mut self, members: &Cell<[u8; 3]>) -> anyhow::Result<()> {
        loop {
            self.write(members.get()).await?;
            let agents = self.call(members.get(), SHOW_SUMMARY.call(), None).await?.agents;
            ensure!(agents.disconnected + agents.left == 0, "agents are shown as disconnected: {agents:?}");
            self.observations.stale_agents_max = self.observations.stale_agents_max.max(agents.stale);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Creates the next version of a configuration. The returned version number proves that every earlier write took
    /// effect exactly once.
    pub(crate) async fn write(&mut self, members: [u8; 3]) -> anyhow::Result<()> {
        let number = self.observations.writes + 1;
        let create = requests::create_version("counter", &format!("number: {number}\n"));
        let created = self.call(members, create, Some(&number.to_string())).await?.version;
        ensure!(created.version as usize == number, "write {number} has the result {created:?}");
        self.observations.writes = number;
        Ok(())
    }

    /// Calls the next member. After a failure, it calls the member after that one, with the same idempotency key.
    async fn call<R: DeserializeOwned, Q, B>(
        &mut self,
        members: [u8; 3],
        call: Call<R, Q, B>,
        key: Option<&str>,
    ) -> anyhow::Result<R> {
        self.observations.requests += 1;
        let [first, second] = [0, 1].map(|step| members[(self.observations.requests + step) % members.len()]);
        let outcome = self.attempt(first, call.clone(), key).await;
        let Err(error) = &outcome else { return outcome };
        self.observations.retries += 1;
        if matches!(error.downcast_ref(), Some(CallError::Refused(_))) {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        self.attempt(second, call, key).await
    }

    async fn attempt<R: DeserializeOwned, Q, B>(
        &mut self,
        slot: u8,
        call: Call<R, Q, B>,
        key: Option<&str>,
    ) -> anyhow::Result<R> {
        let client =
            self.clients.entry(slot).or_insert_with(|| client(&format!("http://{}:4321", host(slot)), &self.token));
        Ok(tokio::time::timeout(TIMEOUT, client.call_once(call, key)).await??.body)
    }
}
