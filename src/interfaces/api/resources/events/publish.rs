//! The task that publishes a batch of events once per `live.coalesce_ms`.

use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::agents::Condition;
use ampora_base::tasks::{TaskName, Tasks};
use ampora_index::events::{AgentChange, EventBatch, EventId, Ring};
use ampora_index::index::AgentIndex;
use ampora_index::trend::{HealthSample, Trend};
use tokio::sync::{Mutex, watch};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::batch::{self, Observation};
use crate::Api;
use crate::http::blocking::blocking;
use crate::http::problem::Problem;
use crate::resources::agents::faults::FaultCache;

/// The pause after a batch, as a multiple of the time that it took. While very many agents change, larger batches
/// copy less of the index, and leave the processor to the agents.
const PAUSE_FACTOR: u64 = 3;
const PAUSE_MS_MAX: u64 = 2_000;

/// Distributes a node's events to its open streams. Each team has a bus of its own.
#[derive(Default)]
pub(crate) struct EventBus {
    /// The buffer of recent batches, from which all streams read.
    pub(super) ring: watch::Sender<Ring>,
    /// The state from which the last batch was computed. The next batch describes the changes since then.
    last_published: Mutex<Option<Arc<Observation>>>,
}

impl EventBus {
    /// Returns the ID of the most recently published state.
    pub(super) fn head(&self) -> Option<EventId> {
        self.ring.borrow().head()
    }

    /// Frees the batches and the last state unless a stream is open. Returns `true` if it did.
    async fn clear_if_unwatched(&self) -> bool {
        let mut last_published = self.last_published.lock().await;
        // The ring is locked here, so a new stream is either counted below, or finds the ring empty and publishes a
        // first state.
        let is_unwatched = self.ring.send_if_modified(|ring| {
            let is_unwatched = self.ring.receiver_count() == 0;
            if is_unwatched {
                *ring = Ring::default();
            }
            is_unwatched
        });
        if is_unwatched {
            *last_published = None;
        }
        is_unwatched
    }
}

impl Api {
    /// Publishes events and records the health trend of the agents until `tasks` is stopped, then ends all streams.
    ///
    /// Events are published even without subscribers. A client of another node may resume its stream on this node, and
    /// then needs the events that it has missed.
    pub fn start_events(&self, tasks: &Tasks) {
        let api = self.clone();
        let close_streams = self.streams_closed.clone().drop_guard();
        tasks.spawn_restarting(TaskName::EventPublisher, move |stop| {
            // The closure owns the guard, so that the streams outlast a restart.
            let _close_streams = &close_streams;
            api.clone().publish_events(stop)
        });
    }

    async fn publish_events(self, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(self.settings.event_batch_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let began_at = self.backend.now().boot_time;
            if let Err(problem) = self.publish().await {
                tracing::error!(?problem, "cannot publish events");
            }
            let pause_ms = (PAUSE_FACTOR * self.backend.now().boot_time.ms_since(began_at)).min(PAUSE_MS_MAX);
            stop.run_until_cancelled(tokio::time::sleep(Duration::from_millis(pause_ms))).await;
        }
    }

    /// Publishes the changes since the last call as one batch, and as one batch for each team that has a stream.
    pub(crate) async fn publish(&self) -> Result<(), Problem> {
        let index = self.index().await?;
        let bytes_max = self.settings.limits.event_bytes;
        self.record_health(&index);
        self.publish_batch(bytes_max).await?;
        if self.team().is_some() {
            return Ok(());
        }
        let mut watched = Vec::new();
        for api in self.of_all_teams() {
            if let Some(team) = api.team() {
                api.record_health(&index.narrowed(team));
            }
            if !api.state::<EventBus>().clear_if_unwatched().await {
                watched.push(api);
            }
        }
        for api in &watched {
            api.publish_batch(bytes_max / watched.len()).await?;
        }
        Ok(())
    }

    fn record_health(&self, index: &AgentIndex) {
        let sample = HealthSample {
            healthy: index.count(Condition::Healthy),
            unhealthy: index.count(Condition::Unhealthy),
            disconnected: index.count(Condition::Disconnected),
        };
        self.state::<parking_lot::Mutex<Trend>>().lock().record(self.backend.now().wall_time, sample);
    }

    /// Compares the fleet, as far as this handle sees it, with the last published state.
    async fn publish_batch(&self, bytes_max: usize) -> Result<(), Problem> {
        let bus = self.state::<EventBus>();
        let mut last_published = bus.last_published.lock().await;
        let new = Arc::new(Observation::new(self, self.index().await?));
        let id = new.id();
        let wall_time = new.now.wall_time;
        let batch = match &*last_published {
            Some(old) if old.id().lineage == id.lineage => self.compare(old, &new).await?,
            Some(_) | None => {
                bus.ring.send_modify(|ring| ring.reset(id));
                None
            }
        };
        // Holds the trimmed batches, so that they are dropped after the lock of the ring is released.
        let mut trimmed = Vec::new();
        bus.ring.send_if_modified(|ring| {
            let has_events = batch.is_some_and(|batch| ring.push(batch));
            trimmed = ring.trim(wall_time, bytes_max);
            has_events
        });
        *last_published = Some(new);
        Ok(())
    }

    /// Returns the events between two observations, or `None` if nothing has changed.
    async fn compare(&self, old: &Arc<Observation>, new: &Arc<Observation>) -> Result<Option<EventBatch>, Problem> {
        if new.is_same_as(old) {
            return Ok(None);
        }
        let before = Arc::clone(&old.index);
        let after = Arc::clone(&new.index);
        let agents = blocking(move || AgentChange::between(&before, &after)).await?;
        // The event of an unhealthy agent names its failing component. Read the health reports only for open streams.
        if self.state::<EventBus>().ring.receiver_count() > 0 {
            let faults = self.state::<FaultCache>();
            let health_trees = faults.missing(agents.iter().map(|change| &change.agent.record));
            faults.load(self, health_trees).await;
        }
        let api = self.clone();
        let old = Arc::clone(old);
        let new = Arc::clone(new);
        blocking(move || Some(batch::between(&api, &old, &new, agents))).await
    }
}
