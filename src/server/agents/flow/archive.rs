//! Saves the last week's flow and volume to a file each, and fills their gaps with data from other nodes.
//!
//! Every node records the same sums, so the series outlive any one node. They are not part of a backup.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ampora_files::Replacement;
use ampora_flow::Series;
use ampora_flow::volume::{History, Step, Usage};
use ampora_ids::NodeId;
use ampora_index::flow::{Archive, Subject};
use ampora_storage::codec::{EnvelopeKind, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;

use super::Flow;
use super::digests::other_nodes;
use super::messages::{self, Message, Reply};

/// The number of series in a page. This many full series fit within the size limit of an encoded value.
const PAGE_SERIES: usize = 32;

/// How often the task looks for work.
const TICK: Duration = Duration::from_secs(1);

/// The time between two saves, per page of the archive, so that a large archive is written less often than a small one.
const SAVE_MS_PER_PAGE: u64 = 15_000;

/// The longest time between two saves.
const SAVE_MS_MAX: u64 = 20 * 60_000;

/// The minimum time until gaps are filled again: `FILL_MS` after a success, `FILL_RETRY_MS` after a failure.
const FILL_MS: u64 = 60_000;
const FILL_RETRY_MS: u64 = 10_000;

/// The work that an archive is waiting for.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    has_gap: AtomicBool,
    is_unsaved: AtomicBool,
}

impl Upkeep {
    /// Notes that other nodes may have recorded minutes that the archive lacks.
    pub(super) fn note_gap(&self) {
        self.has_gap.store(true, Ordering::Relaxed);
    }

    /// Notes that the archive has changed since it was saved.
    pub(super) fn note_change(&self) {
        self.is_unsaved.store(true, Ordering::Relaxed);
    }
}

/// Some entries of an archive, in the order of their keys.
type Page<A> = Vec<(<A as Paged>::Key, <A as Paged>::Value)>;

/// An archive that is saved, and copied between nodes, one page at a time.
pub(super) trait Paged: 'static {
    /// The name of the file in the data directory. It is a sequence of pages, each preceded by its length in four bytes.
    const FILE: &str;
    const ENVELOPE: EnvelopeKind;
    type Key: Clone + Ord + Send + Sync + Serialize + DeserializeOwned;
    type Value: Send + Serialize + DeserializeOwned;

    fn upkeep(flow: &Flow) -> &Upkeep;

    /// Returns this node's page after `after`, or its first page.
    fn own_page(flow: &Flow, after: Option<&Self::Key>) -> Page<Self>;

    /// Asks another node for such a page.
    async fn page_of(flow: &Flow, node: NodeId, after: Option<Self::Key>) -> Option<Page<Self>>;

    /// Adds the parts of a page that this node lacks.
    fn add_page(flow: &Flow, page: Page<Self>);
}

impl Paged for Archive {
    const FILE: &str = "flow.series";
    const ENVELOPE: EnvelopeKind = EnvelopeKind::FlowSeries;
    type Key = Subject;
    type Value = Series;

    fn upkeep(flow: &Flow) -> &Upkeep {
        &flow.series_upkeep
    }

    fn own_page(flow: &Flow, after: Option<&Subject>) -> Page<Self> {
        flow.cluster_flow().archive.read().page(after, PAGE_SERIES)
    }

    async fn page_of(flow: &Flow, node: NodeId, after: Option<Subject>) -> Option<Page<Self>> {
        let Reply::Series(page) = messages::send(flow, node, &Message::Series(after)).await? else { return None };
        Some(page)
    }

    fn add_page(flow: &Flow, page: Page<Self>) {
        let cluster_flow = flow.cluster_flow();
        let mut archive = cluster_flow.archive.write();
        page.into_iter().for_each(|(subject, series)| archive.fill_from(subject, &series));
    }
}

impl Paged for History {
    const FILE: &str = "flow.volume";
    const ENVELOPE: EnvelopeKind = EnvelopeKind::VolumeHistory;
    type Key = Step;
    type Value = Arc<Usage>;

    fn upkeep(flow: &Flow) -> &Upkeep {
        &flow.volume_upkeep
    }

