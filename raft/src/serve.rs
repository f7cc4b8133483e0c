//! Handles the requests of other nodes, and assembles snapshots from their parts.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Interner;
use ampora_ids::NodeId;
use ampora_time::Clock;
use openraft::alias::SnapshotOf;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::AppendEntriesRequest;

use crate::agreement::contradiction;
use crate::handle::Consensus;
use crate::snapshot::SnapshotData;
use crate::type_config::TypeConfig;
use crate::wire::{RaftRequest, RaftResponse, Request, Response, SnapshotPart, row_bytes};

/// The maximum size of a snapshot. Larger ones are rejected, to protect the memory of this node.
const SNAPSHOT_BYTES_MAX: usize = 4 * 1024 * 1024 * 1024;

/// The snapshot that is being received. There is at most one, because one leader sends one at a time.
#[derive(Debug, Default)]
pub(super) struct IncomingSnapshot {
    from: NodeId,
    /// The most recently received part, without its rows.
    previous_part: Option<SnapshotPart>,
    rows: Vec<(RowKey, Row)>,
    bytes: usize,
    interner: Interner,
}

impl IncomingSnapshot {
    /// Adds the next part. Returns all rows once the last part has arrived.
    fn add_part(&mut self, from: NodeId, mut part: SnapshotPart) -> Result<Option<Vec<(RowKey, Row)>>, Arc<str>> {
        let mut rows = std::mem::take(&mut part.rows);
        if part.number == 0 {
            *self = Self::default();
            self.from = from;
        } else {
            let is_next_part = self.previous_part.as_ref().is_some_and(|previous| {
                previous.number.checked_add(1) == Some(part.number)
                    && previous.meta == part.meta
                    && previous.vote == part.vote
                    && self.from == from
            });
            if !is_next_part {
                *self = Self::default();
                return Err("a part of the snapshot is missing; send it again from the start".into());
            }
        }
        self.bytes = rows.iter().map(row_bytes).fold(self.bytes, usize::saturating_add);
        if self.bytes > SNAPSHOT_BYTES_MAX {
            *self = Self::default();
            return Err("the snapshot exceeds the size limit".into());
        }
        rows.iter_mut().for_each(|(_, row)| self.interner.intern_row(row));
        self.rows.extend(rows);
        if part.is_last {
            let complete = std::mem::take(self);
            return Ok(Some(complete.rows));
        }
        self.previous_part = Some(part);
        Ok(None)
    }
}

impl Consensus {
    /// Handles a request from another member. The caller must have authenticated `from`.
    pub async fn handle(&self, from: NodeId, request: RaftRequest) -> RaftResponse {
        self.callers.note(from, self.clock.boot_time());
        RaftResponse(self.handle_request(from, request.0).await)
    }

    async fn handle_request(&self, from: NodeId, request: Request) -> Response {
        match request {
            Request::Append(append) => {
                if let Some(index) = self.find_contradiction(&append) {
                    self.digest_comparison.record_contradiction(index);
                    return Response::Refused("this node has committed other entries".into());
                }
                let response = self.raft.append_entries(append).await;
                if response.is_ok() {
                    self.last_received_boot_ms.store(self.clock.boot_time().as_ms(), Ordering::Relaxed);
                }
                or_refused(response.map(Response::Append))
            }
            Request::Vote(vote) => or_refused(self.raft.vote(vote).await.map(Response::Vote)),
            Request::PreVote(vote) => or_refused(self.raft.pre_vote(vote).await.map(Response::Vote)),
            Request::Snapshot(part) => self.receive_snapshot_part(from, part).await,
            Request::TransferLeader(request) => match self.raft.handle_transfer_leader(request).await {
                Ok(response) => Response::TransferLeader(response),
                Err(fatal) => Response::Refused(fatal.to_string().into()),
            },
            Request::Propose { origin, proposal } => Response::Proposed(self.propose_locally(origin, *proposal).await),
            Request::Renew { epoch } => Response::Renewed(self.renewals.add(from, epoch).await),
            Request::ReadIndex => Response::ReadIndex(self.read_index().await),
            Request::Member(step) => Response::Member(self.change_membership_as_leader(step).await),
            Request::Progress => Response::Progress(self.progress_if_leader()),
            Request::MemberState => Response::MemberState(self.member_state(from)),
            Request::BeginAgain => Response::Member(self.remove_for_rejoin(from).await),
        }
    }

    /// Returns the index at which `append` contradicts an entry that this node has committed.
    fn find_contradiction(&self, append: &AppendEntriesRequest<TypeConfig>) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        contradiction(append, metrics.local_committed.as_ref())
    }

    async fn receive_snapshot_part(&self, from: NodeId, part: SnapshotPart) -> Response {
        let vote = part.vote;
        let meta = part.meta.clone();
        let assembled = self.incoming.lock().add_part(from, part);
        let rows = match assembled {
            Ok(Some(rows)) => rows,
            Ok(None) => return Response::SnapshotPart,
            Err(reason) => return Response::Refused(reason),
        };
        self.last_received_boot_ms.store(self.clock.boot_time().as_ms(), Ordering::Relaxed);
        let snapshot = SnapshotData::from_rows(rows);
        let snapshot = SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot };
        match self.raft.install_full_snapshot(vote, snapshot).await {
            Ok(response) => Response::Snapshot(response),
            Err(fatal) => Response::Refused(fatal.to_string().into()),
        }
    }
}

fn or_refused(response: Result<Response, RaftError<TypeConfig>>) -> Response {
    response.unwrap_or_else(|error| Response::Refused(error.to_string().into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ampora_fleet::proposal::{Entry, NodeBatch, Origin, Proposal, RegisterNode, SessionOp};
    use ampora_fleet::records::{AgentUpdate, DescriptionFields, LabelFields, Transport};
    use ampora_fleet::state::Fleet;
    use ampora_ids::{Epoch, InstanceUid};

    #[test]
    fn a_snapshot_has_room_for_millions_of_agents() {
        let (node, uid, text) = (NodeId(1), InstanceUid::from_u128(1), || Arc::<str>::from("text"));
        let field = || "text".into();
        let labels = vec![LabelFields { key: field(), value: field(), scalar: true }];
        let description =
            DescriptionFields { name: field(), agent_type: field(), agent_version: field(), labels, truncated: false }
                .pack();
        let update = Box::new(AgentUpdate { description: Some(description.into()), ..AgentUpdate::default() });
        let claim = SessionOp::Claim { uid, expect: None, transport: Transport::WebSocket, first: None };
        let ops = vec![claim, SessionOp::Report { uid, update }];
        let register =
            RegisterNode { node, name: text(), version: text(), opamp_address: text(), admin_address: text() };
        let batch = NodeBatch { node, epoch: Epoch(1), number: 1, agents_max: 1, ops };
        let mut fleet = Fleet::default();
        for (index, proposal) in (1..).zip([Proposal::RegisterNode(register), Proposal::NodeBatch(batch)]) {
            let origin = Origin { actor: text(), request_id: text(), idempotency: None, team: None, trace: None };
            fleet.apply(
                index,
                &Entry { fleet_time: Default::default(), wall_time: Default::default(), origin, proposal },
            );
        }
        let row = fleet.rows().find(|(key, _)| matches!(key, RowKey::Agent(_))).unwrap();
        assert!(row_bytes(&row) * 5_000_000 < SNAPSHOT_BYTES_MAX);
    }
}
