//! Passes the track of an agent that has moved to its new owner.
//!
//! Otherwise the agent would have no rates for two exports, and a rollout that begins in that time would have no baseline
//! for it. A lost handover is not repeated: the new owner then starts afresh, as it does after the crash of a node.

use std::collections::BTreeMap;
use std::time::Duration;

use ampora_ids::{InstanceUid, NodeId};
use ampora_time::WallTime;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::{Watched, outlets_of};
use crate::flow::Flow;
use crate::flow::messages::{self, Message};

/// The maximum number of tracks in a message. The largest tracks of this many fit into it.
const TRACKS_PER_MESSAGE: usize = 16;

/// The time for all handovers of one sweep. The next digest waits for them.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A new owner keeps its own track once that is this old. A handover takes up to one period of the digests.
const REPLACEABLE_MS: u64 = 30_000;

/// A track is full of instants. If the clocks of two nodes differ by more than this, it would give wrong rates.
const SKEW_MS_MAX: u64 = 5_000;

/// The track of one agent, on its way to the new owner.
#[derive(Debug, Serialize, Deserialize)]
pub struct Handover {
    uid: InstanceUid,
    watched: Watched,
}

/// The tracks that one sweep has given up, by their new owners.
#[derive(Default)]
pub(in crate::flow) struct Departures(BTreeMap<NodeId, Vec<Handover>>);

impl Departures {
    /// Adds a track, unless it is outdated, as those of a node that was cut off are.
    pub(super) fn add(&mut self, owner: NodeId, uid: InstanceUid, watched: &Watched, now: WallTime) {
        if watched.is_heard(now) {
            self.0.entry(owner).or_default().push(Handover { uid, watched: watched.clone() });
        }
    }

    /// Sends the tracks, with one message to each node at a time.
    pub(in crate::flow) async fn send(self, flow: &Flow) {
        let sending = Vec::from_iter(self.0.into_iter().map(|(owner, tracks)| send_to(flow, owner, tracks)));
        if tokio::time::timeout(TIMEOUT, join_all(sending)).await.is_err() {
            tracing::debug!("some tracks were not handed over in time");
        }
    }
}

async fn send_to(flow: &Flow, owner: NodeId, mut tracks: Vec<Handover>) {
    while !tracks.is_empty() {
        let last = tracks.split_off(tracks.len().saturating_sub(TRACKS_PER_MESSAGE));
        messages::send(flow, owner, &Message::Tracks(flow.node.clock.wall_time(), last)).await;
    }
}

/// Takes over the tracks of agents that have just moved to this node. `sent_at` is by the clock of their sender.
pub(in crate::flow) async fn adopt(flow: &Flow, sent_at: WallTime, tracks: Vec<Handover>) {
    let fleet = flow.node.consensus.view().fleet.clone();
    let now = flow.node.clock.wall_time();
    if now.abs_diff(sent_at) > SKEW_MS_MAX {
        return;
    }
    for Handover { uid, mut watched } in tracks {
        // This node may not have applied its own claim yet. If it is not the owner, its next sweep passes the track on.
        let Some(record) = fleet.agent_record(uid) else { continue };
        if let Some(process) = &mut watched.process {
            process.outlets = outlets_of(flow, &fleet, record, now).await;
            watched.track.set_wiring(&process.outlets.topology.wiring);
        }
        flow.tracks.update(uid, now, |own| own.continue_from(watched, now));
    }
}

impl Watched {
    /// Replaces a track that has just begun with that of the previous owner. An export that this node has recorded in
    /// between is dropped, but counters are cumulative, so the next one has its items.
    fn continue_from(&mut self, previous: Self, now: WallTime) {
        if now.ms_since(self.since) > REPLACEABLE_MS || self.losing_since.is_some() {
            return;
        }
        let own = std::mem::replace(self, previous);
        if own.offered_at.is_some() {
            self.offered_at = own.offered_at;
            self.suspected_offer = None;
            self.track.expect_restart();
        }
    }
}
