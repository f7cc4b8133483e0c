//! Remembers lists of components, so that the agents of one build need not all send theirs.
//!
//! An agent chooses the hash of its list, and the node cannot verify it. A known list is therefore reused only for
//! agents of the same quota key, and only after two of them have sent the same list with that hash.

use std::num::NonZeroUsize;

use ampora_base::net::limits::QuotaKey;
use ampora_fleet::records::AgentUpdate;
use ampora_ids::{BodyHash, InstanceUid};
use lru::LruCache;
use parking_lot::Mutex;

use super::Reports;
use crate::sessions::source::MessageSource;

/// The maximum number of lists that a node remembers.
const LISTS_MAX: NonZeroUsize = NonZeroUsize::new(1_024).expect("the limit should not be zero");

/// The recent lists of a node, by quota key and by the hash that agents report.
#[derive(Debug)]
pub(crate) struct KnownComponents(Mutex<LruCache<(QuotaKey, Vec<u8>), KnownList>>);

#[derive(Clone, Copy, Debug)]
struct KnownList {
    body: BodyHash,
    /// The only agent that has sent the list, or `None` if there are several.
    only_sender: Option<InstanceUid>,
}

impl Default for KnownComponents {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(LISTS_MAX)))
    }
}

impl KnownComponents {
    /// Returns the bodies of all lists. A sweep must keep them, because a record may refer to them at any moment.
    pub(crate) fn bodies(&self) -> Vec<BodyHash> {
        self.0.lock().iter().map(|(_, list)| list.body).collect()
    }

    fn add(&self, key: (QuotaKey, Vec<u8>), body: BodyHash, sender: InstanceUid) {
        let mut lists = self.0.lock();
        let is_confirmed = lists.get(&key).is_some_and(|list| list.body == body && list.only_sender != Some(sender));
        lists.put(key, KnownList { body, only_sender: (!is_confirmed).then_some(sender) });
    }

    fn get(&self, key: &(QuotaKey, Vec<u8>)) -> Option<BodyHash> {
        self.0.lock().get(key).filter(|list| list.only_sender.is_none()).map(|list| list.body)
    }
}

/// Returns whether this node has the list for a hash that an agent reports.
pub(crate) fn is_known(reports: &Reports, source: &MessageSource, uid: InstanceUid, hash: &[u8]) -> bool {
    has_own_list(reports, uid, hash) || shared_list(reports, source, uid, hash).is_some()
}

/// If an update has a list of components, remembers it. If it has only a hash, adds the list that other agents have
/// sent for that hash.
pub(super) fn share(reports: &Reports, source: &MessageSource, uid: InstanceUid, update: &mut AgentUpdate) {
    let Some(hash) = &update.components_hash else {
        return;
    };
    if let Some(body) = update.components {
        reports.known_components.add((source.quota_key(&reports.node, Some(uid)), hash.clone()), body, uid);
    } else if !has_own_list(reports, uid, hash) {
        update.components = shared_list(reports, source, uid, hash);
    }
}

fn has_own_list(reports: &Reports, uid: InstanceUid, hash: &[u8]) -> bool {
    let view = reports.node.consensus.view();
    let record = view.fleet.agent_record(uid).filter(|record| record.profile.components_hash.as_deref() == Some(hash));
    record.and_then(|record| record.profile.components).is_some_and(|list| reports.bodies.pin_if_stored(list))
}

fn shared_list(reports: &Reports, source: &MessageSource, uid: InstanceUid, hash: &[u8]) -> Option<BodyHash> {
    let list = reports.known_components.get(&(source.quota_key(&reports.node, Some(uid)), hash.to_vec()));
    list.filter(|list| reports.bodies.pin_if_stored(*list))
}

#[cfg(test)]
mod tests {
    use ampora_proto::capabilities::agent::REPORTS_AVAILABLE_COMPONENTS;
    use ampora_proto::wire;

    use super::*;
    use crate::testing::{TestAgent, TestNodes, run, until};

    fn report(names: &[&str]) -> wire::AgentToServer {
        let components = names.iter().map(|name| ((*name).to_owned(), wire::ComponentDetails::default())).collect();
        let list = wire::AvailableComponents { components, hash: vec![7; 32].into() };
        wire::AgentToServer { available_components: Some(list), ..Default::default() }
    }

    /// Connects an agent from the address `10.0.0.{host}`. It reports the hash, and sends `names` if it is asked.
    /// Returns whether it was asked, and the list in its record.
    async fn join(nodes: &TestNodes, number: u8, host: u8, names: &[&str]) -> (bool, BodyHash) {
        let mut agent = TestAgent::new(nodes.node(1), number.into(), number.into());
        agent.source.client = Some([10, 0, 0, host].into());
        agent.capabilities |= REPORTS_AVAILABLE_COMPONENTS;
        agent.connect().await;
        let flags = agent.send(report(&[])).await.flags;
        let is_asked = flags & wire::ServerToAgentFlags::ReportAvailableComponents as u64 != 0;
        if is_asked {
            agent.send(report(names)).await;
        }
        let list = || nodes.consensus.view().fleet.agent_record(agent.uid)?.profile.components;
        until(|| list().is_some()).await;
        (is_asked, list().unwrap())
    }

    #[test]
    fn a_list_is_assumed_only_in_the_scope_in_which_two_agents_have_sent_it() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let (_, forged) = join(&nodes, 1, 1, &["forged"]).await;
            let (is_asked, list) = join(&nodes, 2, 1, &["otlp"]).await;
            assert!(is_asked && list != forged);
            assert_eq!(join(&nodes, 3, 1, &["otlp"]).await, (true, list));
            assert_eq!(join(&nodes, 4, 1, &["otlp"]).await, (false, list));
            assert_eq!(join(&nodes, 5, 2, &["otlp"]).await, (true, list));
        });
    }
}
