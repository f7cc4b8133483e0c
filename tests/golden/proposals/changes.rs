//! Sample proposals that concern agents, retention and browser sessions.

use ampora_fleet::proposal::*;
use ampora_fleet::records::Synopsis;
use ampora_ids::{DispatchId, Fence};

use super::super::rows::access::BROWSER_CHANGES;
use super::{hash, uid};

pub(super) fn agents_and_retention() -> Vec<Proposal> {
    let mut proposals = vec![Proposal::DeleteConfiguration(DeleteConfiguration { name: "conf".into() })];
    proposals.extend([None, Some(Fence(300))].map(|fence| Proposal::ForgetAgent(ForgetAgent { agent: uid(1), fence })));
    let retention = [
        Retention::ForgetAgents { agents: vec![uid(1), uid(2)], after_ms: 604_800_000, bare_after_ms: 86_400_000 },
        Retention::TrimVersions { configuration: "conf".into() },
        Retention::RetireDispatches { dispatches: vec![DispatchId(3), DispatchId(u64::MAX)] },
        Retention::ExpireKeys,
        Retention::DropStaged { until_index: 70_000 },
    ];
    proposals.extend(retention.map(Proposal::Retention));
    proposals.push(Proposal::CreateVersion(CreateVersion {
        configuration: "conf".into(),
        hash: hash(1),
        files: Vec::new(),
        synopsis: Synopsis::default(),
        comment: "why".into(),
        after: Some(ExpectedResourceVersion::At(7)),
        team: None,
    }));
    proposals
}

pub(super) fn browser_sessions() -> impl Iterator<Item = Proposal> {
    BROWSER_CHANGES.into_iter().map(|change| ChangeBrowserSessions { holder: "id".into(), change }.into())
}
