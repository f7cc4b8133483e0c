//! Golden test of every kind of stored row, with every variant of the types in them, and of the row keys.

pub(crate) mod access;
mod audit;
mod cluster;
pub(crate) mod rollouts;

use std::sync::Arc;

use ampora_fleet::outcome::{OpOutcome, Outcome, Rejection};
use ampora_fleet::records::*;
use ampora_fleet::rows::{Row, RowKey, RowKind};
use ampora_fleet::state::sizes::record_bytes;
use ampora_ids::{BodyHash, ChangeRequestId, DispatchId, Epoch, Fence, NodeId, RevisionSpecId, RolloutId};
use ampora_storage::codec::{EnvelopeKind, encode};
use ampora_time::{DeadlineTime, FleetTime, WallTime};

use super::proposals::{
    REASONS, STATUSES, actions, description, errors, hash, health, packages, selector, synopsis, token, uid,
};
use super::{check_bytes, check_coverage, check_round_trip};

const ROWS_FILE: &str = "rows.txt";
const KEYS_FILE: &str = "keys.txt";

/// Returns the names of all tables.
fn kinds() -> Vec<&'static str> {
    RowKind::ALL.iter().map(|kind| kind.name).collect()
}

pub(crate) fn agents() -> Vec<AgentRecord> {
    let session = |transport| SessionRecord { node: NodeId(1), epoch: Epoch(2), fence: Fence(3), transport };
    let transports = [Transport::WebSocket, Transport::Http];
    let records = (0..4_usize).map(|n| AgentRecord {
        uid: uid(1),
        description: description(),
        profile: Arc::new(Profile {
            server_labels: vec![("team".into(), "core".into())],
            components_hash: Some([5; 32].into()),
            components: Some(BodyHash([6; 32])),
            packages: Some(Box::new(packages())),
            custom_capabilities: CapabilityNames { names: Box::new([Arc::from("org.example.cap")]), has_more: true },
        }),
        capabilities: 0x7fff,
        health: Some(health()),
        config: Arc::new(ConfigState {
            reported_hash: Some([1; 32].into()),
            status: STATUSES[n],
            failed_hash: Some(hash(2)),
            error: "no".into(),
            sent_hash: Some(hash(3)),
            pipelines: Some(synopsis().pipelines),
            is_failure_retracted: n == 1,
            error_class: ErrorClass::of("exited unexpectedly"),
            host_readers: [HostReaders::DefaultPort, HostReaders::NoPort, HostReaders::Custom].get(n).copied(),
        }),
        rollout_history: if n == 0 { Arc::default() } else { rollouts::rollout_history() },
        effective: Some(BodyHash([4; 32])),
        body_node: NodeId(7),
        session: transports.get(n).map(|transport| session(*transport)),
        released: Some(Box::new(Released {
            reason: REASONS[n],
            at: FleetTime::from_ms(8),
            wall_time: WallTime::from_ms(9),
            last_sequence: Some(10),
        })),
        first_seen: WallTime::from_ms(11),
        last_change: WallTime::MAX,
        first_seen_fleet: FleetTime::from_ms(if n == 3 { 1 << 40 } else { 0 }).into(),
    });
    records.collect()
}

fn forgotten_agent() -> ForgottenAgent {
    ForgottenAgent {
        agent: uid(9),
        account: "id".into(),
        labels: vec![("env".into(), "prod".into()), ("rack".into(), "7".into())],
        granted: vec![("env".into(), "prod".into())],
        was_protected: true,
        team_since: WallTime::from_ms(3),
        removed_index: 4,
    }
}

fn version() -> Arc<Version> {
    Arc::new(Version {
        number: 3,
        hash: hash(1),
        files: vec![FileMeta { name: "".into(), content_type: "text/yaml".into(), size: 70_000 }],
        synopsis: synopsis(),
        comment: "why".into(),
        created_at: WallTime::from_ms(5),
        created_by: "admin".into(),
    })
}

pub(crate) fn telemetry_offer() -> Arc<TelemetryOffer> {
    Arc::new(TelemetryOffer { url: "https://opamp.example".into(), credential_tag: [7; 4], has_logs: true })
}

