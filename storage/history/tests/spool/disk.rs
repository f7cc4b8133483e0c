//! An in-memory directory that models crashes and failing disks.
//!
//! A crash keeps any subset of the changes that were not synced, and may tear each write. A failed sync drops the
//! changes for good, although they stay readable, as in Linux.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ampora_storage_history::spool::{Directory, SpoolFile};
use parking_lot::Mutex;

#[derive(Clone, Debug)]
enum Change {
    Write(usize, Vec<u8>),
    Truncate(usize),
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write(at, data) => {
                bytes.resize(bytes.len().max(at + data.len()), 0);
                bytes[*at..at + data.len()].copy_from_slice(data);
            }
            Self::Truncate(size) => bytes.resize(*size, 0),
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Inode {
    visible: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Change>,
}

/// An atomic change of the directory: a name to remove, and a name to give to an inode.
type Link = (Option<String>, Option<(String, usize)>);

fn apply((removed, added): &Link, names: &mut BTreeMap<String, usize>) {
    names.retain(|name, _| Some(name) != removed.as_ref());
    names.extend(added.clone());
}

#[derive(Debug, Default)]
struct State {
    inodes: Vec<Inode>,
    visible: BTreeMap<String, usize>,
    durable: BTreeMap<String, usize>,
    pending: Vec<Link>,
    /// The number of changes and syncs that still succeed, and the number that fail after them.
    fault: (usize, usize),
    is_full: bool,
    rejects_writes: bool,
    /// The inode and offset of each byte that cannot be read.
    unreadable: Vec<(usize, usize)>,
}

impl State {
    fn attempt(&mut self) -> io::Result<()> {
        match &mut self.fault {
            (_, 0) => {}
            (0, failures) => {
                *failures -= 1;
                return Err(io::ErrorKind::StorageFull.into());
            }
            (successes, _) => *successes -= 1,
        }
        Ok(())
    }

    fn link(&mut self, link: Link) -> io::Result<()> {
        self.attempt()?;
        apply(&link, &mut self.visible);
        self.pending.push(link);
        Ok(())
    }

    fn change(&mut self, inode: usize, change: Change) {
        change.apply(&mut self.inodes[inode].visible);
        self.inodes[inode].pending.push(change);
    }
}

/// Clones refer to the same directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct CrashDisk(Arc<Mutex<State>>);

impl CrashDisk {
    /// Returns a copy of the directory as a crash would leave it. With the seed 0, only synced changes survive.
    pub(crate) fn after_crash(&self, mut seed: u64) -> Self {
        let mut random = |below: usize| {
            seed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            seed ^= seed >> 29;
            usize::try_from(seed % below as u64).unwrap_or(0)
        };
        let (state, mut copy) = (self.0.lock(), State::default());
        let mut names = state.durable.clone();
        for link in state.pending.iter().filter(|_| random(2) > 0) {
            apply(link, &mut names);
        }
        for (name, inode) in names {
            let mut bytes = state.inodes[inode].durable.clone();
            for change in &state.inodes[inode].pending {
                match (random(5), change) {
                    (0, _) => {}
                    (1, Change::Write(at, data)) => {
                        Change::Write(*at, data[..random(data.len() + 1)].into()).apply(&mut bytes);
                    }
                    _ => change.apply(&mut bytes),
                }
            }
            copy.visible.insert(name, copy.inodes.len());
            copy.inodes.push(Inode { visible: bytes.clone(), durable: bytes, pending: Vec::new() });
        }
        copy.durable = copy.visible.clone();
        Self(Arc::new(Mutex::new(copy)))
    }

    /// Lets `successes` changes or syncs succeed, and the next `failures` fail.
    pub(crate) fn fail(&self, successes: usize, failures: usize) {
        self.0.lock().fault = (successes, failures);
    }

    /// Makes the disk report that it has no room.
    pub(crate) fn fill(&self) {
        self.0.lock().is_full = true;
    }

    /// Makes all writes fail or succeed. The disk still reports that it has room, and files can still be removed.
    pub(crate) fn reject_writes(&self, rejects_writes: bool) {
        self.0.lock().rejects_writes = rejects_writes;
    }

    /// Makes all reads that include one byte of a file fail with `EIO`.
    pub(crate) fn fail_reads(&self, name: &str, at: usize) {
        let mut state = self.0.lock();
        let inode = state.visible[name];
        state.unreadable.push((inode, at));
    }

    /// Makes all bytes readable again.
    pub(crate) fn allow_reads(&self) {
        self.0.lock().unreadable.clear();
    }

    /// Returns the names and sizes of the segments, oldest first.
    pub(crate) fn segments(&self) -> Vec<(String, u64)> {
        let state = self.0.lock();
        let files = state.visible.iter().filter(|(name, _)| !name.starts_with("marks."));
        let size = |inode: usize| state.inodes[inode].visible.len() as u64;
        files.map(|(name, inode)| (name.clone(), size(*inode))).collect()
    }

    /// Inverts one byte of a file.
    pub(crate) fn damage(&self, name: &str, at: u64) -> io::Result<()> {
        let (file, mut byte) = (self.open(name, false)?, [0]);
        file.read(at, &mut byte)?;
        file.write(at, &[!byte[0]])?;
        file.sync()
    }
}

impl Directory for CrashDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().visible.keys().rev().cloned().collect())
    }

    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn SpoolFile>> {
        let mut state = self.0.lock();
        if create && !state.visible.contains_key(name) {
            let inode = state.inodes.len();
            state.inodes.push(Inode::default());
            state.link((None, Some((name.to_owned(), inode))))?;
        }
        let inode = *state.visible.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(CrashFile(self.clone(), inode)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        let inode = *state.visible.get(from).ok_or(io::ErrorKind::NotFound)?;
        state.link((Some(from.to_owned()), Some((to.to_owned(), inode))))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.lock().link((Some(name.to_owned()), None))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.0.lock();
        state.attempt()?;
        state.durable = state.visible.clone();
        state.pending.clear();
        Ok(())
    }

    fn has_room(&self, _bytes: u64) -> bool {
        !self.0.lock().is_full
    }
}

#[derive(Debug)]
struct CrashFile(CrashDisk, usize);

impl SpoolFile for CrashFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.0.lock().inodes[self.1].visible.len() as u64)
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let (state, at) = (self.0.0.lock(), index(offset)?);
        let range = at..at + buffer.len();
        let is_hit = |(inode, byte): &(usize, usize)| *inode == self.1 && range.contains(byte);
        if state.unreadable.iter().any(is_hit) {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        let bytes = state.inodes[self.1].visible.get(range);
        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.0.0.lock();
        if state.rejects_writes {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let result = state.attempt();
        let written = bytes.len() / if result.is_ok() { 1 } else { 2 };
        state.change(self.1, Change::Write(index(offset)?, bytes[..written].into()));
        result
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        let mut state = self.0.0.lock();
        state.attempt()?;
        state.change(self.1, Change::Truncate(index(size)?));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.0.0.lock();
        let result = state.attempt();
        // a disk that never recovers stands for a power cut, which may still keep some of the changes
        if result.is_err() && state.fault.1 > usize::MAX / 2 {
            return result;
        }
        let inode = &mut state.inodes[self.1];
        for change in inode.pending.drain(..).filter(|_| result.is_ok()) {
            change.apply(&mut inode.durable);
        }
        result
    }
}

fn index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}
