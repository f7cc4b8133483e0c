//! Records history events: the start and end of sessions, and reports that differ from the last
//! one.
//!
//! A report is compared by hash with the last one recorded in this session, because the fleet
//! record lags behind and omits details. The first report of each kind is compared with the record,
//! so a reconnecting agent that repeats its state adds no events.
//!
//! Every event carries the fence of its session. While a claim is pending, the newest report of
//! each kind is held. It is recorded after the start of the session, with its original time. If the
//! agent disconnects first, held reports are dropped and its full state is requested later.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::num::NonZeroU64;

use ampora_proto::session::Report;
use ampora_proto::wire;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{Fence, InstanceUid};
use ampora_raft::proposal::Retention;
use ampora_raft::records::{
    AgentRecord, AgentUpdate, ConfigReport, ConfigStatus, Description, PackageAggregate,
    ReleaseReason,
};
use ampora_storage::history::event::EventKind;
use prost::Message;

use super::agent::{Agent, State};
use super::convert::Encoded;
use super::server::AgentServer;
use crate::history::queue::{Kept, Note};
use crate::history::said::{Ended, Said};
use crate::telemetry::history::Dropped;

/// The number of event kinds that come from reports.
const KINDS: usize = 5;

/// The hashes of an agent's last recorded reports.
#[derive(Debug, Default)]
pub struct Words {
    /// Indexed by [`place`]; `None` means that the fleet record is the baseline.
    said: [Option<NonZeroU64>; KINDS],
    /// Reports held until a claim is granted; usually `None`.
    #[expect(
        clippy::box_collection,
        reason = "takes 8 bytes per idle agent instead of 24"
    )]
    kept: Option<Box<Vec<KeptWord>>>,
}

#[derive(Debug)]
struct KeptWord {
    word: Word,
    at_ms: u64,
    said: Said,
    /// The memory reserved in the history queue.
    _kept: Kept,
}

/// The hashes of one part of a report.
#[derive(Clone, Copy, Debug)]
struct Word {
    kind: EventKind,
    /// The hash of everything except timestamps and progress.
    full: NonZeroU64,
    /// The hash of the fields that a fleet record stores.
    brief: u64,
}

impl Words {
    /// Resets the baseline to the fleet record and drops held reports.
    pub fn forget(&mut self) {
        *self = Self::default();
    }

    /// Resets the baseline to the fleet record.
    pub fn forget_said(&mut self) {
        self.said = Default::default();
    }

    /// Treats the next report of each kind as a change. Used when a claim carried the first report,
    /// so that the record is ahead of history.
    pub fn expect_all(&mut self) {
        self.said = [Some(NonZeroU64::MIN); KINDS];
    }

    /// Makes the report the new baseline and returns whether it differs from the old one.
    fn is_news(&mut self, word: Word, record: Option<&AgentRecord>) -> bool {
        let Some(before) = place(word.kind).and_then(|place| self.said.get_mut(place)) else {
            return true;
        };
        match before.replace(word.full) {
            Some(before) => before != word.full,
            None => record.is_none_or(|record| brief_of(record, word.kind) != word.brief),
        }
    }

    /// Whether the report equals the last one of its kind.
    fn is_repeated(&self, word: Word) -> bool {
        let kept = self.kept.iter().flat_map(|kept| kept.iter());
        let kept = kept.map(|kept| kept.word);
        let before = kept.rev().find(|kept| kept.kind == word.kind);
        let said = || self.said.get(place(word.kind)?).copied().flatten();
        before.map(|before| before.full).or_else(said) == Some(word.full)
    }

    /// Holds a report until the fence of its session is known.
    fn keep(&mut self, word: KeptWord) {
        let kept = self.kept.get_or_insert_default();
        let before = kept.len();
        kept.retain(|kept| kept.word.kind != word.word.kind);
        if kept.len() < before {
            Dropped::Collapsed.count(1);
        }
        kept.push(word);
    }
}

/// Returns the array index for a kind of report.
fn place(kind: EventKind) -> Option<usize> {
    match kind {
        EventKind::Connected | EventKind::Disconnected => None,
        EventKind::Health => Some(0),
        EventKind::Description => Some(1),
        EventKind::ConfigStatus => Some(2),
        EventKind::EffectiveConfig => Some(3),
        EventKind::Packages => Some(4),
    }
}

