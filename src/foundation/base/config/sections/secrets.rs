//! `secrets.*`: the key that encrypts secrets.

use std::path::PathBuf;

use crate::config::{key::section, syntax::path};

section! {
    /// The encryption of secrets.
    SecretsSection {
        /// File with the key that encrypts secrets: 32 bytes in Base64. All nodes need the same key.
        key_file: Option<PathBuf> => path().or("the nodes create and share `secrets.key` in their data directories");
    }
}
