//! Checks that the API of every running node keeps answering reads and writes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use ampora_api_types::client::Client;
use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_api_types::tokens::LIST_TOKENS;
use ampora_base::clock::SystemClock;
use ampora_fleet::state::limits::VERSIONS_MAX;
use ampora_test_kit::{client, requests, within};
use anyhow::Context;
use serde::de::IgnoredAny;

use super::process::Server;

/// The time after which a request that has not succeeded, even with retries, is an outage.
const OUTAGE: Duration = Duration::from_secs(30);

/// The pause between two rounds of requests, and before a retry.
const PAUSE: Duration = Duration::from_millis(250);

/// Returns a request that adds one entry or more to the log, if no earlier one had this name and number.
pub(crate) fn small_write(name: &str, number: usize) -> Request {
    requests::create_version(&format!("{name}-{}", number / VERSIONS_MAX), &format!("number: {number}\n")).request
}

/// Sends requests to the nodes in turn.
#[derive(Default)]
pub(crate) struct Probe {
    /// A client for each running node, by its slot.
    clients: RefCell<BTreeMap<u8, Rc<Client>>>,
    /// The longest time until each kind of request succeeded, in milliseconds.
    pub(crate) slowest_ms: RefCell<BTreeMap<&'static str, u128>>,
}

impl Probe {
    /// Includes a node from now on.
    pub(crate) fn add(&self, slot: u8, server: &Server) -> anyhow::Result<()> {
        let node = server.node()?;
        self.clients.borrow_mut().insert(slot, Rc::new(client(&node.admin_url(), &node.token)));
        Ok(())
    }

    /// Excludes a node from now on.
    pub(crate) fn remove(&self, slot: u8) {
        self.clients.borrow_mut().remove(&slot);
    }

    /// Sends requests until there is an outage.
    pub(crate) async fn run(&self) -> anyhow::Result<Infallible> {
        let mut round = 0;
        loop {
            round += 1;
            let write = small_write("probe", round);
            // The summary also waits for the index of agents.
            let reads = [("read", LIST_TOKENS.call().request), ("summary", SHOW_SUMMARY.call().request)];
            for (kind, request) in reads.into_iter().chain([("write", write)]) {
                let began_us = SystemClock.micros();
                let attempt = async || self.call(round, Call::from(request.clone())).await;
                within(OUTAGE).every(PAUSE).until_async(kind, attempt).await?;
                let took_ms = SystemClock.elapsed(began_us).as_millis();
                let mut slowest_ms = self.slowest_ms.borrow_mut();
                let slowest = slowest_ms.entry(kind).or_default();
                *slowest = took_ms.max(*slowest);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn call(&self, round: usize, call: Call<IgnoredAny>) -> anyhow::Result<()> {
        let client = {
            let clients = self.clients.borrow();
            clients.values().nth(round % clients.len().max(1)).context("no node runs")?.clone()
        };
        tokio::time::timeout(OUTAGE, client.call_once(call, None)).await??;
        Ok(())
    }
}
