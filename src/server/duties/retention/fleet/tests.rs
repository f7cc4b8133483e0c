//! Tests that each collection stays bounded over time and that retention writes no log entries for an idle fleet.

use std::time::Duration;

use ampora_agents::testing::{TTL, TestAgent, TestNodes, run, until};
use ampora_base::tasks::Tasks;
use ampora_cluster::origin;
use ampora_fleet::outcome::{OpOutcome, Outcome};
use ampora_fleet::proposal::{
    CreateDispatch, CreateVersion, Edit, Entry, ExpireDeliveries, Idempotency, NodeBatch, Proposal, RegisterNode,
    SessionOp, SetLabels, StageBody,
};
use ampora_fleet::records::{
    AgentUpdate, DescriptionFields, DispatchAction, ReleaseReason, Synopsis, Target, Transport,
};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{DISPATCH_KEPT_MS, KEY_KEPT_MS, VERSIONS_KEPT};
use ampora_history::event::{AgentEvent, DisconnectReason};
use ampora_ids::{ConfigHash, Epoch, InstanceUid, NodeId};
use ampora_time::{FleetTime, WallTime};

use super::planner::{RetentionPlanner, RetentionRules, RetentionStep};
use super::propose;
use crate::leases;
use crate::retention::exported::ExportProgress;

const NODE: NodeId = NodeId(1);
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// A fleet and its retention planner, with simulated time.
struct TestFleet {
    fleet: Fleet,
    index: u64,
    now: FleetTime,
    batch_count: u64,
    planner: RetentionPlanner,
    /// The number of log entries that the planner proposed.
    entry_count: usize,
    /// The number of deliveries that were removed before they were exported.
    unexported_removals: u64,
}

impl TestFleet {
    fn new(forget_after_seconds: Option<u64>) -> TestFleet {
        let rules = RetentionRules::new(forget_after_seconds.map(Duration::from_secs), Duration::from_secs(10));
        let mut fixture = TestFleet {
            fleet: Fleet::default(),
            index: 0,
            now: FleetTime::from_ms(1_000),
            batch_count: 0,
            planner: RetentionPlanner::new(rules, ExportProgress::default()),
            entry_count: 0,
            unexported_removals: 0,
        };
        fixture.register();
        fixture
    }

    fn register(&mut self) {
        self.batch_count = 0;
        let text = || "n".into();
        self.apply(Proposal::RegisterNode(RegisterNode {
            node: NODE,
            name: text(),
            version: text(),
            opamp_address: text(),
            admin_address: text(),
        }));
    }

    fn apply(&mut self, proposal: Proposal) -> Outcome {
        self.apply_with_key(None, proposal)
    }

    fn apply_with_key(&mut self, key: Option<u64>, proposal: Proposal) -> Outcome {
        self.index += 1;
        let mut origin = origin::of_node(NODE);
        origin.idempotency = key.map(|key| Idempotency { key: key.to_string().into(), digest: [0; 32] });
        let entry = Entry { fleet_time: self.now, wall_time: WallTime::from_ms(self.now.as_ms()), origin, proposal };
        let outcome = self.fleet.apply(self.index, &entry).outcome;
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
        outcome
    }

    fn batch(&mut self, op: SessionOp) -> OpOutcome {
        self.batch_count += 1;
        let epoch = self.fleet.node(NODE).unwrap().epoch;
        let outcome = self.apply(Proposal::NodeBatch(NodeBatch {
            node: NODE,
            epoch: Epoch(epoch.0),
            number: self.batch_count,
            agents_max: 1_000_000,
            ops: vec![op],
        }));
        let Outcome::Batch(mut outcomes) = outcome else {
            panic!("{outcome:?}");
        };
        outcomes.remove(0)
    }

    fn connect(&mut self, n: u128) {
        let description = DescriptionFields { name: "web-1".into(), ..DescriptionFields::default() }.pack();
        let granted = self.batch(SessionOp::Claim {
            uid: uid(n),
            expect: None,
            transport: Transport::WebSocket,
            first: Some(Box::new(AgentUpdate { description: Some(description.into()), ..AgentUpdate::default() })),
        });
        assert!(matches!(granted, OpOutcome::Granted { .. }), "{granted:?}");
    }

