//! Generates random log entries of all kinds for property tests.
//!
//! The entries draw from a few names, so that they often affect the same objects. They include values at and beyond the
//! limits.

pub(super) mod changes;
mod cluster;
mod notifications;
pub(super) mod packages;
mod policies;
mod samples;
mod secrets;

use ampora_time::{DeadlineTime, FleetTime, WallTime};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::*;
use crate::proposal::{
    BackupStep, CancelDispatch, ChangeBrowserSessions, CreateEnrollmentToken, CreateToken, DeleteEnrollmentToken,
    DeleteToken, ExpandDispatch, ExpectedResourceVersion, ExpireDeliveries, ForgetAgent, Initialize, MoveDispatch,
    NoteBackupAccess, NoteRead, NoteVersionRead, ProposerKind, PutToken, RawBody, SweepTokens, TrimAudit,
};
use crate::records::{
    AgentPackages, BrowserChange, BrowserSession, ConfigReport, ConfigStatus, DeliveryError, EnrollmentToken, FileMeta,
    Health, ReleaseReason, Role, Synopsis, Token,
};

/// Generates mostly small numbers, so that random ids and fences often match existing ones.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![6 => 0..6_u64, 1 => Just(u64::MAX), 1 => any::<u64>()]
}

fn agent() -> impl Strategy<Value = InstanceUid> {
    (0..6_u64).prop_map(uid)
}

fn text() -> impl Strategy<Value = Arc<str>> {
    prop_oneof![
        6 => "[ab]".prop_map(Arc::from),
        1 => Just(Arc::from("")),
        1 => (100..600_usize).prop_map(|bytes| "x".repeat(bytes).into()),
    ]
}

fn any_selector() -> impl Strategy<Value = Selector> {
    prop::sample::select(vec!["*", "env=a", "env!=a", "!env", "agent_type=b"]).prop_map(selector)
}

fn config_hash() -> impl Strategy<Value = ConfigHash> {
    (0..4_u8).prop_map(hash)
}

fn status() -> impl Strategy<Value = ConfigStatus> {
    prop::sample::select(vec![ConfigStatus::Unset, ConfigStatus::Applied, ConfigStatus::Applying, ConfigStatus::Failed])
}

fn update() -> impl Strategy<Value = AgentUpdate> {
    let description = (text(), text(), vec((text(), text()), 0..4)).prop_map(|(kind, env, more)| {
        let label = |(key, value): (Arc<str>, Arc<str>)| LabelFields {
            key: key.to_string().into(),
            value: value.to_string().into(),
            scalar: true,
        };
        let labels = [(Arc::from("env"), env)].into_iter().chain(more);
        Arc::new(
            DescriptionFields {
                agent_type: (*kind).into(),
                labels: labels.map(label).collect(),
                ..web_description().unpack()
            }
            .pack(),
        )
    });
    let health = (any::<bool>(), text()).prop_map(|(healthy, status)| Health {
        since: WallTime::from_ms(7),
        ..Health::new(healthy, status.clone(), status)
    });
    let report = (config_hash(), status(), text(), 0..70_usize).prop_map(|(hash, status, error, length)| {
        ConfigReport::new(hash.0.iter().cycle().take(length).copied().collect(), status, error)
    });
    let packages = (vec(any::<u8>(), 0..70), packages::states()).prop_map(|(offered_hash, states)| AgentPackages {
        offered_hash,
        states,
        installed: 1,
        pending: 2,
        failed: 3,
    });
    let hash_bytes = option::of(vec(any::<u8>(), 0..70));
    (
        option::of(description),
        option::of(number()),
        option::of(health),
        option::of(report),
        option::of(config_hash()),
        hash_bytes,
        option::of(packages),
    )
        .prop_map(|(description, capabilities, health, config, sent_hash, components_hash, packages)| {
            AgentUpdate {
                description,
                capabilities,
                health,
                config,
                sent_hash,
                components_hash,
                packages,
                ..AgentUpdate::default()
            }
        })
}

