//! The files of one *pack*, a sequence of records that is only appended to.
//!
//! ```text
//! 00000007.pack     the records, one after the other
//! 00000007.index    for each record: [hash][offset u32][length u32], big-endian
//! ```
//!
//! A record is a whole body, unless the highest bit of its length is set. It then consists of the offset and the length
//! of a whole body in the same pack, followed by a [patch] against that body. If the next bit is set, the record is the
//! length of a body, followed by the body as an LZ4 block.
//!
//! Startup reads only the index files. A crash can leave either file shorter than the other, so a reader must compare
//! each body with its hash.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use ampora_ids::BodyHash;
use bytes::Bytes;

use super::{BASE_BYTES_MAX, patch, remove_file};
use crate::codec::compress;

/// The size of one entry of an index file.
const ENTRY_BYTES: usize = 40;

/// The bit of a length that marks a patch.
const PATCH_BIT: u32 = 1 << 31;

/// The bit of a length that marks a compressed body.
const COMPRESSED_BIT: u32 = 1 << 30;

/// The number of a pack. Newer packs have higher numbers.
pub(super) type PackNumber = u32;

/// The location of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Location {
    pub(super) pack: PackNumber,
    offset: u32,
    /// The size of the record, with [`PATCH_BIT`] and [`COMPRESSED_BIT`].
    length: u32,
}

impl Location {
    /// Returns the space that the body and its index entry take on disk.
    pub(super) fn disk_bytes(self) -> u64 {
        u64::from(self.record_bytes()) + ENTRY_BYTES as u64
    }

    fn record_bytes(self) -> u32 {
        self.length & !(PATCH_BIT | COMPRESSED_BIT)
    }

    /// Returns whether the body is compressed. Such a body is the base of no other.
    pub(super) fn is_compressed(self) -> bool {
        self.length & COMPRESSED_BIT != 0
    }

    /// Reads the body from the file of its pack, with the location of its base if it is stored as a patch. Returns
    /// `None` if the file is too short, or the record is visibly damaged.
    pub(super) fn read(self, bodies: &File) -> io::Result<Option<(Vec<u8>, Option<Self>)>> {
        let Some(record) = self.read_record(bodies)? else {
            return Ok(None);
        };
        let mut rest = &record[..];
        if self.is_compressed() {
            let length = patch::take_number(&mut rest).map(|length| BASE_BYTES_MAX.min(length as usize));
            return Ok(length
                .and_then(|length| lz4_flex::block::decompress(rest, length).ok())
                .map(|body| (body, None)));
        }
        if self.length & PATCH_BIT == 0 {
            return Ok(Some((record, None)));
        }
        let Some((offset, length)) = patch::take_number(&mut rest).zip(patch::take_number(&mut rest)) else {
            return Ok(None);
        };
        let base = Self { offset, length, ..self };
        let body = base.read_record(bodies)?.and_then(|base| patch::apply(&base, rest));
        Ok(body.map(|body| (body, Some(base))))
    }

    fn read_record(self, bodies: &File) -> io::Result<Option<Vec<u8>>> {
        let length = self.record_bytes() as usize;
        if length > BASE_BYTES_MAX {
            return Ok(None);
        }
        let mut record = vec![0; length];
        match bodies.read_exact_at(&mut record, self.offset.into()) {
            Ok(()) => Ok(Some(record)),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Identifies a group of bodies that probably differ in only a few lines, and so can be patches against one base.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum DeltaGroup {
    /// The bodies that have this base in memory.
    Base(BodyHash),
    /// The bodies that had this base in a pack that is being rewritten.
    Rewritten(Location),
}

/// A pack to which bodies are appended.
#[derive(Debug)]
pub(super) struct PackWriter {
    pub(super) number: PackNumber,
    bodies: File,
    index: File,
    bodies_bytes: u32,
    index_bytes: u64,
    /// The records that were appended since the last [`Self::write`].
    unwritten_records: Vec<u8>,
    /// The index entries of those records.
    unwritten_entries: Vec<u8>,
    /// The last whole body of each family. They take no more memory than the pack takes on disk.
    bases: HashMap<DeltaGroup, (Location, Bytes)>,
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
            unwritten_records: Vec::new(),
            unwritten_entries: Vec::new(),
            bases: HashMap::new(),
        })
    }

    /// Returns the size of both files.
    pub(super) fn disk_bytes(&self) -> u64 {
        u64::from(self.bodies_bytes) + self.index_bytes
    }

    /// Appends a body, as a patch if the pack has a similar body of its family. A body without a family, such as a
    /// component health report, is compressed. The body can be read after the next [`Self::write`].
    pub(super) fn append(&mut self, hash: BodyHash, body: Bytes, family: Option<DeltaGroup>) -> io::Result<Location> {
        if let Some((base, bytes)) = family.and_then(|family| self.bases.get(&family))
            && let Some(patch) = patch::between(bytes, &body)
        {
            let record = [&base.offset.to_be_bytes()[..], &base.length.to_be_bytes(), &patch].concat();
            return self.append_record(hash, &record, PATCH_BIT);
        }
        if family.is_none()
            && let Some(compressed) = compress(&body)
        {
            let length = u32::try_from(body.len()).map_err(io::Error::other)?;
            return self.append_record(hash, &[&length.to_be_bytes()[..], &compressed].concat(), COMPRESSED_BIT);
        }
        let location = self.append_record(hash, &body, 0)?;
        self.bases.extend(family.map(|family| (family, (location, body))));
        Ok(location)
    }

    fn append_record(&mut self, hash: BodyHash, record: &[u8], kind_bit: u32) -> io::Result<Location> {
        let records = &mut self.unwritten_records;
        let entries = &mut self.unwritten_entries;
        let offset = u32::try_from(self.bodies_bytes as usize + records.len()).map_err(io::Error::other)?;
        let length = u32::try_from(record.len()).map_err(io::Error::other)? | kind_bit;
        records.extend_from_slice(record);
        entries.extend(hash.0.iter().chain(&offset.to_be_bytes()).chain(&length.to_be_bytes()));
        Ok(Location { pack: self.number, offset, length })
    }

    /// Writes the appended bodies. After an error, they are lost, and the next ones overwrite whatever was written.
    pub(super) fn write(&mut self) -> io::Result<()> {
        let records = std::mem::take(&mut self.unwritten_records);
        let entries = std::mem::take(&mut self.unwritten_entries);
        let written = self.bodies.write_all_at(&records, self.bodies_bytes.into());
        written
            .and_then(|()| self.index.write_all_at(&entries, self.index_bytes))
            .inspect_err(|_| self.forget_bases())?;
        self.bodies_bytes += u32::try_from(records.len()).map_err(io::Error::other)?;
        self.index_bytes += entries.len() as u64;
        Ok(())
    }

    /// Makes the next body of each family a whole one.
    pub(super) fn forget_bases(&mut self) {
        self.bases.clear();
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
    if is_pack { path.file_stem()?.to_str()?.parse().ok() } else { None }
}

/// Returns the complete entries of a pack's index. A missing index has none.
pub(super) fn entries(dir: &Path, pack: PackNumber) -> io::Result<Vec<(BodyHash, Location)>> {
    let bytes = if_exists(std::fs::read(index_path(dir, pack)))?.unwrap_or_default();
    let (entries, _incomplete) = bytes.as_chunks::<ENTRY_BYTES>();
    let entries = entries.iter().map(|&[hash @ .., a, b, c, d, e, f, g, h]| {
        let offset = u32::from_be_bytes([a, b, c, d]);
        let length = u32::from_be_bytes([e, f, g, h]);
        (BodyHash(hash), Location { pack, offset, length })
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
