//! Answers history queries by merging the results from all nodes' spools and, if it is configured, from Postgres.
//!
//! A spool is the set of files in which a node stores the events that it has recorded.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::observability::names;
use ampora_base::tasks::Tasks;
use ampora_cluster::peer::Peers;
use ampora_fleet::records::{GapCause, HistoryGap};
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::Consensus;
use ampora_storage_history::event::EventKind;
use ampora_storage_history::postgres::reader::ReadConnection;
use ampora_storage_history::postgres::{Error, lineage, read};
use ampora_storage_history::query::{AgentSnapshot, PartialPage, Query};
use ampora_storage_history::spool::Spool;
use ampora_time::WallTime;
use futures_util::future::join_all;

use super::documents::ConfigJson;
use super::gaps::{Coverage, MissingSource, PendingGaps};
use super::postgres::PostgresHandle;

/// A page of an agent's history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistorySlice {
    pub page: PartialPage,
    /// The gaps in the period of the page.
    pub coverage: Coverage,
}

/// A page of the fleet at a past time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FleetSnapshot {
    /// The agents in uid order. A page may be short or empty.
    pub agents: Vec<AgentSnapshot>,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<InstanceUid>,
    /// The gaps in the events before that time.
    pub coverage: Coverage,
}

/// The reason why a history query failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// The store is unreachable or does not answer in time.
    #[error("{0}")]
    Unavailable(String),
    /// The store does not support this query.
    #[error("{0}")]
    Unsupported(String),
}

/// The timeout for querying another node if Postgres is not used. That node then has the only copy of its history.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for querying another node if Postgres is used. That node then contributes only events not yet exported.
const PEER_TIMEOUT_WITH_POSTGRES: Duration = Duration::from_millis(300);

/// The timeout for Postgres.
const POSTGRES_TIMEOUT: Duration = Duration::from_secs(12);

/// The number of an agent's newest effective configurations that are searched for a hash. A few are enough, because the
/// hash in the agent's record is at most seconds out of date.
const RECENT_CONFIGS: u16 = 32;

/// A database that was first used this soon after the founding of the cluster has its whole history.
const FIRST_USE_TOLERANCE_MS: u64 = 60_000;

const DAY_MS: u64 = 86_400_000;

/// Reads history from all places that store it.
#[derive(Debug)]
pub struct HistoryReader {
    /// This node.
    pub node: NodeId,
    /// This node's spool.
    pub spool: Arc<Spool>,
    /// Provides the list of peers.
    pub consensus: Consensus,
    /// The client for other nodes.
    pub peers: Peers,
    /// Postgres, if it is configured.
    pub postgres: Option<PostgresHandle>,
    /// The error, if the Postgres configuration is unusable.
    pub postgres_config_error: Option<String>,
    /// The gaps of this node that are not recorded yet.
    pub gaps: PendingGaps,
    /// `history.retention_days`.
    pub retention_days: u32,
}

/// The state that a Postgres server reports about itself.
#[derive(Clone, Copy)]
struct DatabaseState {
    /// Whether it is up to date.
    is_fresh: bool,
    /// The time since which clusters have written to it.
    first_use: Option<WallTime>,
}

impl DatabaseState {
    async fn of(reader: &mut ReadConnection) -> Result<Self, Error> {
        Ok(Self { is_fresh: reader.is_fresh, first_use: lineage::first_use(&mut reader.connection).await? })
    }
}

impl HistoryReader {
    /// Returns the address of Postgres, in the form in which it appears in [`Self::last_error`].
    pub fn postgres_address(&self) -> Option<Arc<str>> {
        self.postgres.as_ref().map(|postgres| Arc::clone(postgres.servers.primary_address()))
    }

    /// Returns the current problem with writing history to Postgres, if any.
    pub fn last_error(&self) -> Option<String> {
        let postgres = self.postgres.as_ref();
        let last_error = postgres.and_then(PostgresHandle::last_error);
        last_error.or_else(|| self.postgres_config_error.clone())
    }

