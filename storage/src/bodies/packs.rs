//! Finds bodies in their packs, and reclaims the space of removed ones.
//!
//! Removing a body only changes memory. Its space is reclaimed when its pack is *rewritten*: the remaining bodies are
//! appended to the newest pack, and the old files are deleted. This happens once removed bodies take half of the pack,
//! or else in a later sweep. After a restart, removed bodies that are still in a pack count as stored until a sweep
//! removes them again.
//!
//! A removed body still serves as the base of patches in its pack. A rewrite chooses new bases among the remaining
//! bodies, so no line of a removed body outlives its pack.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};

use ampora_ids::BodyHash;
use bytes::Bytes;

use super::pack::{self, DeltaGroup, Location, PackNumber, PackWriter};
use super::{BASE_BYTES_MIN, BodyKey, BodySweep, log_damage};

/// The size at which a pack is full. It bounds the time that rewriting one pack takes.
pub(super) const PACK_BYTES: u64 = 4 * 1024 * 1024;

/// The number of sweeps in a row that an unreferenced body survives, because the report that will refer to it may not
/// be committed yet.
const GRACE_SWEEPS: u8 = 2;

/// The maximum number of packs that one sweep rewrites.
const REWRITES_PER_SWEEP_MAX: usize = 16;

/// All packs of a node.
#[derive(Debug)]
pub(super) struct Packs {
    dir: PathBuf,
    bodies: HashMap<BodyKey, PackedBody>,
    usage: BTreeMap<PackNumber, PackUsage>,
    /// The newest pack. It is created on demand, and a pack of an earlier process is never continued.
    writer: Option<PackWriter>,
}

#[derive(Clone, Copy, Debug)]
struct PackedBody {
    location: Location,
    /// The number of sweeps in a row that found the body unreferenced.
    unreferenced_sweeps: u8,
}

/// The space that a pack takes on disk, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct PackUsage {
    total: u64,
    /// The part of `total` that does not belong to removed bodies.
    live: u64,
}

impl PackUsage {
    /// Returns whether the remaining bodies take less than half of a full pack.
    fn is_sparse(self) -> bool {
        self.live < PACK_BYTES / 2
    }
}

