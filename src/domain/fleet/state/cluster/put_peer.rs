//! `PutPeer`: updates the address and key of a node.

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::Peer;
use crate::state::Fleet;
use crate::state::context::{Context, check_length};
use crate::state::limits::TEXT_BYTES_MAX;

/// Sets the address and key of a known node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPeer {
    pub peer: Peer,
}

impl Command for PutPeer {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let peer = &self.peer;
        check_length(&peer.address, TEXT_BYTES_MAX, "address of a node")?;
        if fleet.nodes.get(&peer.id).is_none() && fleet.peers.get(&peer.id).is_none() {
            return Err(Rejection::UnknownNode(peer.id));
        }
        // A node that was down while the feature level was raised can still start with an old build, because its data
        // directory does not record the new level. Such a node is rejected here.
        let level = peer.level;
        let current = fleet.meta.feature_level;
        if level < current {
            return Err(Rejection::LevelTooLow { level, current });
        }
        match fleet.peer_with_key(&peer.key) {
            Some(other) if other != peer.id => return Err(Rejection::PeerKeyTaken(other)),
            Some(_) | None => {}
        }
        fleet.put_peer_record(cx, peer.clone());
        Ok(())
    }
}

impl Fleet {
    /// Returns the peer with this key.
    pub fn peer_with_key(&self, key: &[u8; 32]) -> Option<NodeId> {
        let mut peers = self.peers();
        peers.find(|peer| peer.key == *key).map(|peer| peer.id)
    }
}
