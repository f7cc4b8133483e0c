//! Chooses the agents whose data the gate compares, and turns their evidence into a verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, Attempt, DataCheck, Rollout};
use ampora_fleet::state::limits::FAILURE_EXAMPLES_MAX;
use ampora_fleet::state::placement;
use ampora_flow::{Canary, Change, Difference, Evidence, Judgment, PerSignal, Verdict, verdict};
use ampora_ids::{InstanceUid, RevisionSpecId};
use ampora_time::{FleetTime, WallTime};

use super::{DataReading, PATIENCE_MS, Subject, doubted_since};
use crate::impact::PartSet;
use crate::standing::Standing;

/// The number of agents on each release that the gate looks at.
const SAMPLE_MAX: usize = 50;

/// The number of agents on each release that the samples of all teams share, and the fewest that each team keeps.
const TEAM_SAMPLES: (usize, usize) = (10 * SAMPLE_MAX, 5);

/// An offer is recorded up to this long after it was sent, and the collector may have restarted by then.
const RECORDING_DELAY_MS: u64 = 5_000;

/// The agents of one rollout that the data gate compares. Each side keeps those with the lowest ranks, so that the sample
/// is the same in every census and on every node.
#[derive(Clone, Debug)]
pub struct DataSample {
    /// The rollout.
    pub rollout: Arc<Rollout>,
    subject: Subject,
    /// The start of the gate's patience, if the latest verdict is a doubt.
    doubted_since: Option<FleetTime>,
    new: BTreeMap<u64, Offered>,
    old: BTreeMap<u64, (InstanceUid, Option<Variant>)>,
    /// Whether an agent that the rollout has reached works, even if it cannot be in the sample.
    has_working_agent: bool,
    /// Whether the agents on the new release are replaced again and again.
    pub(crate) has_turnover: bool,
}

/// An agent on the new release.
#[derive(Clone, Copy, Debug)]
struct Offered {
    uid: InstanceUid,
    /// A fleet time that is not later than the offer.
    at: FleetTime,
    confirmed_at: Option<FleetTime>,
    has_passed: bool,
    rollback_target: Option<RevisionSpecId>,
    /// `None` if it also has temporary parts, whose faults are not those of the release.
    parts: Option<Variant>,
}

/// The parts that an agent has of a release, and whether it takes the collector.
type Variant = (PartSet, bool);

impl DataSample {
    /// Returns an empty sample; `None` if the data gate has no part in the rollout.
    pub(crate) fn of(rollout: &Arc<Rollout>) -> Option<Self> {
        let has_flow = rollout.to.flow || rollout.from.as_ref().is_some_and(|from| from.flow);
        (rollout.is_active() && (has_flow || rollout.gates().requires_data)).then(|| Self {
            rollout: Arc::clone(rollout),
            subject: (rollout.id, None),
            doubted_since: rollout.progress.data.as_ref().and_then(|stored| stored.doubted_since),
            new: BTreeMap::new(),
            old: BTreeMap::new(),
            has_working_agent: false,
            has_turnover: false,
        })
    }

    /// Returns the key of the sample's readings.
    pub fn subject(&self) -> Subject {
        self.subject.clone()
    }

    /// Makes this the sample of one of so many `teams`.
    pub(crate) fn narrow(&mut self, team: Option<Arc<str>>, teams: usize) {
        let size = (TEAM_SAMPLES.0 / teams).max(TEAM_SAMPLES.1);
        self.subject.1 = Some(team);
        self.new = std::mem::take(&mut self.new).into_iter().take(size).collect();
        self.old = std::mem::take(&mut self.old).into_iter().take(size).collect();
    }

    /// Lets the sample of a team continue the doubt of its latest reading. The stored verdict may be another team's.
    pub(crate) fn follow(&mut self, latest: Option<&DataReading>) {
        if self.subject.1.is_some() {
            self.doubted_since = latest.and_then(|reading| reading.check.as_ref()?.doubted_since);
        }
    }

