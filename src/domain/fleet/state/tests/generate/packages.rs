//! Generates packages, the collectors that name them, and their states on hosts.

use super::*;
use crate::proposal::{DeletePackage, PutPackage};
use crate::records::{Collector, PackageState};

/// Returns the upload of a version, whose file has a hash of this one digit.
pub(in crate::state::tests) fn upload(version: u8, digit: u8) -> Proposal {
    let (sha256, zeros) = (digit.to_string().repeat(64), "0".repeat(64));
    let signature =
        format!("ampora-package-1 a@0.{version}.0 linux-amd64 1 {sha256} 1 {sha256} {zeros} {zeros}{zeros}");
    PutPackage { signature: signature.into() }.into()
}

pub(super) fn proposals() -> impl Strategy<Value = Proposal> {
    prop_oneof![
        (0..3_u8, 0..2_u8).prop_map(|(version, digit)| upload(version, digit)),
        (0..3).prop_map(|version| DeletePackage { id: format!("a@0.{version}.0").into() }.into()),
    ]
}

pub(super) fn collector() -> impl Strategy<Value = Option<Arc<Collector>>> {
    let collector = |version| Collector::try_from(format!("a@0.{version}.0 linux-amd64={}", "0".repeat(64))).unwrap();
    option::of((0..3).prop_map(collector).prop_map(Arc::new))
}

pub(super) fn states() -> impl Strategy<Value = Vec<([u8; 32], PackageState)>> {
    let state = prop_oneof![
        any::<u8>().prop_map(PackageState::Downloading),
        Just(PackageState::Stored),
        text().prop_map(PackageState::failed),
    ];
    vec((Just([1; 32]), state), 0..3)
}