/// Turns a generated number into an expectation. No resource version is 0.
fn expected_resource_version(number: u64) -> ExpectedResourceVersion {
    if number == 0 { ExpectedResourceVersion::Absent } else { ExpectedResourceVersion::At(number) }
}

fn op() -> impl Strategy<Value = SessionOp> {
    let fence = || number().prop_map(Fence);
    prop_oneof![
        3 => (agent(), option::of(fence()), any::<bool>()).prop_map(|(uid, expect, is_ws)| SessionOp::Claim {
            uid,
            expect,
            transport: if is_ws { Transport::WebSocket } else { Transport::Http }, first: None }),
        2 => (agent(), option::of(fence()), update()).prop_map(|(uid, expect, first)| SessionOp::Claim {
            uid,
            expect,
            transport: Transport::WebSocket,
            first: Some(Box::new(first))}),
        2 => (agent(), fence(), option::of(number())).prop_map(|(uid, fence, last_sequence)| {
            SessionOp::Release { uid, fence, reason: ReleaseReason::Lost, last_sequence }
        }),
        3 => (agent(), update()).prop_map(|(uid, update)| SessionOp::Report { uid, update: Box::new(update) }),
        1 => (agent(), agent()).prop_map(|(from, to)| SessionOp::Rename { from, to }),
        2 => (agent(), "[ef]", option::of(0..4_u32)).prop_map(|(uid, token, per_token_max)| {
            SessionOp::Enroll { uid, principal: token.as_str().into(), per_token_max }
        }),
    ]
}

fn mark() -> impl Strategy<Value = Mark> {
    let to = prop_oneof![
        (number(), option::of(config_hash())).prop_map(|(fence, hash)| MarkTo::Sent { fence: Fence(fence), hash }),
        Just(MarkTo::Succeeded),
        text().prop_map(|text| MarkTo::Failed(DeliveryError::AgentFailed(text))),
        Just(MarkTo::Failed(DeliveryError::OutcomeUnknown)),
    ];
    (number(), agent(), to).prop_map(|(dispatch, agent, to)| Mark { dispatch: DispatchId(dispatch), agent, to })
}

fn configurations() -> impl Strategy<Value = Proposal> {
    prop_oneof![
        (config_hash(), 0..3_u16, 0..3_u16, 0..300_usize).prop_map(|(hash, part, parts, bytes)| {
            Proposal::StageBody(StageBody { hash, part, parts, bytes: vec![1; bytes].into() })
        }),
        (text(), config_hash(), text(), vec(text(), 0..3), option::of(0..4_u64)).prop_map(
            |(configuration, hash, comment, files, after)| {
                let file = |name: Arc<str>| FileMeta { content_type: name.clone(), name, size: 3 };
                Proposal::CreateVersion(CreateVersion {
                    configuration,
                    hash,
                    files: files.into_iter().map(file).collect(),
                    synopsis: Synopsis::default(),
                    comment,
                    after: after.map(expected_resource_version),
                    team: None,
                })
            }
        ),
    ]
}

fn dispatches() -> impl Strategy<Value = Proposal> {
    let action = prop_oneof![
        Just(DispatchAction::Restart),
        Just(DispatchAction::PushConfig),
        (text(), 0..17_000_usize).prop_map(|(capability, bytes)| DispatchAction::CustomMessage {
            message_type: capability.clone(),
            capability,
            data: vec![1; bytes],
        }),
    ];
    let target = prop_oneof![
        agent().prop_map(Target::Agent),
        any_selector().prop_map(Target::Selector),
        (option::of(any_selector()), 0..3_u32).prop_map(|(selector, count)| super::bulk::target(selector, count)),
    ];
    let id = || number().prop_map(DispatchId);
    prop_oneof![
        3 => (action, target, 0..2_u64, number()).prop_map(|(action, target, requires, expires_in_ms)| {
            Proposal::CreateDispatch(CreateDispatch { action, target, requires, expires_in_ms })
        }),
        3 => (id(), option::weighted(0.1, agent()))
            .prop_map(|(dispatch, cursor)| Proposal::ExpandDispatch(ExpandDispatch { dispatch, cursor })),
        4 => (1..3_u64, 1..4_u64, vec(mark(), 0..6)).prop_map(|(node, epoch, marks)| {
            Proposal::MarkDeliveries(MarkDeliveries { node: NodeId(node), epoch: Epoch(epoch), marks })
        }),
        3 => (id(), super::bulk::any_move(agent()))
            .prop_map(|(dispatch, to)| Proposal::MoveDispatch(MoveDispatch { dispatch, to })),
        3 => id().prop_map(|dispatch| Proposal::CancelDispatch(CancelDispatch { dispatch })),
        3 => any::<u16>().prop_map(|limit| Proposal::ExpireDeliveries(ExpireDeliveries { limit })),
    ]
}

