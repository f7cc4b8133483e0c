//! A fake agent, together with the part of its session that decides on offers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ampora_fleet::records::{
    AgentRecord, AgentUpdate, ConfigReport, ConfigStatus, Description, DescriptionFields, ErrorFingerprint, Health,
    LabelFields, SHUTDOWN_ERROR, TelemetryOffer,
};
use ampora_fleet::state::{Basis, Desired, Fleet, Reason};
use ampora_ids::{BodyHash, ConfigHash, Fence, InstanceUid};
use ampora_time::FleetTime;

use super::traffic::Collector;

/// The lifetime of a pod, in seconds.
const POD_SECONDS: u64 = 40;

/// The rendered files of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Files {
    pub(super) version: u8,
    /// The value of the variable `gateway`; 0 if the files do not use it.
    pub(super) gateway: u8,
}

impl Files {
    pub(super) fn of(hash: ConfigHash) -> Self {
        Self { version: hash.0[0], gateway: hash.0[1] }
    }

    pub(super) fn hash(self) -> ConfigHash {
        let mut bytes = [0; 32];
        (bytes[0], bytes[1]) = (self.version, self.gateway);
        ConfigHash(bytes)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It reports its status and its health, which is bad while it restarts its collector.
    Supervisor,
    /// A supervisor that soon leaves cleanly, and is succeeded by one with another uid.
    Pod,
    /// An SDK that reports its status, but no health.
    WithoutHealth,
    /// An SDK that reports neither.
    WithoutStatus,
    /// A supervisor that polls at this interval, in seconds.
    Poller(u64),
    /// A program with a configuration of its own, which polls once and ends.
    Job,
    /// A bridge that updates twelve pods in a minute, and reports them at this interval, in seconds.
    Bridge(u64),
}

/// The label by which a bridge is known.
const BRIDGE_LABEL: &str = "opentelemetry.io/opamp.bridge.mode=standalone";

/// The pods behind a bridge.
const BRIDGE_PODS: u32 = 12;

/// The health that an agent reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Wellness {
    #[default]
    Healthy,
    /// The blank health of a supervisor whose collector has yet to report.
    Starting,
    /// The last words of a supervisor.
    ShutDown,
    /// The collector has exited.
    Down,
    /// These components report an error.
    Ill(ErrorFingerprint),
    /// This many pods of a bridge are ready, which is not all.
    Pods(u32),
}

/// What a version does to an agent. Times are seconds since the offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// The collector does not start, and the agent reports a failure.
    Rejected,
    /// The agent confirms the version, and is unhealthy from this time on.
    UnhealthyFrom(u64),
    /// The collector is killed 12 s after each start, and needs 5 s to return.
    CrashLoop,
    /// Like `CrashLoop`, but the collector runs for this long each time.
    ExitsAfter(u64),
    /// The agent never finishes applying the version.
    Hangs,
    /// The supervisor reports a timeout, and the collector becomes healthy at this time.
    StartsAt(u64),
    /// The pod is evicted 25 s after each start.
    Evicted,
    /// The container is killed 25 s after each start, and starts again.
    Killed,
    /// The host is cut off 25 s after the start.
    CutsOff,
    /// Only this many pods of a bridge ever become ready.
    ReadyPods(u32),
}

/// What an agent does at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Condition {
    pub(super) files: Option<Files>,
    pub(super) status: ConfigStatus,
    pub(super) health: Wellness,
}

#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) fence: Fence,
    /// Whether the node has a reason to determine the desired configuration again.
    pub(super) is_outdated: bool,
    /// Whether the agent has stopped sending messages.
    pub(super) is_stale: bool,
    failed: Option<ConfigHash>,
    offered: Option<ConfigHash>,
    reported: Option<Condition>,
    /// Reports on their way to the log, each with its time of arrival and the condition that it completes.
    reports: VecDeque<(u64, AgentUpdate, Condition)>,
}

#[derive(Clone, Debug)]
pub(super) struct Agent {
    pub(super) uid: InstanceUid,
    pub(super) kind: Kind,
    pub(super) description: Arc<Description>,
    /// The flaws of versions on this agent.
    pub(super) flaws: BTreeMap<u8, Flaw>,
    /// Whether it is unhealthy for a reason other than its configuration.
    pub(super) is_sick: bool,
    /// The health that it reports whatever it runs.
    pub(super) claim: Option<Wellness>,
    /// The seconds that its reports need to reach the log.
    pub(super) lag: u64,
    /// The time until which its node has other offers to make.
    pub(super) deferred_until: u64,
    /// The time at which a pod leaves.
    pub(super) leaves_at: Option<u64>,
    /// The time at which its process started.
    pub(super) booted_at: u64,
    /// The time at which its process ended.
    pub(super) ended_at: Option<u64>,
    /// Whether its process is shutting down.
    pub(super) is_stopping: bool,
    /// Whether its collector has a stuck queue in memory.
    pub(super) is_stuck: bool,
    pub(super) session: Option<Session>,
    /// Set if it reports its own metrics. Every release that it is offered then has flow.
    pub(super) collector: Option<Collector>,
    /// Whether its last offer asked for its own metrics.
    pub(super) has_telemetry: bool,
    /// Every offer that it has received, with the time.
    pub(super) offers: Vec<(u64, Files)>,
    /// Its condition as far as its reports have reached the log.
    pub(super) known: Condition,
}

