//! Requests agent restarts through the dispatch API at a steady rate and collects the results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ampora_base::timestamp::parse_rfc3339;
use ampora_test_kit::{Response, Stopwatch};
use anyhow::Context;
use futures_util::{StreamExt, stream};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::operator::Operator;

/// Number of dispatches that are queried in parallel.
const PARALLEL_QUERIES: usize = 8;

/// Time limit for a restart to reach a final state. The agent must confirm it within 120 s, and the queried node may be
/// slightly behind.
const FINISH_TIMEOUT: Duration = Duration::from_secs(180);

/// The agents to restart, which are selected round-robin.
#[derive(Clone)]
pub(crate) struct Targets {
    uids: Arc<Vec<String>>,
    next: Arc<AtomicUsize>,
}

impl Targets {
    pub(crate) fn new(uids: Vec<String>) -> Self {
        Self { uids: Arc::new(uids), next: Arc::default() }
    }

    fn next(&self) -> String {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let uid = self.uids.get(number % self.uids.len().max(1));
        uid.cloned().unwrap_or_default()
    }
}

/// The responses to the requests.
#[derive(Debug, Default)]
pub(crate) struct Responses {
    /// IDs of accepted dispatches.
    pub(crate) accepted: Vec<String>,
    /// Rejected requests that had no effect, by error code.
    pub(crate) refused: BTreeMap<String, usize>,
    /// Requests without a response, or that may have taken effect.
    pub(crate) unknown: usize,
}

impl Responses {
    fn record(&mut self, response: &Response) {
        let text = |name: &str| response.body[name].as_str().unwrap_or_default().to_owned();
        if response.is_success() {
            self.accepted.push(text("id"));
        } else if response.status != 0 && text("may_have_taken_effect") == "no" {
            *self.refused.entry(text("code")).or_default() += 1;
        } else {
            self.unknown += 1;
        }
    }

    /// Returns a summary for the report.
    pub(crate) fn describe(&self) -> String {
        let refused: usize = self.refused.values().sum();
        let (accepted, unknown) = (self.accepted.len(), self.unknown);
        format!("{accepted} accepted, {refused} refused, {unknown} unknown")
    }
}

/// Asks the node in `slot` to restart an agent.
pub(crate) async fn restart(operator: &Operator, slot: u64, uid: &str) -> Response {
    let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    operator.request(slot, Method::POST, "/dispatches", Some(&body)).await
}

/// Requests that are sent at a steady rate until they are stopped.
pub(crate) struct PacedRequests {
    stop: watch::Sender<bool>,
    tasks: JoinSet<Responses>,
}

impl PacedRequests {
    /// Starts to send requests through these nodes in turn.
    pub(crate) fn begin(operator: &Operator, targets: &Targets, slots: &[u64], per_second: u32) -> Self {
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        let sender = send_requests(
            operator.clone(),
            targets.clone(),
            slots.to_vec(),
            Duration::from_secs(1) / per_second,
            stopped,
        );
        tasks.spawn(sender);
        Self { stop, tasks }
    }

    /// Stops sending requests and waits for the responses.
    pub(crate) async fn stop(mut self) -> anyhow::Result<Responses> {
        self.stop.send_replace(true);
        let responses = self.tasks.join_next().await.context("the request task is missing")?;
        Ok(responses?)
    }
}

async fn send_requests(
    operator: Operator,
    targets: Targets,
    slots: Vec<u64>,
    period: Duration,
    mut stopped: watch::Receiver<bool>,
) -> Responses {
    let mut tick = tokio::time::interval(period);
    let mut calls = JoinSet::new();
    let mut responses = Responses::default();
    for slot in slots.into_iter().cycle() {
        tokio::select! {
            _ = tick.tick() => {}
            _ = stopped.wait_for(|stopped| *stopped) => break,
        }
        let (operator, uid) = (operator.clone(), targets.next());
        calls.spawn(async move { restart(&operator, slot, &uid).await });
        while let Some(Ok(response)) = calls.try_join_next() {
            responses.record(&response);
        }
    }
    while let Some(Ok(response)) = calls.join_next().await {
        responses.record(&response);
    }
    responses
}

/// The aggregated results of dispatches that each target a single agent.
#[derive(Debug, Default)]
pub(crate) struct DispatchResults {
    pub(crate) succeeded: usize,
    /// Failed dispatches by error.
    pub(crate) failed: BTreeMap<String, usize>,
    /// Dispatches that are unfinished or missing.
    pub(crate) open: usize,
    /// Milliseconds from `queued_at` to `sent_at`, grouped by the node that owns the agent.
    sent_ms: BTreeMap<u64, Vec<i128>>,
    /// Milliseconds from `queued_at` to `finished_at` for each successful dispatch, sorted.
    pub(crate) finished_ms: Vec<i128>,
}