    /// Considers a member of the group. `attempt` is its attempt if the rollout made it, and `has_passed` says
    /// whether it belongs to an earlier stage.
    pub(crate) fn add(
        &mut self,
        (agent, attempt): (&AgentRecord, Option<&Attempt>),
        standing: Standing,
        is_guest: bool,
        has_passed: bool,
    ) {
        let rollout = &self.rollout;
        self.has_working_agent |= attempt.is_some() && standing == Standing::Works;
        if is_guest || !rollout.to.flow || !agent.sent_telemetry() {
            return;
        }
        // Stages take agents by the high bits of their placement, and the sample should span all stages.
        let rank = placement(agent.uid, rollout.to.hash).reverse_bits();
        let takes_collector = rollout.changes_collector() && agent.package_platform().is_some();
        let parts =
            || agent.temporary_parts().is_empty().then(|| (PartSet::of(rollout.to.parts(), agent), takes_collector));
        match (attempt, standing) {
            (None, Standing::Unsent | Standing::Dormant | Standing::Held) => {
                keep_lowest(&mut self.old, rank, || (agent.uid, parts()))
            }
            (Some(attempt), Standing::Works | Standing::Pending | Standing::Suspect | Standing::Excused)
                if attempt.failure.is_none()
                    && rollout.loss_accepted_at().is_none_or(|at| attempt.offered_at >= at) =>
            {
                let earliest = Some(rollout.offering_since).filter(|since| *since <= attempt.offered_at);
                let at = (attempt.offered_at - RECORDING_DELAY_MS).max(earliest.unwrap_or(FleetTime::ZERO));
                let Attempt { confirmed_at, rollback_target, .. } = *attempt;
                keep_lowest(&mut self.new, rank, || Offered {
                    uid: agent.uid,
                    at,
                    confirmed_at,
                    has_passed,
                    rollback_target,
                    parts: parts(),
                });
            }
            _ => {}
        }
    }

    /// Returns `true` if the rollout has reached an agent, so that there is something to say about its data.
    pub(crate) fn has_subject(&self) -> bool {
        !self.new.is_empty() || self.has_working_agent
    }

    /// Returns the agents whose evidence is needed, each with the fleet time that separates its past from its present.
    pub fn agents(&self) -> Vec<(InstanceUid, FleetTime)> {
        let old = self.old.values().map(|(uid, _)| (*uid, self.rollout.offering_since));
        self.new.values().map(|agent| (agent.uid, agent.at)).chain(old).collect()
    }

    /// Returns the agents on the new release, each with the release that it ran before, if any.
    pub fn earlier_releases(&self) -> Vec<(InstanceUid, Option<RevisionSpecId>)> {
        self.new.values().map(|agent| (agent.uid, agent.rollback_target)).collect()
    }

    /// Judges the release by the evidence that was collected at `now`. `difference` compares its files with those of the
    /// earlier releases. The gate waits for an agent whose evidence is missing.
    pub fn judge(
        &self,
        mut evidence: BTreeMap<InstanceUid, Evidence>,
        difference: Difference,
        (now, wall_time): (FleetTime, WallTime),
    ) -> DataReading {
        let rollout = &self.rollout;
        let mut take =
            |uid| evidence.remove(uid).unwrap_or_else(|| Evidence::none(wall_time, WallTime::ZERO, wall_time));
        let confirmed_ms_ago = |agent: &Offered| agent.confirmed_at.map(|at| now.ms_since(at));
        let new = self.new.values().map(|it| Canary {
            evidence: take(&it.uid),
            confirmed_ms_ago: confirmed_ms_ago(it),
            has_passed: it.has_passed,
        });
        let new: Vec<_> = new.collect();
        let old: Vec<_> = self.old.values().map(|(uid, _)| take(uid)).collect();
        let flow_off = !rollout.to.flow && rollout.from.as_ref().is_some_and(|from| from.flow);
        // A group rollback returns to the filters that the group had before, however much they drop.
        let expected_drop = if rollout.is_group_rollback { PerSignal::from_fn(|_| 100) } else { rollout.expected_drop };
        let change = Change { expected_drop, difference, flow_off };
        let mut judgment = self.gravest_verdict(&new, &old, &change);
        if new.is_empty() && !flow_off {
            let text = "The data cannot be judged: no agent on the new revision is asked for its own metrics, or only \
                        guests are.";
            judgment = Judgment { verdict: Verdict::NotReporting, text: text.to_owned(), ..judgment };
        } else if judgment.verdict == Verdict::Pending
            && self.has_turnover
            && now >= rollout.offering_since + PATIENCE_MS
        {
            let text = "The data cannot be judged: the agents end before they have reported their metrics twice.";
            judgment = Judgment { verdict: Verdict::CannotBeJudged, text: text.to_owned(), ..judgment };
        }
        let judgment = self.in_context(judgment);
        let loses = |canary| verdict(slice::from_ref(canary), &old, &change).new.losing > 0;
        let losing = self.new.values().zip(&new).filter(|(_, canary)| judgment.new.losing > 0 && loses(canary));
        let examples = losing.map(|(agent, _)| agent.uid).take(FAILURE_EXAMPLES_MAX).collect();
        let confirmed_at = self.new.values().filter_map(|agent| agent.confirmed_at).max();
        let doubted_since = doubted_since(rollout, judgment.verdict, [self.doubted_since, confirmed_at], now);
        let check = DataCheck { judgment, examples, at: wall_time, at_fleet: now, doubted_since };
        // After an operator has accepted a loss, the gate has nothing to say until further agents get the release.
        let is_moot = new.is_empty() && rollout.loss_accepted_at().is_some();
        let mut passed = new.iter().filter(|canary| canary.has_passed).peekable();
        let follows_idle_stages = passed.peek().is_some() && passed.all(Canary::was_idle);
        DataReading {
            resource_version: rollout.resource_version,
            at: now,
            check: (!is_moot).then(|| Arc::new(check)),
            follows_idle_stages,
        }
    }