pub(crate) fn group(plan_preset: PlanPreset, admission: Admission) -> Arc<Group> {
    let spec = |version| (plan_preset == PlanPreset::SlowStart).then(|| rollouts::spec(version));
    Arc::new(Group {
        name: "edge".into(),
        selector: selector(),
        priority: -7,
        flow: true,
        addresses: vec!["gateway.example:4317".into()],
        plan_preset,
        plan: (plan_preset == PlanPreset::AllAtOnce).then(|| rollouts::plan(GateAction::RollBack)),
        variables: rollouts::variables(),
        assigned: spec(3),
        temporary: vec![rollouts::temporary_part()],
        settled: spec(2),
        previous: spec(1),
        withdrawn: Some(RevisionSpecId([4; 16])),
        admission,
        rollout: Some(rollouts::ROLLOUT),
        created_at: WallTime::from_ms(11),
        resource_version: 12,
        changed_at: WallTime::from_ms(13),
        changed_by: "admin".into(),
        team: None,
        admitted_teams: Vec::new(),
        approval: Approval::Destinations,
        own_silence_after_seconds: Some(600),
        volume: true,
        samples: plan_preset == PlanPreset::SlowStart,
        rejected_inputs: Vec::new(),
    })
}

fn dispatches() -> Vec<Arc<Dispatch>> {
    let states = [
        DispatchState::Expanding { cursor: Some(uid(3)) },
        DispatchState::Active,
        DispatchState::Done { finished_at: WallTime::from_ms(1), finished_at_fleet: FleetTime::from_ms(2) },
    ];
    let targets = [Target::Selector(selector()), Target::Agent(uid(1)), Target::Agent(uid(2))];
    let parts = actions().into_iter().zip(states).zip(targets);
    parts
        .map(|((action, state), target)| {
            Arc::new(Dispatch {
                id: DispatchId(5),
                action,
                target,
                requires: 1,
                created_at: WallTime::from_ms(2),
                created_by: "admin".into(),
                expires_at: DeadlineTime::from_ms(3),
                expires_at_wall: WallTime::from_ms(4),
                state,
                counts: Counts { queued: 1, sent: 2, succeeded: 3, failed: 4, expired: 5, cancelled: 300 },
                team: None,
            })
        })
        .collect()
}

fn deliveries() -> Vec<Delivery> {
    let states = [
        DeliveryState::Queued,
        DeliveryState::Sent,
        DeliveryState::Succeeded,
        DeliveryState::Expired,
        DeliveryState::Cancelled,
    ];
    let failed = errors().into_iter().map(DeliveryState::Failed);
    let delivery = |state| Delivery {
        dispatch: DispatchId(5),
        agent: uid(1),
        state,
        queued_at: WallTime::from_ms(1),
        sent_at: Some(WallTime::from_ms(2)),
        sent_at_fleet_time: Some(FleetTime::from_ms(3)),
        finished_at: Some(WallTime::from_ms(4)),
        sent_by: Some((NodeId(1), Epoch(2), Fence(3))),
        sent_hash: Some(hash(4)),
    };
    let bulk_states = [DeliveryState::Held, DeliveryState::Failed(DeliveryError::Offline)];
    states.into_iter().chain(failed).chain(bulk_states).map(delivery).collect()
}

fn op_outcomes() -> Vec<OpOutcome> {
    let session = agents()[0].session.unwrap();
    vec![
        OpOutcome::Granted { fence: Fence(3), last_sequence: Some(4), created: true },
        OpOutcome::Conflict(session),
        OpOutcome::Done,
        OpOutcome::NotOwner,
        OpOutcome::AgentLimit,
        OpOutcome::TooLarge,
    ]
}

fn outcomes() -> Vec<Outcome> {
    vec![
        Outcome::Done,
        Outcome::Registered { epoch: Epoch(2) },
        Outcome::Batch(op_outcomes()),
        Outcome::Version { version: version(), created: true },
        Outcome::Changed {
            group: Some(group(PlanPreset::SlowStart, Admission::All)),
            created: false,
            rollout: Some(rollouts::ROLLOUT),
        },
        Outcome::Dispatch(dispatches()[0].clone()),
        Outcome::Deliveries { taken: vec![0, 300], more: true },
        Outcome::Rejected(Rejection::LacksCapability),
        Outcome::Removed { count: 300, more: true },
    ]
}