    fn own_page(flow: &Flow, after: Option<&Step>) -> Page<Self> {
        flow.cluster_flow().volume_history.read().page(after)
    }

    async fn page_of(flow: &Flow, node: NodeId, after: Option<Step>) -> Option<Page<Self>> {
        let Reply::VolumeHistory(page) = messages::send(flow, node, &Message::VolumeHistory(after)).await? else {
            return None;
        };
        Some(page)
    }

    fn add_page(flow: &Flow, page: Page<Self>) {
        let cluster_flow = flow.cluster_flow();
        let mut history = cluster_flow.volume_history.write();
        page.into_iter().for_each(|(step, usage)| history.fill(step, usage));
    }
}

/// Loads the archive, and keeps it complete and saved until `stop` is cancelled.
pub(super) async fn drive<A: Paged>(flow: &Arc<Flow>, data_dir: &Path, stop: &CancellationToken) {
    let path = data_dir.join(A::FILE);
    let upkeep = A::upkeep(flow);
    if let Err(error) = run_blocking(flow, path.clone(), load::<A>).await {
        tracing::warn!(%error, path = %path.display(), "the series of the data flow cannot be read in full");
    }
    upkeep.note_gap();
    let mut fill_at = flow.node.clock.boot_time();
    let mut save_at = flow.node.clock.boot_time();
    loop {
        let now = flow.node.clock.boot_time();
        if now >= fill_at && upkeep.has_gap.swap(false, Ordering::Relaxed) {
            let is_filled = stop.run_until_cancelled(fill_from_peers::<A>(flow)).await == Some(true);
            upkeep.has_gap.fetch_or(!is_filled, Ordering::Relaxed);
            fill_at = now + if is_filled { FILL_MS } else { FILL_RETRY_MS };
        }
        let is_last = stop.run_until_cancelled(tokio::time::sleep(TICK)).await.is_none();
        if (is_last || now >= save_at) && upkeep.is_unsaved.swap(false, Ordering::Relaxed) {
            let pages = run_blocking(flow, path.clone(), save::<A>).await.unwrap_or_else(|error| {
                tracing::warn!(%error, path = %path.display(), "the series of the data flow cannot be saved");
                0
            });
            save_at = now + SAVE_MS_MAX.min(pages.max(1) * SAVE_MS_PER_PAGE);
        }
        if is_last {
            return;
        }
    }
}

/// Fills gaps from all other live nodes. Returns whether every one of them has sent all its series.
async fn fill_from_peers<A: Paged>(flow: &Flow) -> bool {
    let nodes = other_nodes(&flow.node, &flow.node.consensus.view().fleet);
    let mut is_filled = true;
    for node in nodes {
        is_filled &= fill_from::<A>(flow, node).await;
    }
    is_filled
}

async fn fill_from<A: Paged>(flow: &Flow, node: NodeId) -> bool {
    let mut after = None;
    while let Some(page) = A::page_of(flow, node, after.clone()).await {
        let Some((last, _)) = page.last().filter(|(last, _)| Some(last) > after.as_ref()) else { return true };
        after = Some(last.clone());
        A::add_page(flow, page);
        A::upkeep(flow).note_change();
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

fn load<A: Paged>(flow: &Flow, path: &Path) -> io::Result<()> {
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
        A::add_page(flow, decode(A::ENVELOPE, &bytes)?);
    }
}

/// Replaces the file, and ends it with a length of 0. Returns the number of pages.
fn save<A: Paged>(flow: &Flow, path: &Path) -> io::Result<u64> {
    let replacement = Replacement::new(path)?;
    let mut file = BufWriter::new(replacement.file());
    let mut series = A::own_page(flow, None);
    let mut pages = 0;
    while let Some((last, _)) = series.last() {
        let bytes = encode(A::ENVELOPE, &series)?;
        file.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_be_bytes())?;
        file.write_all(&bytes)?;
        series = A::own_page(flow, Some(last));
        pages += 1;
    }
    file.write_all(&[0; 4])?;
    file.into_inner()?;
    replacement.commit()?;
    Ok(pages)
}