    /// Reads a page from this node's spool.
    ///
    /// # Errors
    /// Fails if the spool cannot be read.
    pub async fn read_local(&self, query: Query) -> io::Result<PartialPage> {
        let spool = self.spool.clone();
        let started = SystemClock.micros();
        let read = Tasks::new().spawn_blocking(move || spool.query(&query)).await;
        metrics::histogram!(names::DB_QUERY_DURATION, "query" => "history_page", "target" => "embedded")
            .record(SystemClock.elapsed(started).as_secs_f64());
        read.map_err(io::Error::other)?
    }

    /// Reads a page merged from all sources.
    ///
    /// # Errors
    /// Fails if neither the local spool nor Postgres can be read.
    pub async fn page(&self, query: Query) -> Result<HistorySlice, HistoryError> {
        let limit = usize::from(query.limit);
        let (local_result, peer_pages, postgres_result) =
            tokio::join!(self.read_local(query.clone()), self.read_peers(&query), self.read_postgres(&query));
        let mut parts = Vec::new();
        let mut last_error = None;
        let mut missing_sources = Vec::new();
        let mut database = None;
        match postgres_result {
            None => {}
            Some(Ok((page, state))) => {
                parts.push(page);
                database = Some(state);
            }
            Some(Err(reason)) => {
                missing_sources.push(MissingSource::Postgres);
                last_error = Some(reason);
            }
        }
        match local_result {
            Ok(part) => parts.push(part),
            Err(error) => {
                tracing::warn!(%error, "the spool cannot be read");
                missing_sources.push(MissingSource::Node(self.node));
                last_error = Some(format!("the history of this node cannot be read: {error}"));
            }
        }
        if parts.is_empty()
            && let Some(reason) = last_error
        {
            return Err(HistoryError::Unavailable(reason));
        }
        for (node, part) in peer_pages {
            match part {
                Some(part) => parts.push(part),
                None => missing_sources.push(MissingSource::Node(node)),
            }
        }
        let page = PartialPage::merge(parts, limit);
        let since = page.next.map(|next| next.at).or(query.since).unwrap_or_default();
        let until = query.below.map(|below| below.at).or(query.until).unwrap_or(WallTime::MAX);
        let mut coverage = self.coverage(&(since..=until), database);
        coverage.missing_sources.extend(missing_sources);
        Ok(HistorySlice { page, coverage })
    }

    /// Returns what the stores lack of a period. `database` is the state of Postgres, if it has answered.
    fn coverage(&self, period: &RangeInclusive<WallTime>, database: Option<DatabaseState>) -> Coverage {
        let fleet = &self.consensus.view().fleet;
        let mut gaps = self.gaps.with_recorded(&self.consensus);
        if self.postgres.is_none()
            && let Some(until) = fleet.last_removal_at()
        {
            gaps.push(HistoryGap { cause: GapCause::NodeRemoved, since: WallTime::ZERO, until, events: None });
        }
        let retained_since = self.consensus.clock().wall_time() - u64::from(self.retention_days) * DAY_MS;
        let start = retained_since.max(database.and_then(|database| database.first_use).unwrap_or_default());
        let is_cut = start > fleet.meta().founded_at + FIRST_USE_TOLERANCE_MS;
        let mut coverage = Coverage::of(period, gaps, is_cut.then_some(start));
        if database.is_some_and(|database| !database.is_fresh) {
            coverage.missing_sources.push(MissingSource::Primary);
        }
        if database.is_some() && self.postgres.as_ref().is_some_and(PostgresHandle::is_schema_incomplete) {
            coverage.missing_sources.push(MissingSource::UnfinishedRestore);
        }
        coverage
    }

    /// Reads a recent effective configuration of an agent by its keyed hash, as redacted JSON.
    pub async fn effective_config(&self, agent: InstanceUid, hash: BodyHash) -> Option<String> {
        if let Some(document) = self.document(hash).await {
            return Some(document);
        }
        let kinds = vec![EventKind::EffectiveConfig];
        let query = Query { agent, since: None, until: None, kinds, below: None, limit: RECENT_CONFIGS };
        let items = self.page(query).await.ok()?.page.items;
        let mut events = items.iter().filter_map(|item| serde_json::from_str::<ConfigJson>(&item.body).ok());
        let (base, event) = events.find_map(|event| Some((event.base_of(hash)?, event)))?;
        event.restore(&self.document(base).await?)
    }

