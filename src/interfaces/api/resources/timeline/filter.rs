//! The parameters that select events of the timeline.

use std::sync::Arc;

use ampora_api_types::timeline::{EventKind, TimelineEvent, TimelineQuery};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_time::WallTime;

use crate::http::extract::{invalid_parameter, parse_time_parameter};
use crate::http::problem::{Code, Problem};

/// The end of a range without `until`. It is far below the maximum, so that durations can still be added to it.
pub(super) const END_OF_TIME: WallTime = WallTime::from_ms(u64::MAX / 2);

/// The validated parameters of a request.
pub(super) struct TimelineFilter {
    pub(super) since: WallTime,
    pub(super) until: WallTime,
    /// The group that was asked for, or else that of the agent.
    pub(super) group: Option<Arc<str>>,
    pub(super) agent: Option<InstanceUid>,
    pub(super) kinds: Vec<EventKind>,
    /// In lower case.
    text: Option<String>,
}

impl TimelineFilter {
    pub(super) fn parse(fleet: &Fleet, query: &TimelineQuery) -> Result<Self, Problem> {
        let parse_time = |text: Option<&str>, pointer| text.map(|text| parse_time_parameter(text, pointer)).transpose();
        let since = parse_time(query.since.as_deref(), "/query/since")?.unwrap_or_default();
        let until = parse_time(query.until.as_deref(), "/query/until")?.unwrap_or(END_OF_TIME);
        if since >= until {
            return Err(invalid_parameter("since", "must be before until"));
        }
        let kinds = parse_kinds(query.kind.as_deref())?;
        let agent = query.agent.as_deref().map(|text| parse_agent(fleet, text)).transpose()?;
        let group_of_agent = || Some(Arc::clone(&fleet.group_of(fleet.agent(agent?)?)?.name));
        let group = query.group.as_deref().map(Arc::from).or_else(group_of_agent);
        Ok(Self { since, until, group, agent, kinds, text: query.text.as_deref().map(str::to_lowercase) })
    }

    /// Returns `true` if an event that concerns these groups and this agent is wanted.
    pub(super) fn covers(&self, groups: &[Arc<str>], agent: Option<InstanceUid>) -> bool {
        if let (Some(wanted), Some(agent)) = (self.agent, agent) {
            return wanted == agent;
        }
        match &self.group {
            Some(group) => groups.contains(group),
            None => self.agent.is_none(),
        }
    }

    /// Returns `true` if an event has a wanted kind and the wanted text.
    pub(super) fn accepts(&self, event: &TimelineEvent) -> bool {
        let texts = [Some(&*event.text), event.actor.as_deref(), event.group.as_deref(), event.comment.as_deref()];
        let has_text = |wanted: &String| texts.iter().flatten().any(|text| text.to_lowercase().contains(wanted));
        self.kinds.contains(&event.kind) && self.text.as_ref().is_none_or(has_text)
    }
}

fn parse_kinds(list: Option<&str>) -> Result<Vec<EventKind>, Problem> {
    let Some(list) = list else {
        return Ok(EventKind::ALL.iter().filter(|kind| **kind != EventKind::Access).cloned().collect());
    };
    let kinds: Vec<_> = list.split(',').map(|name| EventKind::from(name.trim())).collect();
    if !kinds.iter().all(|kind| EventKind::ALL.contains(kind)) {
        let names: Vec<_> = EventKind::ALL.iter().map(EventKind::as_str).collect();
        return Err(invalid_parameter("kind", &format!("must be one of {}", names.join(", "))));
    }
    Ok(kinds)
}

fn parse_agent(fleet: &Fleet, text: &str) -> Result<InstanceUid, Problem> {
    let uid = InstanceUid::parse_str(text).map_err(|_| invalid_parameter("agent", "must be an instance uid"))?;
    // History has the agents of all teams, also the forgotten ones, so a team may only ask for those that it has now.
    if fleet.scope().is_some() && fleet.agent(uid).is_none() {
        return Err(Problem::new(Code::AgentNotFound, format_args!("there is no agent {uid}")));
    }
    Ok(uid)
}
