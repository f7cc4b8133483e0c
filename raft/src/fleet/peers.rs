//! `PutPeer` and `SetFeatureLevel`: update the addresses and keys of nodes, and the feature level of the cluster.

use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::TEXT_BYTES_MAX;
use super::{FEATURE_LEVEL, Fleet, SCALE_LEVEL};
use crate::ids::NodeId;
use crate::outcome::{Outcome, Rejection};
use crate::records::Peer;

impl Fleet {
    pub(super) fn put_peer(
        &mut self,
        cx: &mut Context<'_>,
        peer: &Peer,
    ) -> Result<Outcome, Rejection> {
        check_length(&peer.address, TEXT_BYTES_MAX, "address of a node")?;
        if self.nodes.get(&peer.id).is_none() && self.peers.get(&peer.id).is_none() {
            return Err(Rejection::UnknownNode(peer.id));
        }
        // A node that was down while the feature level was raised can still start with an old build, because its data
        // directory does not record the new level. Such a node is rejected here, from `SCALE_LEVEL` on.
        let (level, current) = (peer.level, self.meta.feature_level);
        if current >= SCALE_LEVEL && level < current {
            return Err(Rejection::LevelTooLow { level, current });
        }
        match self.peer_with_key(&peer.key) {
            Some(other) if other != peer.id => return Err(Rejection::PeerKeyTaken(other)),
            Some(_) | None => {}
        }
        self.put_peer_record(cx, peer.clone());
        Ok(Outcome::Done)
    }

    /// Returns the peer with this key.
    pub fn peer_with_key(&self, key: &[u8; 32]) -> Option<NodeId> {
        let mut peers = self.peers();
        peers.find(|peer| peer.key == *key).map(|peer| peer.id)
    }

    /// Raises the feature level. Only the current nodes are checked here; a node that joins later is checked when it
    /// joins.
    pub(super) fn set_feature_level(
        &mut self,
        cx: &mut Context<'_>,
        level: u16,
    ) -> Result<Outcome, Rejection> {
        let current = self.meta.feature_level;
        if level < current {
            return Err(Rejection::LevelTooLow { level, current });
        }
        let lowest_peer_level = self.peers().map(|peer| peer.level).min();
        let highest = lowest_peer_level
            .unwrap_or(FEATURE_LEVEL)
            .min(FEATURE_LEVEL);
        if level > highest && level > current {
            return Err(Rejection::LevelTooHigh { level, highest });
        }
        if level > current {
            let to_json = |level: u16| Json::from(u32::from(level));
            cx.audit(
                "feature_level.set",
                &level,
                to_json(current),
                to_json(level),
            );
            self.meta_mut().feature_level = level;
        }
        Ok(Outcome::Done)
    }
}