/// Builds a description from labels such as `env=prod,canary=yes`.
fn describe(labels: &str) -> Arc<Description> {
    let pairs: BTreeMap<_, _> = labels.split(',').filter_map(|pair| pair.split_once('=')).collect();
    let labels =
        pairs.into_iter().map(|(key, value)| LabelFields { key: key.into(), value: value.into(), scalar: true });
    Arc::new(
        DescriptionFields { name: "agent".into(), labels: labels.collect(), ..DescriptionFields::default() }.pack(),
    )
}

impl Agent {
    pub(super) fn new(number: usize, kind: Kind, labels: &str, now: u64) -> Self {
        Self {
            uid: InstanceUid::from_u128(number as u128 + 1),
            kind,
            description: describe(&format!(
                "{labels},{}",
                if matches!(kind, Kind::Bridge(_)) { BRIDGE_LABEL } else { "" }
            )),
            flaws: BTreeMap::new(),
            is_sick: false,
            claim: None,
            lag: 0,
            deferred_until: 0,
            leaves_at: (kind == Kind::Pod).then_some(now + POD_SECONDS + number as u64 % 7),
            booted_at: 0,
            ended_at: None,
            is_stopping: false,
            is_stuck: false,
            session: None,
            collector: None,
            has_telemetry: false,
            offers: Vec::new(),
            known: Condition::default(),
        }
    }

    /// The files that it was offered last.
    pub(super) fn files(&self) -> Option<Files> {
        self.offers.last().map(|(_, files)| *files)
    }

    pub(super) fn has_had(&self, files: Files) -> bool {
        self.offers.iter().any(|(_, offered)| *offered == files)
    }

    /// Returns `true` if it is connected and sends messages.
    pub(super) fn is_present(&self) -> bool {
        self.session.as_ref().is_some_and(|session| !session.is_stale)
    }