    fn disconnect(&mut self, n: u128) {
        let session = self.fleet.agent_record(uid(n)).unwrap().session.unwrap();
        let released = self.batch(SessionOp::Release {
            uid: uid(n),
            fence: session.fence,
            reason: ReleaseReason::Lost,
            last_sequence: None,
        });
        assert_eq!(released, OpOutcome::Done);
    }

    /// Creates a dispatch and lets it expire.
    fn add_expired_dispatch(&mut self, n: u64) {
        let restart = Proposal::CreateDispatch(CreateDispatch {
            action: DispatchAction::Restart,
            target: Target::Agent(uid(1)),
            requires: 0,
            expires_in_ms: 1_000,
        });
        self.apply_with_key(Some(n), restart);
        self.now += 10 * MINUTE_MS;
        self.apply(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 256 }));
    }

    fn upload(&mut self, n: u32) -> ConfigHash {
        let mut hash = [0; 32];
        hash[..4].copy_from_slice(&n.to_be_bytes());
        self.apply(Proposal::StageBody(StageBody { hash: ConfigHash(hash), part: 0, parts: 1, bytes: vec![1].into() }));
        ConfigHash(hash)
    }

    /// Runs one pass in the same way as the task.
    fn run_pass(&mut self) {
        self.planner.begin();
        for _ in 0..10_000 {
            match self.planner.next(&self.fleet, self.index, self.now) {
                RetentionStep::Done => return,
                RetentionStep::Continue => {}
                RetentionStep::Propose(removal) => {
                    self.entry_count += 1;
                    let before = self.fleet.clone();
                    let outcome = self.apply(Proposal::Retention(removal.clone()));
                    let Outcome::Removed { more, .. } = outcome else {
                        panic!("{outcome:?}");
                    };
                    self.unexported_removals += self.planner.unexported_removals(&before, &self.fleet, &removal);
                    self.planner.record_applied(removal, more);
                }
            }
        }
        panic!("the pass did not end within 10 000 steps");
    }

    /// Advances time by `ms` in steps of `step_ms`, and runs a pass after each step.
    fn run_for(&mut self, ms: u64, step_ms: u64) {
        for _ in 0..ms / step_ms {
            self.now += step_ms;
            self.run_pass();
        }
    }
}

fn uid(n: u128) -> InstanceUid {
    InstanceUid::from_u128(n)
}

#[test]
fn abandoned_uids_are_forgotten() {
    let mut fixture = TestFleet::new(None);
    for n in 1..=10_000 {
        fixture.connect(n);
        if n < 10_000 {
            fixture.disconnect(n);
        }
        fixture.now += 1_000;
    }
    assert_eq!(fixture.fleet.agent_records_len(), 10_000);
    fixture.run_for(DAY_MS, HOUR_MS);
    assert_eq!(fixture.fleet.agent_records_len(), 1);
    assert!(fixture.fleet.agent_record(uid(10_000)).is_some(), "the connected agent should be kept");
    assert!(fixture.entry_count < 100, "{} entries", fixture.entry_count);
}

#[test]
fn labeled_agents_stay_a_week_and_agents_of_a_dead_node_get_time_to_reconnect() {
    let mut fixture = TestFleet::new(None);
    for n in 1..=3 {
        fixture.connect(n);
    }
    let label = ("team".into(), "core".into());
    fixture.apply(Edit::SetLabels(SetLabels { agent: uid(1), labels: vec![label] }).into());
    fixture.disconnect(1);
    // The task has been running for a while when the node dies. Registering again ends its sessions.
    fixture.run_for(HOUR_MS, MINUTE_MS);
    fixture.register();
    fixture.connect(3);
    // The grace period is 40 s: the liveness TTL of 10 s plus 30 s.
    fixture.run_for(40_000, 1_000);
    assert_eq!(fixture.entry_count, 0, "the grace period should not be over");
    fixture.run_for(1_000, 1_000);
    assert_eq!(fixture.entry_count, 1, "the grace period should be over");
    fixture.run_for(DAY_MS - MINUTE_MS, MINUTE_MS);
    assert_eq!(fixture.fleet.agent_records_len(), 3);
    fixture.run_for(2 * MINUTE_MS, MINUTE_MS);
    assert_eq!(fixture.fleet.agent_records_len(), 2);
    fixture.run_for(6 * DAY_MS, HOUR_MS);
    let remaining: Vec<_> = fixture.fleet.agent_records(None).map(|agent| agent.uid).collect();
    assert_eq!(remaining, [uid(3)]);
}

