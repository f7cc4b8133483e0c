//! Reads all pages of an agent list that merges five single-node clusters (regions), and compares the latency of the
//! first page with the latency for a single cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use ampora_api_types::agents::{AgentListQuery, AgentRowList};
use ampora_api_types::endpoint::Call;
use ampora_api_types::regions::Grant;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_simulate::{SimulatedFleet, SimulationPlan};
use ampora_test_kit::Stopwatch;
use ampora_test_kit::requests::list_rows;
use anyhow::ensure;

use super::Region;
use crate::report::{Report, note};
use crate::testbed::WAIT_LIMIT;
use crate::wait::{seconds, until};
use crate::{Arguments, crowds};

const NAMES: [&str; 5] = ["af", "ap", "eu", "sa", "us"];
const AGENTS_PER_SOCKET: u16 = 50;
/// The number of requests from which a percentile is computed.
const SAMPLES: usize = 100;

/// Runs the measurement with a fifth of the agents in each region.
pub(crate) async fn merged_pages(home: &Path, arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let per_region = arguments.agents / NAMES.len();
    let (mut regions, mut fleets) = (Vec::new(), Vec::new());
    for (slot, name) in (1..).zip(NAMES) {
        let region = Region::start(home, name, slot).await?;
        let plan = SimulationPlan {
            per_socket: AGENTS_PER_SOCKET.into(),
            heartbeat: Duration::from_secs(3600),
            ..crowds::plan(&[slot], per_region, arguments.rate.div_ceil(AGENTS_PER_SOCKET.into()), "crowd", slot)?
        };
        fleets.push(SimulatedFleet::start(plan).await?);
        let took = region.until(SHOW_SUMMARY.call(), |summary| summary.agents.total == per_region).await?;
        note(&format!("{name} has {per_region} agents after {}", seconds(took)));
        if let Some(first) = regions.first() {
            region.invite(first, Grant::Read).await?;
        }
        regions.push(region);
    }
    let reader = &regions[0];
    let began = Stopwatch::now();
    let (first, second) = (read_all(reader, 1000).await?, read_all(reader, 937).await?);
    let distinct = first.iter().collect::<BTreeSet<_>>().len();
    let result = format!("{} rows, {distinct} distinct, in {}", first.len(), seconds(began.elapsed() / 2));
    let holds = first == second && first.is_sorted() && first.len() == distinct && distinct == per_region * NAMES.len();
    report.require(
        "all pages of five regions, twice, with different page sizes",
        &result,
        "complete, sorted and equal",
        holds,
    );
    for sort in ["uid", "state"] {
        let call = list_rows().query(&AgentListQuery { sort: Some(sort.to_owned()), ..AgentListQuery::default() });
        let (one, five) = (p95(reader, call.clone()).await?, p95(reader, call.in_region("*")).await?);
        report.record(
            &format!("p95 of the first 100 rows by {sort}"),
            &format!("{one:.1?} for one cluster, {five:.1?} for five"),
        );
    }
    Ok(())
}

/// Returns the uid and the region of every agent. A page is requested again if any region failed to contribute to it.
async fn read_all(reader: &Region, limit: usize) -> anyhow::Result<Vec<String>> {
    let (mut rows, mut next) = (Vec::new(), Some(list_rows().in_region("*").limit(limit)));
    while let Some(call) = next {
        let is_complete = |page: &AgentRowList| page.incomplete.as_ref().is_some_and(Vec::is_empty);
        let read = async || reader.call(call.clone()).await.ok().filter(is_complete);
        let page = until("a page from all regions", WAIT_LIMIT, read).await?;
        rows.extend(page.items.iter().map(|row| format!("{} {:?}", row.instance_uid, row.region)));
        next = page.r#continue.map(|token| call.after(&token));
    }
    Ok(rows)
}

async fn p95(reader: &Region, call: Call<AgentRowList, AgentListQuery>) -> anyhow::Result<Duration> {
    let mut times = Vec::new();
    for _ in 0..SAMPLES {
        let began = Stopwatch::now();
        let page = reader.call(call.clone()).await?;
        times.push(began.elapsed());
        let is_complete = page.incomplete.as_ref().is_none_or(Vec::is_empty);
        ensure!(is_complete && !page.items.is_empty(), "{}: {page:?}", call.request.target());
    }
    times.sort();
    Ok(times[SAMPLES * 95 / 100 - 1])
}
