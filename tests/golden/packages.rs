//! Golden samples of packages, and of the records that name them.

use ampora_fleet::outcome::{PackageRejection, Rejection};
use ampora_fleet::proposal::{Change, DeletePackage, Edit, Proposal, PutPackage};
use ampora_fleet::records::{HashKey, ObjectionCause, Obstacle, Package, PackageAggregate, PackageFile, PackageState};
use ampora_fleet::rows::Row;
use ampora_time::WallTime;

use super::level_2::check;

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

pub(super) fn proposals() -> [Proposal; 3] {
    let edits = vec![Edit::SetCollector { group: "edge".into(), collector: package().to_collector().map(Into::into) }];
    let (put, delete) = (PutPackage { signature: "signature".into() }, DeletePackage { id: package().id });
    [put.into(), delete.into(), Change { edits, ..Change::default() }.into()]
}

pub(super) fn row() -> Row {
    Row::Package(package().into())
}

#[test]
fn the_records_that_name_packages_are_unchanged() {
    let collector = package().to_collector().map(Into::into);
    check("collector", super::rows::rollouts::release(3).with_collector(collector, HashKey([5; 32])));
    let states = [PackageState::Downloading(40), PackageState::Stored, PackageState::Failed("no".into())];
    check(
        "package_states",
        PackageAggregate { states: states.map(|it| ([6; 32], it)).into(), ..super::proposals::packages() },
    );
    let id = || package().id;
    let rejections = [
        PackageRejection::Unknown(id()),
        PackageRejection::InUse(id(), "edge".into()),
        PackageRejection::Differs(id(), "linux-amd64".into()),
    ];
    check(
        "package_words",
        (
            rejections.map(Rejection::from),
            ObjectionCause::Collector,
            [Obstacle::Downloading, Obstacle::DownloadFailed, Obstacle::CollectorUntried],
        ),
    );
}