#[test]
fn forget_after_sets_agent_retention_and_zero_disables_it() {
    let mut fixture = TestFleet::new(Some(0));
    fixture.connect(1);
    fixture.disconnect(1);
    fixture.run_for(365 * DAY_MS, DAY_MS);
    assert_eq!((fixture.fleet.agent_records_len(), fixture.entry_count), (1, 0));
    let rules = |seconds: u64| RetentionRules::new(Some(Duration::from_secs(seconds)), Duration::from_secs(10));
    assert_eq!(rules(2).period(), Duration::from_secs(1));
    assert_eq!(rules(40).period(), Duration::from_secs(10));
    assert_eq!(rules(0).period(), Duration::from_secs(60));
    for (seconds, retention_ms) in [(60, MINUTE_MS), (31_536_000, DAY_MS)] {
        let mut fixture = TestFleet::new(Some(seconds));
        fixture.connect(1);
        fixture.disconnect(1);
        fixture.run_for(retention_ms - 1_000, retention_ms - 1_000);
        assert_eq!(fixture.fleet.agent_records_len(), 1);
        fixture.run_for(1_000, 1_000);
        assert_eq!(fixture.fleet.agent_records_len(), 0, "{seconds}");
    }
}

#[test]
fn the_number_of_versions_is_bounded() {
    let mut fixture = TestFleet::new(None);
    for n in 0..200 {
        let hash = fixture.upload(n);
        for name in ["a", "b"].into_iter().take(if n < 70 { 2 } else { 1 }) {
            fixture.apply(Proposal::CreateVersion(CreateVersion {
                configuration: name.into(),
                hash,
                files: Vec::new(),
                synopsis: Synopsis::default(),
                comment: "".into(),
                after: None,
                team: None,
            }));
        }
        fixture.run_for(MINUTE_MS, MINUTE_MS);
        for configuration in fixture.fleet.configurations(None) {
            assert!(configuration.versions.len() <= VERSIONS_KEPT);
        }
    }
    let bodies = fixture.fleet.bodies();
    assert_eq!(bodies.count(), 2 * VERSIONS_KEPT, "only the bodies of the retained versions should remain");
}

#[test]
fn finished_dispatches_and_keys_are_removed() {
    let mut fixture = TestFleet::new(None);
    fixture.connect(1);
    for n in 0..3_000 {
        fixture.add_expired_dispatch(n);
        if n % 6 == 0 {
            fixture.run_pass();
        }
    }
    let per_day = usize::try_from(DAY_MS / (10 * MINUTE_MS)).unwrap();
    let dispatches = fixture.fleet.dispatches(None).count();
    assert!((7 * per_day..=7 * per_day + 8).contains(&dispatches), "{dispatches}");
    let count_rows =
        |fixture: &TestFleet, table: &str| fixture.fleet.rows().filter(|(key, _)| key.kind().name == table).count();
    assert_eq!(count_rows(&fixture, "deliveries"), dispatches, "one delivery per dispatch");
    let keys = count_rows(&fixture, "idempotency_keys");
    assert!((per_day..=per_day + 8).contains(&keys), "{keys}");
    fixture.run_for(DISPATCH_KEPT_MS.max(KEY_KEPT_MS), HOUR_MS);
    assert_eq!(
        (
            count_rows(&fixture, "dispatches"),
            count_rows(&fixture, "deliveries"),
            count_rows(&fixture, "idempotency_keys")
        ),
        (0, 0, 0)
    );
}

