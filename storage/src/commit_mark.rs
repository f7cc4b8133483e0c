//! Keeps the index of a committed and flushed log entry in a file outside the store.
//!
//! sled discards everything after a damaged part of its files, and opens without an error. A store that ends before the
//! *commit mark* has therefore lost acknowledged changes. The mark is written after the entry and is not flushed with it, so
//! a power cut can only leave an older or a torn mark.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

/// The name of the file in the data directory. It holds the cluster ID, the index and a checksum, all big-endian.
const FILE_NAME: &str = "commit-mark";

/// Returns the marked index of this cluster's log; 0 if the mark belongs to another cluster, as after a recovery.
///
/// If the cluster is unknown, because the node's identity was lost, any mark counts.
///
/// # Errors
/// Fails if the file is missing, unreadable or damaged.
pub fn read(data_dir: &Path, cluster_id: Option<u128>) -> io::Result<u64> {
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{FILE_NAME} is damaged"));
    let (marked_id, index) = decode(&fs::read(data_dir.join(FILE_NAME))?).ok_or_else(damaged)?;
    Ok(if cluster_id.is_none_or(|id| id == marked_id) { index } else { 0 })
}

/// The open file of the mark.
#[derive(Debug)]
pub struct CommitMarkFile(File);

impl CommitMarkFile {
    /// Opens or creates the file.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let file =
            File::options().write(true).create(true).truncate(false).mode(0o600).open(data_dir.join(FILE_NAME))?;
        Ok(Self(file))
    }

    /// Overwrites the mark, which needs no free space. The store must have flushed the entry at `index`.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn write(&self, cluster_id: u128, index: u64) -> io::Result<()> {
        let bytes = encode(cluster_id, index);
        self.0.write_all_at(&bytes, 0)?;
        self.0.set_len(bytes.len() as u64)
    }
}

fn encode(cluster_id: u128, index: u64) -> Vec<u8> {
    let mut bytes = [&cluster_id.to_be_bytes()[..], &index.to_be_bytes()].concat();
    bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<(u128, u64)> {
    let (cluster_id, rest) = bytes.split_first_chunk()?;
    let cluster_id = u128::from_be_bytes(*cluster_id);
    let index = u64::from_be_bytes(*rest.first_chunk()?);
    (encode(cluster_id, index) == bytes).then_some((cluster_id, index))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_mark_of_the_same_cluster_counts() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(dir.path(), Some(7)).unwrap_err().kind(), io::ErrorKind::NotFound);
        CommitMarkFile::open(dir.path()).unwrap().write(7, 300).unwrap();
        assert_eq!([Some(7), Some(8), None].map(|cluster_id| read(dir.path(), cluster_id).unwrap()), [300, 0, 300]);

        let intact = fs::read(dir.path().join(FILE_NAME)).unwrap();
        for at in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[at] ^= 1;
            assert_eq!((decode(&flipped), decode(&intact[..at])), (None, None));
        }
    }
}
