//! The state machine that openraft drives.
//!
//! It applies entries to the fleet (the replicated state) in memory, queues changed rows for the store, publishes the
//! new state, and then returns the outcome to the proposer.

use std::fmt;
use std::io;
use std::sync::Arc;

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::Proposal;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::sizes::encoded_bytes;
use arc_swap::ArcSwap;
use futures_util::{Stream, TryStreamExt};
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;

use crate::agreement::DigestComparison;
use crate::handle::View;
use crate::log_limits::{LogLimits, LogUsage};
use crate::offload::{offload, spawn_detached};
use crate::ports::{AppliedState, EffectSink, EntryChanges, RowStore};
use crate::snapshot::SnapshotData;
use crate::type_config::TypeConfig;

/// The state machine of one node.
#[derive(Clone)]
pub struct StateMachine {
    state: AppliedState,
    fleet: Fleet,
    store: Arc<dyn RowStore>,
    view: Arc<ArcSwap<View>>,
    sink: Arc<dyn EffectSink>,
    /// The last index that was in the log at startup. The effects of entries up to it were already published.
    last_replayed_index: u64,
    log_usage: Arc<Mutex<LogUsage>>,
    digest_comparison: Arc<DigestComparison>,
}

/// The assumed size of entries that have no proposal.
const ENTRY_WITHOUT_PROPOSAL_BYTES: usize = 256;

/// A batch with at least this many operations takes milliseconds to apply.
const LARGE_BATCH_OPS: usize = 64;

/// Replaces the content of the store with a snapshot. Returns the new fleet.
fn install(store: &dyn RowStore, state: &AppliedState, snapshot: &SnapshotData) -> io::Result<Fleet> {
    let rows = snapshot.rows()?;
    let in_memory = rows.iter().filter(|(key, _)| !key.kind().is_disk_only);
    let fleet = Fleet::load(in_memory.cloned()).map_err(io::Error::other)?;
    store.install(state, &rows)?;
    Ok(fleet)
}

fn is_large_batch(entry: &EntryOf<TypeConfig>) -> bool {
    let EntryPayload::Normal(entry) = &entry.payload else { return false };
    matches!(&entry.proposal, Proposal::NodeBatch(batch) if batch.ops.len() >= LARGE_BATCH_OPS)
}

impl fmt::Debug for StateMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").field("applied", &self.state.index()).finish_non_exhaustive()
    }
}

impl StateMachine {
    /// Loads the rows of `store`. Effects of entries up to `last_replayed_index` are discarded.
    ///
    /// # Errors
    /// If rows are damaged or inconsistent.
    pub fn load(store: Arc<dyn RowStore>, sink: Arc<dyn EffectSink>, last_replayed_index: u64) -> io::Result<Self> {
        let loaded = store.load()?;
        let fleet = Fleet::load(loaded.rows.into_iter()).map_err(io::Error::other)?;
        let view = View { fleet: fleet.clone(), applied_index: loaded.state.index() };
        Ok(Self {
            state: loaded.state,
            fleet,
            store,
            view: Arc::new(ArcSwap::from_pointee(view)),
            sink,
            last_replayed_index,
            log_usage: Arc::new(Mutex::new(LogUsage::new(LogLimits::NONE))),
            digest_comparison: Arc::default(),
        })
    }

    /// Sets the limits of the log. Returns a new counter of applied entries, which tells when to purge the log.
    pub(super) fn limit_log(&mut self, limits: LogLimits) -> Arc<Mutex<LogUsage>> {
        self.log_usage = Arc::new(Mutex::new(LogUsage::new(limits)));
        self.log_usage.clone()
    }

    pub(super) fn view(&self) -> Arc<ArcSwap<View>> {
        self.view.clone()
    }

    /// The comparison of this node's state with the leader's.
    pub(super) fn digest_comparison(&self) -> Arc<DigestComparison> {
        self.digest_comparison.clone()
    }

    /// Handles the digests of a `NoteProgress` entry: records the leader's digest for comparison, and computes this
    /// node's digest if the entry requests it.
    fn compare_digests(&self, index: u64, proposal: &Proposal) {
        let Proposal::NoteProgress(note) = proposal else {
            return;
        };
        if index <= self.last_replayed_index || !crate::note_progress::all_run_this_version(&self.fleet) {
            // Digests of different Ampora versions are not comparable. A node also sees such digests when it replays or
            // catches up after its own upgrade.
            return;
        }
        if let Some(digest) = note.digest {
            self.digest_comparison.record_leader_digest(digest);
        }
        if note.takes_digest {
            let fleet = self.fleet.clone();
            let digest_comparison = self.digest_comparison.clone();
            spawn_detached(move || digest_comparison.record_own_digest((index, fleet.compute_digest())));
        }
    }

