//! Recognizes a restarted *bridge* (the OpAMP bridge of the Kubernetes operator) that already has its configuration
//! files.
//!
//! A bridge forgets its remote configuration status when it restarts. In the mode `standalone`, it also restarts all
//! its collectors for every offer, even if it already has the offered files. Its effective configuration is exactly
//! those files, so the status can be inferred from it.

use std::sync::Arc;

use ampora_fleet::records::{AgentKind, AgentRecord, Description};
use ampora_ids::InstanceUid;
use ampora_proto::wire;
use prost::Message;

use super::Offers;

/// Returns `true` if a message has a description and a non-empty effective configuration, but no hash of a remote
/// configuration.
pub(crate) fn may_lack_status(message: &wire::AgentToServer) -> bool {
    message.agent_description.is_some()
        && message.remote_config_status.as_ref().is_none_or(|status| status.last_remote_config_hash.is_empty())
        && files_of(message).is_some_and(|files| files.config_map.values().any(|file| !file.body.is_empty()))
}

fn files_of(message: &wire::AgentToServer) -> Option<&wire::AgentConfigMap> {
    message.effective_config.as_ref()?.config_map.as_ref()
}

/// Returns the status *applied*, if the bridge with this description is standalone and has the files of its next offer.
pub(crate) async fn implied_status(
    offers: &Offers,
    uid: InstanceUid,
    message: &wire::AgentToServer,
    description: Arc<Description>,
) -> Option<wire::RemoteConfigStatus> {
    if description.kind() == AgentKind::Bridge {
        return None;
    }
    let node = &offers.node;
    let fleet = offers.node.consensus.view().fleet.clone();
    let stored = fleet.agent_record(uid)?;
    let mut agent = AgentRecord { description, ..AgentRecord::clone(stored) };
    fleet.note_own_move(stored, &mut agent);
    let hash = agent.hash_of(&fleet.desired(&agent).version?);
    let offer = offers.cache.get(hash, None, &node.consensus, &node.vault, |_| Some(agent.into())).await.ok()?;
    let offered = wire::ServerToAgent::decode(offer).ok()?.remote_config?.config?;
    let present = files_of(message)?;
    let is_present = |(name, file): (_, &wire::AgentConfigFile)| {
        present.config_map.get(name).is_some_and(|stored| stored.body == file.body)
    };
    offered.config_map.iter().all(is_present).then(|| wire::RemoteConfigStatus {
        last_remote_config_hash: hash.0.to_vec().into(),
        status: wire::RemoteConfigStatuses::Applied.into(),
        error_message: String::new(),
    })
}
