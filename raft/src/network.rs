//! The network interface of openraft, implemented with the [`PeerNetwork`] of this node.
//!
//! Requests use openraft's time limits, plus extra time in proportion to the size of their entries. Snapshots are sent
//! in parts.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::sizes::encoded_bytes;
use ampora_ids::NodeId;
use futures_util::future::{Either, select};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, EntryPayload, OptionalSend, RaftNetworkV2};

use crate::offload::offload;
use crate::ports::PeerNetwork;
use crate::snapshot::SnapshotData;
use crate::type_config::TypeConfig;
use crate::wire::{PART_BYTES, RaftRequest, Request, Response, SnapshotPart, row_bytes};

/// The time limit for one part of a snapshot. If it expires, the whole snapshot is sent again.
const PART_DEADLINE: Duration = Duration::from_secs(10);

/// The extra time that the last part gets for each row of the snapshot. The receiver responds to that part only after
/// it has installed all rows.
///
/// Installing a row takes about a twentieth of this time. A larger margin would delay the retry if the last part or its
/// response is lost, because the sender then waits for the whole time limit.
const INSTALL_PER_ROW: Duration = Duration::from_millis(1);

/// The upper bound of the time limit for the last part.
const INSTALL_DEADLINE_MAX: Duration = Duration::from_secs(600);

/// The minimum time that a follower gets to write entries to its disk. openraft suggests 75 ms, which a busy disk
/// exceeds.
const APPEND_TIME_MIN: Duration = Duration::from_millis(500);

/// The time that a request gets for each KiB of its entries: a rate of 2 Mbit/s.
const APPEND_PER_KIB: Duration = Duration::from_millis(4);

/// Creates connections to other nodes.
#[derive(Clone, Debug)]
pub(super) struct Network {
    pub(super) peers: Arc<dyn PeerNetwork>,
    /// While this is set, requests that assert this node's leadership fail without being sent.
    pub(super) is_silent: Arc<AtomicBool>,
}

/// A connection to one node.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    network: Network,
    target: NodeId,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, _node: &BasicNode) -> Connection {
        Connection { network: self.clone(), target: NodeId(target) }
    }
}

impl Connection {
    async fn call(&self, request: Request, time_limit: Duration) -> Result<Response, RPCError<TypeConfig>> {
        if self.network.is_silent.load(Ordering::Relaxed)
            && matches!(request, Request::Append(_) | Request::Snapshot(_))
        {
            let withheld = io::Error::other("this node gives way to another leader");
            return Err(RPCError::Unreachable(Unreachable::new(&withheld)));
        }
        // The limit is also enforced here, in case the network implementation exceeds it.
        let pending_call = self.network.peers.call(self.target, RaftRequest(request), time_limit);
        match tokio::time::timeout(time_limit, pending_call).await {
            Ok(Ok(response)) => Ok(response.0),
            Ok(Err(error)) => Err(RPCError::Unreachable(Unreachable::new(&error))),
            Err(_elapsed) => {
                let timed_out = io::Error::from(io::ErrorKind::TimedOut);
                Err(RPCError::Network(NetworkError::new(&timed_out)))
            }
        }
    }

    async fn send_part(
        &self,
        part: SnapshotPart,
        install_timeout: Duration,
    ) -> Result<Response, StreamingError<TypeConfig>> {
        let time_limit = if part.is_last { install_timeout } else { PART_DEADLINE };
        Ok(self.call(Request::Snapshot(part), time_limit).await?)
    }

    async fn send_snapshot(
        &self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot } = snapshot;
        // This blocks, because configuration bodies are read from disk.
        let rows = offload(move || snapshot.rows()).await.and_then(|rows| rows);
        let rows = rows.map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
        let install_timeout = install_deadline(rows.len());
        let mut rows = rows.into_iter().peekable();
        let mut part_number = 0;
        loop {
            let mut bytes = 0;
            let mut batch: Vec<(RowKey, Row)> = Vec::new();
            while bytes < PART_BYTES
                && let Some(row) = rows.next()
            {
                bytes += row_bytes(&row);
                batch.push(row);
            }
            let part = SnapshotPart {
                vote,
                meta: meta.clone(),
                number: part_number,
                rows: batch,
                is_last: rows.peek().is_none(),
            };
            let reply = self.send_part(part, install_timeout).await?;
            if let Response::Snapshot(result) = reply {
                return Ok(result);
            }
            if !matches!(reply, Response::SnapshotPart) {
                return Err(unexpected_response_error(&reply).into());
            }
            part_number += 1;
        }
    }
}

/// The additional time for sending and storing the entries of a request, at most [`PART_DEADLINE`].
///
/// By default, openraft allows less than one heartbeat interval, however large the request is. A request that needs
/// longer would be repeated forever, with more entries each time, and nothing would be committed.
fn transfer_time(request: &AppendEntriesRequest<TypeConfig>) -> Duration {
    let kib = request.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(entry) => encoded_bytes(entry).div_ceil(1024),
        EntryPayload::Blank | EntryPayload::Membership(_) => 1,
    });
    let kib = u32::try_from(kib.sum::<usize>()).unwrap_or(u32::MAX);
    APPEND_PER_KIB.saturating_mul(kib).min(PART_DEADLINE)
}

/// The time limit for installing a snapshot with this number of rows.
fn install_deadline(rows: usize) -> Duration {
    let rows = u32::try_from(rows).unwrap_or(u32::MAX);
    (PART_DEADLINE + INSTALL_PER_ROW.saturating_mul(rows)).min(INSTALL_DEADLINE_MAX)
}

fn unexpected_response_error(response: &Response) -> RPCError<TypeConfig> {
    let text = match response {
        Response::Refused(reason) => reason.to_string(),
        Response::Append(_)
        | Response::Vote(_)
        | Response::SnapshotPart
        | Response::Snapshot(_)
        | Response::TransferLeader(_)
        | Response::Proposed(_)
        | Response::Renewed(_)
        | Response::ReadIndex(_)
        | Response::Member(_)
        | Response::Progress(_)
        | Response::MemberState(_) => "unexpected response".to_owned(),
    };
    RPCError::Unreachable(Unreachable::new(&io::Error::other(text)))
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let time_limit = option.soft_ttl().max(APPEND_TIME_MIN) + transfer_time(&rpc);
        let reply = self.call(Request::Append(rpc), time_limit).await?;
        if let Response::Append(response) = reply {
            return Ok(response);
        }
        Err(unexpected_response_error(&reply))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let reply = self.call(Request::Vote(rpc), option.soft_ttl()).await?;
        if let Response::Vote(response) = reply {
            return Ok(response);
        }
        Err(unexpected_response_error(&reply))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let reply = self.call(Request::PreVote(rpc), option.soft_ttl()).await?;
        if let Response::Vote(response) = reply {
            return Ok(response);
        }
        Err(unexpected_response_error(&reply))
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        match select(pin!(self.send_snapshot(vote, snapshot)), pin!(cancel)).await {
            Either::Left((sent, _)) => sent,
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::TransferLeader(request);
        let reply = self.call(request, option.soft_ttl()).await?;
        if let Response::TransferLeader(response) = reply {
            return Ok(response);
        }
        Err(unexpected_response_error(&reply))
    }
}
