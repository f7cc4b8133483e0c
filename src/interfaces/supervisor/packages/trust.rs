//! Decides which packages the host accepts. The server cannot influence this decision.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use ampora_packaging::{CollectorChoice, Fault, Platform, PublicKey, Signature};
use anyhow::{Result, ensure};
use semver::Version;

use crate::machine::Failure;
use crate::settings::read_text;

const SIGNATURES_MAX: usize = 64;

pub(crate) struct Trust {
    keys: Vec<PublicKey>,
    pub(super) min_version: Option<Version>,
}

impl Trust {
    /// Reads the keys. If they cannot be used, the host has none, and the log says why.
    pub(crate) fn read(path: &Path, min_version: Option<Version>, allows_writable: bool) -> Self {
        let keys = read_keys(path, allows_writable).unwrap_or_else(|error| {
            tracing::error!("taking no packages, because {} cannot be used: {error}", path.display());
            Vec::new()
        });
        Self { keys, min_version }
    }

    pub(crate) fn new(keys: Vec<PublicKey>, min_version: Option<Version>) -> Self {
        Self { keys, min_version }
    }

    /// Returns the first bytes of each key, as `ampora admin packages show` prints them.
    fn fingerprints(&self) -> String {
        Vec::from_iter(self.keys.iter().map(|key| format!("{}…", hex::encode(&key.0[..4])))).join(", ")
    }

    pub(crate) fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns the first of `signatures` (one per line) that allows the host to run the package `choice`.
    pub(super) fn verify(&self, choice: &CollectorChoice, signatures: &[u8]) -> Result<Signature, Failure> {
        let untrusted = |detail| Failure(Fault::Untrusted, detail);
        if let Some(minimum) = self.min_version.as_ref().filter(|minimum| choice.package.version() < minimum) {
            return Err(untrusted(format!("the host takes no version below {minimum}")));
        }
        let text = String::from_utf8_lossy(signatures);
        let platform = Platform::of_this_program();
        let parsed = text.lines().take(SIGNATURES_MAX).filter_map(|line| line.parse::<Signature>().ok());
        let mut failure =
            untrusted(format!("none of the host's keys has signed the package: it trusts {}", self.fingerprints()));
        for signature in parsed.filter(|signature| self.keys.contains(&signature.key) && signature.is_genuine()) {
            let signed = &signature.manifest;
            if (&signed.package, &signed.platform, signed.file.sha256) == (&choice.package, &platform, choice.file) {
                return Ok(signature);
            }
            failure = untrusted(format!(
                "the signature is for the file {} of {} on {}, but the offer is the file {} of {} on {platform}",
                signed.file.sha256, signed.package, signed.platform, choice.file, choice.package
            ));
        }
        Err(failure)
    }
}

fn read_keys(path: &Path, allows_writable: bool) -> Result<Vec<PublicKey>> {
    let text = match read_text(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            tracing::info!("taking no packages, because {} does not exist", path.display());
            return Ok(Vec::new());
        }
        text => text?,
    };
    // A user who can write to a directory can replace its files and links.
    for ancestor in std::path::absolute(path)?.ancestors().chain(path.canonicalize()?.ancestors()) {
        let metadata = ancestor.metadata()?;
        let is_protected = metadata.uid() == 0 && metadata.mode() & 0o022 == 0;
        ensure!(is_protected || allows_writable, "others than root can write to {}", ancestor.display());
    }
    Ok(PublicKey::all_from_pem(&text)?)
}