/// Generates registrations and batches of nodes, and assorted proposals about time, audit records and tokens.
fn nodes() -> impl Strategy<Value = Proposal> {
    let body = prop::sample::select(vec![RawBody::EffectiveConfig, RawBody::Health]);
    let role = prop::sample::select(vec![Role::Viewer, Role::Operator, Role::Admin]);
    prop_oneof![
        1 => (0..256_u128).prop_map(|lineage| Proposal::Initialize(Initialize { lineage, ..Initialize::default() })),
        2 => (1..5_u64, text()).prop_map(|(node, name)| Proposal::RegisterNode(RegisterNode {
            node: NodeId(node),
            version: name.clone(),
            opamp_address: name.clone(),
            admin_address: name.clone(),
            name,
        })),
        8 => (1..3_u64, 1..4_u64, 1..8_u64, 0..9_u32, vec(op(), 0..12)).prop_map(
            |(node, epoch, number, agents_max, ops)| Proposal::NodeBatch(NodeBatch {
                node: NodeId(node),
                epoch: Epoch(epoch),
                number,
                agents_max,
                ops,
            })
        ),
        1 => (number(), 0..3_u16).prop_map(|(first, count)| Proposal::TrimAudit(TrimAudit { first, count })),
        1 => (agent(), body).prop_map(|(agent, body)| {
            Proposal::NoteRead(NoteRead { agent, body, hash: None })
        }),
        1 => (text(), 0..3_u32).prop_map(|(configuration, version)| {
            let read = NoteVersionRead { configuration, version, compared_with: None };
            Proposal::NoteVersionRead(read)
        }),
        1 => text().prop_map(|id| {
            Proposal::NoteBackupAccess(NoteBackupAccess { id, step: BackupStep::Create })
        }),
        1 => (text(), text(), role, 0..3_u8, option::of(number())).prop_map(
            |(id, name, role, hash, expires_at)| Proposal::PutToken(PutToken {
                token: Token { id, name, role, hash: [hash; 32], created_at: WallTime::from_ms(5), expires_at: expires_at.map(DeadlineTime::from_ms), expires_at_wall: None, created_by: None, team: None, owner: None, creator: None },
            })
        ),
    ]
}

/// Generates proposals that remove old data or set labels.
fn cleanup() -> impl Strategy<Value = Proposal> {
    let labels = vec((text(), text()), 0..4);
    let retention = prop_oneof![
        4 => (vec(agent(), 0..6), 0..3_000_u64, 0..3_000_u64).prop_map(
            |(agents, after_ms, bare_after_ms)| Retention::ForgetAgents {
                agents,
                after_ms,
                bare_after_ms
            }
        ),
        1 => text().prop_map(|configuration| Retention::TrimVersions { configuration }),
        1 => vec(number().prop_map(DispatchId), 0..3)
            .prop_map(|dispatches| Retention::RetireDispatches { dispatches }),
        1 => Just(Retention::ExpireKeys),
        1 => number().prop_map(|until_index| Retention::DropStaged { until_index }),
    ];
    prop_oneof![
        2 => (agent(), labels)
            .prop_map(|(agent, labels)| Edit::SetLabels(SetLabels { agent, labels }).into()),
        1 => (agent(), option::of(number())).prop_map(|(agent, fence)| Proposal::ForgetAgent(ForgetAgent {
            agent,
            fence: fence.map(Fence)
        })),
        2 => retention.prop_map(Proposal::Retention),
    ]
}

