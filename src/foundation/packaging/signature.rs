//! The signed description of a file, as one line of text. Reading it does not verify it.

use std::fmt;
use std::str::FromStr;

use crate::{Digest, FILE_BYTES_MAX, PackageId, Platform, SyntaxError, UNPACKED_BYTES_MAX};

/// The first word of the signed text, which keeps a signature from being valid for any other purpose.
const SCHEME: &str = "ampora-package-1";

const MALFORMED: SyntaxError = SyntaxError("a signature as `ampora admin packages put` makes it");

/// The size and the hash of some bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Content {
    /// The size in bytes.
    pub size: u64,
    pub sha256: Digest,
}

/// All that a signature vouches for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub package: PackageId,
    pub platform: Platform,
    /// The file that is downloaded, of at most [`FILE_BYTES_MAX`] bytes.
    pub file: Content,
    /// The program in that file, of at most [`UNPACKED_BYTES_MAX`] bytes. It equals `file` unless that is an archive.
    pub program: Content,
}

impl Manifest {
    /// Returns the name that the file has among the collector's releases; see [`PackageId::of_file_name`].
    pub fn file_name(&self) -> String {
        let platform = self.platform.as_str();
        let suffix = if self.file == self.program { "" } else { ".tar.gz" };
        format!("{}_{}_{}{suffix}", self.package.name(), self.package.version(), platform.replace('-', "_"))
    }
}

/// Writes the text that is signed: `ampora-package-1 NAME@VERSION PLATFORM SIZE SHA256 PROGRAM_SIZE PROGRAM_SHA256`.
impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { package, platform, file, program } = self;
        write!(f, "{SCHEME} {package} {platform} {} {} {} {}", file.size, file.sha256, program.size, program.sha256)
    }
}

/// A public key of Ed25519 (RFC 8032), written as 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublicKey(pub [u8; 32]);

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// A manifest with a signature of its text. It is written as that text, the key, and the signature in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    pub manifest: Manifest,
    /// The key that is said to have signed it.
    pub key: PublicKey,
    pub(crate) bytes: [u8; 64],
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.manifest, self.key, hex::encode(self.bytes))
    }
}

impl FromStr for Signature {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let words: Vec<_> = text.splitn(10, ' ').collect();
        let [SCHEME, package, platform, size, sha256, program_size, program_sha256, key, bytes] = words[..] else {
            return Err(MALFORMED);
        };
        let content = |size: &str, sha256: &str, size_max| {
            let size = size.parse().ok().filter(|size| (1..=size_max).contains(size));
            Ok(Content { size: size.ok_or(MALFORMED)?, sha256: sha256.parse()? })
        };
        let manifest = Manifest {
            package: package.parse()?,
            platform: platform.parse()?,
            file: content(size, sha256, FILE_BYTES_MAX)?,
            program: content(program_size, program_sha256, UNPACKED_BYTES_MAX)?,
        };
        let key = hex::FromHex::from_hex(key);
        let bytes = hex::FromHex::from_hex(bytes);
        Ok(Self { manifest, key: PublicKey(key.map_err(|_| MALFORMED)?), bytes: bytes.map_err(|_| MALFORMED)? })
    }
}
