//! Sample proposals that manage tokens, and proposals that record a read of data that may contain secrets.

use ampora_fleet::proposal::{CreateEnrollmentToken, CreateToken, DeleteEnrollmentToken, DeleteToken, SweepTokens};

use super::*;

pub(super) fn tokens() -> Vec<Proposal> {
    let enroll = |per_token_max| SessionOp::Enroll { uid: uid(1), principal: "id".into(), per_token_max };
    vec![
        Proposal::CreateToken(CreateToken { token: token(Role::Operator) }),
        Proposal::DeleteToken(DeleteToken { id: "id".into() }),
        Proposal::CreateEnrollmentToken(CreateEnrollmentToken { token: enrollment_token() }),
        Proposal::DeleteEnrollmentToken(DeleteEnrollmentToken { id: "id".into() }),
        Proposal::SweepTokens(SweepTokens { limit: 128 }),
        Proposal::NodeBatch(NodeBatch {
            node: NodeId(1),
            epoch: Epoch(2),
            number: 301,
            agents_max: 250_000,
            ops: vec![enroll(None), enroll(Some(300))],
        }),
        Proposal::NodeBatch(NodeBatch {
            node: NodeId(1),
            epoch: Epoch(2),
            number: 302,
            agents_max: 250_000,
            ops: vec![SessionOp::Claim {
                uid: uid(5),
                expect: Some(Fence(300)),
                transport: Transport::WebSocket,
                first: Some(Box::new(AgentUpdate {
                    description: Some(description()),
                    capabilities: Some(0x2000),
                    ..AgentUpdate::default()
                })),
            }],
        }),
    ]
}

pub(super) fn sensitive_reads() -> [Proposal; 3] {
    let bodies = [RawBody::EffectiveConfig, RawBody::Health, RawBody::Components];
    bodies.map(|body| {
        Proposal::NoteRead(NoteRead {
            agent: uid(1),
            body,
            hash: (body != RawBody::Health).then_some(BodyHash([3; 32])),
        })
    })
}
