//! Golden test of log entries with every kind of proposal, and with every variant of the types in them.

mod access;
mod bulk;
mod changes;
pub(crate) mod cluster;
pub(crate) mod groups;

use std::sync::Arc;

use ampora_fleet::proposal::*;
use ampora_fleet::records::*;
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Feature;
use ampora_fleet::state::sizes::encoded_bytes;
use ampora_ids::{BodyHash, ConfigHash, DispatchId, Epoch, Fence, InstanceUid, NodeId, TraceContext};
use ampora_storage::codec::{EnvelopeKind, encode};
use ampora_time::{DeadlineTime, FleetTime, WallTime};

use super::{check_coverage, check_round_trip};

const FILE: &str = "proposals.txt";

pub(crate) fn uid(n: u8) -> InstanceUid {
    InstanceUid::from_bytes([n; 16])
}

pub(crate) fn hash(n: u8) -> ConfigHash {
    ConfigHash([n; 32])
}

/// Returns a proposal that, unlike the default, stays the same in later versions.
pub(crate) fn initialize() -> Initialize {
    Initialize { lineage: 1, hash_key: HashKey([6; 32]), feature_level: Feature::Base.level() }
}

pub(crate) fn selector() -> Selector {
    let text = "name=a, agent_type!=b && agent_version =~ 1.*, \
                (zone in (x,y) || !reported.k || server.t notin (z)), !(c=d), *";
    Selector::parse(text).unwrap()
}

pub(crate) fn synopsis() -> Synopsis {
    let mut pipelines = PipelineSet::default();
    pipelines.insert("traces", None);
    pipelines.insert("traces", Some("otlp"));
    Synopsis { kind: ConfigKind::Collector, pipelines }
}

pub(crate) fn description() -> Arc<Description> {
    let label = |scalar| LabelFields { key: "k".into(), value: "v".into(), scalar };
    Arc::new(
        DescriptionFields {
            name: "host".into(),
            agent_type: "type".into(),
            agent_version: "1.2.3".into(),
            labels: vec![label(true), label(false)],
            truncated: true,
        }
        .pack(),
    )
}

pub(crate) fn health() -> Health {
    Health {
        since: WallTime::from_ms(1_700_000_000_000),
        body: Some(BodyHash([9; 32])),
        components: ErrorFingerprint::default().with_component("exporter:kafka"),
        ..Health::new(true, "fine", "none")
    }
}

pub(crate) fn packages() -> AgentPackages {
    AgentPackages { offered_hash: vec![1, 2, 3], installed: 4, pending: 300, failed: 70_000, states: Vec::new() }
}

pub(crate) const STATUSES: [ConfigStatus; 4] =
    [ConfigStatus::Unset, ConfigStatus::Applied, ConfigStatus::Applying, ConfigStatus::Failed];

pub(crate) const REASONS: [ReleaseReason; 5] = [
    ReleaseReason::Goodbye,
    ReleaseReason::Lost,
    ReleaseReason::Drained,
    ReleaseReason::OwnerDied,
    ReleaseReason::Revoked,
];

pub(crate) fn errors() -> [DeliveryError; 7] {
    [
        DeliveryError::LacksCapability,
        DeliveryError::OutcomeUnknown,
        DeliveryError::Unconfirmed,
        DeliveryError::AgentFailed("it broke".into()),
        DeliveryError::NothingAssigned,
        DeliveryError::MailboxFull,
        DeliveryError::AgentForgotten,
    ]
}

pub(crate) fn actions() -> [DispatchAction; 3] {
    [
        DispatchAction::Restart,
        DispatchAction::PushConfig,
        DispatchAction::CustomMessage {
            capability: "io.example".into(),
            message_type: "hello".into(),
            data: vec![0, 255, 7],
        },
    ]
}

pub(crate) fn token(role: Role) -> Token {
    Token {
        id: "id".into(),
        name: "name".into(),
        role,
        hash: [5; 32],
        created_at: WallTime::from_ms(1),
        expires_at: (role != Role::Admin).then_some(DeadlineTime::from_ms(2)),
        expires_at_wall: Some(WallTime::from_ms(7)),
        created_by: Some("admin".into()),
        team: None,
        owner: ampora_fleet::records::PersonName::parse("ada").filter(|_| role != Role::Admin),
        creator: ampora_fleet::records::PersonName::parse("ada").filter(|_| role != Role::Admin),
    }
}

