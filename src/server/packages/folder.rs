//! The files on this node's disk. Each is named by its SHA-256, and gets that name only once it is verified.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::tasks::Tasks;
use ampora_files::Replacement;
use ampora_packaging::{Content, Digest, archive};
use ampora_storage::disk::{self, Disk};
use bytes::Bytes;
use futures_util::StreamExt;
use sha2::{Digest as _, Sha256};
use tokio::io::AsyncWriteExt;

use crate::{Chunks, UploadError};

/// The time within which the next bytes of a file must arrive.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// The free space that a file must leave, as a multiple of the watermark below which the Raft log refuses writes.
const WATERMARK_FACTOR: u64 = 2;

#[derive(Clone, Debug)]
pub(crate) struct Folder(PathBuf);

impl Folder {
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        disk::create_private_dir(&path)?;
        for entry in fs::read_dir(&path)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().starts_with(b".tmp") {
                disk::remove_file(&entry.path())?;
            }
        }
        Ok(Self(path))
    }

    fn path(&self, sha256: Digest) -> PathBuf {
        self.0.join(sha256.to_string())
    }

    /// Lists the files. Blocks.
    pub(crate) fn list(&self) -> io::Result<Vec<Content>> {
        let content = |entry: fs::DirEntry| {
            Some(Content { sha256: entry.file_name().to_str()?.parse().ok()?, size: entry.metadata().ok()?.len() })
        };
        fs::read_dir(&self.0)?.filter_map(|entry| entry.map(content).transpose()).collect()
    }

    pub(crate) async fn files(&self) -> io::Result<Vec<Content>> {
        let folder = self.clone();
        blocking(move || folder.list()).await
    }

    pub(crate) async fn file(&self, sha256: Digest) -> io::Result<Arc<File>> {
        let path = self.path(sha256);
        blocking(move || File::open(path).map(Arc::new)).await
    }

    pub(crate) async fn remove(&self, sha256: Digest) -> io::Result<()> {
        let path = self.path(sha256);
        blocking(move || disk::remove_file(&path)).await
    }

    /// Returns `true` if a file cannot be read to its end, or no longer has the hash that names it. A failure to open it,
    /// as for a lack of file descriptors, proves nothing.
    pub(crate) async fn is_damaged(&self, sha256: Digest) -> bool {
        let path = self.path(sha256);
        let measured = blocking(move || File::open(path).map(archive::measure)).await;
        measured.is_ok_and(|read| !read.is_ok_and(|content| content.sha256 == sha256))
    }

    /// Writes a file under a temporary name, and checks its size and its hash. The file is deleted unless it is committed.
    pub(crate) async fn receive(&self, wanted: Content, mut chunks: Chunks<'_>) -> Result<Replacement, UploadError> {
        let folder = self.0.clone();
        let path = self.path(wanted.sha256);
        let state = blocking(move || Disk::new(&folder, None).state()).await?;
        let room = state.free_bytes.saturating_sub(WATERMARK_FACTOR * state.watermark_bytes);
        if room < wanted.size {
            return Err(UploadError::NoSpace(format!(
                "it has room for {room} bytes, and the file has {}",
                wanted.size
            )));
        }
        let replacement = blocking(move || Replacement::shared(&path)).await?;
        let mut file = tokio::fs::File::from_std(replacement.file().try_clone()?);
        let mut size = 0;
        let mut digest = Sha256::new();
        let ended_early = |size, why: &dyn std::fmt::Display| {
            UploadError::Invalid(format!("the file ended after {size} of {} bytes: {why}", wanted.size))
        };
        while let Some(chunk) =
            tokio::time::timeout(CHUNK_TIMEOUT, chunks.next()).await.map_err(|timeout| ended_early(size, &timeout))?
        {
            let chunk = chunk.map_err(|error| ended_early(size, &error))?;
            size += chunk.len() as u64;
            if size > wanted.size {
                return Err(UploadError::Invalid(format!(
                    "the file has more than the {} bytes that were signed",
                    wanted.size
                )));
            }
            digest.update(&chunk);
            file.write_all(&chunk).await?;
        }
        file.flush().await?;
        let sha256 = Digest(digest.finalize().into());
        if size < wanted.size {
            Err(ended_early(size, &"it is shorter than the one that was signed"))
        } else if sha256 != wanted.sha256 {
            Err(UploadError::Invalid(format!("the file has the SHA-256 {sha256}, but {} was signed", wanted.sha256)))
        } else {
            Ok(replacement)
        }
    }
}

/// Reads exactly `length` bytes of a file.
pub(crate) async fn read(file: Arc<File>, offset: u64, length: u32) -> io::Result<Bytes> {
    blocking(move || {
        let mut bytes = vec![0; length as usize];
        file.read_exact_at(&mut bytes, offset).map(|()| bytes.into())
    })
    .await
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    Tasks::new().spawn_blocking(work).await.map_err(io::Error::other)?
}
