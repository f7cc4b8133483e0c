//! Golden samples of packages, and of the records that name them.

use std::sync::Arc;

use ampora_fleet::outcome::{Outcome, PackageRejection};
use ampora_fleet::proposal::{DeletePackage, Proposal, PutPackage};
use ampora_fleet::records::{AgentPackages, Collector, IdempotencyRow, Package, PackageFile, PackageState};
use ampora_fleet::rows::Row;
use ampora_time::{FleetTime, WallTime};

fn package() -> Package {
    let file = |platform: &str, byte| PackageFile {
        platform: platform.into(),
        name: "otelcol.tar.gz".into(),
        sha256: [byte; 32],
        size: 300,
        signatures: vec!["signature".into()],
        added_at: WallTime::from_ms(4),
        added_by: "ann".into(),
    };
    Package { id: "otelcol@0.164.0".into(), files: vec![file("linux-amd64", 1), file("linux-arm64", 2)] }
}

pub(super) fn collector() -> Option<Arc<Collector>> {
    package().to_collector().map(Into::into)
}

pub(super) fn proposals() -> [Proposal; 2] {
    [PutPackage { signature: "signature".into() }.into(), DeletePackage { id: package().id }.into()]
}

pub(super) fn rows() -> Vec<Row> {
    let states = [PackageState::Downloading(40), PackageState::Stored, PackageState::failed("rollback_failed: no")];
    let packages =
        AgentPackages { states: states.map(|state| ([6; 32], state)).into(), ..super::proposals::packages() };
    let mut agent = super::rows::agents().remove(0);
    Arc::make_mut(&mut agent.profile).packages = Some(Box::new(packages));
    let mut rows = vec![Row::Package(package().into()), Row::Agent(Arc::new(agent))];

    let rejections = [
        PackageRejection::Unknown(package().id),
        PackageRejection::InUse(package().id, "edge".into()),
        PackageRejection::Differs(package().id, "linux-amd64".into()),
    ];
    rows.extend(rejections.map(|rejection| {
        let outcome = Outcome::Rejected(rejection.into());
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    }));
    rows
}