    /// Returns `true` if it is present, its session has made the offers that are due, and its reports have arrived.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.session.as_ref().is_some_and(|it| !it.is_stale && !it.is_outdated && it.reports.is_empty())
    }

    /// Returns `true` if the record of an offer of these files is on its way to the log.
    pub(super) fn has_unlogged_offer(&self, files: Files) -> bool {
        let mut reports = self.session.iter().flat_map(|session| &session.reports);
        reports.any(|(_, update, _)| update.sent_hash == Some(files.hash()))
    }

    /// Returns `true` if its reports say that it works with these files.
    pub(super) fn works_with(&self, files: Files) -> bool {
        self.is_present()
            && self.known == Condition { files: Some(files), status: ConfigStatus::Applied, health: Wellness::Healthy }
    }

    pub(super) fn flaw(&self) -> Option<Flaw> {
        self.flaws.get(&self.files()?.version).copied()
    }

    /// Returns `true` if a flaw keeps its collector from running at present.
    pub(super) fn is_collector_down(&self, now: u64) -> bool {
        self.flaw().is_some() && self.condition(now).health == Wellness::Down
    }

    fn reports_health(&self) -> bool {
        !matches!(self.kind, Kind::WithoutHealth | Kind::WithoutStatus | Kind::Job)
    }

    /// Returns the seconds for which its process has run its files.
    pub(super) fn uptime(&self, now: u64) -> u64 {
        now - self.offers.last().map_or(0, |(at, _)| *at).max(self.booted_at)
    }

    /// Returns the health of a bridge's pods, as of its last report.
    fn pods(&self, now: u64, interval: u64) -> Wellness {
        let reported_at = now - (now - self.booted_at) % interval;
        let offer = self.offers.iter().rev().find(|(at, _)| *at < reported_at);
        match offer.map(|(at, files)| (reported_at - at, self.flaws.get(&files.version))) {
            Some((_, Some(Flaw::ReadyPods(ready)))) => Wellness::Pods(*ready),
            // All pods are ready for a moment after each step.
            Some((age @ ..60, _)) if age % 5 > 0 => Wellness::Pods(BRIDGE_PODS - 1),
            _ => Wellness::Healthy,
        }
    }

    fn condition(&self, now: u64) -> Condition {
        use Wellness::*;
        let age = self.offers.last().map(|(at, _)| now - at);
        let ill = self.collector.as_ref().and_then(Collector::failing_component);
        let running = ill.map_or(Healthy, |component| Ill(ErrorFingerprint::default().with_component(component)));
        let down_if = |is_down| if is_down { Down } else { running };
        let (status, health) = match (age, self.flaw()) {
            (None, _) => (ConfigStatus::Unset, Healthy),
            _ if self.kind == Kind::WithoutStatus => (ConfigStatus::Applied, Healthy),
            _ if let Kind::Bridge(interval) = self.kind => (ConfigStatus::Applied, self.pods(now, interval)),
            (_, Some(Flaw::Hangs)) => (ConfigStatus::Applying, Healthy),
            (Some(0), _) => (ConfigStatus::Applying, Starting),
            (_, Some(Flaw::Rejected)) => (ConfigStatus::Failed, Down),
            // The session repeats the offer once the agent has been healthy for six seconds.
            (Some(age), Some(Flaw::StartsAt(at))) if age < at + 6 => {
                (ConfigStatus::Failed, if age < at { Starting } else { Healthy })
            }
            (Some(age), Some(Flaw::UnhealthyFrom(at))) => (ConfigStatus::Applied, down_if(age >= at)),
            (Some(age), Some(Flaw::CrashLoop)) => (ConfigStatus::Applied, down_if((age - 1) % 17 >= 12)),
            (Some(age), Some(Flaw::ExitsAfter(seconds))) => {
                (ConfigStatus::Applied, down_if((age - 1) % (seconds + 5) >= seconds))
            }
            // A supervisor calls files failed if its collector is unhealthy a few seconds after the start.
            _ if ill.is_some() && self.known.status != ConfigStatus::Applied => (ConfigStatus::Failed, running),
            (Some(1), _) if self.collector.is_some() => (ConfigStatus::Applying, running),
            _ => (ConfigStatus::Applied, running),
        };
        let health = match health {
            _ if !self.reports_health() => Healthy,
            _ if self.is_stopping => ShutDown,
            _ if let Some(claim) = self.claim => claim,
            _ if self.is_sick => Down,
            // On an empty volume, a supervisor starts a collector without pipelines first.
            Healthy if self.booted_at > 0 && [0, 2].contains(&(now - self.booted_at)) => Starting,
            Healthy | Starting | ShutDown | Down | Ill(_) | Pods(_) => health,
        };
        // The server takes the last offer that it knows of as the status of an agent that reports none.
        let sent =
            self.session.as_ref().filter(|_| self.kind == Kind::WithoutStatus).map(|it| it.offered.map(Files::of));
        Condition { files: sent.unwrap_or(self.files()), status, health }
    }

    /// Returns the report that takes the log from one condition to another; the full state if there is no earlier one.
    fn update(&self, old: Option<Condition>, new: Condition) -> AgentUpdate {
        let has_status =
            self.kind != Kind::WithoutStatus && old.is_none_or(|it| (it.files, it.status) != (new.files, new.status));
        let has_health = self.reports_health() && old.is_none_or(|old| old.health != new.health);
        let error = match self.flaw() {
            _ if new.status != ConfigStatus::Failed => "",
            Some(Flaw::Rejected) => "unknown setting",
            _ => "Config apply timeout exceeded",
        };
        let hash = new.files.map(|files| files.hash().0.to_vec()).unwrap_or_default();
        let capabilities = if self.kind == Kind::WithoutStatus { 0x3 } else { 0x1003 };
        AgentUpdate {
            description: old.is_none().then(|| Arc::clone(&self.description)),
            capabilities: old.is_none().then_some(capabilities | self.collector.as_ref().map_or(0, |_| 0x40)),
            config: has_status.then(|| ConfigReport::new(hash, new.status, error)),
            health: has_health.then(|| self.health(new.health)),
            effective: (self.kind == Kind::Job).then(|| BodyHash::of(b"its own files")),
            ..AgentUpdate::default()
        }
    }

    fn health(&self, wellness: Wellness) -> Health {
        let (status, last_error) = match wellness {
            Wellness::Healthy if matches!(self.kind, Kind::Bridge(_)) => (format!("{BRIDGE_PODS}/{BRIDGE_PODS}"), ""),
            Wellness::Healthy | Wellness::Starting => (String::new(), ""),
            Wellness::ShutDown => (String::new(), SHUTDOWN_ERROR),
            Wellness::Down => (String::new(), "the collector is down"),
            Wellness::Ill(_) => ("StatusRecoverableError".to_owned(), "no broker answers"),
            Wellness::Pods(ready) => (format!("{ready}/{BRIDGE_PODS}"), ""),
        };
        let components =
            if let Wellness::Ill(components) = wellness { components } else { ErrorFingerprint::default() };
        Health { components, ..Health::new(wellness == Wellness::Healthy, status, last_error) }
    }

    pub(super) fn full_state(&self, now: u64) -> AgentUpdate {
        self.update(None, self.condition(now))
    }

    /// Starts a session from the stored record.
    pub(super) fn start_session(&mut self, fence: Fence, record: &AgentRecord) {
        self.session = Some(Session {
            fence,
            is_outdated: true,
            is_stale: false,
            failed: record.config.refused_hash(),
            offered: record.config.sent_hash.filter(|_| self.kind == Kind::WithoutStatus),
            reported: None,
            reports: VecDeque::new(),
        });
    }

    pub(super) fn relabel(&mut self, labels: &str) {
        self.description = describe(labels);
        if let Some(session) = &mut self.session {
            (session.reported, session.is_outdated) = (None, true);
        }
    }

    /// Reports its condition if that has changed.
    pub(super) fn report(&mut self, now: u64) {
        let condition = self.condition(now);
        let is_alive = self.ended_at.is_none();
        let session = self.session.as_ref().filter(|it| is_alive && !it.is_stale && it.reported != Some(condition));
        let update = session.map(|session| self.update(session.reported, condition));
        if let Some((session, update)) = self.session.as_mut().zip(update) {
            if update.config.is_some() && condition.status != ConfigStatus::Applying {
                session.failed = condition.files.filter(|_| condition.status == ConfigStatus::Failed).map(Files::hash);
            }
            session.reported = Some(condition);
            session.reports.push_back((now + self.lag, update, condition));
        }
    }

    /// Removes the next report that has reached the log by this time.
    pub(super) fn arrived_report(&mut self, now: u64) -> Option<AgentUpdate> {
        let (_, update, condition) = self.session.as_mut()?.reports.pop_front_if(|(at, ..)| *at <= now)?;
        self.known = condition;
        Some(update)
    }

    /// Returns the offer that is due, by the rules of `src/server/agents/offers/desired.rs` and `proto/src/session/offers.rs`.
    pub(super) fn due_offer(&mut self, fleet: &Fleet, now: u64) -> Option<Files> {
        let is_listening = self.ended_at.is_none()
            && !matches!(self.kind, Kind::Poller(interval) if !(now - self.booted_at).is_multiple_of(interval));
        let session =
            self.session.as_mut().filter(|session| is_listening && session.is_outdated && !session.is_stale)?;
        let (record, mut updates) = (fleet.agent(self.uid)?, session.reports.iter().map(|(_, update, _)| update));
        let pending = updates.rfind(|update| update.sent_hash.is_some());
        let offered = pending.and_then(|offer| fleet.with_offer(FleetTime::from_ms(now * 1_000), record, offer));
        let record = Some(offered.as_ref().unwrap_or(record))
            .filter(|it| !self.is_stuck || fleet.rollout_sparing_queues(it).is_none())?;
        session.is_outdated = false;
        let mut described = AgentRecord { description: Arc::clone(&self.description), ..record.clone() };
        fleet.note_own_move(record, &mut described);
        let Desired { version, basis, reason, .. } = fleet.desired(&described);
        let (hash, telemetry) = version.map(|it| (it.hash, it.flow && self.collector.is_some()))?;
        if std::mem::replace(&mut self.has_telemetry, telemetry) != telemetry {
            return Some(Files::of(hash));
        }
        let is_new_attempt = matches!(basis, Basis::Rollout(_))
            && reason != Some(Reason::Failed)
            && record.attempt().is_some_and(|it| fleet.is_given_up(record, it));
        let is_in_flight = session.reports.iter().any(|(_, update, _)| update.sent_hash == Some(hash));
        if is_new_attempt && record.config.failed_hash == Some(hash) && !is_in_flight {
            (session.failed, session.offered) = (None, None);
        }
        session.failed.take_if(|failed| *failed != hash);
        let is_in_use = session.reported.is_none_or(|it| it.status != ConfigStatus::Failed)
            && self.kind != Kind::WithoutStatus
            && self.offers.last().is_some_and(|(_, files)| files.hash() == hash);
        (session.failed.is_none() && !is_in_use && session.offered != Some(hash)).then(|| Files::of(hash))
    }

    pub(super) fn receive(&mut self, files: Files, now: u64) {
        self.offers.push((now, files));
        self.session.as_mut().unwrap().offered = Some(files.hash());
        let condition = self.condition(now);
        let session = self.session.as_mut().unwrap();
        let offer = || Arc::new(TelemetryOffer { url: "http://node".into(), credential_tag: [0; 4], has_logs: false });
        let sent_telemetry = self.collector.as_ref().map(|_| self.has_telemetry.then(offer));
        let update = AgentUpdate { sent_hash: Some(files.hash()), sent_telemetry, ..AgentUpdate::default() };
        let before = session.reported.filter(|_| self.kind != Kind::WithoutStatus);
        session.reports.push_back((now + self.lag, update, before.unwrap_or(condition)));
    }
}
