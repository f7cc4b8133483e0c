//! Tests of the census of a staged rollout, which counts the members of each stage by their status.

use ampora_cluster::origin;
use ampora_proto::capabilities::agent::{ACCEPTS_REMOTE_CONFIG, REPORTS_REMOTE_CONFIG};
use ampora_raft::ids::{ConfigHash, NodeId};
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{
    Assign, CreateVersion, Entry, MoveRollout, NodeBatch, Proposal, PutGroup, RegisterNode, Rendered, RolloutCommand,
    RolloutMove, SessionOp, SetLabels, StageBody, StageMove, StartRollout, SteerRollout,
};
use ampora_raft::records::{
    AgentUpdate, ConfigReport, ConfigStatus, Description, Health, Stage, StageScope, StagedPlan, Synopsis,
};
use ampora_raft::selector::Selector;
use ampora_time::{FleetTime, WallTime};

use super::*;

const NODE: NodeId = NodeId(1);
const HASH: ConfigHash = ConfigHash([1; 32]);

/// A rollout to `ring=canary` and then to all agents. Each log entry advances the time by one millisecond.
#[derive(Default)]
struct TestRollout {
    fleet: Fleet,
    now: FleetTime,
}

impl TestRollout {
    fn new() -> Self {
        let scopes = [StageScope::Selector(Selector::parse("ring=canary").unwrap()), StageScope::Percent(100)];
        let stages = scopes.map(|scope| Stage { name: None, scope, soak_seconds: 0, is_manual: false });
        let mut fixture = Self::default();
        for proposal in [
            Proposal::RegisterNode(RegisterNode {
                node: NODE,
                name: "n".into(),
                version: "1".into(),
                opamp_address: "a".into(),
                admin_address: "b".into(),
            }),
            Proposal::StageBody(StageBody { hash: HASH, part: 0, parts: 1, bytes: vec![1].into() }),
            Proposal::CreateVersion(CreateVersion {
                configuration: "edge".into(),
                hash: HASH,
                files: Vec::new(),
                synopsis: Synopsis::default(),
                comment: "".into(),
                after: None,
            }),
            Proposal::PutGroup(PutGroup {
                name: "g".into(),
                revision: None,
                selector: Selector::parse("*").ok(),
                priority: None,
                assign: Assign::Nothing,
                pace: None,
                rendered: None,
            }),
            Proposal::StartRollout(Box::new(StartRollout {
                group: "g".into(),
                configuration: "edge".into(),
                version: Some(1),
                rendered: Rendered { hashes: Some((HASH, HASH)), ..Rendered::default() },
                plan: Some(Arc::new(StagedPlan { stages: stages.into(), ..StagedPlan::default() })),
                held_until: None,
                replaces: None,
            })),
        ] {
            fixture.apply(proposal);
        }
        fixture
    }

    fn apply(&mut self, proposal: Proposal) {
        self.now += 1;
        let entry = Entry {
            fleet_time: self.now,
            wall_time: WallTime::from_ms(self.now.as_ms()),
            origin: origin::of_node(NODE),
            proposal,
        };
        let outcome = self.fleet.apply(self.now.as_ms(), &entry).outcome;
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }

    fn batch(&mut self, op: SessionOp) {
        let node = self.fleet.node(NODE).unwrap();
        let batch = NodeBatch { node: NODE, epoch: node.epoch, number: node.batch + 1, agents_max: 10, ops: vec![op] };
        self.apply(Proposal::NodeBatch(batch));
    }

    fn open_stage(&mut self) {
        let seen = self.fleet.rollout("g").unwrap().revision;
        let to = RolloutMove::Stage(StageMove::Open { threshold: 0, agents: 2, named: Vec::new() });
        self.apply(Proposal::MoveRollout(MoveRollout { group: "g".into(), seen, to }));
    }

    /// Adds an agent. As with enrollment, its record is older than its first report.
    fn connect(&mut self, number: u128, ring: &str, healthy: bool) {
        let (uid, expect, transport) = (InstanceUid::from_u128(number), None, Transport::WebSocket);
        self.batch(SessionOp::Claim { uid, expect, transport, first: None });
        let first = Box::new(AgentUpdate {
            description: Some(Arc::new(Description { name: "web".into(), ..Description::default() })),
            capabilities: Some(ACCEPTS_REMOTE_CONFIG | REPORTS_REMOTE_CONFIG),
            ..health_update(healthy)
        });
        self.batch(SessionOp::Claim { uid, expect, transport, first: Some(first) });
        let labels = vec![("ring".into(), ring.into())];
        self.apply(Proposal::SetLabels(SetLabels { agent: uid, labels }));
    }

