//! Sample proposals and rows of credentials, enrollment rules and authorities.

use std::sync::Arc;

use ampora_fleet::outcome::{EnrollmentRefusal, Outcome, Rejection};
use ampora_fleet::proposal::{
    DeleteEnrollmentRule, EnrollmentGrant, IssueCredential, NodeBatch, Proposal, PutAuthority, PutEnrollmentRule,
    ResetCredential, RevokeAgents, SessionOp,
};
use ampora_fleet::records::*;
use ampora_fleet::rows::Row;
use ampora_ids::{Epoch, KeyId, NodeId};
use ampora_time::{FleetTime, WallTime};

use crate::proposals::uid;

fn labels() -> Vec<(Arc<str>, Arc<str>)> {
    vec![("env".into(), "prod".into())]
}

fn sealed() -> Sealed {
    Sealed { key: KeyId([3; 16]), nonce: [4; 12], bytes: vec![5, 6] }
}

fn rules() -> [EnrollmentRule; 2] {
    let certificate = Attestation::Certificate { authorities: vec![vec![1, 2]], pattern: "{host}.example".into() };
    let jwt = Attestation::Jwt {
        issuer: "https://id.example".into(),
        audience: "ampora".into(),
        claims: vec![("sub".into(), "collector".into())],
        identity: "node".into(),
        keys: Some("{}".into()),
    };
    let rule = |attestation| EnrollmentRule {
        name: "pods".into(),
        attestation,
        labels: labels(),
        created_index: 2,
        resource_version: 3,
    };
    [certificate, jwt].map(rule)
}

pub(crate) fn proposals() -> Vec<Proposal> {
    let (agent, expires_at) = (uid(1), WallTime::from_ms(9));
    let grant = RuleGrant { rule: "pods".into(), resource_version: 3, labels: labels() };
    let issue = |grant| IssueCredential {
        agent,
        proof: Proof::Key([1; 32]),
        certificate: Some((2, expires_at)),
        grant: Some(grant),
        presented: Some(Proof::Secret([2; 32])),
    };
    let (source, proof) = (CredentialSource::Rule("pods".into()), Proof::ForeignCertificate);
    let principal =
        Principal::Agent(Arc::new(AgentIdentity { agent, source, proof, grant: Some(grant.clone().into()) }));
    let ops = vec![SessionOp::Enroll { uid: agent, principal, per_token_max: None }];
    let [certificate_rule, jwt_rule] = rules();
    vec![
        issue(EnrollmentGrant::Token("id".into())).into(),
        issue(EnrollmentGrant::Rule(grant)).into(),
        NodeBatch { node: NodeId(1), epoch: Epoch(2), number: 303, agents_max: 250_000, ops }.into(),
        RevokeAgents { agents: vec![agent] }.into(),
        ResetCredential { agent }.into(),
        PutEnrollmentRule { rule: certificate_rule }.into(),
        PutEnrollmentRule { rule: jwt_rule }.into(),
        DeleteEnrollmentRule { name: "pods".into(), is_pruned: false }.into(),
        PutAuthority { replaces: Some(1), certificate: vec![1, 2], key: sealed(), is_imported: true, expires_at }
            .into(),
    ]
}

pub(crate) fn rows() -> Vec<Row> {
    let [issued_at, revoked_at, expires_at] = [7, 8, 9].map(WallTime::from_ms);
    let credential = Credential {
        agent: uid(1),
        source: CredentialSource::Token("id".into()),
        labels: labels(),
        granted_index: 300,
        proof: Proof::Key([1; 32]),
        previous: Some(Proof::Token("id".into()).into()),
        issued_at,
        expires_at: Some(expires_at),
        revoked_at: Some(revoked_at),
    };
    let tokenless =
        Credential { source: CredentialSource::Unknown, proof: Proof::Absent, previous: None, ..credential.clone() };
    let authority = Authority {
        number: 2,
        certificate: vec![1, 2],
        key: Some(sealed()),
        is_imported: false,
        created_at: issued_at,
        expires_at,
        needed_until: revoked_at,
    };
    let refusals = [
        EnrollmentRefusal::ExchangeOnly,
        EnrollmentRefusal::AgentRevoked,
        EnrollmentRefusal::OtherAgent,
        EnrollmentRefusal::CredentialInvalid,
    ];
    let rejections = refusals.map(Rejection::from).into_iter().chain([Rejection::UnknownEnrollmentRule("pods".into())]);
    let rejections = rejections.map(|rejection| {
        let outcome = Outcome::Rejected(rejection);
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    });
    let rows =
        [Row::Credential(credential.into()), Row::Credential(tokenless.into()), Row::Authority(authority.into())];
    rows.into_iter().chain(rules().map(|rule| Row::EnrollmentRule(rule.into()))).chain(rejections).collect()
}
