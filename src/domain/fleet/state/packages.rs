//! `PutPackage` and `DeletePackage`, and the packages that each host should have.

use std::sync::Arc;

use ampora_packaging::Signature;
use serde::{Deserialize, Serialize};

use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{DETAIL_BYTES_MAX, KEY_BYTES_MAX};
use super::{Desired, Fleet, limit_reached};
use crate::effect::Effect;
use crate::mutants::{self, Mutant};
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{
    AgentRecord, AuditAction, Collector, CollectorFile, Group, Package, PackageFile, RevisionSpecRef, RolloutState,
};

/// Adds a file to a package, or a signature to a file. The proposer has verified the signature against the file, and a
/// majority of the nodes has stored the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPackage {
    /// The text of a [`Signature`].
    pub signature: Arc<str>,
}

/// Removes a package with all its files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletePackage {
    /// The package as `NAME@VERSION`.
    pub id: Arc<str>,
}

/// The reason why a proposal about a package is rejected. New variants belong at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PackageRejection {
    /// The package does not exist, or no longer has the files that the change names.
    #[error("there is no package {0}: upload it with `ampora admin packages put`")]
    Unknown(Arc<str>),
    /// Holds a package, and a group that runs it or can go back to it.
    #[error("the group {1} runs {0}, or can go back to it")]
    InUse(Arc<str>, Arc<str>),
    /// Holds a package, and a platform for which it has another file.
    #[error("{0} has another file for {1}: give the new one another version")]
    Differs(Arc<str>, Arc<str>),
}

impl Command for PutPackage {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        check_length(&self.signature, 2 * DETAIL_BYTES_MAX, "signature")?;
        let signature: Signature = self.signature.parse().map_err(|_| Rejection::NotForOperators)?;
        fleet.check_upload(&signature)?;
        let Signature { manifest, key, .. } = &signature;
        let id: Arc<str> = manifest.package.to_string().into();
        let mut files = fleet.package(&id).map(|package| package.files.clone()).unwrap_or_default();
        let position = files.binary_search_by(|file| (*file.platform).cmp(manifest.platform.as_str()));
        let mut file = position.map(|index| files.remove(index)).unwrap_or_else(|_| PackageFile {
            platform: manifest.platform.as_str().into(),
            name: manifest.file_name().into(),
            sha256: manifest.file.sha256.0,
            size: manifest.file.size,
            signatures: Vec::new(),
            added_at: cx.wall_time,
            added_by: Arc::clone(cx.actor),
        });
        if file.signatures.contains(&self.signature) {
            return Ok(());
        }
        file.signatures.drain(..(file.signatures.len() + 1).saturating_sub(Package::SIGNATURES_MAX));
        file.signatures.push(Arc::clone(&self.signature));
        let platform = Json::from(&file.platform);
        let sha256 = Json::text(manifest.file.sha256);
        let after = Json::object([("key", Json::text(key)), ("platform", platform), ("sha256", sha256)]);
        cx.audit(AuditAction::PackagePut, &id, Json::Null, after);
        files.insert(position.unwrap_or_else(|index| index), file);
        // Hosts that trust only the new key can store the package now.
        if let Some(group) = fleet.groups_with_package(&id).next() {
            cx.effect(Effect::GroupChanged { name: Arc::clone(&group.name) });
        }
        fleet.packages.put(cx, Arc::clone(&id), Package { id, files });
        Ok(())
    }
}

impl Command for DeletePackage {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let id = &self.id;
        check_length(id, KEY_BYTES_MAX, "name of a package")?;
        if let Some(group) = fleet.groups_with_package(id).find(|_| !mutants::is_active(Mutant::UsedPackageDeleted)) {
            return Err(PackageRejection::InUse(Arc::clone(id), Arc::clone(&group.name)).into());
        }
        let package = fleet.packages.remove(cx, id).ok_or_else(|| PackageRejection::Unknown(Arc::clone(id)))?;
        let platforms = Json::List(package.files.iter().map(|file| Json::from(&file.platform)).collect());
        cx.audit(AuditAction::PackageDelete, id, Json::object([("platforms", platforms)]), Json::Null);
        Ok(())
    }
}

/// The reason why a host should have a package, the most pressing first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PackageNeed {
    /// The host should run it now.
    Now,
    /// A running rollout is going to reach the host.
    Soon,
    /// The host may go back to it, or a paused rollout may reach the host. It is kept, but not downloaded.
    Perhaps,
}

