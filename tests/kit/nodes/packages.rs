//! Signs and uploads packages, as an operator does.

use std::fs;
use std::path::{Path, PathBuf};

use ampora_packaging::keys::SigningKey;
use ampora_packaging::{Manifest, Platform};
use tempfile::TempDir;

use crate::{Node, Output, Program};

/// An operator's machine with a key.
#[derive(Debug)]
pub struct Signer(TempDir);

/// Returns a script of this size that no other call returns.
pub fn script_of_size(bytes: usize) -> String {
    let head = format!("#!/bin/sh\nexit\n{:032x}", rand::random::<u128>());
    head.chars()
        .chain((0_u64..).flat_map(|number| format!("{number:x} ").into_bytes()).map(char::from))
        .take(bytes)
        .collect()
}

impl Signer {
    /// Creates a key.
    pub fn new(program: &Program) -> Self {
        let dir = tempfile::tempdir().unwrap();
        program.run(dir.path(), &["admin", "packages", "keygen", "signing.pem"]).succeeded();
        Self(dir)
    }

    /// Returns the file of the private key.
    pub fn private_key(&self) -> PathBuf {
        self.0.path().join("signing.pem")
    }

    /// Returns the file that hosts trust.
    pub fn public_key(&self) -> PathBuf {
        self.private_key().with_extension("pub")
    }

    /// Returns the text of a signature.
    pub fn sign(&self, manifest: Manifest) -> String {
        SigningKey::from_pem(&fs::read_to_string(self.private_key()).unwrap()).unwrap().sign(manifest).to_string()
    }

    /// Uploads a file as the package `NAME@VERSION`, for the platform of this machine.
    pub fn upload(&self, node: &Node, package: &str, file: &Path) -> Output {
        let (file, key, platform) = (file.to_str().unwrap(), self.private_key(), Platform::of_this_program());
        let options = ["--key", key.to_str().unwrap(), "--as", package, "--platform", platform.as_str()];
        node.try_run(&[&["admin", "packages", "put", file][..], &options].concat())
    }

    /// Like [`Self::upload`], for a file with this text.
    pub fn upload_script(&self, node: &Node, package: &str, text: &str) -> Output {
        let file = self.0.path().join(package);
        fs::write(&file, text).unwrap();
        self.upload(node, package, &file)
    }
}
