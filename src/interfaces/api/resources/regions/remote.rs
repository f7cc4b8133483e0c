//! This node's connection to each region, and whether the region is reachable.
//!
//! A *region* is another Ampora cluster. To detect outages, the node calls each region periodically. Such a call is a
//! *contact*.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ampora_api_types::between_regions::{Contact, REGION_HEADER};
use ampora_api_types::endpoint::Request;
use ampora_api_types::regions::{self as rest, MissingRegion, RegionState};
use ampora_base::observability;
use ampora_base::tasks::{TaskName, Tasks};
use ampora_cluster::peer::NodeKey;
use ampora_fleet::outcome::{RegionRejection, Rejection};
use ampora_fleet::records::{Grant, Region};
use ampora_regions::error::printable;
use ampora_regions::wire::grant_name;
use ampora_regions::{CallError, Link};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use bytes::Bytes;
use http::Response;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::contact;
use crate::Api;
use crate::http::problem::{Code, Problem};

/// How long a read waits for a region.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of reads in progress per region. Write requests and contacts are not counted.
const READS_MAX: usize = 32;

/// The regions that this node is calling.
#[derive(Default)]
pub(super) struct RegionRegistry {
    /// The key of this node, and the tasks that contact regions. Until they are set, no region is called.
    pub(super) key_and_tasks: OnceLock<(Arc<NodeKey>, Tasks)>,
    remotes: Mutex<BTreeMap<Arc<str>, Arc<Remote>>>,
    /// Held while the answers of several clusters are merged. Only one merge runs at a time, because it needs several
    /// times as much memory as the answers themselves.
    pub(super) merge_lock: Arc<tokio::sync::Mutex<()>>,
}

/// A region that this cluster has added.
pub(super) struct Remote {
    pub(super) link: Link,
    pub(super) grant: Grant,
    /// Cancelled when the region is removed or the node stops.
    pub(super) ended: CancellationToken,
    lineage: u128,
    /// The name of this cluster, which is sent with every request.
    own_name: Arc<str>,
    read_permits: Arc<Semaphore>,
    health: Mutex<RemoteHealth>,
}

#[derive(Default)]
struct RemoteHealth {
    /// The error of the last contact, if it failed.
    failure: Option<CallError>,
    /// Wall time of the last change between reachable and unreachable.
    since: WallTime,
    /// The wall time of the last successful contact, and the region's answer.
    last_success: Option<(WallTime, Contact)>,
}

impl Api {
    /// Lets this node call its regions. It authenticates with `key`, and contacts them in `tasks`.
    pub(crate) fn enable_region_calls(&self, key: Arc<NodeKey>, tasks: Tasks) {
        drop(self.state::<RegionRegistry>().key_and_tasks.set((key, tasks)));
    }

    /// Starts contacting new regions and stops contacting removed ones.
    pub(crate) fn update_remotes(&self) {
        self.remotes();
    }

    /// Returns all regions, sorted by name. Also starts contacting new regions and stops contacting removed ones.
    pub(super) fn remotes(&self) -> Vec<Arc<Remote>> {
        let registry = self.state::<RegionRegistry>();
        let Some((key, tasks)) = registry.key_and_tasks.get() else {
            return Vec::new();
        };
        let mut remotes = registry.remotes.lock();
        let regions = Arc::clone(self.backend.view().fleet.regions());
        remotes.retain(|name, remote| {
            let is_same = |region: &Region| (region.roster.lineage, region.grant) == (remote.lineage, remote.grant);
            let is_current =
                regions.added.get(name).is_some_and(is_same) && regions.name.as_ref() == Some(&remote.own_name);
            if !is_current {
                // Hold the lock, so that a contact that finishes concurrently cannot set the metric again.
                let _health_guard = remote.health.lock();
                remote.ended.cancel();
                observability::regions::set_reachable(name, None);
            }
            is_current
        });
        for (name, region) in &regions.added {
            let remote = remotes.entry(Arc::clone(name)).or_insert_with(|| {
                let contacts = tasks.child_group();
                let remote = Arc::new(Remote {
                    link: Link::new(Arc::clone(name), Arc::clone(key), region.roster.clone()),
                    grant: region.grant,
                    ended: contacts.stopping(),
                    lineage: region.roster.lineage,
                    own_name: regions.name.clone().unwrap_or_default(),
                    read_permits: Arc::new(Semaphore::new(READS_MAX)),
                    health: Mutex::new(RemoteHealth { since: self.backend.now().wall_time, ..RemoteHealth::default() }),
                });
                let api = self.clone();
                let contacted = Arc::clone(&remote);
                contacts.spawn_restarting(TaskName::RegionContact, move |stop| {
                    let contacting = contact::contact_periodically(api.clone(), Arc::clone(&contacted));
                    async move {
                        stop.run_until_cancelled(contacting).await;
                    }
                });
                remote
            });
            remote.link.update_roster(&region.roster);
        }
        remotes.values().cloned().collect()
    }