impl Fleet {
    /// Returns the package `NAME@VERSION`.
    pub fn package(&self, id: &str) -> Option<&Arc<Package>> {
        self.packages.get(id)
    }

    /// Iterates over the packages whose ids sort after `after`, or over all.
    pub fn packages(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Package>> + use<'_> {
        self.packages.after(after.map(Arc::from))
    }

    /// Iterates over the groups that run a package, are rolling it out, or can go back to it.
    pub fn groups_with_package<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Arc<Group>> {
        self.groups.values().filter(move |group| {
            let open = self.open_rollout(&group.name).into_iter();
            let targets =
                open.clone().flat_map(|open| &open.rollback_targets).filter_map(|id| self.revision_specs.get(id));
            let of_rollout = open.flat_map(|open| open.from.iter().chain([&open.to]));
            let of_group = self.running_specs(group).chain(&group.previous);
            let specs = of_group.chain(of_rollout).chain(targets.map(|target| &target.reference));
            specs.filter_map(RevisionSpecRef::collector).any(|collector| collector.package.to_string() == id)
        })
    }

    /// Checks that the file which a signature describes could be added.
    ///
    /// # Errors
    /// If the package has another file for the platform, or a limit is reached.
    pub fn check_upload(&self, Signature { manifest, .. }: &Signature) -> Result<(), Rejection> {
        let Some(package) = self.package(&manifest.package.to_string()) else {
            return (self.packages.len() < Package::MAX).then_some(()).ok_or(limit_reached("packages", Package::MAX));
        };
        match package.files.iter().find(|file| *file.platform == *manifest.platform.as_str()) {
            Some(file) if file.sha256 != manifest.file.sha256.0 => {
                Err(PackageRejection::Differs(Arc::clone(&package.id), Arc::clone(&file.platform)).into())
            }
            None if package.files.len() >= Package::FILES_MAX => {
                Err(limit_reached("platforms of a package", Package::FILES_MAX))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the stored facts about one file of a collector.
    pub fn package_file(&self, collector: &Collector, file: &CollectorFile) -> Option<&PackageFile> {
        let files = &self.package(&collector.package.to_string())?.files;
        files.iter().find(|stored| stored.platform == file.platform && stored.sha256 == file.sha256.0)
    }

    /// Checks that all files of a collector are stored.
    pub(super) fn check_collector(&self, collector: &Collector) -> Result<(), Rejection> {
        let files = &collector.files;
        let is_stored = (1..=Package::FILES_MAX).contains(&files.len())
            && files.iter().all(|file| self.package_file(collector, file).is_some());
        is_stored.then_some(()).ok_or_else(|| PackageRejection::Unknown(collector.package.to_string().into()).into())
    }

    /// Returns the revisions whose collectors an agent should have, one for each file, the most pressing first.
    pub fn needed_packages<'a>(
        &'a self,
        agent: &AgentRecord,
        desired: &'a Desired,
    ) -> Vec<(PackageNeed, &'a RevisionSpecRef)> {
        let coming = desired.coming.and_then(|id| self.rollout(id)).map(|open| {
            (if open.state == RolloutState::Running { PackageNeed::Soon } else { PackageNeed::Perhaps }, &open.to)
        });
        let own = agent.own_specs().filter_map(|id| self.revision_specs.get(&id)).map(|spec| &spec.reference);
        let earlier = own.chain(desired.group.iter().flat_map(|group| &group.previous));
        let all = desired.version.iter().map(|spec| (PackageNeed::Now, spec)).chain(coming);
        let mut needed: Vec<(_, &RevisionSpecRef)> = Vec::new();
        for (need, spec) in all.chain(earlier.map(|spec| (PackageNeed::Perhaps, spec))) {
            let file = agent.package_in(spec);
            if file.is_some() && needed.len() < 4 && needed.iter().all(|(_, known)| agent.package_in(known) != file) {
                needed.push((need, spec));
            }
        }
        needed
    }

    /// Returns the revision that an agent is offered: the desired one, unless the agent lacks its collector.
    pub fn offered_spec(&self, agent: &AgentRecord) -> Option<RevisionSpecRef> {
        let desired = self.desired(agent).version?;
        if agent.missing_package(&desired).is_some() {
            self.spec_during_download(agent).cloned()
        } else {
            Some(desired)
        }
    }

    /// Returns the revision that an agent keeps while it downloads the collector of the next one.
    pub fn spec_during_download(&self, agent: &AgentRecord) -> Option<&RevisionSpecRef> {
        self.kept_spec(agent).filter(|kept| agent.missing_package(kept).is_none())
    }
}