    /// Reads a document that events refer to, from the local spool or from Postgres.
    async fn document(&self, hash: BodyHash) -> Option<String> {
        let spool = self.spool.clone();
        let local = Tasks::new().spawn_blocking(move || spool.document(hash)).await;
        if let Ok(Ok(Some(document))) = local {
            return Some(document.body.as_ref().to_owned());
        }
        let postgres = self.postgres.as_ref()?;
        let lookup = async {
            let mut reader = postgres.servers.reader().await?;
            read::document(&mut reader.connection, &hash).await
        };
        let result = with_timeout(lookup).await;
        result.inspect_err(|reason| tracing::debug!(reason, "cannot read a document from Postgres")).ok()?
    }

    /// Queries all other nodes. A node that does not answer yields `None`.
    async fn read_peers(&self, query: &Query) -> Vec<(NodeId, Option<PartialPage>)> {
        let view = self.consensus.view();
        let timeout = if self.postgres.is_some() { PEER_TIMEOUT_WITH_POSTGRES } else { PEER_TIMEOUT };
        let others = view.fleet.peers().map(|peer| peer.id);
        let others = others.filter(|node| *node != self.node);
        let pages = others.map(|node| async move {
            let page = self.peers.history(node, query.clone(), timeout).await;
            let page = page.inspect_err(|error| {
                tracing::debug!(peer.id = node.0, %error, "cannot read the history of a peer");
            });
            (node, page.ok())
        });
        join_all(pages).await
    }

    /// Queries Postgres, if configured.
    async fn read_postgres(&self, query: &Query) -> Option<Result<(PartialPage, DatabaseState), String>> {
        if let Some(reason) = &self.postgres_config_error {
            return Some(Err(reason.clone()));
        }
        let postgres = self.postgres.as_ref()?;
        let limit = usize::from(query.limit);
        // One extra item reveals whether there is another page.
        let query_with_extra_item = Query { limit: query.limit.saturating_add(1), ..query.clone() };
        let lookup = async {
            let mut reader = postgres.servers.reader().await?;
            let items = read::history(&mut reader.connection, &query_with_extra_item).await?;
            Ok((PartialPage::new(items, limit), DatabaseState::of(&mut reader).await?))
        };
        Some(with_timeout(lookup).await)
    }

    /// Reads a page of the fleet as it was at a given time.
    ///
    /// # Errors
    /// Fails if Postgres is not configured or does not answer.
    pub async fn fleet_at(
        &self,
        at: WallTime,
        after: Option<InstanceUid>,
        limit: u16,
    ) -> Result<FleetSnapshot, HistoryError> {
        let Some(postgres) = &self.postgres else {
            let text = "querying the fleet at a past time requires Postgres (`postgres.url`)";
            return Err(HistoryError::Unsupported(text.to_owned()));
        };
        let lookup = async {
            let mut reader = postgres.servers.reader().await?;
            let found = read::fleet_at(&mut reader.connection, at, after, limit).await?;
            Ok((found, DatabaseState::of(&mut reader).await?))
        };
        let ((agents, next), database) = with_timeout(lookup).await.map_err(HistoryError::Unavailable)?;
        let mut coverage = self.coverage(&(WallTime::ZERO..=at), Some(database));
        // Retention keeps the last event of each kind, so only a time before the start of history is affected.
        coverage.complete_since.take_if(|start| *start <= at);
        Ok(FleetSnapshot { agents, next, coverage })
    }
}

/// Runs a Postgres query with a timeout.
async fn with_timeout<T>(future: impl Future<Output = Result<T, Error>>) -> Result<T, String> {
    match tokio::time::timeout(POSTGRES_TIMEOUT, future).await {
        Ok(result) => result.map_err(|error| error.reason()),
        Err(_elapsed) => Err(format!("Postgres has not answered within {} s", POSTGRES_TIMEOUT.as_secs())),
    }
}
