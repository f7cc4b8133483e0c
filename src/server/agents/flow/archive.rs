//! Saves the time series of the last week's flow to a file, and fills their gaps with data from other nodes.
//!
//! Every node records the same sums, so the series outlive any one node. They are not part of a backup.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ampora_files::Replacement;
use ampora_flow::Series;
use ampora_ids::NodeId;
use ampora_index::flow::Subject;
use ampora_storage::codec::{EnvelopeKind, decode, encode};
use tokio_util::sync::CancellationToken;

use super::Flow;
use super::digests::other_nodes;
use super::messages::{self, Message, Reply};

/// The name of the file in the data directory. It is a sequence of pages, each preceded by its length in four bytes.
const FILE: &str = "flow.series";

/// The number of series in a page. This many full series fit within the size limit of an encoded value.
const PAGE_SERIES: usize = 32;

/// How often the task looks for work.
const TICK: Duration = Duration::from_secs(1);

/// The time between two saves, per page of the archive, so that a large archive is written less often than a small one.
const SAVE_MS_PER_PAGE: u64 = 15_000;

/// The minimum time until gaps are filled again: `FILL_MS` after a success, `FILL_RETRY_MS` after a failure.
const FILL_MS: u64 = 60_000;
const FILL_RETRY_MS: u64 = 10_000;

/// Returns the page of series after `after`.
pub(super) fn page(flow: &Flow, after: Option<&Subject>) -> Vec<(Subject, Series)> {
    flow.cluster_flow().archive.read().page(after, PAGE_SERIES)
}

fn fill(flow: &Flow, page: Vec<(Subject, Series)>) {
    let cluster_flow = flow.cluster_flow();
    let mut archive = cluster_flow.archive.write();
    page.into_iter().for_each(|(subject, series)| archive.fill_from(subject, &series));
}

/// Loads the archive, and keeps it complete and saved until `stop` is cancelled.
pub(super) async fn drive(flow: &Arc<Flow>, data_dir: &Path, stop: &CancellationToken) {
    let path = data_dir.join(FILE);
    if let Err(error) = run_blocking(flow, path.clone(), load).await {
        tracing::warn!(%error, path = %path.display(), "the series of the data flow cannot be read in full");
    }
    flow.has_gap.store(true, Ordering::Relaxed);
    let mut fill_at = flow.node.clock.boot_time();
    let mut save_at = flow.node.clock.boot_time();
    loop {
        let now = flow.node.clock.boot_time();
        if now >= fill_at && flow.has_gap.swap(false, Ordering::Relaxed) {
            let is_filled = stop.run_until_cancelled(fill_from_peers(flow)).await == Some(true);
            flow.has_gap.fetch_or(!is_filled, Ordering::Relaxed);
            fill_at = now + if is_filled { FILL_MS } else { FILL_RETRY_MS };
        }
        let is_last = stop.run_until_cancelled(tokio::time::sleep(TICK)).await.is_none();
        if (is_last || now >= save_at) && flow.is_unsaved.swap(false, Ordering::Relaxed) {
            let pages = run_blocking(flow, path.clone(), save).await.unwrap_or_else(|error| {
                tracing::warn!(%error, path = %path.display(), "the series of the data flow cannot be saved");
                0
            });
            save_at = now + pages.max(1) * SAVE_MS_PER_PAGE;
        }
        if is_last {
            return;
        }
    }
}

/// Fills gaps from all other live nodes. Returns whether every one of them has sent all its series.
async fn fill_from_peers(flow: &Flow) -> bool {
    let nodes = other_nodes(&flow.node, &flow.node.consensus.view().fleet);
    let mut is_filled = true;
    for node in nodes {
        is_filled &= fill_from(flow, node).await;
    }
    is_filled
}

async fn fill_from(flow: &Flow, node: NodeId) -> bool {
    let mut after = None;
    while let Some(Reply::Series(page)) = messages::send(flow, node, &Message::Series(after.clone())).await {
        let Some((last, _)) = page.last().filter(|(last, _)| Some(last) > after.as_ref()) else { return true };
        after = Some(last.clone());
        fill(flow, page);
        flow.is_unsaved.store(true, Ordering::Relaxed);
    }
    false
}

async fn run_blocking<T: Send + 'static>(
    flow: &Arc<Flow>,
    path: PathBuf,
    work: fn(&Flow, &Path) -> io::Result<T>,
) -> io::Result<T> {
    let worker = Arc::clone(flow);
    flow.node.tasks.spawn_blocking(move || work(&worker, &path)).await?
}

fn load(flow: &Flow, path: &Path) -> io::Result<()> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => BufReader::new(opened?),
    };
    loop {
        let mut length = [0; 4];
        let mut bytes = Vec::new();
        file.read_exact(&mut length)?;
        if length == [0; 4] {
            return Ok(());
        }
        file.by_ref().take(u32::from_be_bytes(length).into()).read_to_end(&mut bytes)?;
        fill(flow, decode(EnvelopeKind::FlowSeries, &bytes)?);
    }
}

/// Replaces the file, and ends it with a length of 0. Returns the number of pages.
fn save(flow: &Flow, path: &Path) -> io::Result<u64> {
    let replacement = Replacement::new(path)?;
    let mut file = BufWriter::new(replacement.file());
    let mut series = page(flow, None);
    let mut pages = 0;
    while let Some((last, _)) = series.last() {
        let bytes = encode(EnvelopeKind::FlowSeries, &series)?;
        file.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_be_bytes())?;
        file.write_all(&bytes)?;
        series = page(flow, Some(last));
        pages += 1;
    }
    file.write_all(&[0; 4])?;
    file.into_inner()?;
    replacement.commit()?;
    Ok(pages)
}
