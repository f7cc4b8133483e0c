//! Benchmark workload: applies one node's batches of agent reports to the fleet (the replicated state) while a snapshot
//! of the previous state is still in use.

use std::sync::Arc;

use ampora_fleet::outcome::{OpOutcome, Outcome};
use ampora_fleet::proposal::{Entry, Initialize, NodeBatch, Origin, Proposal, RegisterNode, SessionOp};
use ampora_fleet::records::{AgentUpdate, DescriptionFields, Health, LabelFields, Transport};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::OPS_MAX;
use ampora_ids::{Epoch, InstanceUid, NodeId};
use ampora_time::{FleetTime, WallTime};

/// Number of agents in the fleet.
const AGENTS: u64 = 4_000;
/// Step between the agent numbers of consecutive reports. It makes them change different leaves of the tree that stores
/// the agents.
const STRIDE: u64 = 1_237;

/// A fleet and the entries that will be applied to it.
pub struct Reports {
    fleet: Fleet,
    /// A snapshot of the previous state. It forces `apply` to copy the data that it changes.
    snapshot: Fleet,
    index: u64,
    entries: Vec<Entry>,
}

impl Reports {
    /// Number of reports in a batch: what a node with ten thousand agents collects in a few milliseconds under load.
    pub const PER_BATCH: u64 = 32;

    /// Prepares `count` batches.
    ///
    /// # Panics
    /// Panics if the fleet does not respond as expected.
    pub fn new(count: u64) -> Self {
        let mut reports = Self { fleet: Fleet::default(), snapshot: Fleet::default(), index: 0, entries: Vec::new() };
        reports.apply(&entry(Proposal::Initialize(Initialize { lineage: 1, ..Initialize::default() })));
        let registered = reports.apply(&entry(Proposal::RegisterNode(RegisterNode {
            node: NodeId(1),
            name: "node".into(),
            version: "1".into(),
            opamp_address: "127.0.0.1:4320".into(),
            admin_address: "127.0.0.1:4321".into(),
        })));
        assert_eq!(registered, Outcome::Registered { epoch: Epoch(1) });
        let agents: Vec<u64> = (0..AGENTS).collect();
        let mut number = 0;
        for agents in agents.chunks(OPS_MAX / 2) {
            number += 1;
            let ops = agents.iter().flat_map(|agent| [claim(*agent), first_report(*agent)]);
            let outcome = reports.apply(&batch(number, ops.collect()));
            let Outcome::Batch(outcomes) = outcome else {
                panic!("{outcome:?}");
            };
            let is_accepted = |outcome: &OpOutcome| matches!(outcome, OpOutcome::Granted { .. } | OpOutcome::Done);
            assert!(outcomes.iter().all(is_accepted), "{outcomes:?}");
        }
        let report_batches = (0..count).map(|n| {
            let reports = (0..Reports::PER_BATCH).map(|position| report(n, position));
            batch(number + 1 + n, reports.collect())
        });
        reports.entries = report_batches.collect();
        reports
    }

    /// Applies the first `count` batches. Returns the number of changed rows.
    ///
    /// # Panics
    /// Panics if a batch is rejected.
    pub fn run(&mut self, count: u64) -> usize {
        let entries = std::mem::take(&mut self.entries);
        let mut rows = 0;
        for (_, entry) in (0..count).zip(&entries) {
            self.snapshot = self.fleet.clone();
            self.index += 1;
            let applied = self.fleet.apply(self.index, entry);
            assert!(matches!(applied.outcome, Outcome::Batch(_)));
            rows += applied.dirty.len();
        }
        self.entries = entries;
        rows
    }

    fn apply(&mut self, entry: &Entry) -> Outcome {
        self.index += 1;
        self.fleet.apply(self.index, entry).outcome
    }
}

fn entry(proposal: Proposal) -> Entry {
    Entry {
        fleet_time: FleetTime::from_ms(1),
        wall_time: WallTime::from_ms(1),
        origin: Origin { actor: "node:1".into(), request_id: "".into(), idempotency: None, team: None, trace: None },
        proposal,
    }
}

fn batch(number: u64, ops: Vec<SessionOp>) -> Entry {
    entry(Proposal::NodeBatch(NodeBatch { node: NodeId(1), epoch: Epoch(1), number, agents_max: u32::MAX, ops }))
}

fn uid(agent: u64) -> InstanceUid {
    InstanceUid::from_u128(0x0190_0000_0000_7000_8000_0000_0000_0000 | u128::from(agent))
}

fn claim(agent: u64) -> SessionOp {
    SessionOp::Claim { uid: uid(agent), expect: None, transport: Transport::WebSocket, first: None }
}

fn first_report(agent: u64) -> SessionOp {
    let label = |key: &'static str, value: String| LabelFields { key: key.into(), value: value.into(), scalar: true };
    let description = DescriptionFields {
        name: format!("host-{agent}").into(),
        agent_type: "io.opentelemetry.collector".into(),
        agent_version: "0.130.0".into(),
        labels: vec![
            label("env", ["prod", "staging"][usize::from(agent.is_multiple_of(2))].to_owned()),
            label("host.name", format!("host-{agent}")),
            label("os.type", "linux".to_owned()),
        ],
        truncated: false,
    }
    .pack();
    SessionOp::Report {
        uid: uid(agent),
        update: Box::new(AgentUpdate {
            description: Some(Arc::new(description)),
            capabilities: Some(0x1803),
            ..AgentUpdate::default()
        }),
    }
}

/// Returns a report in which the health of an agent differs from its previous report.
fn report(number: u64, position: u64) -> SessionOp {
    let sequence = number * Reports::PER_BATCH + position;
    let healthy = (sequence / AGENTS).is_multiple_of(2);
    SessionOp::Report {
        uid: uid(sequence * STRIDE % AGENTS),
        update: Box::new(AgentUpdate {
            health: Some(Health {
                since: WallTime::from_ms(1),
                ..Health::new(healthy, if healthy { "StatusOK" } else { "StatusRecoverableError" }, "")
            }),
            ..AgentUpdate::default()
        }),
    }
}
