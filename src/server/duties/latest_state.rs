//! Makes the table `agent_latest` agree with the fleet again after either of them has gone back.
//!
//! The task compares all agents when it gets the lease, when the primary of Postgres is another one or has restarted, when
//! the table was restored, when history gets a gap, and once an hour.

use std::collections::BTreeMap;
use std::time::Duration;

use ampora_fleet::records::{AgentRecord, HistoryGaps};
use ampora_fleet::state::Fleet;
use ampora_history::postgres::PostgresHandle;
use ampora_history::postgres::corrections::Comparison;
use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_storage_history::event::Event;
use ampora_storage_history::postgres::latest::{self, LatestState};
use ampora_storage_history::postgres::lineage;
use ampora_time::BootTime;
use anyhow::Context;

use crate::leases::LeaseGuard;

/// The pause before each check. It also lets the nodes export the events that they still have, which are more detailed than a
/// correction.
const PAUSE: Duration = Duration::from_secs(5);

/// The interval between comparisons that nothing has asked for.
const ROUTINE_MS: u64 = 3_600_000;

/// The number of comparisons for one occasion, if agents keep changing.
const PASSES_MAX: u32 = 3;

/// The number of rows that are read at a time, and the most agents that are written at a time.
const PAGE_AGENTS: u16 = 1_000;

/// The facts whose change starts a comparison, because the table may have become wrong.
#[derive(Debug, PartialEq, Eq)]
struct Triggers {
    /// The time at which the primary of Postgres started, in microseconds; `None` if it does not answer.
    primary_started_us: Option<i64>,
    /// The file of the table, which a restore replaces; `None` if Postgres does not answer.
    table_file: Option<String>,
    gaps: HistoryGaps,
}

impl Triggers {
    async fn read(lease: &LeaseGuard, postgres: &PostgresHandle) -> Self {
        let table_file = async { latest::file_path(&mut postgres.servers.primary().await?).await };
        Self {
            primary_started_us: postgres.servers.primary_started_us().await,
            table_file: table_file.await.ok(),
            gaps: lease.node().consensus.view().fleet.history_gaps().clone(),
        }
    }
}

/// Runs the task while the lease is held.
pub async fn perform(lease: LeaseGuard, postgres: PostgresHandle) {
    let node = lease.node();
    let mut seen = None;
    let mut routine_at = BootTime::ZERO;
    let mut passes_left = 0;
    loop {
        postgres.wait_for_schema().await;
        let present = Some(Triggers::read(&lease, &postgres).await);
        if present != seen || node.clock.boot_time() >= routine_at {
            seen = present;
            routine_at = node.clock.boot_time() + ROUTINE_MS;
            passes_left = PASSES_MAX;
        }
        tokio::time::sleep(PAUSE).await;
        if passes_left > 0 && lease.is_held() {
            match compare_all(&lease, &postgres).await {
                Ok(Tally { postponed: 0, .. }) => passes_left = 0,
                Ok(_) => passes_left -= 1,
                // The export reports the problems of Postgres.
                Err(error) => {
                    tracing::debug!(error = format!("{error:#}"), "cannot compare agent_latest with the fleet")
                }
            }
        }
    }
}

/// The numbers of agents whose rows differed.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    corrected: usize,
    postponed: usize,
}

async fn compare_all(lease: &LeaseGuard, postgres: &PostgresHandle) -> anyhow::Result<Tally> {
    let node = lease.node();
    let fleet_lineage = node.consensus.view().fleet.meta().lineage;
    let mut tally = Tally::default();
    let mut after = InstanceUid::nil();
    loop {
        // The connection is returned after each page, because the pool may have only one.
        let mut connection = postgres.servers.primary().await?;
        let current = lineage::current(&mut connection, fleet_lineage).await?;
        let lineage = lineage::number(&mut connection, current).await?;
        let rows = latest::read_states(&mut connection, after, PAGE_AGENTS).await?;
        node.consensus.read_barrier().await.context("the fleet may be outdated")?;
        let view = node.consensus.view();
        if rows.iter().any(|row| row.lineage == lineage && is_ahead_of(row, &view.fleet)) {
            tracing::warn!(
                "Postgres has sessions that this fleet never had, as after a restored disk: it gets another lineage"
            );
            lineage::record_reset(&mut connection, fleet_lineage).await?;
            return Ok(Tally { postponed: 1, ..tally });
        }
        let comparison =
            Comparison { lineage, hash_key: view.fleet.meta().hash_key, node: node.id, now: node.clock.wall_time() };
        let (agents, page_end) = pair_up(&rows, &view.fleet, after);
        let mut events = BTreeMap::<NodeId, Vec<Event>>::new();
        for (uid, (row, record)) in agents {
            let correction = comparison.correct(uid, row, record);
            tally.postponed += usize::from(correction.is_postponed);
            if !correction.events.is_empty() {
                tally.corrected += 1;
                events.entry(correction.node).or_default().extend(correction.events);
            }
            tokio::task::consume_budget().await;
        }
        for (owner, events) in events {
            latest::write_corrections(&mut connection, owner, events, lineage).await?;
        }
        let Some(page_end) = page_end else { break };
        after = page_end;
    }
    if tally.corrected > 0 {
        tracing::info!(agents = tally.corrected, "corrected the latest state of agents in Postgres");
    }
    Ok(tally)
}

/// Returns `true` if a row has an event of a session that is newer than the fleet.
fn is_ahead_of(row: &LatestState, fleet: &Fleet) -> bool {
    let session = fleet.agent_record(row.agent).and_then(|record| record.session);
    row.fence > session.map_or(Fence(fleet.meta().fence), |session| session.fence)
}

/// The row and the record of each agent that has either.
type Pairs<'a> = BTreeMap<InstanceUid, (Option<&'a LatestState>, Option<&'a AgentRecord>)>;

/// Pairs a page of rows with the records that follow `after`. Returns the last UID up to which both sides are complete, or
/// `None` at the end.
fn pair_up<'a>(rows: &'a [LatestState], fleet: &'a Fleet, after: InstanceUid) -> (Pairs<'a>, Option<InstanceUid>) {
    let page_len = usize::from(PAGE_AGENTS);
    let records = Vec::from_iter(fleet.agent_records(Some(after)).take(page_len));
    let ends = [rows.get(page_len - 1).map(|row| row.agent), records.get(page_len - 1).map(|record| record.uid)];
    let page_end = ends.into_iter().flatten().min();
    let mut pairs = Pairs::new();
    for row in rows {
        pairs.entry(row.agent).or_default().0 = Some(row);
    }
    for record in records {
        pairs.entry(record.uid).or_default().1 = Some(record);
    }
    pairs.retain(|uid, _| page_end.is_none_or(|end| *uid <= end));
    (pairs, page_end)
}