fn rows() -> Vec<Row> {
    let mut rows = vec![
        Row::Meta(Arc::new(FleetMeta {
            lineage: u128::MAX - 1,
            fleet_time: FleetTime::from_ms(1),
            fence: 2,
            dispatch: 3,
            feature_level: 4,
            founded_at: WallTime::from_ms(5),
            hash_key: HashKey([6; 32]),
            last_change: 7,
        })),
        Row::Node(Arc::new(Node {
            id: NodeId(1),
            name: "n".into(),
            epoch: Epoch(2),
            live: true,
            batch: 3,
            version: "1.2.3".into(),
            opamp_address: "a:1".into(),
            admin_address: "b:2".into(),
            registered_at: WallTime::from_ms(4),
        })),
        Row::Configuration(Arc::new(Configuration {
            name: "conf".into(),
            versions: vec![version()],
            newest: 3,
            team: None,
        })),
        Row::BodyMeta(Arc::new(BodyMeta {
            parts: 64,
            present: u64::MAX,
            size: 1_000_000,
            references: 1,
            staged_at: WallTime::from_ms(2),
            staged_index: 3,
        })),
        Row::BodyPart(Arc::new(vec![1, 2, 3].into())),
    ];
    rows.extend(agents().into_iter().map(Arc::new).map(Row::Agent));
    rows.push(Row::Group(group(PlanPreset::SlowStart, Admission::All)));
    rows.extend(rollouts::ADMISSIONS.map(|admission| Row::Group(group(PlanPreset::AllAtOnce, admission))));
    rows.extend(dispatches().into_iter().map(Row::Dispatch));
    rows.extend(deliveries().into_iter().map(Arc::new).map(Row::Delivery));
    rows.extend([Role::Viewer, Role::Operator, Role::Admin].map(|r| Row::Token(Arc::new(token(r)))));
    rows.extend(outcomes().into_iter().chain(rollouts::rejections()).map(|outcome| {
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    }));
    rows.push(Row::AuditHead(Arc::new(AuditHead { last: 300, hash: [8; 32], first: 7 })));
    rows.push(Row::Audit(Arc::new(audit::record(5))));
    rows.push(Row::Downtime(Arc::new(ClockRecord {
        deadline_lead_ms: 3_600_000,
        wall_time: WallTime::from_ms(1_700_000_000_000),
        at: FleetTime::from_ms(5_000),
        ..ClockRecord::default()
    })));
    let first_reading = ClockRecord::default().with_reading(WallTime::from_ms(1_700_000_000_000), FleetTime::ZERO);
    let after_jump = first_reading.with_reading(WallTime::from_ms(1_600_000_000_000), FleetTime::from_ms(5_000));
    rows.push(Row::Downtime(Arc::new(after_jump)));
    rows.extend(rollouts::rows());
    let (until, until_wall) = (ampora_time::FleetTime::from_ms(5_000), ampora_time::WallTime::from_ms(6_000));
    rows.push(Row::LogStream(Arc::new(LogStream { agent: uid(1), until, until_wall })));
    rows.push(Row::HistoryGaps(Arc::new(super::history_gaps::record())));
    rows.push(Row::LastBackup(Arc::new(super::last_backup::RECORD)));
    rows.extend(access::rows());
    rows.push(Row::Silence(Arc::new(super::silence::SILENCE)));
    rows.extend(cluster::rows());
    rows.extend([cluster::member_notes(), cluster::progress()].concat());
    rows.extend(super::approval::rows());
    rows.extend(super::credentials::rows());
    rows.push(Row::Forgotten(Arc::new(forgotten_agent())));
    rows.push(super::incidents::row());
    rows.extend(super::policies::rows());
    rows.extend(super::samples::rows());
    rows.extend(super::packages::rows());
    rows.extend(
        [super::regions::rows(), super::secrets::rows(), super::teams::rows(), super::notifications::rows()].concat(),
    );
    rows.extend(super::holds::rows(&rows));
    rows.push(rollouts::continued_upgrade());
    rows
}

