//! The names of packages, platforms and files.

use std::fmt;
use std::str::FromStr;

use semver::Version;
use sha2::{Digest as _, Sha256};

/// The maximum length of the name of a package, of its version, and of a platform.
const NAME_BYTES_MAX: usize = 63;

/// A text is malformed. The field describes the expected form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {0}")]
pub struct SyntaxError(pub(crate) &'static str);

/// A SHA-256, written as 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub [u8; 32]);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl FromStr for Digest {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        hex::FromHex::from_hex(text).map(Self).map_err(|_| SyntaxError("a SHA-256 as 64 hexadecimal digits"))
    }
}

/// A collector and its version, written as `otelcol-contrib@0.164.0`. The text is safe as the name of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PackageId {
    name: String,
    version: Version,
}

impl PackageId {
    /// Checks a name and a version.
    ///
    /// # Errors
    /// If the name is not a word of lowercase letters, digits, `-` and `_`, or the version is not a semantic version.
    pub fn new(name: &str, version: &str) -> Result<Self, SyntaxError> {
        if !is_word(name, b"-_") {
            return Err(SyntaxError("a name of at most 63 lowercase letters, digits, `-` and `_`"));
        }
        let version = Some(version).filter(|text| text.len() <= NAME_BYTES_MAX).and_then(|text| text.parse().ok());
        Ok(Self { name: name.to_owned(), version: version.ok_or(SyntaxError("a version such as 0.164.0"))? })
    }

    /// Reads the name of a file as the collector's releases have it: `otelcol-contrib_0.164.0_linux_amd64.tar.gz`.
    pub fn of_file_name(file: &str) -> Option<(Self, Platform)> {
        let mut words = file.strip_suffix(".tar.gz").unwrap_or(file).rsplitn(4, '_');
        let architecture = words.next()?;
        let system = words.next()?;
        let version = words.next()?;
        let name = words.next()?;
        Some((Self::new(name, version).ok()?, format!("{system}-{architecture}").parse().ok()?))
    }

    /// The name of the collector.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The semantic version of the collector, such as `0.164.0`.
    pub fn version(&self) -> &Version {
        &self.version
    }

    /// Returns the hash under which the package is offered with this file (`PackageAvailable.hash` in OpAMP).
    pub fn hash(&self, file: Digest) -> Digest {
        Digest(Sha256::new().chain_update(self.to_string()).chain_update(file.0).finalize().into())
    }
}

impl fmt::Display for PackageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.version)
    }
}

impl FromStr for PackageId {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let parts = text.split_once('@').ok_or(SyntaxError("NAME@VERSION, such as otelcol-contrib@0.164.0"))?;
        Self::new(parts.0, parts.1)
    }
}

/// An operating system and an architecture under the names that Go has for them: `linux-amd64`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Platform(String);

impl Platform {
    /// Returns the platform for which this program was compiled.
    pub fn of_this_program() -> Self {
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            "x86" => "386",
            "arm" => "armv7",
            "powerpc64" if cfg!(target_endian = "little") => "ppc64le",
            other => other,
        };
        Self(format!("{}-{architecture}", std::env::consts::OS))
    }

    /// Returns the platform as `OS-ARCHITECTURE`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Platform {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let is_valid = is_word(text, b"-") && text.split_once('-').is_some_and(|(_, rest)| is_word(rest, b""));
        is_valid.then(|| Self(text.to_owned())).ok_or(SyntaxError("a platform such as linux-amd64"))
    }
}

/// The stored package that is to run a configuration. An offer without one asks for the host's own collector.
///
/// The text is a comment in YAML, so it does no harm if it reaches a collector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectorChoice {
    pub package: PackageId,
    /// The hash of its file.
    pub file: Digest,
}

impl CollectorChoice {
    /// The name of the file in the offer.
    pub const FILE_NAME: &str = "ampora.collector";
}

impl fmt::Display for CollectorChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "# {} {}", self.package, self.file)
    }
}

impl FromStr for CollectorChoice {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["#", package, file] => Ok(Self { package: package.parse()?, file: file.parse()? }),
            _ => Err(SyntaxError("`# NAME@VERSION SHA256`")),
        }
    }
}

fn is_word(text: &str, allowed_punctuation: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    text.len() <= NAME_BYTES_MAX
        && text.as_bytes().first().is_some_and(is_plain)
        && text.bytes().all(|byte| is_plain(&byte) || allowed_punctuation.contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_released_file_gives_the_package_and_the_platform() {
        let read = |name| PackageId::of_file_name(name).map(|(id, platform)| format!("{id} {platform}"));
        let upstream = read("otelcol-contrib_0.164.0_linux_amd64.tar.gz");
        assert_eq!(upstream.as_deref(), Some("otelcol-contrib@0.164.0 linux-amd64"));
        assert_eq!(read("our_col_1.2.3-rc.1_linux_arm64").as_deref(), Some("our_col@1.2.3-rc.1 linux-arm64"));
        assert_eq!(read("otelcol-contrib_0.164.0_linux_amd64.deb"), None);
        assert_eq!(read("otelcol"), None);
    }

    #[test]
    fn no_name_leads_out_of_a_directory() {
        for text in ["..@1.0.0", "a/b@1.0.0", "a@1.0.0/..", "a@..", "@1.0.0", "-a@1.0.0", "a b@1.0.0", "a@1.0"] {
            assert!(text.parse::<PackageId>().is_err(), "{text}");
        }
        for text in ["linux", "linux-", "-amd64", "linux/amd64", "linux-amd64-v2"] {
            assert!(text.parse::<Platform>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_choice_is_read_as_it_was_written() {
        let choice = CollectorChoice { package: "otelcol@0.164.0".parse().unwrap(), file: Digest([7; 32]) };
        assert_eq!(choice.to_string().parse(), Ok(choice));
    }
}
