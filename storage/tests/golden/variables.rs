//! A sample proposal and sample rows for a group's variables. Variables are substituted into the group's configuration.

use std::sync::Arc;

use ampora_raft::ids::ConfigHash;
use ampora_raft::outcome::{Outcome, Rejection};
use ampora_raft::proposal::{Assign, Proposal, PutGroup, Rendered};
use ampora_raft::records::{IdempotencyRow, Rendering, Variables};
use ampora_raft::rows::Row;
use ampora_time::FleetTime;

pub(crate) fn values(site: &str) -> Variables {
    Variables::from([("rate".into(), "".into()), ("site".into(), site.into())])
}

pub(crate) fn proposal() -> Proposal {
    let group = PutGroup {
        name: "edge".into(),
        revision: Some(300),
        selector: None,
        priority: None,
        assign: Assign::Keep,
        pace: None,
        rendered: None,
    };
    let rendered = Rendered {
        values: values("oslo"),
        sets_values: true,
        hashes: Some((ConfigHash([1; 32]), ConfigHash([2; 32]))),
    };
    Proposal::PutGroup(PutGroup { rendered: Some(Box::new(rendered)), ..group })
}

pub(crate) fn rendering() -> Rendering {
    Rendering { hash: ConfigHash([2; 32]), template: ConfigHash([1; 32]), values: values("rome") }
}

pub(crate) fn rows() -> [Row; 1] {
    let outcome = Outcome::Rejected(Rejection::RenderingOutdated("edge".into()));
    [Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))]
}
