//! The API representation of an agent.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::agents::{Agent, AgentConfig, AgentHealth, AgentPackages, AgentState, ConfigCondition};
use ampora_api_types::packages::AgentCollector;
use ampora_fleet::records::{AgentRecord, ConfigStatus, ReleaseReason, Role};
use ampora_history::names::{status_name, transport_name};
use ampora_ids::{InstanceUid, NodeId};
use ampora_index::collector::agent_collector;
use ampora_index::index::{error_filter, redacted};
use ampora_index::row::desired_version;
use ampora_index::state::{StateContext, config_condition, config_error, is_stranded, runs_expired_part, withheld};
use ampora_proto::capabilities;
use ampora_time::timestamp::rfc3339;

use super::faults::FaultCache;
use super::{credential, failure};
use crate::Api;
use crate::http::backend::{LastSeen, Presence, View};

/// Builds the API representation of agents from one view of the fleet at one point in time.
pub(crate) struct AgentPresenter<'a> {
    api: &'a Api,
    view: &'a View,
    context: StateContext,
    local_node: NodeId,
    /// Last-seen times of agents that other nodes own.
    remote_last_seen: BTreeMap<InstanceUid, LastSeen>,
}

pub(super) struct LastSeenTime {
    /// In the format of RFC 3339.
    pub(super) time: String,
    pub(super) is_exact: bool,
}