    fn report_applied(&mut self, number: u128, healthy: bool) {
        let update = Box::new(AgentUpdate {
            sent_hash: Some(HASH),
            config: Some(ConfigReport { hash: HASH.0.to_vec(), status: ConfigStatus::Applied, error: "".into() }),
            ..health_update(healthy)
        });
        let uid = InstanceUid::from_u128(number);
        self.batch(SessionOp::Report { uid, update });
    }

    fn disconnect(&mut self, number: u128) {
        let uid = InstanceUid::from_u128(number);
        let fence = self.fleet.agent_record(uid).unwrap().session.unwrap().fence;
        self.batch(SessionOp::Release { uid, fence, reason: ReleaseReason::Goodbye, last_sequence: None });
    }

    async fn census(&self) -> Census {
        take(&self.fleet, self.now).await.remove("g").unwrap()
    }
}

fn health_update(healthy: bool) -> AgentUpdate {
    AgentUpdate {
        health: Some(Health {
            healthy,
            precedes_offer: false,
            status: "".into(),
            last_error: "".into(),
            since: WallTime::ZERO,
            body: None,
        }),
        ..AgentUpdate::default()
    }
}

#[tokio::test]
async fn a_new_agent_counts_as_unhealthy_only_if_it_has_been_healthy() {
    let mut fixture = TestRollout::new();
    fixture.open_stage();
    for (number, healthy) in [(1, false), (2, true), (3, false)] {
        fixture.connect(number, "canary", healthy);
    }
    for (number, healthy) in [(1, false), (2, false), (3, true), (3, false)] {
        fixture.report_applied(number, healthy);
    }
    let census = fixture.census().await;
    let unhealthy = census.unhealthy.iter().map(|(uid, _)| uid.as_u128());
    assert_eq!(Vec::from_iter(unhealthy), [2, 3]);
    let stage = census.staged.stages[0];
    assert_eq!((stage.newly_unhealthy, stage.outstanding, stage.running), (2, 2, 0));
}

#[tokio::test]
async fn bad_health_counts_only_if_it_began_after_the_offer() {
    let mut fixture = TestRollout::new();
    fixture.connect(1, "canary", true);
    fixture.connect(2, "canary", true);
    fixture.open_stage();
    fixture.batch(SessionOp::Report { uid: InstanceUid::from_u128(1), update: Box::new(health_update(false)) });
    // Agent 2 is offered the version again after it became unhealthy. It must still count as unhealthy.
    for number in [1, 2, 2] {
        fixture.report_applied(number, false);
    }
    let census = fixture.census().await;
    let unhealthy = census.unhealthy.iter().map(|(uid, _)| uid.as_u128());
    assert_eq!(Vec::from_iter(unhealthy), [2]);
    assert_eq!(census.staged.stages[0].running, 0);
}

#[tokio::test]
async fn only_connected_members_of_the_stage_count_as_unsent() {
    let mut fixture = TestRollout::new();
    fixture.open_stage();
    for (number, ring) in [(1, "canary"), (2, "canary"), (3, "canary"), (4, "rest")] {
        fixture.connect(number, ring, true);
    }
    fixture.report_applied(1, true);
    fixture.disconnect(2);
    assert_eq!(fixture.census().await.staged.stages[0].unsent, 1);
}

#[tokio::test]
async fn stage_counts_exclude_disconnected_agents_and_non_members() {
    let mut fixture = TestRollout::new();
    for (number, ring) in [(1, "canary"), (2, "rest"), (3, "rest")] {
        fixture.connect(number, ring, true);
        fixture.report_applied(number, true);
    }
    fixture.disconnect(1);
    fixture.disconnect(2);
    fixture.connect(4, "canary", true);
    fixture.connect(5, "canary", true);
    fixture.open_stage();
    let stage = fixture.census().await.staged.stages[0];
    assert_eq!((stage.tally.agents, stage.tally.confirmed, stage.running), (2, 0, 0));
}

#[tokio::test]
async fn unhealthy_agent_does_not_count_as_confirmed_after_a_resume() {
    let mut fixture = TestRollout::new();
    fixture.connect(1, "canary", true);
    fixture.open_stage();
    fixture.report_applied(1, false);
    let rollout = fixture.fleet.open_rollout("g").unwrap().id;
    for to in [RolloutCommand::Pause, RolloutCommand::Resume] {
        fixture.apply(Proposal::SteerRollout(SteerRollout { rollout, to }));
    }
    let census = fixture.census().await;
    assert!(census.unhealthy.is_empty(), "resuming should reset the count");
    assert_eq!(census.staged.stages[0].running, 0);
    fixture.report_applied(1, true);
    assert_eq!(fixture.census().await.staged.stages[0].running, 1);
}
