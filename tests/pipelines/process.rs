//! Simulates the counters of one collector process, second by second.

use ampora_flow::{Kind, Reading, Signal};

use crate::buffer::SimulatedBuffer;
use crate::config::{AUDIT_RECEIVER, CONNECTOR, Config, Edit, Pipeline};

/// The seconds for which an exporter retries a request.
const RETRY_SECONDS: u64 = 300;

/// The requests that a queue holds.
pub(crate) const QUEUE_CAPACITY: u32 = 1000;

pub(crate) const ITEMS_PER_REQUEST: u64 = 50;

/// The state of the backend of a pipeline's first exporter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// Requests wait in the queue.
    Unreachable,
    /// Requests fail at once.
    Rejecting,
    /// The backend takes only this percentage of the traffic. The rest waits in the queue until that is full.
    Throttling { percent: u64 },
    /// The exporter sends at most this many items a second, and has no room to queue the others.
    Overflowing { items_max: u64 },
}

/// The conditions of one second that do not depend on the configuration.
#[derive(Clone, Copy, Debug, Default)]
pub struct Weather {
    /// The items that the agent's applications make.
    pub items: u64,
    /// The lines that are written to the audit log, which only [`Pipeline::WithAuditLog`] reads.
    pub audit_items: u64,
    /// The outage of the backend, if there is one.
    pub outage: Option<Outage>,
    /// Whether most requests of the applications fail, so that a tail sampler keeps eight times as many.
    pub has_incident: bool,
    /// Whether no item matches the filter of [`Edit::Filter`].
    pub escapes_filter: bool,
}

/// A running collector.
#[derive(Clone, Debug)]
pub struct Process {
    /// Its configuration. An edit of the exporter's destination may begin while it runs.
    pub config: Config,
    readings: Vec<Reading>,
    routes: Vec<Route>,
    /// The buffer of the first exporter. A pipeline with a buffer has no other exporter.
    buffer: Option<SimulatedBuffer>,
    /// The seconds for which the first exporter has not reached its backend.
    unreachable_seconds: u64,
    arrived_items: u64,
}

/// A line, with the positions of its components among the readings.
#[derive(Clone, Debug)]
struct Route {
    /// `None` for the connector, and for a receiver that an earlier line counts.
    receiver: Option<usize>,
    is_from_connector: bool,
    reads_audit_log: bool,
    percent: u64,
    own_items: u64,
    /// Each processor with the percentage that it keeps, and the hundredths of an item that it has yet to pass on.
    steps: Vec<(usize, u64, u64)>,
    /// `None` for the connector.
    exporter: Option<usize>,
    queue: u64,
}

impl Process {
    /// Starts a collector.
    pub fn start(config: Config) -> Self {
        let mut readings = Vec::<Reading>::new();
        let mut position = |kind, signal: Signal, id: &str| {
            let known = readings.iter().position(|it| (it.kind, it.signal, &*it.id) == (kind, signal, id));
            let queue_capacity = if kind == Kind::Exporter { QUEUE_CAPACITY } else { 0 };
            readings.extend(known.is_none().then(|| Reading { queue_capacity, ..Reading::new(kind, signal, id) }));
            (known.unwrap_or(readings.len() - 1), known.is_none())
        };
        let routes = config.lines().into_iter().map(|line| {
            let (signal, source, exporter) = (line.signal, line.source, line.exporter.id);
            let receiver = (source.id != CONNECTOR).then(|| position(Kind::Receiver, signal, source.id));
            let steps = line.steps.iter().map(|it| (position(Kind::Processor, signal, it.id).0, it.kept_percent, 0));
            Route {
                receiver: receiver.and_then(|(index, is_new)| is_new.then_some(index)),
                is_from_connector: source.id == CONNECTOR,
                reads_audit_log: source.id == AUDIT_RECEIVER,
                percent: source.percent,
                own_items: source.own_items,
                steps: steps.collect(),
                exporter: (exporter != CONNECTOR).then(|| position(Kind::Exporter, signal, exporter).0),
                queue: 0,
            }
        });
        let routes = routes.collect();
        let buffer = SimulatedBuffer::of(config.pipeline);
        Self { config, readings, routes, buffer, unreachable_seconds: 0, arrived_items: 0 }
    }

