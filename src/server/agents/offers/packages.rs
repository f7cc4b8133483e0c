//! Offers hosts the collector packages that they should store, and holds a configuration back until its package is
//! stored. Only a limited number of hosts download at once; the others wait for their *turn*.
//!
//! An agent deletes the packages that an offer leaves out, and downloads the offered packages that it lacks. An agent
//! that waits for its turn is therefore offered nothing, unless it must stop a download.

use std::collections::BTreeMap;

use ampora_base::observability::names;
use ampora_fleet::records::{AgentRecord, PackageFile, PackageState};
use ampora_fleet::state::{Basis, Desired, Fleet, PackageNeed};
use ampora_opamp::PACKAGES_PATH;
use ampora_packaging::{CollectorChoice, Digest};
use ampora_proto::session::Outgoing;
use ampora_proto::wire;
use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::own_telemetry::Destination;
use crate::node::LocalNode;
use crate::sessions::Sessions;
use crate::sessions::agent::{Agent, ConnectionState};
use crate::sessions::downloads::{Need, Progress, Queue};

/// Tells the session which packages to offer. If the agent lacks the collector package of `desired`, changes `desired`
/// to the revision that the agent keeps during the download.
pub(super) fn update_session(
    sessions: &Sessions,
    fleet: &Fleet,
    agent: &AgentRecord,
    desired: &mut Desired,
    state: &mut ConnectionState,
) {
    if agent.package_platform().is_none() {
        if state.packages.take().is_some() {
            state.session.set_packages(None);
            sessions.downloads.lock().forget(agent.uid);
        }
        return;
    }
    let mut needed = fleet.needed_packages(agent, desired);
    let lacking = needed.iter().filter(|(need, _)| *need != PackageNeed::Perhaps);
    let next = lacking.filter_map(|(need, spec)| Some((*need, agent.missing_package(spec)?))).next();
    let has_turn = if let Some((need, file)) = next {
        let progress = match agent.package_state(file) {
            Some(PackageState::Downloading(percent)) => Progress::Percent(*percent),
            Some(PackageState::Failed { .. }) => Progress::Failed,
            Some(PackageState::Stored) | None => Progress::Unknown,
        };
        let now = sessions.node.clock.boot_time();
        let queue = Queue { team: agent.team().cloned(), is_for_new_hosts: agent.config.reported_hash.is_none() };
        let need = Need { package: file.hash.0, is_urgent: need == PackageNeed::Now, queue };
        sessions.downloads.lock().need(agent.uid, need, progress, now)
    } else {
        sessions.downloads.lock().forget(agent.uid);
        false
    };
    let next = next.map(|(_, file)| file);
    needed.retain(|(_, spec)| agent.missing_package(spec).is_none_or(|file| has_turn && Some(file) == next));
    let mut states = agent.profile.packages.iter().flat_map(|packages| &packages.states);
    let must_stop = states.any(|(hash, state)| {
        matches!(state, PackageState::Downloading(_)) && next.is_none_or(|file| file.hash.0 != *hash)
    });
    // After a restore, nothing is known about what the agent should have.
    let is_offered = (next.is_none() || has_turn || must_stop) && !agent.rollout_history.is_unverified;
    let choices: Vec<_> = needed.iter().filter_map(|(_, spec)| agent.choice_in(spec)).collect();
    state.session.set_packages(is_offered.then(|| hash_of_all(fleet, &choices)));
    state.packages = Some(Box::new(choices));
    if desired.version.as_ref().is_some_and(|spec| agent.missing_package(spec).is_some()) {
        desired.version = fleet.spec_during_download(agent).cloned();
        desired.basis = Basis::Kept;
    }
}

/// Begins the downloads whose turn has come.
pub(crate) fn begin_downloads(sessions: &Sessions) {
    let active = sessions.downloads.lock().active();
    let is_here = |agent: &Agent| agent.with(|state| state.ownership.is_connected());
    for uid in active.into_iter().filter(|uid| sessions.registry.get(*uid).is_none_or(|agent| !is_here(&agent))) {
        sessions.downloads.lock().forget(uid);
    }
    let limit = sessions.node.settings.downloads_max;
    let now = sessions.node.clock.boot_time();
    let begun = sessions.downloads.lock().advance(limit, now);
    for agent in begun.into_iter().filter_map(|uid| sessions.registry.get(uid)) {
        agent.with(|state| {
            let fleet = &sessions.node.consensus.view().fleet;
            if let Some(record) = fleet.agent_record(agent.uid) {
                super::desired::update_session(sessions, fleet, record, state);
            }
            state.session.repeat_packages();
        });
        agent.wake();
    }
    let counts = sessions.downloads.lock().counts();
    for (state, count) in [("active", counts.active), ("waiting", counts.waiting)] {
        metrics::gauge!(names::PACKAGE_DOWNLOADS, "state" => state).set(count as f64);
    }
}

/// Iterates over the chosen packages that still exist, each with its file.
fn stored<'a>(
    fleet: &'a Fleet,
    choices: &'a [CollectorChoice],
) -> impl Iterator<Item = (&'a CollectorChoice, &'a PackageFile)> {
    choices.iter().filter_map(|choice| {
        let files = &fleet.package(&choice.package.to_string())?.files;
        Some((choice, files.iter().find(|file| file.sha256 == choice.file.0)?))
    })
}

/// Returns `all_packages_hash`. It covers the signatures, but neither the order nor any URL (C-219, C-235).
fn hash_of_all(fleet: &Fleet, choices: &[CollectorChoice]) -> [u8; 32] {
    let sorted: BTreeMap<_, _> =
        stored(fleet, choices).map(|(choice, file)| (choice.package.hash(choice.file), file)).collect();
    let add = |digest: Sha256, (hash, file): (Digest, &PackageFile)| {
        digest.chain_update(hash.0).chain_update(file.signatures.concat())
    };
    sorted.into_iter().fold(Sha256::new(), add).finalize().into()
}

/// Fills in the packages of a message in which the session has started an offer of packages.
pub(crate) fn complete(node: &LocalNode, destination: &Destination, agent: &Agent, outgoing: &mut Outgoing) {
    let Some(offer) = &mut outgoing.message.packages_available else { return };
    let fleet = &node.consensus.view().fleet;
    let choices = agent.with(|state| state.packages.clone()).unwrap_or_default();
    offer.all_packages_hash = hash_of_all(fleet, &choices).to_vec().into();
    for (CollectorChoice { package, file: sha256 }, file) in stored(fleet, &choices) {
        let (download_url, headers) = match &node.settings.mirror_url {
            Some(mirror) => (format!("{mirror}/{}", file.name), None),
            None => destination.download_request(&format!("{PACKAGES_PATH}{sha256}/{}", file.name)),
        };
        let content_hash = Bytes::copy_from_slice(&sha256.0);
        let signature = file.signatures.join("\n").into();
        let available = wire::PackageAvailable {
            r#type: wire::PackageType::Addon.into(),
            version: package.version().to_string(),
            file: Some(wire::DownloadableFile { download_url, content_hash, signature, headers }),
            hash: package.hash(*sha256).0.to_vec().into(),
        };
        offer.packages.insert(package.to_string(), available);
    }
}
