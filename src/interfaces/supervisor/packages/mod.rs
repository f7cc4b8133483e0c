//! The packages of the host: those that are stored, and those that the server offers.
//!
//! Each has a folder below `packages`, named by the package and the hash of its file. The name ends with `.partial`
//! until the program is verified and has run once. One package is downloaded at a time.

mod download;
mod trust;

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_packaging::{CollectorChoice, Digest, Fault, Signature};
use ampora_proto::wire::{
    DownloadableFile, PackageAvailable, PackageDownloadDetails, PackageStatus, PackageStatusEnum, PackageStatuses,
    PackagesAvailable,
};
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use tokio::sync::watch;

use self::download::{Download, STALL, unwritable};
pub(crate) use self::trust::Trust;
use crate::machine::Failure;
use crate::program::Program;
use crate::settings::{Settings, read_text};

/// The file beside an executable that holds all its signatures, so that the package stays usable if the host changes
/// its trusted keys. No package can have this name.
const SIGNATURE: &str = ".signature";
const OFFERED_MAX: usize = 16;

/// The download that is under way. Dropping it cancels it.
struct Active {
    signature: Signature,
    source: DownloadableFile,
    percent: watch::Receiver<u8>,
    result: LocalBoxFuture<'static, Result<(), Failure>>,
}

pub(crate) struct Packages {
    settings: Arc<Settings>,
    trust: Trust,
    directory: PathBuf,
    stored: Vec<Signature>,
    /// The last offer since the start.
    offer: Option<PackagesAvailable>,
    /// The packages that are not tried again before the next offer, by name.
    failures: BTreeMap<String, Failure>,
    active: Option<Active>,
}

impl Packages {
    /// Finds the stored packages. The collector's user can write to them, so their signatures are verified again.
    pub(crate) fn open(settings: Arc<Settings>, trust: Trust) -> Self {
        let directory = settings.storage.join("packages");
        let verified = |folder: PathBuf| {
            let text = read_text(&folder.join(SIGNATURE)).ok()?;
            let choice = choice_of(&text.lines().find_map(|line| line.parse().ok())?);
            let signature = trust.verify(&choice, text.as_bytes());
            let signature =
                signature.inspect_err(|failure| tracing::warn!("not using {}: {}", choice.package, failure.1));
            if folder == folder_of(&directory, &choice) { signature.ok() } else { None }
        };
        let stored = entries(&directory).filter_map(verified).collect();
        Self { settings, trust, directory, stored, offer: None, failures: BTreeMap::new(), active: None }
    }

    pub(crate) fn stored(&self) -> Vec<CollectorChoice> {
        self.stored.iter().map(choice_of).collect()
    }

    pub(crate) fn min_version(&self) -> Option<semver::Version> {
        self.trust.min_version.clone()
    }

    /// Returns the program of a package, or the host's own.
    pub(crate) fn program(&self, choice: Option<&CollectorChoice>) -> Result<Program, Failure> {
        let Some(choice) = choice else { return Ok(Program { path: self.settings.executable.clone(), content: None }) };
        let stored = self.stored.iter().find(|signature| choice_of(signature) == *choice);
        let missing = || Failure(Fault::Checksum, format!("the host has no trusted copy of {}", choice.package));
        let content = Some(stored.ok_or_else(missing)?.manifest.program);
        Ok(Program { path: folder_of(&self.directory, choice).join(choice.package.name()), content })
    }

    /// Deletes a package whose program is damaged.
    pub(crate) fn discard(&mut self, choice: &CollectorChoice, failure: &Failure) {
        if self.stored.extract_if(.., |signature| choice_of(signature) == *choice).count() > 0 {
            remove(&folder_of(&self.directory, choice));
            self.failures.insert(choice.package.to_string(), failure.clone());
        }
    }

    pub(crate) fn take_offer(&mut self, mut offer: PackagesAvailable) {
        offer.packages = offer.packages.into_iter().take(OFFERED_MAX).collect();
        let is_offered = |active: &Active| {
            let offered = offer.packages.get(&active.signature.manifest.package.to_string());
            offered.is_some_and(|package| package.file.as_ref() == Some(&active.source))
        };
        self.active = self.active.take().filter(is_offered);
        self.failures.clear();
        for (name, offered) in &offer.packages {
            let stored = offered_choice(name, offered).filter(|choice| self.stored().contains(choice));
            let Some((choice, file)) = stored.zip(offered.file.as_ref()) else { continue };
            let path = folder_of(&self.directory, &choice).join(SIGNATURE);
            let is_new = fs::read(&path).is_ok_and(|known| known != file.signature);
            // A server must not take away the signature by which the host runs the package.
            if is_new
                && self.trust.verify(&choice, &file.signature).is_ok()
                && let Err(error) = ampora_files::replace(&path, &file.signature)
            {
                tracing::warn!("cannot store the new signatures of {name}: {error}");
            }
        }
        self.offer = Some(offer);
    }

