//! Calls each region (another Ampora cluster) periodically to detect outages. Each call, a *contact*, also exchanges
//! *rosters*: the keys and addresses of each cluster's nodes.

use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::between_regions::{Contact, EXCHANGE_ROSTERS, WireRoster};
use ampora_cluster::origin;
use ampora_fleet::proposal::RegionStep;
use ampora_fleet::records::Roster;
use ampora_regions::CallError;
use ampora_regions::wire::{self, MESSAGE_BYTES_MAX};
use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};

use super::region_proposal;
use super::remote::{RegionRegistry, Remote};
use crate::Api;

/// The pause between two contacts.
const CONTACT_INTERVAL: Duration = Duration::from_secs(3);
/// The time limit of one attempt, which may include a handshake.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);
/// The time limit for writing a roster to the Raft log. After a timeout, the next contact proposes the roster again.
const ROSTER_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the keys and addresses of this cluster. Voters come first, so that they are included even if the lists are
/// truncated.
pub(super) fn own_roster(api: &Api) -> WireRoster {
    let view = api.backend.view();
    let status = api.backend.status();
    let mut peers: Vec<_> = view.fleet.peers().collect();
    peers.sort_by_key(|peer| !status.voters.contains(&peer.id));
    let mut keys: Vec<_> = peers.iter().take(Roster::KEYS_MAX).map(|peer| peer.key).collect();
    if keys.is_empty() {
        // A standalone node has no peer record until its listener opens.
        keys.extend(api.state::<RegionRegistry>().key_and_tasks.get().map(|(key, _)| key.key_hash()));
    }
    let addresses = peers.iter().take(Roster::ADDRESSES_MAX);
    wire::describe_roster(Roster {
        lineage: view.fleet.meta().lineage,
        index: view.applied_index,
        keys,
        addresses: addresses.map(|peer| Arc::clone(&peer.address)).collect(),
    })
}

/// Contacts a region repeatedly, until the future is dropped. Records each result, and any newer roster.
pub(super) fn contact_periodically(api: Api, remote: Arc<Remote>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let began_at = api.backend.now().wall_time;
            let mut result = attempt_contact(&api, &remote).await;
            // One failed node does not mean that its region is down, so retry on a new connection.
            if result.is_err() && remote.link.disconnect() {
                result = attempt_contact(&api, &remote).await;
            }
            remote.record_contact(began_at, result);
            let name = &remote.link.name;
            let roster = remote.link.roster();
            let regions = Arc::clone(api.backend.view().fleet.regions());
            if regions.added.get(name).is_some_and(|stored| roster.supersedes(&stored.roster)) {
                record_roster(&api, name, RegionStep::UpdateRegion(roster)).await;
            }
            sleep(CONTACT_INTERVAL).await;
        }
    })
}

async fn attempt_contact(api: &Api, remote: &Remote) -> Result<Contact, CallError> {
    let request = remote.request(&EXCHANGE_ROSTERS.call().body(&own_roster(api)).request)?;
    let answer = remote.link.call(request, ATTEMPT_TIMEOUT, MESSAGE_BYTES_MAX).await?;
    let contact: Contact = wire::parse(answer.body())?;
    let (_, roster) = wire::parse_contact(&contact, remote.link.roster().lineage)?;
    remote.link.update_roster(&roster);
    if !contact.summary.cluster.quorum {
        // The node that answered has no quorum, but another node of the region may have one.
        remote.link.disconnect();
    }
    Ok(contact)
}

/// Writes the roster of another cluster to the log, by proposing the `step` that contains it.
pub(super) async fn record_roster(api: &Api, region: &str, step: RegionStep) {
    let origin = origin::of_node(api.backend.status().node);
    let proposing = api.backend.submit(origin, region_proposal(region, None, step).into());
    if let Ok(Ok(_)) = timeout(ROSTER_WRITE_TIMEOUT, proposing).await {
        tracing::info!(region, "the keys or addresses of another cluster have changed");
    }
}
