//! Requests agent restarts through the dispatch API at a steady rate and collects the results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ampora_api_types::OrOther;
use ampora_api_types::client::CallError;
use ampora_api_types::dispatches::{Delivery, DeliveryState, Dispatch, LIST_DISPATCHES, SHOW_DISPATCH};
use ampora_test_kit::{Stopwatch, requests};
use ampora_time::timestamp::parse_rfc3339;
use anyhow::Context;
use futures_util::{StreamExt, stream};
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
    fn record(&mut self, response: Result<Dispatch, CallError>) {
        match response {
            Ok(dispatch) => self.accepted.push(dispatch.summary.id),
            Err(CallError::Refused(problem)) if problem.may_have_taken_effect == "no" => {
                *self.refused.entry(problem.code).or_default() += 1;
            }
            Err(_) => self.unknown += 1,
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
pub(crate) async fn restart(operator: &Operator, slot: u64, uid: &str) -> Result<Dispatch, CallError> {
    operator.call(slot, requests::restart(requests::one_agent(uid))).await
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
            responses.record(response);
        }
    }
    while let Some(Ok(response)) = calls.join_next().await {
        responses.record(response);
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
    /// Milliseconds from `queued_at` to `ended_at` for each successful dispatch, sorted.
    pub(crate) finished_ms: Vec<i128>,
}

impl DispatchResults {
    fn record(&mut self, dispatch: Option<Dispatch>) {
        let Some(delivery) = dispatch.and_then(|dispatch| dispatch.page.deliveries.into_iter().next()) else {
            self.open += 1;
            return;
        };
        let sent_ms = self.sent_ms.entry(delivery.owner_node.unwrap_or_default()).or_default();
        sent_ms.extend(ms_since_queued(&delivery, delivery.sent_at.as_deref()));
        match delivery.state {
            OrOther::Known(DeliveryState::Succeeded) => {
                self.succeeded += 1;
                self.finished_ms.extend(ms_since_queued(&delivery, delivery.ended_at.as_deref()));
            }
            OrOther::Known(DeliveryState::Failed | DeliveryState::Expired | DeliveryState::Cancelled) => {
                *self.failed.entry(delivery.error.unwrap_or_else(|| "no error".to_owned())).or_default() += 1;
            }
            OrOther::Known(DeliveryState::Queued | DeliveryState::Sent) | OrOther::Other(_) => self.open += 1,
        }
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

fn ms_since_queued(delivery: &Delivery, end: Option<&str>) -> Option<i128> {
    let at = |time: &str| parse_rfc3339(time).map(|at| i128::from(at.as_ms()));
    Some(at(end?)? - at(&delivery.queued_at)?)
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
        let fetches: Vec<_> = ids.iter().map(|id| operator.call(slot, SHOW_DISPATCH.at([id]))).collect();
        let mut results = DispatchResults::default();
        let mut dispatches = stream::iter(fetches).buffer_unordered(PARALLEL_QUERIES);
        while let Some(dispatch) = dispatches.next().await {
            results.record(dispatch.ok());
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
    async fn read(operator: &Operator, slot: u64) -> Result<Self, CallError> {
        let mut totals = Self::default();
        let pages = operator.pages(slot, LIST_DISPATCHES.call()).await?;
        for counts in pages.iter().flat_map(|page| &page.items).map(|dispatch| &dispatch.counts) {
            totals.succeeded += u64::from(counts.succeeded);
            totals.failed += u64::from(counts.failed + counts.expired + counts.cancelled);
            totals.open += u64::from(counts.queued + counts.sent);
        }
        Ok(totals)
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