    /// Applies one entry. The caller gets the outcome after the new state is published.
    fn apply_one(&mut self, entry: EntryOf<TypeConfig>) -> Outcome {
        let id = entry.log_id();
        let index = id.index;
        self.state.last = Some(id);
        let bytes = match &entry.payload {
            EntryPayload::Normal(entry) => encoded_bytes(entry),
            EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_WITHOUT_PROPOSAL_BYTES,
        };
        self.log_usage.lock().record_applied(index, bytes);
        let (outcome, effects, dirty, puts) = match &entry.payload {
            EntryPayload::Blank => (Outcome::Done, Vec::new(), Vec::new(), Vec::new()),
            EntryPayload::Membership(membership) => {
                self.state.membership = StoredMembershipOf::<TypeConfig>::new(Some(id), membership.clone());
                (Outcome::Done, Vec::new(), Vec::new(), Vec::new())
            }
            EntryPayload::Normal(entry)
                if mutants::is_active(Mutant::ReplaySkips)
                    && index <= self.last_replayed_index
                    && matches!(entry.proposal, Proposal::MarkDeliveries(_)) =>
            {
                (Outcome::Done, Vec::new(), Vec::new(), Vec::new())
            }
            EntryPayload::Normal(entry) => {
                let is_traced = entry.origin.trace.is_some() && index > self.last_replayed_index;
                let _span = is_traced.then(|| self.sink.apply_span(index, entry));
                let applied = self.fleet.apply(index, entry);
                self.compare_digests(index, &entry.proposal);
                (applied.outcome, applied.effects, applied.dirty, applied.puts)
            }
        };
        self.store.stage(EntryChanges { state: self.state.clone(), fleet: self.fleet.clone(), dirty, puts });
        self.publish_view(index);
        if index > self.last_replayed_index && !effects.is_empty() {
            self.sink.publish(index, effects);
        }
        outcome
    }

    /// Takes a snapshot of the current state.
    fn take_snapshot(&self) -> SnapshotOf<TypeConfig, SnapshotData> {
        let meta = SnapshotMetaOf::<TypeConfig> {
            last_log_id: self.state.last,
            last_membership: self.state.membership.clone(),
        };
        let snapshot = SnapshotData::from_fleet(self.fleet.clone(), self.store.clone());
        SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot }
    }

    fn publish_view(&self, index: u64) {
        self.view.store(Arc::new(View { fleet: self.fleet.clone(), applied_index: index }));
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogIdOf<TypeConfig>>, StoredMembershipOf<TypeConfig>), io::Error> {
        Ok((self.state.last, self.state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let is_large = is_large_batch(&entry);
            let outcome = self.apply_one(entry);
            if let Some(responder) = responder {
                responder.send(outcome);
            }
            if is_large {
                // Heartbeats share this thread. A run of large entries must not hold them up until an election starts.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let state = AppliedState { last: meta.last_log_id, membership: meta.last_membership.clone() };
        let store = self.store.clone();
        let new_state = state.clone();
        // This may take seconds, and consensus must stay responsive.
        let fleet = offload(move || install(&*store, &new_state, &snapshot)).await??;
        self.state = state;
        self.fleet = fleet;
        self.digest_comparison.clear();
        self.publish_view(self.state.index());
        self.sink.fleet_replaced(self.state.index());
        tracing::info!(index = self.state.index(), "a snapshot was installed");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<TypeConfig, SnapshotData>>, io::Error> {
        // Snapshots are taken on demand. No old ones are kept.
        Ok(self.state.last.is_some().then(|| self.take_snapshot()))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;

    /// Takes a snapshot and waits until its rows are flushed, because openraft may then purge the entries it covers.
    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotData>, io::Error> {
        let snapshot = self.take_snapshot();
        if !mutants::is_active(Mutant::PurgeBeyondRows) {
            self.store.wait_durable(self.state.index()).await?;
        }
        Ok(snapshot)
    }
}