impl AgentServer {
    /// Records the start of a session, followed by the reports held during the claim.
    pub(super) fn began(
        &self,
        uid: InstanceUid,
        state: &mut State,
        fence: Fence,
        record: Option<&AgentRecord>,
    ) {
        let transport = state.transport;
        let at_ms = self.clock.wall_ms();
        self.note(uid, fence, at_ms, Said::Connected { transport });
        let kept = state.words.kept.take();
        for kept in kept.into_iter().flat_map(|kept| *kept) {
            if state.words.is_news(kept.word, record) {
                self.note(uid, fence, kept.at_ms, kept.said);
            }
        }
    }

    /// Records the end of a session. Resets the baseline, because the next owner may get newer
    /// reports.
    pub(super) fn ended(&self, uid: InstanceUid, state: &mut State, fence: Fence, why: Ended) {
        state.words.forget();
        self.note(uid, fence, self.clock.wall_ms(), Said::Disconnected(why));
    }

    /// Records the end of the sessions that retention released because their owner died.
    ///
    /// `before` is the fleet before `given` was applied. Agents that have reconnected are skipped.
    pub fn owners_died(&self, before: &Fleet, given: &Retention) {
        let Retention::ForgetAgents { agents, .. } = given else {
            return;
        };
        let view = self.consensus.view();
        let at_ms = self.clock.wall_ms();
        for uid in agents {
            let session = before.agent_record(*uid).and_then(|record| record.session);
            let ended = view
                .fleet
                .agent_record(*uid)
                .filter(|record| record.session.is_none());
            let released = ended.and_then(|record| record.released);
            let died = released.is_some_and(|released| released.reason == ReleaseReason::OwnerDied);
            if let Some(session) = session.filter(|_| died) {
                let why = Ended::OwnerDied(session.node);
                self.note(*uid, session.fence, at_ms, Said::Disconnected(why));
            }
        }
    }

    fn note(&self, agent: InstanceUid, fence: Fence, at_ms: u64, said: Said) {
        self.history.note(Note {
            at_ms,
            agent,
            fence,
            said,
        });
    }
}

/// Records the parts of a report that have changed. `update` and `encoded` are derived from
/// `report`.
pub(super) fn said(
    server: &AgentServer,
    agent: &Agent,
    report: &Report,
    update: &AgentUpdate,
    encoded: Encoded,
) {
    let view = server.consensus.view();
    let record = view.fleet.agent_record(agent.uid).map(|record| &**record);
    let at_ms = server.clock.wall_ms();
    agent.with(|state| {
        let capabilities = state.session.capabilities();
        let mut hear = |word: Word, said: &dyn Fn() -> Said| {
            if let Some(fence) = state.fence {
                if state.words.is_news(word, record) {
                    server.note(agent.uid, fence, at_ms, said());
                }
            } else if state.connected && !state.words.is_repeated(word) {
                let said = said();
                if let Some(kept) = server.history.keep(&said) {
                    state.words.keep(KeptWord {
                        word,
                        at_ms,
                        said,
                        _kept: kept,
                    });
                }
            }
        };
        described(report, update, record, capabilities, &mut hear);
        if let (Some(tree), Some(body)) = (&report.health, &encoded.health) {
            let brief = update.health.as_ref().map(|health| {
                let texts = (&*health.status, &*health.last_error);
                hash(&(health.healthy, texts))
            });
            let word = Word::new(EventKind::Health, health(tree), brief.unwrap_or(0));
            hear(word, &|| Said::Health(body.clone()));
        }
        if let (Some(status), Some(config)) = (&report.remote_config_status, &update.config) {
            let full = hash(&(
                &status.last_remote_config_hash[..],
                status.status,
                &status.error_message,
            ));
            let word = Word::new(EventKind::ConfigStatus, full, reported(config));
            hear(word, &|| Said::ConfigStatus {
                hash: config.hash.as_slice().into(),
                status: config.status,
                error: status.error_message.as_str().into(),
            });
        }
        if let (Some(body), Some(hash)) = (&encoded.effective, update.effective) {
            let full = self::hash(&hash);
            let word = Word::new(EventKind::EffectiveConfig, full, full);
            hear(word, &|| Said::EffectiveConfig {
                hash,
                body: body.clone(),
            });
        }
        if let (Some(statuses), Some(sum)) = (&report.package_statuses, &update.packages) {
            let word = Word::new(EventKind::Packages, packages(statuses), aggregate(sum));
            hear(word, &|| Said::Packages(statuses.encode_to_vec().into()));
        }
    });
}