impl Packs {
    /// Reads the indexes of all packs in `dir`.
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let mut packs = Self { dir: dir.to_owned(), bodies: HashMap::new(), usage: BTreeMap::new(), writer: None };
        for entry in std::fs::read_dir(dir)? {
            let number = pack::number_of(&entry?.path());
            packs.usage.extend(number.map(|number| (number, PackUsage::default())));
        }
        for number in Vec::from_iter(packs.usage.keys().copied()) {
            for (hash, location) in pack::entries(dir, number)? {
                packs.count_written(location);
                // If a body has several copies, a crash may have damaged any of them. Use the first intact one.
                if packs.get(hash)?.is_none() {
                    packs.insert(hash, location, 0);
                }
            }
        }
        Ok(packs)
    }

    /// Marks a body as recent. Returns whether it is stored.
    pub(super) fn mark_recent(&mut self, hash: BodyHash) -> bool {
        self.bodies.get_mut(&hash.into()).map(|stored| stored.unreferenced_sweeps = 0).is_some()
    }

    /// Stores bodies. After an error, none of them is stored.
    pub(super) fn put(
        &mut self,
        bodies: impl Iterator<Item = (BodyHash, Bytes, Option<DeltaGroup>)>,
    ) -> io::Result<()> {
        self.close_if_full()?;
        let appended = bodies.map(|(hash, body, family)| Ok((hash, self.append(hash, body, family)?)));
        let appended = appended.collect::<io::Result<Vec<_>>>()?;
        self.writer.iter_mut().try_for_each(PackWriter::write)?;
        appended.into_iter().for_each(|(hash, location)| self.insert(hash, location, 0));
        Ok(())
    }

    /// Returns a body, or `None` if it is missing or damaged.
    pub(super) fn get(&mut self, hash: BodyHash) -> io::Result<Option<Vec<u8>>> {
        let Some(&PackedBody { location, .. }) = self.bodies.get(&hash.into()) else {
            return Ok(None);
        };
        let file = pack::open_bodies(&self.dir, location.pack)?;
        let body = file.map_or(Ok(None), |file| location.read(&file))?;
        let body = body.map(|(body, _)| body).filter(|body| BodyHash::of(body) == hash);
        if body.is_none() {
            // The base may be damaged, so the body must not be stored against it again.
            self.writer.iter_mut().for_each(PackWriter::forget_bases);
            log_damage(hash);
            self.remove_from_memory(hash);
        }
        Ok(body)
    }

    pub(super) fn contains(&self, hash: BodyHash) -> bool {
        self.bodies.contains_key(&hash.into())
    }

    /// Removes a body. Returns whether it was stored.
    pub(super) fn remove(&mut self, hash: BodyHash) -> io::Result<bool> {
        let Some(number) = self.remove_from_memory(hash) else {
            return Ok(false);
        };
        if !self.is_open(number) && self.is_sparse(number) {
            self.rewrite(number)?;
        }
        Ok(true)
    }

    /// Removes the bodies that have been unreferenced for too long, and those of the oldest packs beyond `bytes_max`.
    /// The caller frees their space by rewriting the packs that [`Self::due_for_rewrite`] returns.
    pub(super) fn sweep(&mut self, bytes_max: u64, keep: impl Fn(BodyKey) -> bool) -> BodySweep {
        let count_before = self.bodies.len();
        self.retain(|key, body| {
            body.unreferenced_sweeps = if keep(key) { 0 } else { body.unreferenced_sweeps + 1 };
            body.unreferenced_sweeps <= GRACE_SWEEPS
        });
        let mut kept_bytes = 0;
        let newest_beyond_limit = self.usage.iter().rev().find(|(_, usage)| {
            let fits = kept_bytes + usage.live <= bytes_max;
            kept_bytes += if fits { usage.live } else { 0 };
            !fits
        });
        if let Some((&number, _)) = newest_beyond_limit {
            self.retain(|_, body| body.location.pack > number);
        }
        BodySweep {
            kept_count: self.bodies.len() as u64,
            kept_bytes,
            removed_count: (count_before - self.bodies.len()) as u64,
        }
    }

    /// Returns the packs that a sweep rewrites: all empty ones, then the oldest that are sparse or contain a removed
    /// body. Removed bodies can contain secrets, so even a few of them must not stay on the disk forever.
    pub(super) fn due_for_rewrite(&self) -> Vec<PackNumber> {
        let candidates = self
            .usage
            .iter()
            .filter(|(number, usage)| usage.live < usage.total || usage.is_sparse() && !self.is_open(**number));
        let (empty, others): (Vec<_>, Vec<_>) = candidates.partition(|(_, usage)| usage.live == 0);
        let others = others.into_iter().take(REWRITES_PER_SWEEP_MAX);
        let chosen = empty.into_iter().chain(others);
        chosen.map(|(number, _)| *number).collect()
    }

    /// Moves the remaining bodies of a pack to the newest pack, and deletes its files.
    pub(super) fn rewrite(&mut self, number: PackNumber) -> io::Result<()> {
        self.writer.take_if(|writer| writer.number == number);
        if self.usage.get(&number).is_some_and(|usage| usage.live > 0) {
            self.close_if_full()?;
            self.move_bodies(number)?;
        }
        pack::remove(&self.dir, number)?;
        self.usage.remove(&number);
        Ok(())
    }

    /// Appends the remaining bodies of a pack to the newest pack, even if that becomes larger than [`PACK_BYTES`].
    fn move_bodies(&mut self, number: PackNumber) -> io::Result<()> {
        let file = pack::open_bodies(&self.dir, number)?;
        let mut copies = Vec::new();
        for (hash, old) in pack::entries(&self.dir, number)? {
            let Some(&stored) = self.bodies.get(&hash.into()).filter(|body| body.location == old) else {
                continue;
            };
            if let Some((body, base)) = file.as_ref().map_or(Ok(None), |file| old.read(file))? {
                let may_be_base = body.len() >= BASE_BYTES_MIN && !old.is_compressed();
                let family = base.or(may_be_base.then_some(old)).map(DeltaGroup::Rewritten);
                copies.push((hash, self.append(hash, body.into(), family)?, stored.unreferenced_sweeps));
            }
        }
        // A disconnected agent cannot report its bodies again, so the old copies are used until the new ones are
        // durable.
        if let Some(writer) = &mut self.writer {
            writer.write()?;
            writer.flush(&self.dir)?;
        }
        for (hash, location, unreferenced_sweeps) in copies {
            self.insert(hash, location, unreferenced_sweeps);
        }
        if self.usage.get(&number).is_some_and(|usage| usage.live > 0) {
            // The remaining bodies are unreadable, because a file of the pack is truncated or missing.
            self.retain(|_, body| body.location.pack != number);
        }
        Ok(())
    }

    /// Closes the newest pack if it is full, and rewrites it if most of its bodies are already removed.
    fn close_if_full(&mut self) -> io::Result<()> {
        let is_full = |writer: &mut PackWriter| writer.disk_bytes() >= PACK_BYTES;
        match self.writer.take_if(is_full) {
            Some(full) if self.is_sparse(full.number) => self.rewrite(full.number),
            Some(_) | None => Ok(()),
        }
    }

    /// Appends a body to the newest pack. The copy counts as removed until its location is [inserted](Self::insert).
    fn append(&mut self, hash: BodyHash, body: Bytes, family: Option<DeltaGroup>) -> io::Result<Location> {
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None => {
                let newest = self.usage.last_key_value().map_or(0, |(number, _)| *number);
                let writer = PackWriter::create(&self.dir, newest.saturating_add(1))?;
                self.usage.insert(writer.number, PackUsage::default());
                writer
            }
        };
        let location = self.writer.insert(writer).append(hash, body, family)?;
        self.count_written(location);
        Ok(location)
    }

    fn count_written(&mut self, location: Location) {
        self.usage.entry(location.pack).or_default().total += location.disk_bytes();
    }

    /// Returns whether new bodies are appended to this pack.
    fn is_open(&self, number: PackNumber) -> bool {
        self.writer.as_ref().map(|writer| writer.number) == Some(number)
    }

    fn is_sparse(&self, number: PackNumber) -> bool {
        let usage = self.usage.get(&number);
        usage.is_some_and(|usage| usage.is_sparse())
    }

    /// Records the location of a body. Any other copy of the body counts as removed.
    fn insert(&mut self, hash: BodyHash, location: Location, unreferenced_sweeps: u8) {
        self.usage.entry(location.pack).or_default().live += location.disk_bytes();
        let body = PackedBody { location, unreferenced_sweeps };
        if let Some(other) = self.bodies.insert(hash.into(), body) {
            count_removed(&mut self.usage, other.location);
        }
    }

    /// Removes the bodies for which `keep` returns false from memory.
    fn retain(&mut self, mut keep: impl FnMut(BodyKey, &mut PackedBody) -> bool) {
        self.bodies.retain(|key, body| {
            let is_kept = keep(*key, body);
            if !is_kept {
                count_removed(&mut self.usage, body.location);
            }
            is_kept
        });
    }

    /// Removes a body from memory, and returns its pack.
    fn remove_from_memory(&mut self, hash: BodyHash) -> Option<PackNumber> {
        let location = self.bodies.remove(&hash.into())?.location;
        count_removed(&mut self.usage, location);
        Some(location.pack)
    }
}

fn count_removed(usage: &mut BTreeMap<PackNumber, PackUsage>, location: Location) {
    if let Some(usage) = usage.get_mut(&location.pack) {
        usage.live -= location.disk_bytes();
    }
}