pub(crate) fn enrollment_token() -> EnrollmentToken {
    EnrollmentToken {
        id: "id".into(),
        name: "edge".into(),
        hash: [6; 32],
        max_uses: Some(300),
        expires_at: Some(DeadlineTime::from_ms(3)),
        exchange_only: false,
        exchanges: 0,
        expires_at_wall: Some(WallTime::from_ms(4)),
        labels: vec![("env".into(), "prod".into())],
        created_at: WallTime::from_ms(5),
        created_by: "admin".into(),
    }
}

fn ops() -> Vec<SessionOp> {
    let mut ops =
        vec![SessionOp::Rename { from: uid(1), to: uid(2) }, SessionOp::Report { uid: uid(4), update: Box::default() }];
    for (transport, expect) in [(Transport::WebSocket, None), (Transport::Http, Some(Fence(300)))] {
        ops.push(SessionOp::Claim { uid: uid(1), expect, transport, first: None });
    }
    for reason in REASONS {
        ops.push(SessionOp::Release {
            uid: uid(2),
            fence: Fence(u64::MAX),
            reason,
            last_sequence: (reason == ReleaseReason::Goodbye).then_some(77),
        });
    }
    for status in STATUSES {
        let update = AgentUpdate {
            description: Some(description()),
            capabilities: Some(0x2000),
            health: Some(health()),
            config: Some(ConfigReport::new(vec![8; 32], status, "no")),
            sent_hash: Some(hash(1)),
            sent_telemetry: Some(Some(crate::rows::telemetry_offer())),
            unrenderable: Some(
                Unrenderable { hash: hash(4), reason: "conflict".into(), cause: UnrenderableCause::MissingComponent }
                    .into(),
            ),
            effective: Some(BodyHash([2; 32])),
            pipelines: Some(synopsis().pipelines),
            components_hash: Some(vec![3; 8]),
            components: Some(BodyHash([4; 32])),
            packages: Some(packages()),
            custom_capabilities: Some(CapabilityNames {
                names: Box::new([Arc::from("org.example.cap")]),
                has_more: true,
            }),
            moves_body_node: true,
            host_readers: Some(HostReaders::Custom),
        };
        ops.push(SessionOp::Report { uid: uid(3), update: Box::new(update) });
    }
    ops
}

fn dispatches() -> Vec<Proposal> {
    let create_dispatch = |action, target| {
        Proposal::CreateDispatch(CreateDispatch { action, target, requires: 0x400, expires_in_ms: 3_600_000 })
    };
    let mut samples: Vec<_> =
        actions().into_iter().map(|action| create_dispatch(action, Target::Agent(uid(1)))).collect();
    samples.push(create_dispatch(DispatchAction::Restart, Target::Selector(selector())));
    for cursor in [None, Some(uid(7))] {
        samples.push(Proposal::ExpandDispatch(ExpandDispatch { dispatch: DispatchId(3), cursor }));
    }
    let sent = |hash| MarkTo::Sent { fence: Fence(8), hash };
    let failed = errors().into_iter().map(MarkTo::Failed);
    let marks = [sent(None), sent(Some(hash(6))), MarkTo::Succeeded];
    let mark = |to| Mark { dispatch: DispatchId(300), agent: uid(9), to };
    samples.push(Proposal::MarkDeliveries(MarkDeliveries {
        node: NodeId(1),
        epoch: Epoch(2),
        marks: marks.into_iter().chain(failed).map(mark).collect(),
    }));
    samples.push(Proposal::CancelDispatch(CancelDispatch { dispatch: DispatchId(u64::MAX) }));
    samples.push(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 256 }));
    samples
}

