//! The names, signatures and archives of packages, which a node, the command line and `ampora-supervisor` share.
//!
//! A *package* is one version of a collector, with one file for each platform. An upgrade has two steps:
//!
//! 1. **Store.** The node offers the files that a host needs as OpAMP add-ons, each named by its [`PackageId`]. The
//!    hash of an add-on is [`PackageId::hash`], and its signature has one [`Signature`] per line. Nothing restarts.
//! 2. **Switch.** The ordinary offer of a configuration has one more file, a [`CollectorChoice`].
//!
//! See `docs/adr/2026-12-30-upgrades.md`.

#[cfg(feature = "files")]
pub mod archive;
mod fault;
#[cfg(feature = "files")]
pub mod keys;
mod names;
mod signature;

pub use self::fault::Fault;
pub use self::names::{CollectorChoice, Digest, PackageId, Platform, SyntaxError};
pub use self::signature::{Content, Manifest, PublicKey, Signature};

/// The attribute with which an agent says that it takes packages in this way. Its value is a [`Platform`].
pub const PLATFORM_ATTRIBUTE: &str = "ampora.packages.platform";

/// The maximum size of the file of a package.
pub const FILE_BYTES_MAX: u64 = 1 << 30;

/// The maximum size of the unpacked content of an archive.
pub const UNPACKED_BYTES_MAX: u64 = 2 << 30;