fn tokens() -> impl Strategy<Value = Proposal> {
    let role = prop::sample::select(vec![Role::Viewer, Role::Operator, Role::Admin]);
    let labels = vec((text(), text()), 0..3);
    prop_oneof![
        2 => (text(), text(), role, 0..3_u8, option::of(number())).prop_map(
            |(id, name, role, hash, expires_at)| Proposal::CreateToken(CreateToken {
                token: Token { id, name, role, hash: [hash; 32], created_at: WallTime::from_ms(5), expires_at: expires_at.map(DeadlineTime::from_ms), expires_at_wall: None, created_by: None, team: None, owner: None, creator: None },
            })
        ),
        2 => ("[ab]", 0..2_u8, option::weighted(0.8, any::<u64>())).prop_map(|(id, hash, expiry)| {
            let hash = [hash; 32];
            let session = expiry.map(DeadlineTime::from_ms).map(|expires_at| BrowserSession { hash, expires_at, parent: None });
            let change = session.map_or(BrowserChange::SignOut(hash), BrowserChange::SignIn);
            Proposal::ChangeBrowserSessions(ChangeBrowserSessions {holder: id.into(), change})
        }),
        2 => "[ab]".prop_map(|id| Proposal::DeleteToken(DeleteToken { id: id.into() })),
        3 => ("[ef]", option::of(0..4_u32), option::of(number()), labels).prop_map(
            |(id, max_uses, expires_at, labels)| Proposal::CreateEnrollmentToken(CreateEnrollmentToken {
                token: EnrollmentToken {
                    hash: [id.as_bytes()[0]; 32],
                    id: id.into(),
                    name: "edge".into(),
                    max_uses, expires_at: expires_at.map(DeadlineTime::from_ms),
                    exchange_only: false,
                    exchanges: 0,
                    expires_at_wall: None,
                    labels,
                    created_at: WallTime::from_ms(5),
                    created_by: "".into(),
                },
            })
        ),
        1 => "[ef]".prop_map(|id| Proposal::DeleteEnrollmentToken(DeleteEnrollmentToken { id: id.into() })),
        1 => any::<u16>().prop_map(|limit| Proposal::SweepTokens(SweepTokens { limit })),
    ]
}

/// Generates an entry.
pub(super) fn entry() -> impl Strategy<Value = Entry> {
    let proposal = prop_oneof![
        3 => nodes().boxed(),
        2 => configurations().boxed(),
        4 => changes::changes().boxed(),
        3 => changes::approvals().boxed(),
        5 => dispatches().boxed(),
        2 => cleanup().boxed(),
        3 => changes::rollouts().boxed(),
        2 => tokens().boxed(),
        1 => secrets::proposals().boxed(),
        2 => policies::proposals().boxed(),
        2 => samples::proposals().boxed(),
        2 => packages::proposals().boxed(),
        1 => people::proposals().boxed(),
        1 => notifications::proposals().boxed(),
        4 => cluster::proposals().boxed(),
        1 => cluster::under_lease(dispatches()).boxed(),
        1 => cluster::under_lease(cluster::under_lease(changes::rollouts())).boxed(),
    ];
    let idempotency =
        option::weighted(0.2, ("[kl]", 0..2_u8)).prop_map(|pair| pair.map(|(name, digest)| key(&name, digest)));
    let time = prop_oneof![99 => 0..5_000_u64, 1 => any::<u64>()];
    (proposal, any::<u8>(), idempotency, time).prop_map(|(proposal, roll, idempotency, time_ms)| {
        // Half of the operators' proposals are wrapped as such. So are a few system proposals, which is invalid.
        let is_by_operator = match proposal.proposer() {
            ProposerKind::Operator | ProposerKind::Preparation => roll < 128,
            ProposerKind::System => roll < 8,
        };
        let proposal = if is_by_operator { proposal.by_operator("192.0.2.7".into()) } else { proposal };
        stamped(FleetTime::from_ms(time_ms / 2), idempotency, proposal)
    })
}