/// Records description and capabilities as one event when either is reported.
fn described(
    report: &Report,
    update: &AgentUpdate,
    record: Option<&AgentRecord>,
    capabilities: u64,
    hear: &mut impl FnMut(Word, &dyn Fn() -> Said),
) {
    if report.description.is_none() && report.capabilities.is_none() {
        return;
    }
    // Capabilities are not recorded until the agent has a description.
    let recorded = record.filter(|record| record.is_described());
    let known = recorded.map(|record| &record.description);
    let Some(description) = update.description.as_ref().or(known) else {
        return;
    };
    let full = self::description(description, capabilities);
    let word = Word::new(EventKind::Description, full, full);
    hear(word, &|| Said::Description {
        description: description.clone(),
        capabilities,
    });
}

impl Word {
    fn new(kind: EventKind, full: u64, brief: u64) -> Self {
        Self {
            kind,
            full: NonZeroU64::new(full).unwrap_or(NonZeroU64::MIN),
            brief,
        }
    }
}

/// Computes the `brief` hash from a fleet record; 0 if the record has no such data.
fn brief_of(record: &AgentRecord, kind: EventKind) -> u64 {
    let brief = match kind {
        EventKind::Connected | EventKind::Disconnected => None,
        EventKind::Health => record.health.as_ref().map(|health| {
            let texts = (&*health.status, &*health.last_error);
            hash(&(health.healthy, texts))
        }),
        EventKind::Description => Some(description(&record.description, record.capabilities)),
        EventKind::ConfigStatus => Some(reported(&ConfigReport {
            hash: record.config.reported_hash.clone().unwrap_or_default(),
            status: record.config.status,
            error: record.config.error.clone(),
        })),
        EventKind::EffectiveConfig => record.effective.as_ref().map(hash),
        EventKind::Packages => record.packages.as_ref().map(aggregate),
    };
    brief.unwrap_or(0)
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn description(description: &Description, capabilities: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    let Description {
        name,
        agent_type,
        agent_version,
        labels,
        truncated,
    } = description;
    (name, agent_type, agent_version, truncated, capabilities).hash(&mut hasher);
    for label in labels {
        (&label.key, &label.value, label.scalar).hash(&mut hasher);
    }
    hasher.finish()
}

/// Hashes a status. The error only counts for a failure, because the record keeps it afterwards.
fn reported(config: &ConfigReport) -> u64 {
    let error = match config.status {
        ConfigStatus::Failed => &*config.error,
        ConfigStatus::Unset | ConfigStatus::Applied | ConfigStatus::Applying => "",
    };
    hash(&(&config.hash, config.status as u8, error))
}

fn aggregate(sum: &PackageAggregate) -> u64 {
    let PackageAggregate {
        offered_hash,
        installed,
        pending,
        failed,
    } = sum;
    hash(&(offered_hash, installed, pending, failed))
}

/// Hashes a health tree without its timestamps, which change constantly.
fn health(tree: &wire::ComponentHealth) -> u64 {
    let mut hasher = DefaultHasher::new();
    hash_tree(tree, &mut hasher);
    hasher.finish()
}

/// The recursion is bounded by the decoder's nesting limit of 100.
fn hash_tree(tree: &wire::ComponentHealth, hasher: &mut DefaultHasher) {
    (tree.healthy, &tree.status, &tree.last_error).hash(hasher);
    for attribute in &tree.attributes {
        attribute.encode_to_vec().hash(hasher);
    }
    tree.component_health_map.len().hash(hasher);
    for (name, below) in &tree.component_health_map {
        name.hash(hasher);
        hash_tree(below, hasher);
    }
}

/// Hashes package statuses without download progress.
fn packages(statuses: &wire::PackageStatuses) -> u64 {
    let mut hasher = DefaultHasher::new();
    statuses.server_provided_all_packages_hash.hash(&mut hasher);
    statuses.error_message.hash(&mut hasher);
    for (name, package) in &statuses.packages {
        name.hash(&mut hasher);
        let texts = (&package.agent_has_version, &package.server_offered_version);
        let hashes = (&package.agent_has_hash, &package.server_offered_hash);
        (texts, hashes, package.status, &package.error_message).hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests;
