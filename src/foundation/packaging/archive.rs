//! Finds the program in the file of a package, which is a tar.gz with exactly one program, or the program itself.
//!
//! The names in an archive are never used, so no archive can write anywhere but into the writer that the caller gives.

use std::io::{self, BufReader, Read, Write};

use flate2::read::MultiGzDecoder;
use sha2::{Digest as _, Sha256};

use crate::{Content, Digest, FILE_BYTES_MAX, Platform, UNPACKED_BYTES_MAX};

const GZIP: &[u8] = b"\x1f\x8b";
const ELF: &[u8] = b"\x7fELF";
const SCRIPT: &[u8] = b"#!";

/// The length of the header of an ELF file up to its field `e_machine`.
const HEAD_BYTES: u64 = 20;

/// The reason why a file is no package.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The file cannot be read or decompressed, or the program cannot be written.
    #[error("cannot unpack the file: {0}")]
    Io(io::Error),
    /// The file or its content exceeds this number of bytes.
    #[error("the file has or unpacks to more than {0} bytes")]
    TooLarge(u64),
    /// The file has no program.
    #[error("the file is neither a program for Linux nor a tar.gz that holds one")]
    NoProgram,
    /// The archive has a second program.
    #[error("the archive holds several programs; pack the collector alone")]
    SeveralPrograms,
}

impl From<io::Error> for ArchiveError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// The sizes, hashes and platform that unpacking has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unpacked {
    /// The whole file.
    pub file: Content,
    /// The program in it.
    pub program: Content,
    /// The platform that the program's header names; `None` for a script or an unknown processor.
    pub platform: Option<Platform>,
}

/// Reads a file to its end, and writes its program to `output`. Pass [`io::sink`] to get only the sizes, hashes and
/// platform.
///
/// # Errors
/// If the file is damaged, too large, or does not have exactly one program. `output` may then have been written to.
pub fn unpack(file: impl Read, output: impl Write) -> Result<Unpacked, ArchiveError> {
    unpack_within(file, output, UNPACKED_BYTES_MAX)
}

/// Returns the size and the hash of everything that a reader gives.
///
/// # Errors
/// If reading fails.
pub fn measure(input: impl Read) -> io::Result<Content> {
    let mut measured = Measured::new(input);
    copy(&mut measured, io::sink())?;
    Ok(measured.finish())
}

fn unpack_within(file: impl Read, output: impl Write, limit: u64) -> Result<Unpacked, ArchiveError> {
    let mut file = Measured::new(file.take(FILE_BYTES_MAX + 1));
    let head = read_head(&mut file)?;
    let found = if head.starts_with(GZIP) {
        let mut content = MultiGzDecoder::new(head.chain(&mut file)).take(limit + 1);
        let found = find_program(&mut content, output);
        if content.limit() == 0 { Err(ArchiveError::TooLarge(limit)) } else { found }
    } else if head.starts_with(ELF) || head.starts_with(SCRIPT) {
        Ok(copy_program(&head, &mut file, output)?)
    } else {
        Err(ArchiveError::NoProgram)
    };
    if file.size > FILE_BYTES_MAX {
        return Err(ArchiveError::TooLarge(FILE_BYTES_MAX));
    }
    found.map(|(program, platform)| Unpacked { file: file.finish(), program, platform })
}

fn find_program(mut content: impl Read, mut output: impl Write) -> Result<(Content, Option<Platform>), ArchiveError> {
    let mut found = None;
    // Raw entries keep the library from reading long names into memory.
    for entry in tar::Archive::new(&mut content).entries()?.raw(true) {
        let mut entry = entry?;
        let head = read_head(&mut entry)?;
        if entry.header().entry_type().is_file() && head.starts_with(ELF) {
            if found.is_some() {
                return Err(ArchiveError::SeveralPrograms);
            }
            found = Some(copy_program(&head, entry, &mut output)?);
        }
    }
    // The checksum of gzip comes last.
    copy(content, io::sink())?;
    found.ok_or(ArchiveError::NoProgram)
}

fn copy_program(head: &[u8], rest: impl Read, output: impl Write) -> io::Result<(Content, Option<Platform>)> {
    let mut program = Measured::new(head.chain(rest));
    copy(&mut program, output)?;
    Ok((program.finish(), platform_of(head)))
}

fn copy(input: impl Read, mut output: impl Write) -> io::Result<u64> {
    io::copy(&mut BufReader::with_capacity(256 * 1024, input), &mut output)
}

fn read_head(input: impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

/// Reads the ELF field `e_machine`. Each pattern below has the byte order of its architecture.
fn platform_of(head: &[u8]) -> Option<Platform> {
    if !head.starts_with(ELF) {
        return None;
    }
    let architecture = match head.get(18..20)? {
        [62, 0] => "amd64",
        [183, 0] => "arm64",
        [3, 0] => "386",
        [40, 0] => "armv7",
        [21, 0] => "ppc64le",
        [243, 0] => "riscv64",
        [0, 22] => "s390x",
        _ => return None,
    };
    format!("linux-{architecture}").parse().ok()
}

/// Counts and hashes what is read through it.
struct Measured<R> {
    input: R,
    size: u64,
    digest: Sha256,
}

impl<R> Measured<R> {
    fn new(input: R) -> Self {
        Self { input, size: 0, digest: Sha256::new() }
    }

    fn finish(self) -> Content {
        Content { size: self.size, sha256: Digest(self.digest.finalize().into()) }
    }
}

impl<R: Read> Read for Measured<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.size += length as u64;
        self.digest.update(&buffer[..length]);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use tar::{EntryType, Header};

    use super::*;

    const PROGRAM: &[u8] = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\xb7\0 and the rest";

    fn archive(entries: &[(&str, EntryType, &[u8])]) -> Vec<u8> {
        let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, kind, body) in entries {
            let mut header = Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_entry_type(*kind);
            header.set_size(body.len() as u64);
            header.set_cksum();
            builder.append(&header, *body).unwrap();
        }
        builder.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn only_the_program_is_written_whatever_the_entries_are_called() {
        let packed = archive(&[
            ("../README.md", EntryType::Regular, b"text"),
            ("link", EntryType::Symlink, b""),
            ("link/../../otelcol", EntryType::Regular, PROGRAM),
        ]);
        for file in [&packed[..], PROGRAM] {
            let mut output = Vec::new();
            let unpacked = unpack(file, &mut output).unwrap();
            assert_eq!(output, PROGRAM);
            assert_eq!([unpacked.file, unpacked.program], [file, PROGRAM].map(|bytes| measure(bytes).unwrap()));
            assert_eq!(unpacked.platform, "linux-arm64".parse().ok());
        }
    }

    #[test]
    fn a_file_without_exactly_one_whole_program_is_refused() {
        let error = |file: &[u8]| unpack_within(file, io::sink(), 10_000).unwrap_err();
        let program = ("otelcol", EntryType::Regular, PROGRAM);
        assert!(matches!(error(b"<html>"), ArchiveError::NoProgram));
        assert!(matches!(error(&archive(&[("a", EntryType::Regular, b"text")])), ArchiveError::NoProgram));
        assert!(matches!(error(&archive(&[program, program])), ArchiveError::SeveralPrograms));
        let large = archive(&[program, ("zeros", EntryType::Regular, &[0; 10_000])]);
        assert!(matches!(error(&large), ArchiveError::TooLarge(10_000)));
        let whole = archive(&[program]);
        assert!(matches!(error(&whole[..whole.len() - 1]), ArchiveError::Io(_)));
    }
}
