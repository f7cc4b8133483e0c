//! Handles messages from other nodes: passes requests to consensus and responses to the waiting calls.

use ampora_base::tasks::Tasks;
use ampora_raft::{Consensus, RaftRequest};
use ampora_storage::codec;
use tokio::sync::mpsc;

use crate::network::{ENVELOPE_KIND, Network, Packet, Payload};

/// Runs until the process ends.
pub(super) async fn drive(mut inbox: mpsc::Receiver<Packet>, consensus: Consensus, network: Network, tasks: Tasks) {
    while let Some(packet) = inbox.recv().await {
        match packet.payload {
            Payload::Response(bytes) => network.deliver_response(packet.call, bytes),
            Payload::Request(bytes) => {
                let Ok(request) = codec::decode::<RaftRequest>(ENVELOPE_KIND, &bytes) else {
                    continue;
                };
                let (consensus, network) = (consensus.clone(), network.clone());
                tasks.spawn(async move {
                    let response = consensus.handle(packet.from, request).await;
                    if let Ok(bytes) = codec::encode(ENVELOPE_KIND, &response) {
                        network.send(Packet {
                            from: packet.to,
                            to: packet.from,
                            call: packet.call,
                            payload: Payload::Response(bytes.into()),
                        });
                    }
                });
            }
        }
    }
}