    /// Judges all agents together, and those with the same parts and collector by themselves, because these may reach only a
    /// minority. A single agent is not judged by itself, so that its word cannot stop a rollout.
    fn gravest_verdict(&self, new: &[Canary], old: &[Evidence], change: &Change) -> Judgment {
        let gravity = |it: &Judgment| (it.may_roll_back, it.verdict == Verdict::Losing, it.loss.is_some());
        let mut gravest = verdict(new, old, change);
        for parts in self.new.values().map(|agent| agent.parts).collect::<BTreeSet<_>>() {
            let canaries = self.new.values().zip(new).filter(|(agent, _)| agent.parts == parts);
            let canaries: Vec<_> = canaries.map(|(_, canary)| canary.clone()).collect();
            if parts.is_none() || !(2..new.len()).contains(&canaries.len()) {
                continue;
            }
            let peers = self.old.values().zip(old).filter(|((_, own), _)| *own == parts);
            let peers: Vec<_> = peers.map(|(_, evidence)| evidence.clone()).collect();
            let found = verdict(&canaries, &peers, change);
            if found.verdict != Verdict::Backend && gravity(&found) > gravity(&gravest) {
                let what = if parts.is_some_and(|(_, is_new)| is_new) { "the new collector" } else { "the same parts" };
                gravest = Judgment { text: format!("{} These agents have {what}.", found.text), ..found };
            }
        }
        gravest
    }

    /// Lessens the blame on files that the group has been running all along.
    fn in_context(&self, judgment: Judgment) -> Judgment {
        let to = &self.rollout.to;
        let Some(from) = self.rollout.from.as_ref().filter(|from| from.hash == to.hash) else {
            return judgment;
        };
        let is_blamed = matches!(judgment.verdict, Verdict::Suspect | Verdict::Losing) && judgment.loss.is_some();
        if is_blamed && !from.flow && judgment.old.reporting == 0 {
            let text = "The change only switches flow on. The agents seem to lose data, but they reported nothing \
                        before, so the change is not blamed.";
            let (verdict, text) = (Verdict::NotReporting, text.to_owned());
            return Judgment { verdict, text, may_roll_back: false, loss: None, ..judgment };
        }
        // Agents that arrive from another group cannot block the release on which the members depend.
        Judgment { may_roll_back: judgment.may_roll_back && from.id != to.id, ..judgment }
    }
}

fn keep_lowest<T>(agents: &mut BTreeMap<u64, T>, rank: u64, agent: impl FnOnce() -> T) {
    if agents.len() < SAMPLE_MAX || agents.last_key_value().is_some_and(|(highest, _)| rank < *highest) {
        agents.insert(rank, agent());
    }
    if agents.len() > SAMPLE_MAX {
        agents.pop_last();
    }
}
