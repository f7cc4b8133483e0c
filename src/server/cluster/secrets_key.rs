//! Distributes the key that encrypts secrets. A node reads it from its key file, or fetches it from another member if
//! the cluster manages the key itself.

use std::sync::Arc;
use std::time::Duration;

use ampora_ids::{KeyId, NodeId};
use ampora_raft::Consensus;
use ampora_secrets::Vault;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use crate::peer::{PeerAnswer, PeerCall, Peers};

/// The time that a member has to hand a key over.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a member has to fetch and store a key.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between two attempts to get a missing key.
const RETRY_PERIOD: Duration = Duration::from_secs(1);

/// Fetches the secrets key for this node, and asks the other members to fetch it.
#[derive(Clone, Debug)]
pub struct KeySharing {
    /// The keys of this node.
    pub vault: Arc<Vault>,
    /// The replicated log, which names the key and the members.
    pub consensus: Consensus,
    /// The connections to the members.
    pub peers: Peers,
}

impl KeySharing {
    /// Tries to get a key, unless this node has it. Returns whether the node has it afterwards.
    pub async fn acquire(&self, id: KeyId) -> bool {
        if self.vault.has(id) {
            return true;
        }
        let fetched = if self.vault.is_managed() { self.fetch(id).await } else { None };
        let vault = Arc::clone(&self.vault);
        let keyring = self.consensus.view().fleet.keyring().clone();
        let stored = spawn_blocking(move || match fetched {
            Some(key) => vault.add(key, &keyring),
            None => vault.read_file().map(drop),
        });
        if let Ok(Err(error)) = stored.await {
            tracing::warn!(%error, "the file of the secrets key cannot be used");
        }
        self.vault.has(id)
    }

    async fn fetch(&self, id: KeyId) -> Option<ampora_secrets::Key> {
        let call = PeerCall::FetchKey(id);
        let others = self.others().into_iter();
        let mut answers: FuturesUnordered<_> =
            others.map(|node| self.peers.request(node, &call, FETCH_TIMEOUT)).collect();
        while let Some(answer) = answers.next().await {
            if let Ok(PeerAnswer::Key(Some(key))) = answer
                && key.id() == id
            {
                return Some(key);
            }
        }
        None
    }

    /// Asks the other members to get a key that this node has, before the cluster switches to it.
    ///
    /// # Errors
    /// Returns the members without the key, if one of them answers that it cannot get the key, or if no majority of the
    /// voters has it. Switching would then disable a running node, or losing a minority of the nodes could lose the
    /// key.
    pub async fn spread(&self, id: KeyId) -> Result<(), Vec<NodeId>> {
        let call = PeerCall::AcquireKey(id);
        let others = self.others();
        let answers = join_all(others.iter().map(|node| self.peers.request(*node, &call, ACQUIRE_TIMEOUT))).await;
        let lacking = others.iter().zip(&answers).filter(|(_, answer)| !matches!(answer, Ok(PeerAnswer::HasKey(true))));
        let lacking: Vec<_> = lacking.map(|(node, _)| *node).collect();
        let voters = self.consensus.status().voters;
        let holders = voters.iter().filter(|voter| !lacking.contains(voter)).count();
        let is_refused = answers.iter().any(|answer| matches!(answer, Ok(PeerAnswer::HasKey(false))));
        if is_refused || 2 * holders <= voters.len() { Err(lacking) } else { Ok(()) }
    }

    fn others(&self) -> Vec<NodeId> {
        let status = self.consensus.status();
        status.voters.iter().chain(&status.learners).copied().filter(|node| *node != status.node).collect()
    }

    /// Tries to get the cluster's key if this node lacks it. Returns `true` if the key has just arrived.
    pub async fn acquire_missing(&self) -> bool {
        let missing = self.vault.missing_key(&self.consensus.view().fleet);
        match missing {
            Some(id) => self.acquire(id).await,
            None => false,
        }
    }

    /// Gets the cluster's key whenever this node lacks it, and then calls `on_arrival`, until `stop` is cancelled.
    pub async fn drive(self, on_arrival: impl Fn(), stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(RETRY_PERIOD)).await.is_some() {
            if stop.run_until_cancelled(self.acquire_missing()).await == Some(true) {
                tracing::info!("this node has got the secrets key");
                on_arrival();
            }
        }
    }
}
