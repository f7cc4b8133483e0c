//! Takes a file from an operator, and brings it to a majority of the voters.

use std::fs::File;
use std::io;
use std::time::Duration;

use ampora_ids::NodeId;
use ampora_packaging::archive::{self, Unpacked};
use ampora_packaging::{Content, Manifest, Signature};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::folder::blocking;
use crate::peers::{Answer, Question};
use crate::{Chunks, PackageStore};

/// The time between two questions to a node that is fetching a file.
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// The number of such questions after which a node that has made no progress is given up.
const IDLE_POLLS_MAX: u32 = 150;

/// The reason why a file was not stored.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The file is incomplete, is not the one that was signed, or is no package.
    #[error("{0}")]
    Invalid(String),
    /// The disk of this node is too full.
    #[error("the disk of the node is too full: {0}")]
    NoSpace(String),
    /// The node is starting, or is receiving too many other files.
    #[error("the node cannot take another file now")]
    Busy,
    /// These nodes have not stored the file, each for the given reason.
    #[error("no majority of the nodes has stored the file: {0}")]
    NoMajority(String),
    /// The disk has failed.
    #[error("cannot write the file: {0}")]
    Disk(io::Error),
}

impl From<io::Error> for UploadError {
    fn from(error: io::Error) -> Self {
        let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        if is_full { Self::NoSpace(error.to_string()) } else { Self::Disk(error) }
    }
}

impl PackageStore {
    /// Stores the file that a signature describes on a majority of the voters. The caller then adds it to the fleet.
    ///
    /// # Errors
    /// Fails if the file and the signature do not match, or too few nodes can store the file. This node then deletes
    /// it, unless the fleet already lists it.
    pub async fn upload(&self, signature: &Signature, chunks: Chunks<'_>) -> Result<(), UploadError> {
        if !signature.is_genuine() {
            return Err(UploadError::Invalid("the signature was not made by the key that it names".to_owned()));
        }
        let _permit = self.uploads.try_acquire().map_err(|_| UploadError::Busy)?;
        let manifest = &signature.manifest;
        let received = self.folder.receive(manifest.file, chunks).await?;
        let path = received.path().to_owned();
        let unpacked = blocking(move || Ok(archive::unpack(File::open(path)?, io::sink()))).await?;
        unpacked
            .map_err(|error| error.to_string())
            .and_then(|unpacked| check_against_manifest(manifest, &unpacked))
            .map_err(UploadError::Invalid)?;
        self.announce(manifest.file);
        blocking(move || received.commit()).await?;
        let replicated = self.replicate(manifest.file).await;
        if replicated.is_err() {
            self.announced.lock().remove(&manifest.file.sha256);
            self.wakeup.notify_one();
        }
        replicated
    }

    /// Waits until a majority of the voters has a file that this node has.
    async fn replicate(&self, file: Content) -> Result<(), UploadError> {
        let status = self.consensus.status();
        let others = status.voters.iter().filter(|node| **node != status.node);
        let mut fetches: FuturesUnordered<_> = others.map(|node| self.replicate_to(*node, file)).collect();
        let mut holders = usize::from(status.voters.contains(&status.node));
        let mut reasons = Vec::new();
        while 2 * holders <= status.voters.len() {
            match fetches.next().await {
                Some(Ok(())) => holders += 1,
                Some(Err(reason)) => reasons.push(reason),
                None => return Err(UploadError::NoMajority(reasons.join("; "))),
            }
        }
        Ok(())
    }

    async fn replicate_to(&self, node: NodeId, file: Content) -> Result<(), String> {
        let mut idle_polls = 0;
        let mut fetched = 0;
        while idle_polls < IDLE_POLLS_MAX {
            self.announce(file);
            match self.ask(node, &Question::Fetch { sha256: file.sha256.0, size: file.size }).await {
                Some(Answer::Stored) => return Ok(()),
                Some(Answer::Fetching(Ok(bytes))) if bytes == fetched => idle_polls += 1,
                Some(Answer::Fetching(Ok(bytes))) => {
                    idle_polls = 0;
                    fetched = bytes;
                }
                Some(Answer::Fetching(Err(reason))) => return Err(format!("node {}: {reason}", node.0)),
                Some(Answer::Files(_) | Answer::Chunk(_)) | None => {
                    return Err(format!("node {} does not answer", node.0));
                }
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
        Err(format!("node {} makes no progress", node.0))
    }
}

fn check_against_manifest(manifest: &Manifest, found: &Unpacked) -> Result<(), String> {
    match &found.platform {
        Some(platform) if *platform != manifest.platform => {
            Err(format!("the program in the file is for {platform}, not for {}", manifest.platform))
        }
        _ if found.program != manifest.program => Err("the program in the file is not the one that was signed".into()),
        Some(_) | None => Ok(()),
    }
}