impl DispatchResults {
    fn record(&mut self, dispatch: &Value) {
        let delivery = &dispatch["deliveries"][0];
        match delivery["state"].as_str().unwrap_or_default() {
            "succeeded" => {
                self.succeeded += 1;
                self.finished_ms.extend(ms_since_queued(delivery, "finished_at"));
            }
            "failed" | "expired" | "cancelled" => {
                let error = delivery["error"].as_str().unwrap_or("no error").to_owned();
                *self.failed.entry(error).or_default() += 1;
            }
            _ => self.open += 1,
        }
        let owner = delivery["owner_node"].as_u64().unwrap_or_default();
        let sent_ms = self.sent_ms.entry(owner).or_default();
        sent_ms.extend(ms_since_queued(delivery, "sent_at"));
    }

    /// Returns the sorted times from `queued_at` to `sent_at`, in milliseconds, for agents that the node in `slot` does
    /// not own.
    pub(crate) fn sent_ms_excluding(&self, slot: u64) -> Vec<i128> {
        let others = self.sent_ms.iter().filter(|(owner, _)| **owner != slot);
        let mut sent: Vec<i128> = others.flat_map(|(_, sent)| sent).copied().collect();
        sent.sort_unstable();
        sent
    }

    /// Returns a summary for the report.
    pub(crate) fn describe(&self) -> String {
        let failed: Vec<String> =
            self.failed.iter().map(|(error, count)| format!(", {count} failed ({error})")).collect();
        let (succeeded, open) = (self.succeeded, self.open);
        format!("{succeeded} succeeded{}, {open} unfinished", failed.concat())
    }
}

fn ms_since_queued(delivery: &Value, end: &str) -> Option<i128> {
    let at = |name: &str| parse_rfc3339(delivery[name].as_str()?).map(i128::from);
    Some(at(end)? - at("queued_at")?)
}

/// Returns a percentile.
pub(crate) fn percentile(sorted: &[i128], percent: usize) -> i128 {
    let index = (sorted.len() * percent).div_ceil(100).max(1) - 1;
    sorted.get(index).copied().unwrap_or_default()
}

/// Waits until all these dispatches are finished and returns the results.
pub(crate) async fn results(operator: &Operator, slot: u64, ids: &[String]) -> DispatchResults {
    let began = Stopwatch::now();
    loop {
        let fetch = |id: &String| {
            let path = format!("/dispatches/{id}");
            async move { operator.get(slot, &path).await.body }
        };
        let fetches: Vec<_> = ids.iter().map(fetch).collect();
        let mut results = DispatchResults::default();
        let mut dispatches = stream::iter(fetches).buffer_unordered(PARALLEL_QUERIES);
        while let Some(dispatch) = dispatches.next().await {
            results.record(&dispatch);
        }
        if results.open == 0 || began.elapsed() > FINISH_TIMEOUT {
            results.finished_ms.sort_unstable();
            return results;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Counts of all deliveries in the cluster by state, including deliveries whose API request received no response.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) succeeded: u64,
    /// Failed, expired or cancelled.
    pub(crate) failed: u64,
    pub(crate) open: u64,
}

impl Totals {
    async fn read(operator: &Operator, slot: u64) -> Option<Self> {
        let mut totals = Self::default();
        let mut continuation = String::new();
        loop {
            let path = format!("/dispatches?limit=1000{continuation}");
            let page = operator.get(slot, &path).await.body;
            for dispatch in page["items"].as_array()? {
                let count = |state: &str| dispatch["counts"][state].as_u64().unwrap_or_default();
                totals.succeeded += count("succeeded");
                totals.failed += count("failed") + count("expired") + count("cancelled");
                totals.open += count("queued") + count("sent");
            }
            match page["continue"].as_str() {
                Some(token) => continuation = format!("&continue={token}"),
                None => return Some(totals),
            }
        }
    }

    /// Waits until all deliveries are finished and counts them.
    pub(crate) async fn of_fleet(operator: &Operator, slot: u64) -> anyhow::Result<Self> {
        let began = Stopwatch::now();
        loop {
            let totals = Self::read(operator, slot).await.context("cannot list the dispatches")?;
            if totals.open == 0 || began.elapsed() > FINISH_TIMEOUT {
                return Ok(totals);
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}