fn proposals() -> Vec<Proposal> {
    let file = |name: &str| FileMeta { name: name.into(), content_type: "text/yaml".into(), size: 1_000 };
    let mut samples = vec![
        Proposal::Initialize(Initialize { lineage: u128::MAX, feature_level: 300, ..initialize() }),
        Proposal::RegisterNode(RegisterNode {
            node: NodeId(1),
            name: "n".into(),
            version: "1.2.3".into(),
            opamp_address: "a:1".into(),
            admin_address: "b:2".into(),
        }),
        Proposal::NodeBatch(NodeBatch {
            node: NodeId(1),
            epoch: Epoch(2),
            number: 300,
            agents_max: 250_000,
            ops: ops(),
        }),
        Proposal::StageBody(StageBody { hash: hash(1), part: 3, parts: 4, bytes: vec![7; 9].into() }),
        Proposal::CreateVersion(CreateVersion {
            configuration: "conf".into(),
            hash: hash(1),
            files: vec![file(""), file("extra.yaml")],
            synopsis: synopsis(),
            comment: "why".into(),
            after: None,
            team: None,
        }),
    ];
    samples.extend(groups::proposals());
    samples.extend(dispatches());
    samples.extend(bulk::proposals());
    samples.extend(
        [Role::Viewer, Role::Operator, Role::Admin].map(|role| Proposal::PutToken(PutToken { token: token(role) })),
    );
    let cancel = Proposal::CancelDispatch(CancelDispatch { dispatch: DispatchId(7) });
    samples.push(cancel.by_operator("192.0.2.7".into()));
    samples.push(Proposal::TrimAudit(TrimAudit { first: 300, count: 256 }));
    samples.extend(access::sensitive_reads());
    samples.extend(cluster::proposals());
    samples.extend(changes::agents_and_retention());
    samples.push(super::last_backup::proposal());
    samples.push(super::history_gaps::proposal());
    samples.extend(changes::browser_sessions());
    samples.push(super::silence::proposal());
    samples.push(ampora_fleet::proposal::StreamLogs { agent: uid(1), seconds: 300 }.into());
    samples.extend(super::regions::proposals());
    samples.extend(super::secrets::proposals());
    samples.extend(super::teams::proposals());
    samples.extend(super::notifications::proposals());
    samples.extend(super::approval::proposals());
    samples.extend(access::tokens());
    samples.extend(super::people::proposals());
    samples.extend(super::credentials::proposals());
    samples.push(super::incidents::proposal());
    samples.extend(super::policies::proposals());
    samples.extend(super::samples::proposals());
    samples.extend(super::packages::proposals());
    samples.extend([BackupStep::Create, BackupStep::Download].map(|step| {
        let id = "5eb1".into();
        Proposal::NoteBackupAccess(NoteBackupAccess { id, step })
    }));
    samples.extend(super::holds::proposals());
    samples
}

pub(crate) fn entry(proposal: Proposal) -> Entry {
    let idempotency =
        matches!(proposal, Proposal::CreateVersion(_)).then(|| Idempotency { key: "key".into(), digest: [6; 32] });
    let trace = idempotency.is_some().then_some(TraceContext { trace_id: [7; 16], span_id: [8; 8] });
    Entry {
        fleet_time: FleetTime::from_ms(123_456),
        wall_time: WallTime::from_ms(1_700_000_000_000),
        origin: Origin { actor: "admin".into(), request_id: "req-1".into(), idempotency, team: None, trace },
        proposal,
    }
}

#[test]
fn the_format_of_proposals_is_unchanged() {
    let mut names: Vec<String> = Vec::new();
    for proposal in proposals() {
        let kind = proposal.name();
        let same_kind = names.iter().filter(|name| name.split('.').next() == Some(kind));
        let name = format!("{kind}.{}", same_kind.count());
        let entry = entry(proposal);
        check_round_trip(FILE, &name, EnvelopeKind::LogEntry, &entry);
        names.push(name);
        let encoded_len = encode(EnvelopeKind::LogEntry, &entry).unwrap().len();
        assert!(
            encoded_len <= encoded_bytes(&entry) + 13, // the envelope adds 13 bytes
            "the counted size of {kind} is too small"
        );
    }
    check_coverage(FILE, Proposal::NAMES, &names);
}