#[test]
fn the_format_of_rows_is_unchanged() {
    let mut names: Vec<String> = Vec::new();
    for row in rows() {
        let kind = row.kind().name;
        let same_kind = names.iter().filter(|name| name.split('.').next() == Some(kind));
        let name = format!("{kind}.{}", same_kind.count());
        check_round_trip(ROWS_FILE, &name, EnvelopeKind::Row, &row);
        names.push(name);
    }
    check_coverage(ROWS_FILE, &kinds(), &names);
}

#[test]
fn the_counted_size_of_records_is_an_upper_bound() {
    for agent in agents() {
        // `record_bytes` counts neither the 13 bytes of the envelope nor the rollout history.
        let size = encode(EnvelopeKind::Row, &agent).unwrap().len()
            - encode(EnvelopeKind::Row, &agent.rollout_history).unwrap().len();
        assert!(size <= record_bytes(&agent), "{size}");
    }
}

#[test]
fn the_format_of_keys_is_unchanged() {
    let keys = [
        RowKey::Meta,
        RowKey::Node(NodeId(258)),
        RowKey::Agent(uid(3)),
        RowKey::Configuration("conf".into()),
        RowKey::BodyMeta(hash(4)),
        RowKey::BodyPart(hash(5), 513),
        RowKey::Group("edge".into()),
        RowKey::Dispatch(DispatchId(259)),
        RowKey::Delivery(DispatchId(260), uid(6)),
        RowKey::Token("id".into()),
        RowKey::Idempotency("key".into()),
        RowKey::AuditHead,
        RowKey::Audit(300),
        RowKey::Downtime,
        RowKey::BlockedRevisions("edge".into()),
        RowKey::RolloutRules,
        RowKey::EnrollmentToken("id".into()),
        RowKey::Enrollment(uid(7)),
        RowKey::BrowserSessions("id".into()),
        RowKey::Liveness(NodeId(261)),
        RowKey::Lease("rollout".into()),
        RowKey::Peer(NodeId(262)),
        RowKey::JoinToken("id".into()),
        RowKey::ClusterHead,
        RowKey::LastBackup,
        RowKey::MemberNote(NodeId(263)),
        RowKey::LogProgress,
        RowKey::Silence(uid(8)),
        RowKey::Regions,
        RowKey::Rollout(RolloutId(264)),
        RowKey::RevisionSpec(RevisionSpecId([9; 16])),
        RowKey::StagedEdits(265, 266),
        RowKey::LogStream(uid(1)),
        RowKey::Secret("token".into()),
        RowKey::SecretValue(super::secrets::VALUE),
        RowKey::Keyring,
        RowKey::Team("pay".into()),
        RowKey::RoleBinding("ci".into()),
        RowKey::Person("id".into()),
        RowKey::Notification("chat".into()),
        RowKey::Notice(300),
        RowKey::Outbox,
        RowKey::ChangeRequest(ChangeRequestId(267)),
        RowKey::Credential(uid(9)),
        RowKey::EnrollmentRule("pods".into()),
        RowKey::Authority(300),
        RowKey::Forgotten(uid(9)),
        RowKey::Revision("edge/0000000007".into()),
        RowKey::Incident(268),
        RowKey::Policy("tls".into()),
        RowKey::Source("pay/git".into()),
        RowKey::Taps("edge".into()),
        RowKey::Sample("3f9a02c1".into()),
        RowKey::Package("otelcol@0.164.0".into()),
        RowKey::HistoryGaps,
        RowKey::DeletedGrants,
    ];
    let mut names = Vec::new();
    for key in keys {
        let name = key.kind().name.to_owned();
        check_bytes(KEYS_FILE, &name, &key.to_bytes());
        assert_eq!(RowKey::from_bytes(&key.to_bytes()), Some(key));
        names.push(name);
    }
    check_coverage(KEYS_FILE, &kinds(), &names);
}
