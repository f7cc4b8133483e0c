//! Tests with several clusters, called *regions*: a failure of one region must not affect the others, and lists that
//! merge all regions must be correct and fast.

mod failures;
mod paging;
mod replacement;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ampora_test_kit::{Node, Stopwatch};
use anyhow::{Context, ensure};
use reqwest::Method;
use serde_json::{Value, json};

pub(crate) use self::failures::independence;
pub(crate) use self::paging::merged_pages;
use crate::node;
use crate::operator::Operator;
use crate::testbed::WAIT_LIMIT;
use crate::wait::until;

/// A cluster with its running nodes.
struct Region {
    name: &'static str,
    home: PathBuf,
    nodes: BTreeMap<u64, Node>,
    operator: Operator,
}

impl Region {
    /// Starts the first node, reusing the data below `home` if it exists.
    async fn start(home: &Path, name: &'static str, slot: u64) -> anyhow::Result<Self> {
        let node = node::start(home, slot, None).await?;
        Ok(Self {
            name,
            home: home.to_owned(),
            operator: Operator::new(node.token.clone())?,
            nodes: BTreeMap::from([(slot, node)]),
        })
    }

    /// Returns the slot of the newest running node.
    fn slot(&self) -> u64 {
        self.nodes.keys().next_back().copied().unwrap_or_default()
    }

    async fn get(&self, path: &str) -> Value {
        self.operator.get(self.slot(), path).await.body
    }

    /// Makes a change that must succeed. Retries the request while the response status is 503.
    async fn change(&self, method: Method, path: &str, body: Value) -> anyhow::Result<Value> {
        let send = async || {
            let response = self.operator.request(self.slot(), method.clone(), path, Some(&body)).await;
            (response.status != 503).then_some(response)
        };
        let response = until(path, WAIT_LIMIT, send).await?;
        ensure!(response.is_success(), "{} {path}: {}", self.name, response.body);
        Ok(response.body)
    }

    /// Waits until the response to `GET path` satisfies `condition`. Returns how long that took.
    async fn until(&self, path: &str, condition: impl Fn(&Value) -> bool) -> anyhow::Result<Duration> {
        let (began, mut last) = (Stopwatch::now(), Value::Null);
        let reached = until(path, 3 * WAIT_LIMIT, async || {
            last = self.get(path).await;
            condition(&last).then_some(())
        });
        reached.await.with_context(|| format!("{} answered {last}", self.name))?;
        Ok(began.elapsed())
    }

    async fn wait_for_region_state(&self, other: &str, state: &str) -> anyhow::Result<Duration> {
        self.until("/regions", |list| named(list, other)["state"] == state).await
    }

    async fn join(&mut self, slot: u64) -> anyhow::Result<()> {
        let created = self.change(Method::POST, "/cluster/join-tokens", json!({})).await?;
        let node = node::start(&self.home, slot, created["token"].as_str()).await?;
        self.nodes.insert(slot, node);
        Ok(())
    }

    async fn until_three_voters(&self) -> anyhow::Result<Duration> {
        self.until("/cluster", |cluster| {
            items(cluster, "nodes").iter().filter(|node| node["role"] == "voter" && node["live"] == true).count() == 3
        })
        .await
    }

    /// Invites `other` to call this cluster. Returns the request with which `other` accepted the invitation.
    async fn invite(&self, other: &Self, grant: &str) -> anyhow::Result<Value> {
        let invitation = json!({"name": other.name, "grant": grant});
        let created = self.change(Method::POST, "/regions/invitations", invitation).await?;
        let acceptance = json!({"name": self.name, "token": created["token"]});
        other.change(Method::POST, "/regions", acceptance.clone()).await?;
        Ok(acceptance)
    }
}

fn items<'a>(response: &'a Value, field: &str) -> &'a [Value] {
    response[field].as_array().map_or(&[], Vec::as_slice)
}

/// Returns the item of a list with this name, or null.
fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    items(list, "items").iter().find(|item| item["name"] == name).unwrap_or(&Value::Null)
}
