//! Tests with several clusters, called *regions*: a failure of one region must not affect the others, and lists that
//! merge all regions must be correct and fast.

mod failures;
mod paging;
mod replacement;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ampora_api_types::client::CallError;
use ampora_api_types::cluster::{NodeRole, SHOW_CLUSTER};
use ampora_api_types::endpoint::Call;
use ampora_api_types::join::{CREATE_JOIN_TOKEN, NewJoinToken};
use ampora_api_types::regions::{
    self, ADD_REGION, Grant, INVITE_REGION, LIST_REGIONS, NewInvitation, NewRegion, RegionState,
};
use ampora_test_kit::{Node, Stopwatch, requests};
use anyhow::Context;
use serde::de::DeserializeOwned;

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

    async fn call<R: DeserializeOwned, Q, B>(&self, call: Call<R, Q, B>) -> Result<R, CallError> {
        self.operator.call(self.slot(), call).await
    }

    /// Makes a change that must succeed. Retries the request while the response status is 503.
    async fn change<R: DeserializeOwned, Q, B>(&self, call: Call<R, Q, B>) -> anyhow::Result<R> {
        let send = async || match self.call(call.clone()).await {
            Err(CallError::Refused(problem)) if problem.status == 503 => None,
            outcome => Some(outcome),
        };
        let what = format!("{} {}", self.name, call.request.target());
        until(&what, WAIT_LIMIT, send).await?.context(what)
    }

    /// Repeats a read until its response satisfies `condition`. Returns how long that took.
    async fn until<R: DeserializeOwned + Debug, Q>(
        &self,
        call: Call<R, Q>,
        condition: impl Fn(&R) -> bool,
    ) -> anyhow::Result<Duration> {
        let (began, what, mut last) = (Stopwatch::now(), call.request.target(), None);
        let reached = until(&what, 3 * WAIT_LIMIT, async || {
            last.insert(self.call(call.clone()).await).as_ref().is_ok_and(&condition).then_some(())
        });
        reached.await.with_context(|| format!("{} answered {last:?}", self.name))?;
        Ok(began.elapsed())
    }

    /// Returns the region `other` as this cluster sees it.
    async fn view_of(&self, other: &str) -> anyhow::Result<regions::Region> {
        let list = self.call(LIST_REGIONS.call()).await?;
        list.items.into_iter().find(|region| &*region.name == other).context("no such region")
    }

    /// Waits until this cluster's view of the region `other` satisfies `condition`. Returns how long that took.
    async fn until_view_of(
        &self,
        other: &str,
        condition: impl Fn(&regions::Region) -> bool,
    ) -> anyhow::Result<Duration> {
        self.until(LIST_REGIONS.call(), |list| {
            list.items.iter().any(|region| &*region.name == other && condition(region))
        })
        .await
    }

    async fn wait_for_region_state(&self, other: &str, state: RegionState) -> anyhow::Result<Duration> {
        self.until_view_of(other, |region| region.state == state).await
    }

    async fn join_token(&self) -> anyhow::Result<String> {
        let create = CREATE_JOIN_TOKEN.call().body(&NewJoinToken { max_uses: None, ttl_seconds: None });
        self.change(create).await?.token.context("no join token")
    }

    async fn join(&mut self, slot: u64) -> anyhow::Result<()> {
        let node = node::start(&self.home, slot, Some(&self.join_token().await?)).await?;
        self.nodes.insert(slot, node);
        Ok(())
    }

    async fn until_three_voters(&self) -> anyhow::Result<Duration> {
        self.until(SHOW_CLUSTER.call(), |cluster| {
            cluster.nodes.iter().filter(|node| node.role == NodeRole::Voter && node.live).count() == 3
        })
        .await
    }

    /// Invites `other` to call this cluster. Returns the request with which `other` accepted the invitation.
    async fn invite(&self, other: &Self, grant: Grant) -> anyhow::Result<NewRegion> {
        let invitation = NewInvitation { grant: Some(grant), ..requests::invitation(other.name) };
        let created = self.change(INVITE_REGION.call().body(&invitation)).await?;
        let acceptance = NewRegion { name: self.name.into(), token: created.token.context("no token")? };
        other.change(ADD_REGION.call().body(&acceptance)).await?;
        Ok(acceptance)
    }
}
