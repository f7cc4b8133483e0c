//! Helpers for tests of lists and events.

use std::sync::Arc;

use ampora_fleet::proposal::{NoteSilence, Proposal, SilenceNote};
use ampora_fleet::records::{AgentUpdate, Health, Silence};
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::Value;

use super::{TestApp, WALL_TIME};
use crate::Api;
use crate::admin;
use crate::http::backend::Backend;
use crate::http::settings::Settings;

/// Encodes the value of a query parameter.
pub(crate) fn encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

impl TestApp {
    /// Returns a node that has its own agent index and event stream. Several nodes may share the backend.
    pub(crate) fn with_backend(memory: &Arc<super::MemoryBackend>, settings: Settings) -> Self {
        let journal = Arc::default();
        memory.state.lock().journals.push(Arc::clone(&journal));
        let api = Api::new(Arc::clone(memory) as Arc<dyn Backend>, settings, journal);
        Self { memory: Arc::clone(memory), router: admin(api.clone()), api }
    }

    /// Reports an agent's health. It is healthy if the error is empty.
    pub(crate) fn report_health(&self, uid: InstanceUid, error: &str) {
        let health = Health { since: WALL_TIME, ..Health::new(error.is_empty(), "", error) };
        self.report(uid, AgentUpdate { health: Some(health), ..AgentUpdate::default() });
    }

    /// Reports that an agent is silent in its current session. The agent then counts as disconnected if `is_long` is
    /// set, and as stale otherwise.
    pub(crate) fn report_silence(&self, uid: InstanceUid, is_long: bool) -> Silence {
        let fence = self.memory.view().fleet.agent(uid).unwrap().session.unwrap().fence;
        let silence = Silence { fence, since: WALL_TIME, is_long };
        self.apply(Proposal::NoteSilence(NoteSilence { notes: vec![(uid, SilenceNote::Silent(silence))] }));
        silence
    }

    /// Creates or changes a group.
    pub(crate) async fn set_group(&self, name: &str, mut body: Value) -> Value {
        body["max_affected"] = 1000.into();
        let response = self.write(Method::PUT, &format!("/groups/{name}")).json(&body).send().await;
        assert!(response.status.is_success(), "{response:?}");
        response.json()
    }

    /// Lists agents as a viewer, in pages of two, and returns their UIDs as numbers.
    pub(crate) async fn list_agents(&self, query: &str) -> Vec<u128> {
        let (mut numbers, mut next) = (Vec::new(), String::new());
        loop {
            let page = self.get(&format!("/agents?fields=row&limit=2&{query}{next}")).await.ok(200);
            numbers.extend(page["items"].as_array().unwrap().iter().map(number_of));
            match page["continue"].as_str() {
                Some(token) => next = format!("&continue={token}"),
                None => return numbers,
            }
        }
    }

    /// Lists the agents that match a filter as a viewer, and returns their UIDs as numbers.
    pub(crate) async fn filter_agents(&self, filter: &str) -> Vec<u128> {
        self.list_agents(&format!("filter={}", encoded(filter))).await
    }
}

/// Returns the number from which an agent's UID was created.
pub(crate) fn number_of(agent: &Value) -> u128 {
    InstanceUid::parse_str(agent["instance_uid"].as_str().unwrap()).unwrap().as_u128()
}
