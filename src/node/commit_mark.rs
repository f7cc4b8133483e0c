//! Keeps the [commit mark](ampora_storage::commit_mark) current, by which the next start notices lost changes.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::log_limiter::FOR_TEN_SECONDS;
use ampora_base::tasks::Tasks;
use ampora_raft::{Consensus, RowStore};
use ampora_storage::commit_mark::CommitMarkFile;
use tokio_util::sync::CancellationToken;

/// The interval between updates. With the delay of the stored rows, the mark lags by less than a second.
const PERIOD: Duration = Duration::from_millis(500);

/// Writes the commit mark of a running node.
#[derive(Clone, Debug)]
pub(super) struct CommitMarker {
    file: Arc<CommitMarkFile>,
    cluster_id: u128,
    /// The rows reflect only committed entries, so the index of the flushed rows is the mark.
    rows: Arc<dyn RowStore>,
}

impl CommitMarker {
    /// Writes the first mark. The node must belong to its cluster by now.
    pub(super) fn open(data_dir: &Path, consensus: &Consensus, rows: Arc<dyn RowStore>) -> io::Result<Self> {
        let file = Arc::new(CommitMarkFile::open(data_dir)?);
        let marker = Self { file, cluster_id: consensus.view().fleet.meta().lineage, rows };
        marker.write()?;
        Ok(marker)
    }

    /// Writes the current mark. Blocks.
    pub(super) fn write(&self) -> io::Result<()> {
        self.file.write(self.cluster_id, self.rows.durable_index())
    }

    /// Writes the mark whenever it has changed, until `stop` is cancelled.
    pub(super) async fn drive(self, stop: CancellationToken) {
        let mut marked_index = 0;
        while stop.run_until_cancelled(tokio::time::sleep(PERIOD)).await.is_some() {
            let index = self.rows.durable_index();
            if index == marked_index {
                continue;
            }
            let marker = self.clone();
            match Tasks::new().spawn_blocking(move || marker.write()).await.map_err(io::Error::other).flatten() {
                Ok(()) => marked_index = index,
                Err(error) => tracing::warn!(suppressed = FOR_TEN_SECONDS, %error, "cannot write the commit mark"),
            }
        }
    }
}
