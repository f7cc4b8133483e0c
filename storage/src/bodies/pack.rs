//! The files of one *pack*, a sequence of small bodies that is only appended to.
//!
//! ```text
//! 00000007.pack     the bodies, one after the other
//! 00000007.index    for each body: [SHA-256][offset u32][length u16], big-endian
//! ```
//!
//! Startup reads only the index files. A crash can leave either file shorter than the other, so a reader must compare
//! each body with its hash.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use ampora_raft::ids::BodyHash;

use super::remove_file;

/// The size of one entry of an index file.
const ENTRY_BYTES: usize = 38;

/// The number of a pack. Newer packs have higher numbers.
pub(super) type PackNumber = u32;

/// The location of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) pack: PackNumber,
    offset: u32,
    length: u16,
}

impl Location {
    /// Returns the space that the body and its index entry take on disk.
    pub(super) fn disk_bytes(self) -> u64 {
        u64::from(self.length) + ENTRY_BYTES as u64
    }

    /// Reads the body from the file of its pack. Returns `None` if the file is too short.
    pub(super) fn read(self, bodies: &File) -> io::Result<Option<Vec<u8>>> {
        let mut body = vec![0; self.length.into()];
        match bodies.read_exact_at(&mut body, self.offset.into()) {
            Ok(()) => Ok(Some(body)),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// A pack to which bodies are appended.
#[derive(Debug)]
pub(super) struct PackWriter {
    pub(super) number: PackNumber,
    bodies: File,
    index: File,
    bodies_bytes: u32,
    index_bytes: u64,
}

impl PackWriter {
    /// Creates the files of an empty pack.
    pub(super) fn create(dir: &Path, number: PackNumber) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        Ok(Self {
            number,
            bodies: options.open(bodies_path(dir, number))?,
            index: options.open(index_path(dir, number))?,
            bodies_bytes: 0,
            index_bytes: 0,
        })
    }

    /// Returns the size of both files.
    pub(super) fn disk_bytes(&self) -> u64 {
        u64::from(self.bodies_bytes) + self.index_bytes
    }

    /// Appends a body. After an error, the next body overwrites whatever was written.
    pub(super) fn append(&mut self, hash: BodyHash, body: &[u8]) -> io::Result<Location> {
        let offset = self.bodies_bytes;
        let length = u16::try_from(body.len()).map_err(io::Error::other)?;
        let entry = [&hash.0[..], &offset.to_be_bytes(), &length.to_be_bytes()].concat();
        self.bodies.write_all_at(body, offset.into())?;
        self.index.write_all_at(&entry, self.index_bytes)?;
        self.bodies_bytes += u32::from(length);
        self.index_bytes += ENTRY_BYTES as u64;
        Ok(Location { pack: self.number, offset, length })
    }

    /// Waits until both files, and their names in `dir`, are on the disk.
    pub(super) fn flush(&self, dir: &Path) -> io::Result<()> {
        self.bodies.sync_data()?;
        self.index.sync_data()?;
        File::open(dir)?.sync_all()
    }
}

/// Returns the number of the pack to which a file belongs, or `None` for other files.
pub(super) fn number_of(path: &Path) -> Option<PackNumber> {
    let extension = path.extension()?;
    let is_pack = extension == "pack" || extension == "index";
    path.file_stem().filter(|_| is_pack)?.to_str()?.parse().ok()
}

/// Returns the complete entries of a pack's index. A missing index has none.
pub(super) fn entries(dir: &Path, pack: PackNumber) -> io::Result<Vec<(BodyHash, Location)>> {
    let bytes = if_exists(std::fs::read(index_path(dir, pack)))?.unwrap_or_default();
    let (entries, _incomplete) = bytes.as_chunks::<ENTRY_BYTES>();
    let entries = entries.iter().map(|&[hash @ .., a, b, c, d, e, f]| {
        let location = Location { pack, offset: u32::from_be_bytes([a, b, c, d]), length: u16::from_be_bytes([e, f]) };
        (BodyHash(hash), location)
    });
    Ok(entries.collect())
}

/// Opens the file with the bodies of a pack, if it exists.
pub(super) fn open_bodies(dir: &Path, number: PackNumber) -> io::Result<Option<File>> {
    if_exists(File::open(bodies_path(dir, number)))
}

/// Removes both files of a pack.
pub(super) fn remove(dir: &Path, number: PackNumber) -> io::Result<()> {
    remove_file(&index_path(dir, number))?;
    remove_file(&bodies_path(dir, number))
}

fn bodies_path(dir: &Path, number: PackNumber) -> PathBuf {
    dir.join(format!("{number:08}.pack"))
}

fn index_path(dir: &Path, number: PackNumber) -> PathBuf {
    dir.join(format!("{number:08}.index"))
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