    /// Returns the region with this name.
    pub(super) fn remote(&self, name: &str) -> Result<Arc<Remote>, Problem> {
        let found = self.remotes().into_iter().find(|remote| *remote.link.name == *name);
        found.ok_or_else(|| Rejection::from(RegionRejection::UnknownRegion(name.into())).into())
    }
}

/// Encodes a request to a region. The host is a placeholder, because the server is identified by its TLS key.
pub(super) fn request(own_name: &str, request: &Request) -> Result<http::Request<Bytes>, CallError> {
    let mut encoded = http::Request::builder()
        .method(&request.method)
        .uri(format!("https://localhost{}", request.target()))
        .header(REGION_HEADER, own_name)
        .body(request.body.as_ref().map(|(_, bytes)| bytes.clone()).unwrap_or_default())
        .map_err(|error| CallError::Connect(error.to_string()))?;
    encoded.headers_mut().extend(request.headers());
    Ok(encoded)
}

impl Remote {
    pub(super) fn request(&self, target: &Request) -> Result<http::Request<Bytes>, CallError> {
        request(&self.own_name, target)
    }

    /// Fails if the last contact failed, so that no request waits for a region that is known to be unreachable.
    pub(super) fn check_reachable(&self) -> Result<(), CallError> {
        self.health.lock().failure.clone().map_or(Ok(()), Err)
    }

    /// Reads from the region. The answer counts against the limit on concurrent reads until it is dropped.
    pub(super) async fn get(&self, target: &Request, bytes_max: usize) -> Result<Response<Bytes>, CallError> {
        self.check_reachable()?;
        let permit = Arc::clone(&self.read_permits).try_acquire_owned().map_err(|_| CallError::Busy)?;
        let mut answer = self.link.call(self.request(target)?, READ_TIMEOUT, bytes_max).await?;
        answer.extensions_mut().insert(Arc::new(permit));
        Ok(answer)
    }

    /// Records the result of a contact that began at `wall_time`.
    pub(super) fn record_contact(&self, wall_time: WallTime, result: Result<Contact, CallError>) {
        let region = &self.link.name;
        let mut health = self.health.lock();
        if self.ended.is_cancelled() {
            return;
        }
        observability::regions::set_reachable(region, Some(result.is_ok()));
        if health.failure.is_some() != result.is_err() {
            health.since = wall_time;
            match &result {
                Ok(_) => tracing::info!(%region, "a region is reachable again"),
                Err(error) => tracing::warn!(%region, "a region is unreachable: {error}"),
            }
        }
        health.failure = result.map(|contact| health.last_success = Some((wall_time, contact))).err();
    }

    /// Returns whether the last contact succeeded, or `None` until the first contact has ended.
    pub(super) fn is_reachable(&self) -> Option<bool> {
        let health = self.health.lock();
        (health.last_success.is_some() || health.failure.is_some()).then_some(health.failure.is_none())
    }

    /// Returns the API representation of this region.
    pub(super) fn body(&self) -> rest::Region {
        let health = self.health.lock();
        let last_success = health.last_success.as_ref();
        let reason = health.failure.as_ref().map(CallError::to_string);
        let reason = reason.or_else(|| last_success.is_none().then(|| "the first contact is in progress".to_owned()));
        rest::Region {
            name: Arc::clone(&self.link.name),
            state: if reason.is_none() { RegionState::Reachable } else { RegionState::Unreachable },
            since: rfc3339(health.since),
            reason,
            last_contact: last_success.map(|(wall_time, _)| rfc3339(*wall_time)),
            version: last_success.map(|(_, contact)| printable(&contact.version)),
            grant: grant_name(self.grant),
            addresses: self.link.roster().addresses,
            summary: last_success.map(|(_, contact)| contact.summary.clone()),
        }
    }

    /// Describes this region for the `incomplete` list of a response.
    pub(super) fn to_missing_region(&self, api: &Api, error: &CallError) -> MissingRegion {
        let now = api.backend.now().wall_time;
        let health = self.health.lock();
        MissingRegion {
            region: Arc::clone(&self.link.name),
            reason: error.to_string(),
            since: rfc3339(health.failure.as_ref().map_or(now, |_| health.since)),
        }
    }

    /// Converts a failed call to the problem that is returned to the operator.
    pub(super) fn problem(&self, api: &Api, error: &CallError) -> Problem {
        refusal_problem(&self.link.name, error).unwrap_or_else(|| self.to_missing_region(api, error).into())
    }
}

/// Converts a region's error response to a [`Problem`], if this version of Ampora knows the error code.
pub(super) fn refusal_problem(region: &str, error: &CallError) -> Option<Problem> {
    let CallError::Refused { code, detail } = error else {
        return None;
    };
    // Never forward a 401, because it would sign the operator out of this cluster.
    let code = Code::ALL.iter().find(|candidate| candidate.as_str() == code && **candidate != Code::Unauthenticated)?;
    Some(Problem::new(*code, format_args!("{region}: {detail}")))
}

impl From<MissingRegion> for Problem {
    fn from(MissingRegion { region, reason, since }: MissingRegion) -> Self {
        Problem::new(Code::RegionUnreachable, format_args!("{region} has been unreachable since {since}: {reason}"))
    }
}