#[test]
fn deliveries_wait_for_export_up_to_a_limit_and_losses_are_counted() {
    let mut fixture = TestFleet::new(None);
    fixture.planner = RetentionPlanner::new(RetentionRules::new(None, TTL), ExportProgress::new(true));
    fixture.connect(1);
    // Unexported dispatches are retained up to a limit of 5 000.
    for n in 0..5_001 {
        fixture.add_expired_dispatch(n);
    }
    fixture.run_pass();
    assert_eq!(fixture.fleet.dispatches(None).count(), 5_000);
    assert_eq!(fixture.unexported_removals, 1);
    for n in 5_001..5_011 {
        fixture.add_expired_dispatch(n);
        fixture.run_pass();
    }
    assert_eq!(fixture.fleet.dispatches(None).count(), 5_000);
    assert_eq!(fixture.unexported_removals, 11);
    let oldest = fixture.fleet.dispatches(None).last().map(|dispatch| dispatch.id.0);
    let newest = fixture.fleet.dispatches(None).next().map(|dispatch| dispatch.id.0);
    assert_eq!((oldest, newest), (Some(12), Some(5_011)));
}

#[test]
fn unused_uploads_are_removed_after_an_hour() {
    let mut fixture = TestFleet::new(None);
    for n in 0..600 {
        fixture.upload(n);
        fixture.run_for(MINUTE_MS, MINUTE_MS);
        let first = n.saturating_sub(59);
        for recent in first..=n {
            let mut hash = [0; 32];
            hash[..4].copy_from_slice(&recent.to_be_bytes());
            assert!(fixture.fleet.body(&ConfigHash(hash)).is_some(), "{recent} at {n}");
        }
    }
    // Kind 4, the first byte of a row key, is the metadata of an uploaded body.
    let staged = fixture.fleet.bodies().count();
    assert!(staged <= 122, "{staged}");
    fixture.run_for(2 * HOUR_MS + 2 * MINUTE_MS, MINUTE_MS);
    assert_eq!(fixture.fleet.oldest_staged_index(), None);
}

#[test]
fn nothing_is_proposed_when_there_is_nothing_to_do() {
    let mut fixture = TestFleet::new(None);
    for n in 1..=10 {
        fixture.connect(n);
    }
    let hash = fixture.upload(1);
    fixture.apply(Proposal::CreateVersion(CreateVersion {
        configuration: "a".into(),
        hash,
        files: Vec::new(),
        synopsis: Synopsis::default(),
        comment: "".into(),
        after: None,
        team: None,
    }));
    fixture.run_for(30 * DAY_MS, HOUR_MS);
    assert_eq!(fixture.entry_count, 0);
}

#[test]
fn retention_records_the_disconnect_of_agents_whose_owner_died() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut agent = TestAgent::new(nodes.node(2), 1, 10);
        agent.connect().await;
        nodes.expire_lease(2).await;
        let (server, tasks) = (nodes.node(1), Tasks::new());
        let rules = RetentionRules::new(None, TTL);
        let history = server.reports.history.clone();
        let task = leases::hold(server.node.clone(), leases::RETENTION, TTL, tasks.stopping(), move |lease| {
            let history = history.clone();
            async move {
                let now = lease.node().consensus.fleet_time();
                let mut planner = RetentionPlanner::new(rules, ExportProgress::default());
                history.take(usize::MAX);
                let view = lease.node().consensus.view();
                planner.begin();
                // The grace period starts when a pass first sees the dead owner.
                while planner.next(&view.fleet, 1, now) != RetentionStep::Done {}
                let later = now + DAY_MS;
                planner.begin();
                if let RetentionStep::Propose(removal) = planner.next(&view.fleet, 1, later) {
                    propose(&lease, &history, removal).await;
                }
                std::future::pending::<()>().await;
            }
        });
        tasks.spawn(task);
        until(|| server.reports.history.event_count() > 0).await;
        tasks.stop();
        let events = server.reports.history.take(usize::MAX);
        assert_eq!(events.len(), 1);
        assert_eq!(events[0].agent, agent.uid);
        assert!(matches!(events[0].event, AgentEvent::Disconnected(DisconnectReason::OwnerDied(NodeId(2)))));
    });
}