impl<'a> AgentPresenter<'a> {
    /// Creates a presenter for `view` at the current time.
    pub(crate) fn new(api: &'a Api, view: &'a View) -> AgentPresenter<'a> {
        AgentPresenter {
            api,
            view,
            context: api.state_context(),
            local_node: api.backend.status().node,
            remote_last_seen: BTreeMap::new(),
        }
    }

    /// Fetches the details that are not replicated: each agent's last-seen time and failing component.
    pub(crate) async fn fetch_live_details(&mut self, records: &[Arc<AgentRecord>]) {
        let mut agents_by_owner: BTreeMap<NodeId, Vec<InstanceUid>> = BTreeMap::new();
        for record in records {
            let session = self.view.fleet.valid_session(record);
            if let Some(session) = session.filter(|session| session.node != self.local_node) {
                agents_by_owner.entry(session.node).or_default().push(record.uid);
            }
        }
        let faults = self.api.state::<FaultCache>();
        let load_faults = faults.load(self.api, faults.missing(records.iter()));
        (self.remote_last_seen, ()) = tokio::join!(self.api.backend.last_seen(agents_by_owner), load_faults);
    }

    /// Returns the agent's entry in the registry, if this node owns the agent.
    fn presence(&self, record: &AgentRecord) -> Option<Presence> {
        self.view.fleet.valid_session(record).filter(|session| session.node == self.local_node)?;
        self.api.backend.presence(record.uid)
    }

    /// Returns the time of the agent's last message, or else that of the last change of its record.
    pub(super) fn last_seen(&self, record: &AgentRecord) -> LastSeenTime {
        let local = self.presence(record).map(|presence| presence.last_seen);
        let remote = self.remote_last_seen.get(&record.uid).map(|remote| remote.last_seen);
        // The time at which the session ended also counts as exact, unless it ended because the owner died.
        let released = record
            .released()
            .filter(|released| record.session.is_none() && released.reason != ReleaseReason::OwnerDied);
        let exact = local.or(remote).or(released.map(|released| released.wall_time));
        LastSeenTime { time: rfc3339(exact.unwrap_or(record.last_change)), is_exact: exact.is_some() }
    }

    /// Returns the connection state of an agent.
    pub(crate) fn state(&self, record: &AgentRecord) -> AgentState {
        self.context.state(&self.view.fleet, record)
    }

    /// Returns the API representation of an agent for a role.
    pub(crate) fn agent(&self, record: &Arc<AgentRecord>, role: Role) -> Agent {
        self.agent_in_state(record, self.state(record), role)
    }

    /// Like [`Self::agent`], but uses the state that the agent had when a list selected it.
    pub(super) fn agent_in_state(&self, record: &Arc<AgentRecord>, state: AgentState, role: Role) -> Agent {
        // Texts come from `shown`, and decisions from `record`. Other roles than viewers may edit labels, so they
        // get the original ones: an edit would otherwise save the redacted text.
        let shown = if role > Role::Viewer { Arc::clone(record) } else { redacted(record) };
        let valid_session = self.context.session(&self.view.fleet, record);
        let transport =
            self.presence(record).map(|presence| presence.transport).or(valid_session.map(|session| session.transport));
        let LastSeenTime { time: last_seen, is_exact: last_seen_exact } = self.last_seen(record);
        let description = &shown.description;
        let config = self.config(record, state);
        let config_error = (config.reason == ConfigCondition::Failed.into()).then(|| config.error.to_string());
        let unhealthy = record.shown_health().filter(|health| !health.healthy);
        let health_error = unhealthy.map(|health| ampora_redact::text(&health.last_error).into_owned());
        let error = config_error.into_iter().chain(health_error).find(|error| !error.is_empty());
        Agent {
            instance_uid: record.uid,
            name: description.name().into(),
            agent_type: description.agent_type().into(),
            agent_version: description.agent_version().into(),
            state: state.into(),
            left: record.has_left(),
            transport: transport.map(|transport| transport_name(transport).into()),
            owner_node: valid_session.map(|session| session.node.0),
            fence: valid_session.map(|session| session.fence.0),
            labels: merged_labels(&shown),
            reported_labels: description.intact_labels().map(|label| (label.key.into(), label.value.into())).collect(),
            labels_truncated: description.is_truncated(),
            labels_cut: description.cut_keys().map(Arc::from).collect(),
            server_labels: shown.profile.server_labels.iter().cloned().collect(),
            token_labels: self.token_labels(record, role),
            credential: credential::describe(&self.view.fleet, record.uid, self.api.backend.now().wall_time),
            capabilities: capability_names(record.capabilities),
            custom_capabilities: shown.custom_capability_names().cloned().collect(),
            custom_capabilities_truncated: record.has_more_custom_capabilities(),
            health: record.health.as_ref().map(|health| AgentHealth {
                healthy: health.healthy,
                status: ampora_redact::arc_str(&health.status),
                last_error: ampora_redact::arc_str(&health.last_error),
                component: self.api.state::<FaultCache>().get(record),
                hint: failure::health_hint(record.uid, health),
                since: rfc3339(health.since),
            }),
            config,
            error_filter: error.as_deref().map(error_filter),
            packages: packages(record),
            collector: AgentCollector {
                running: description.agent_version().into(),
                ..agent_collector(record, &self.view.fleet.desired(record))
            },
            group: self.view.fleet.group_of(record).map(|group| group.name.clone()),
            first_seen: rfc3339(record.first_seen),
            last_seen,
            last_seen_exact,
            last_change: rfc3339(record.last_change),
            dry_run: None,
            effect: None,
            region: None,
            incomplete: None,
        }
    }

    fn token_labels(&self, record: &AgentRecord, role: Role) -> BTreeMap<Arc<str>, Arc<str>> {
        let labels = self.view.fleet.token_labels(record.uid).iter();
        if role > Role::Viewer {
            return labels.cloned().collect();
        }
        labels.map(|(key, value)| (ampora_redact::arc_str(key), ampora_redact::labelled(key, value).into())).collect()
    }

    fn config(&self, record: &AgentRecord, state: AgentState) -> AgentConfig {
        let desired = self.view.fleet.desired(record);
        let version = desired.version.as_ref();
        let reason = config_condition(record, &desired, state);
        let render_error =
            if reason == ConfigCondition::CannotRender { failure::render_error(record, &desired) } else { None };
        let error: Arc<str> = match &render_error {
            Some(error) => error.message.as_str().into(),
            None => ampora_redact::arc_str(config_error(record, version, desired.has_failed()).text),
        };
        let error_code = if reason == ConfigCondition::Failed {
            failure::failure_code(record, &desired)
        } else {
            render_error.map(|error| error.code)
        };
        let is_error_current = reason == ConfigCondition::CannotRender
            || desired.has_failed()
            || version
                .is_none_or(|version| record.has_failed_to_apply(version) || record.download_error(version).is_some());
        let lacks_key = |spec| {
            record.secrets_of(spec).next().is_some() && self.api.backend.vault().missing_key(&self.view.fleet).is_some()
        };
        let keeps_withdrawn = is_stranded(record, &desired, &self.view.fleet) || runs_expired_part(record, &desired);
        let revision = desired
            .group
            .as_ref()
            .zip(version)
            .and_then(|(group, version)| self.view.fleet.revision_of(&group.name, version.id));
        AgentConfig {
            state: reason.state(keeps_withdrawn),
            revision_number: revision.map(|revision| revision.number),
            revision_summary: revision.map(|revision| Arc::clone(&revision.summary)),
            desired_hash: version.map(|version| record.hash_of(version).to_string()),
            desired: version.map(|version| desired_version(record, version)),
            withheld: withheld(record, &desired).map(|version| desired_version(record, version)),
            reported_hash: record.config.reported_hash.as_ref().map(hex::encode),
            // After a rollback or crash, report the failure instead of the agent's latest status.
            reported_status: status_name(if reason == ConfigCondition::Failed {
                ConfigStatus::Failed
            } else {
                record.config.status
            })
            .into(),
            error: if is_error_current { Arc::clone(&error) } else { Arc::from("") },
            effective_hash: record
                .effective
                .map(|hash| self.view.fleet.meta().hash_key.effective_hash(hash).to_string()),
            outdated: reason.is_outdated(),
            reason: reason.into(),
            hint: if reason == ConfigCondition::Applying && version.is_some_and(lacks_key) {
                failure::KEY_MISSING.into()
            } else {
                failure::hint(reason, record, &desired, &error, error_code.as_ref())
            },
            error_code: if is_error_current { error_code } else { None },
        }
    }
}

/// Returns the labels as selectors see them.
fn merged_labels(record: &AgentRecord) -> BTreeMap<Arc<str>, Arc<str>> {
    let reported_keys = record.description.intact_labels().map(|label| label.key);
    let keys = reported_keys.chain(record.profile.server_labels.iter().map(|(key, _)| &**key));
    keys.filter_map(|key| Some((Arc::from(key), Arc::from(record.label(key)??)))).collect()
}

fn packages(record: &AgentRecord) -> Option<AgentPackages> {
    let packages = record.profile.packages.as_ref()?;
    Some(AgentPackages {
        offered_hash: hex::encode(&packages.offered_hash),
        installed: packages.installed,
        pending: packages.pending,
        failed: packages.failed,
    })
}

/// Returns the OpAMP names of capability bits.
fn capability_names(bits: u64) -> Vec<String> {
    capabilities::names(bits).into_iter().map(Cow::into_owned).collect()
}