    /// Runs for a second.
    pub fn run(&mut self, weather: Weather) {
        let edit = self.config.edit;
        let outage = match edit {
            Edit::DeadPort => Some(Outage::Unreachable),
            Edit::Rejected => Some(Outage::Rejecting),
            Edit::Nothing
            | Edit::Rename
            | Edit::LargerRequests
            | Edit::NewSource
            | Edit::Filter
            | Edit::OtherBackend
            | Edit::DropAll
            | Edit::DrySource
            | Edit::Refusing => weather.outage,
        };
        self.unreachable_seconds = if outage.is_some() { self.unreachable_seconds + 1 } else { 0 };
        let (first_exporter, mut feeds_connector) = (self.routes[0].exporter, false);
        let mut buffered_items = 0;
        for route in &mut self.routes {
            let input = if route.reads_audit_log { weather.audit_items } else { weather.items };
            let offered = input * route.percent / 100 + route.own_items;
            let is_blocked = if route.is_from_connector { !feeds_connector } else { edit == Edit::Refusing };
            let mut items = if is_blocked { 0 } else { offered };
            route.receiver.iter().for_each(|index| count(&mut self.readings[*index], items, offered - items));
            for (index, kept_percent, remainder) in &mut route.steps {
                let percent = match &*self.readings[*index].id {
                    "tail_sampling" if weather.has_incident => *kept_percent * 8,
                    "filter" if edit == Edit::Filter && weather.escapes_filter => 100,
                    _ => *kept_percent,
                };
                *remainder += items * percent;
                let kept = (*remainder / 100).min(items);
                *remainder -= kept * 100;
                count(&mut self.readings[*index], kept, items - kept);
                items = kept;
            }
            let Some(exporter) = route.exporter.map(|index| &mut self.readings[index]) else {
                feeds_connector = items > 0;
                continue;
            };
            if self.buffer.is_some() {
                buffered_items += items;
                continue;
            }
            route.queue += items;
            let (sent, failed) = match outage.filter(|_| route.exporter == first_exporter) {
                None => (route.queue, 0),
                Some(Outage::Rejecting) => (0, route.queue),
                Some(Outage::Unreachable) => (0, if self.unreachable_seconds > RETRY_SECONDS { items } else { 0 }),
                Some(Outage::Throttling { percent }) => {
                    let sent = (items * percent / 100).min(route.queue);
                    (sent, (route.queue - sent).saturating_sub(u64::from(QUEUE_CAPACITY) * ITEMS_PER_REQUEST))
                }
                Some(Outage::Overflowing { items_max }) => {
                    (route.queue.min(items_max), route.queue.saturating_sub(items_max))
                }
            };
            self.arrived_items += sent;
            route.queue -= sent + failed;
            count(exporter, sent, failed);
            let requests = route.queue.div_ceil(ITEMS_PER_REQUEST);
            exporter.queue_size = u32::try_from(requests).unwrap_or(u32::MAX).min(QUEUE_CAPACITY);
        }
        if let Some(buffer) = &mut self.buffer
            && let Some(index) = first_exporter
        {
            self.arrived_items += buffer.run(&mut self.readings[index], buffered_items, outage);
        }
    }

    /// Returns the items that the backends have received from this process, whatever its counters say.
    pub fn arrived_items(&self) -> u64 {
        self.arrived_items
    }

    /// Returns the items in the exporters' queues and buffers. A restart discards them, although a real write-ahead
    /// log would keep its items.
    pub fn queued_items(&self) -> u64 {
        let buffered = self.buffer.as_ref().map_or(0, |buffer| buffer.waiting_items);
        buffered + self.routes.iter().map(|route| route.queue).sum::<u64>()
    }

    /// Returns the counters. A component has none until its first item, unless it has a queue.
    pub fn readings(&self) -> Vec<Reading> {
        self.readings.iter().filter(|it| it.passed + it.dropped > 0 || it.queue_capacity > 0).cloned().collect()
    }

    /// Returns the component that makes the collector unhealthy, if one does.
    pub fn failing_component(&self) -> Option<&str> {
        let is_failing = self.config.pipeline == Pipeline::Kafka && self.unreachable_seconds > 0;
        self.routes[0].exporter.filter(|_| is_failing).map(|index| &*self.readings[index].id)
    }
}

fn count(reading: &mut Reading, passed: u64, dropped: u64) {
    reading.passed += passed;
    reading.dropped += dropped;
}