    /// Deletes what is neither offered nor `needed`, and begins the next download.
    pub(crate) fn reconcile(&mut self, needed: &[CollectorChoice]) {
        let Some(offer) = &self.offer else { return };
        let offered: Vec<_> =
            offer.packages.iter().filter_map(|(name, package)| offered_choice(name, package)).collect();
        self.stored
            .retain(|signature| offered.contains(&choice_of(signature)) || needed.contains(&choice_of(signature)));
        let complete = self.stored.iter().map(|signature| folder_of(&self.directory, &choice_of(signature)));
        let kept: Vec<_> =
            complete.chain(offered.iter().map(|choice| partial_folder_of(&self.directory, choice))).collect();
        entries(&self.directory).filter(|path| !kept.contains(path)).for_each(|path| remove(&path));
        for (name, package) in &offer.packages {
            let choice = offered_choice(name, package);
            if self.failures.contains_key(name) || choice.as_ref().is_some_and(|choice| self.stored().contains(choice))
            {
                continue;
            }
            let source = package.file.clone().unwrap_or_default();
            let malformed = || Failure(Fault::Untrusted, "the offer lacks NAME@VERSION or a SHA-256".to_owned());
            match choice.ok_or_else(malformed).and_then(|choice| self.trust.verify(&choice, &source.signature)) {
                Ok(signature) if self.active.is_none() => self.active = Some(self.begin(signature, source)),
                Ok(_) => {}
                Err(failure) => {
                    tracing::warn!("refusing the package {name:?}: {}", failure.message());
                    self.failures.insert(name.clone(), failure);
                }
            }
        }
    }

    fn begin(&self, signature: Signature, source: DownloadableFile) -> Active {
        tracing::info!("downloading {}", signature.manifest.package);
        let (sender, percent) = watch::channel(0);
        let download = Download {
            settings: Arc::clone(&self.settings),
            source: source.clone(),
            signature: signature.clone(),
            folder: partial_folder_of(&self.directory, &choice_of(&signature)),
            percent: sender,
            stall: STALL,
        };
        Active { signature, source, percent, result: download.run().boxed_local() }
    }

    /// Drives the download until it has made progress or has ended. It is cancel safe.
    pub(crate) async fn advance(&mut self) {
        let Some(active) = &mut self.active else { return std::future::pending().await };
        let result = tokio::select! {
            result = &mut active.result => result,
            Ok(()) = active.percent.changed() => return,
        };
        let signature = active.signature.clone();
        let choice = choice_of(&active.signature);
        self.active = None;
        let partial = partial_folder_of(&self.directory, &choice);
        let complete = folder_of(&self.directory, &choice);
        match result.and_then(|()| ampora_files::rename(&partial, &complete).map_err(unwritable)) {
            Ok(()) => {
                tracing::info!("stored {}", choice.package);
                self.stored.push(signature);
            }
            Err(failure) => {
                tracing::warn!("cannot store {}: {}", choice.package, failure.message());
                // The next try continues an interrupted download.
                if failure.0 != Fault::Download {
                    remove(&partial);
                }
                self.failures.insert(choice.package.to_string(), failure);
            }
        }
    }

    pub(crate) fn statuses(&self) -> PackageStatuses {
        let mut packages = BTreeMap::<String, PackageStatus>::new();
        for CollectorChoice { package, file } in self.stored() {
            let status = packages.entry(package.to_string()).or_default();
            status.agent_has_version = package.version().to_string();
            status.agent_has_hash = package.hash(file).0.to_vec().into();
        }
        for (name, offered) in self.offer.iter().flat_map(|offer| &offer.packages) {
            let status = packages.entry(name.clone()).or_default();
            status.server_offered_version = offered.version.clone();
            status.server_offered_hash = offered.hash.clone();
            if let Some(choice) = offered_choice(name, offered).filter(|choice| self.stored().contains(choice)) {
                // Another file of the same name may be stored too.
                status.agent_has_hash = choice.package.hash(choice.file).0.to_vec().into();
            } else if let Some(active) =
                self.active.as_ref().filter(|active| offered.file.as_ref() == Some(&active.source))
            {
                let download_percent = f64::from(*active.percent.borrow());
                status.set_status(PackageStatusEnum::Downloading);
                status.download_details = Some(PackageDownloadDetails { download_percent, ..Default::default() });
            } else {
                status.set_status(PackageStatusEnum::InstallPending);
            }
        }
        for (name, failure) in &self.failures {
            let status = packages.entry(name.clone()).or_default();
            status.set_status(PackageStatusEnum::InstallFailed);
            status.error_message = failure.message();
        }
        packages.iter_mut().for_each(|(name, status)| status.name.clone_from(name));
        let hash = self.offer.as_ref().map(|offer| offer.all_packages_hash.clone()).unwrap_or_default();
        PackageStatuses { packages, server_provided_all_packages_hash: hash, error_message: String::new() }
    }
}

/// Checks that the host could still run a stored package under `trust`, which has new keys or a new minimum version.
pub(crate) fn check_trust(storage: &Path, choice: &CollectorChoice, trust: &Trust) -> Result<(), Failure> {
    let signatures = read_text(&folder_of(&storage.join("packages"), choice).join(SIGNATURE));
    signatures.map_or(Ok(()), |signatures| trust.verify(choice, signatures.as_bytes()).map(drop))
}

fn choice_of(signature: &Signature) -> CollectorChoice {
    CollectorChoice { package: signature.manifest.package.clone(), file: signature.manifest.file.sha256 }
}

fn offered_choice(name: &str, offered: &PackageAvailable) -> Option<CollectorChoice> {
    let file = Digest(offered.file.as_ref()?.content_hash[..].try_into().ok()?);
    Some(CollectorChoice { package: name.parse().ok()?, file })
}

fn folder_of(directory: &Path, choice: &CollectorChoice) -> PathBuf {
    directory.join(format!("{}_{}", choice.package, choice.file))
}

fn partial_folder_of(directory: &Path, choice: &CollectorChoice) -> PathBuf {
    folder_of(directory, choice).with_added_extension("partial")
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn remove(path: &Path) {
    let result = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    if let Some(error) = result.err().filter(|error| error.kind() != ErrorKind::NotFound) {
        tracing::warn!("cannot delete {}: {error}", path.display());
    }
}
