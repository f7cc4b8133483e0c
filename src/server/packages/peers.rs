//! The questions that nodes ask each other about files.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use ampora_cluster::peer::{PeerAnswer, PeerCall};
use ampora_ids::NodeId;
use ampora_packaging::{Content, Digest, FILE_BYTES_MAX};
use ampora_storage::codec::{EnvelopeKind, decode_message, encode_message};
use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::{PackageStore, folder};

/// The size of the parts in which nodes copy a file. They share a connection with snapshots and history.
pub(crate) const CHUNK_BYTES: u32 = 256 * 1024;

/// The timeout for listing a node's files. It is short, so that a node that is down causes little delay.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// The time that a node has for any other answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// New variants belong at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Asks for [`Answer::Files`].
    List,
    /// Asks for [`Answer::Chunk`], of at most [`CHUNK_BYTES`].
    Read { sha256: [u8; 32], offset: u64, length: u32 },
    /// Asks the node to fetch a file that is being uploaded, and for [`Answer::Stored`] or [`Answer::Fetching`].
    Fetch { sha256: [u8; 32], size: u64 },
}

/// New variants belong at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Files(Vec<[u8; 32]>),
    Chunk(Bytes),
    Stored,
    /// The number of bytes so far, or the reason why the node has given up.
    Fetching(Result<u64, String>),
}

impl PackageStore {
    /// Answers the encoded question of another node. Returns `None` if it cannot.
    pub async fn serve(&self, message: Bytes) -> Option<Bytes> {
        let answer = self.answer(&decode_message(EnvelopeKind::PeerCall, &message).ok()?).await?;
        encode_message(EnvelopeKind::PeerAnswer, &answer).ok().map(Bytes::from)
    }

    async fn answer(&self, question: &Question) -> Option<Answer> {
        match *question {
            Question::List => {
                Some(Answer::Files(self.folder.files().await.ok()?.iter().map(|file| file.sha256.0).collect()))
            }
            Question::Read { sha256, offset, length } => {
                let file = self.folder.file(Digest(sha256)).await.ok()?;
                self.unverified.lock().insert(Digest(sha256));
                folder::read(file, offset, length.min(CHUNK_BYTES)).await.ok().map(Answer::Chunk)
            }
            Question::Fetch { sha256, size } => {
                let sha256 = Digest(sha256);
                self.announce(Content { size: size.min(FILE_BYTES_MAX), sha256 });
                if self.folder.file(sha256).await.is_ok() {
                    return Some(Answer::Stored);
                }
                self.wakeup.notify_one();
                // Report a failure only once and then forget it, so that the next upload tries again.
                let mut announced = self.announced.lock();
                let progress = announced.get(&sha256)?.progress.clone();
                announced.retain(|digest, _| *digest != sha256 || progress.is_ok());
                Some(Answer::Fetching(progress))
            }
        }
    }

    /// Asks any node, including this one. Returns `None` if it does not answer in time.
    pub(crate) async fn ask(&self, node: NodeId, question: &Question) -> Option<Answer> {
        if node == self.consensus.status().node {
            return self.answer(question).await;
        }
        let call = PeerCall::Packages(encode_message(EnvelopeKind::PeerCall, question).ok()?.into());
        let timeout = if matches!(question, Question::List) { LIST_TIMEOUT } else { TIMEOUT };
        let PeerAnswer::Packages(answer) = self.peers.request(node, &call, timeout).await.ok()? else { return None };
        decode_message(EnvelopeKind::PeerAnswer, &answer?).ok()
    }

    /// Returns the nodes that have each file, as far as they answer.
    pub async fn holders(&self) -> BTreeMap<Digest, Vec<NodeId>> {
        let status = self.consensus.status();
        let nodes: Vec<_> = status.voters.iter().chain(&status.learners).copied().collect();
        let answers = join_all(nodes.iter().map(|node| self.ask(*node, &Question::List))).await;
        let mut holders = BTreeMap::<_, Vec<_>>::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            if let Some(Answer::Files(files)) = answer {
                files.into_iter().for_each(|sha256| holders.entry(Digest(sha256)).or_default().push(node));
            }
        }
        holders
    }

    /// Reads a part of a file from a node that has it.
    pub(crate) async fn read_from(&self, node: NodeId, sha256: Digest, offset: u64, length: u32) -> io::Result<Bytes> {
        match self.ask(node, &Question::Read { sha256: sha256.0, offset, length }).await {
            Some(Answer::Chunk(bytes)) if bytes.len() == length as usize => Ok(bytes),
            Some(_) | None => Err(io::Error::other(format!("node {} does not send it", node.0))),
        }
    }
}
