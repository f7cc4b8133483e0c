//! `GET /timeline`: merges the audit records, the incidents and the history of one agent by the clock.
//!
//! All three are available without Postgres. A team sees only its own part of each, because its backend filters them.

#[cfg(test)]
mod audit_tests;
mod events;
mod filter;
mod records;
mod sentence;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_api_types::agents::Coverage;
use ampora_api_types::timeline::{EventKind, LIST_TIMELINE, Timeline, TimelineEvent, TimelineQuery};
use ampora_fleet::records::{AuditRecord, Incident};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::RELAPSES_MAX;
use ampora_ids::InstanceUid;
use ampora_storage_history::query::{Item, Query};
use ampora_time::WallTime;
use axum::Json;
use axum::extract::State;

use self::filter::{END_OF_TIME, TimelineFilter};
use self::records::{AuditReader, Next};
use crate::Api;
use crate::http::extract::QueryParams;
use crate::http::paging::{PageKey, PageRequest};
use crate::http::problem::{Code, Problem};
use crate::http::resource::Resource;
use crate::http::route::{Route, VIEWER};
use crate::resources::agents::coverage;
use crate::resources::agents::history::{history_error, history_item};
use crate::resources::groups::require_known_group;

/// The most events that one incident has.
const INCIDENT_EVENTS_MAX: u64 = 2 * (RELAPSES_MAX as u64 + 1);

/// This bit of [`Position::tie`] is set for the reports of an agent, so that they never collide with events of
/// incidents.
const REPORT_BIT: u64 = 1 << 63;

/// The number of reports that are read beyond the limit of a page, because the previous page may already have listed
/// the newest of them.
const REPORTS_SPARE: usize = 32;

/// The most reports that history returns at once.
const REPORTS_MAX: u16 = 1000;

/// The assumed maximum clock skew between two leaders, by which the times of audit records can be out of order.
const SKEW_MS: u64 = 60_000;

pub(super) const RESOURCE: Resource = Resource {
    tag: "timeline",
    text: "What happened when.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_TIMELINE, VIEWER, list)
            .description(
                "Lists changes with their comments, the steps of rollouts, and the starts and ends of incidents. A \
                 request reads at most 10000 audit records, so a filtered page may be short or empty and still have a \
                 `continue` token.",
            )
            .returns(200, "A page of results")
            .errors(&[Code::AgentNotFound, Code::GroupNotFound, Code::HistoryUnavailable]),
    ]
}

/// The position of an event that is no audit record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    at: WallTime,
    /// Orders the events of one time.
    tie: u64,
}

/// The start of a page.
#[derive(Clone, Copy)]
struct Cursor {
    /// The number of the next audit record; 0 after the oldest.
    seq: u64,
    /// The other events of the page are below this position.
    below: Position,
}

impl Cursor {
    fn encode(self) -> [[u8; 8]; 3] {
        [self.seq, self.below.at.as_ms(), self.below.tie].map(u64::to_be_bytes)
    }
}

impl PageKey for Cursor {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[seq, at, tie], []) = bytes.as_chunks() else { return None };
        let below = Position { at: WallTime::from_ms(u64::from_be_bytes(at)), tie: u64::from_be_bytes(tie) };
        Some(Self { seq: u64::from_be_bytes(seq), below })
    }
}

/// An event that is no audit record.
enum OtherEvent<'a> {
    /// The event at this index among those of an incident.
    Incident(&'a Incident, usize),
    /// The incident spread to a group at this time. In that group's timeline, this replaces the opening at the index.
    Spread {
        incident: &'a Incident,
        index: usize,
        group: &'a Arc<str>,
        at: WallTime,
    },
    Report(Item),
}

/// The events of a page that are no audit records.
struct OtherEvents<'a> {
    /// Oldest first.
    events: Vec<(Position, OtherEvent<'a>)>,
    /// Whether older reports exist that were not read. The page then ends with the last of `events`.
    has_older: bool,
    /// The gaps in the agent's reports, if those were asked for.
    coverage: Option<Coverage>,
}

/// `GET /timeline`.
async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<TimelineQuery>,
) -> Result<Json<Timeline>, Problem> {
    let parameters = [&query.since, &query.until, &query.group, &query.agent, &query.kind, &query.text];
    let page =
        PageRequest::new(LIST_TIMELINE.signature.path, query.limit.as_deref(), &parameters.map(Option::as_deref))?;
    let view = api.backend.view();
    let fleet = &view.fleet;
    let filter = TimelineFilter::parse(fleet, &query)?;
    if let Some(name) = &query.group
        && let Err(unknown) = require_known_group(fleet, name)
        && !records::may_name_group(&api, fleet, name).await
    {
        return Err(unknown);
    }
    let mut cursor = match page.after::<Cursor>(query.r#continue.as_deref())? {
        Some(cursor) => Cursor { seq: cursor.seq.min(fleet.audit().last), ..cursor },
        None => Cursor {
            seq: records::last_before(&api, fleet, filter.until + SKEW_MS).await,
            below: Position { at: filter.until, tie: 0 },
        },
    };
    let mut others = other_events(&api, fleet, &filter, cursor.below, page.limit).await?;
    let mut audit = AuditReader::new(&api, fleet, filter.since);
    let mut items = Vec::new();
    let has_more = loop {
        let record = match audit.peek(&mut cursor.seq).await {
            Next::Record(record) => Some(record),
            Next::End => None,
            Next::ScanLimitReached => break true,
        };
        let next_other = others.events.last().map(|(position, _)| position.at);
        if next_other.is_none() && (record.is_none() || others.has_older) {
            break others.has_older;
        }
        if items.len() == page.limit {
            break true;
        }
        let event = if let Some(record) = record.filter(|record| Some(record.at) >= next_other) {
            cursor.seq = record.seq - 1;
            event_of_record(fleet, &filter, &record)
        } else if let Some((position, other)) = others.events.pop() {
            cursor.below = position;
            Some(match other {
                OtherEvent::Incident(incident, index) => events::of_incident(incident, index, &incident.events[index]),
                OtherEvent::Spread { incident, index, group, at } => events::of_spread(incident, index, group, at),
                OtherEvent::Report(item) => events::of_report(&history_item(item)),
            })
        } else {
            None
        };
        items.extend(event.filter(|event| filter.accepts(event)));
    };
    let r#continue = has_more.then(|| page.token(cursor.encode().as_flattened()));
    Ok(Json(Timeline { applied_index: view.applied_index, r#continue, items, coverage: others.coverage }))
}

fn event_of_record(fleet: &Fleet, filter: &TimelineFilter, record: &AuditRecord) -> Option<TimelineEvent> {
    let is_in_time = (filter.since..filter.until).contains(&record.at);
    if is_in_time && filter.covers(&record.subject.groups, record.subject.agent) {
        events::of_record(record, fleet.scope().is_some())
    } else {
        None
    }
}

/// Returns the events below a position that are no audit records.
async fn other_events<'a>(
    api: &Api,
    fleet: &'a Fleet,
    filter: &TimelineFilter,
    below: Position,
    limit: usize,
) -> Result<OtherEvents<'a>, Problem> {
    let mut events = Vec::new();
    if filter.kinds.contains(&EventKind::Incident) {
        for incident in fleet.incidents() {
            if !filter.covers(&incident.alert.groups, None) && !filter.covers(&incident.earlier_groups, None) {
                continue;
            }
            events.extend(incident_events(incident, filter.group.as_deref()));
        }
    }
    // The time of the oldest report that was read, if there are older ones.
    let mut read_until = None;
    let mut coverage = None;
    if let Some(agent) = filter.agent
        && filter.kinds.contains(&EventKind::Agent)
    {
        let found = api.backend.history(report_query(agent, filter.since, below.at, limit)).await;
        let found = found.map_err(history_error)?;
        coverage = Some(coverage::present(api, &found.coverage));
        let found = found.page;
        read_until = found.next.and(found.items.last()).map(|item| item.position.at);
        for item in found.items {
            let position = Position { at: item.position.at, tie: REPORT_BIT | item.position.seq };
            events.push((position, OtherEvent::Report(item)));
        }
    }
    events.retain(|(position, _)| *position < below && position.at >= read_until.unwrap_or(filter.since));
    events.sort_unstable_by_key(|(position, _)| *position);
    let has_older = read_until.is_some() && !events.is_empty();
    Ok(OtherEvents { events, has_older, coverage })
}

/// Returns the events of an incident for the timeline of a group, or for the whole timeline.
fn incident_events<'a>(incident: &'a Incident, group: Option<&str>) -> Vec<(Position, OtherEvent<'a>)> {
    let late_group = group.and_then(|group| incident.late_groups.get_key_value(group));
    let first = late_group.map_or(0, |(_, late)| late.opening);
    let mut events = Vec::new();
    for (index, event) in incident.events.iter().enumerate().skip(first) {
        let tie = incident.id * INCIDENT_EVENTS_MAX + index as u64;
        if index == first
            && let Some((group, late)) = late_group
            && let Some(at) = late.spread_at
        {
            events.push((Position { at, tie }, OtherEvent::Spread { incident, index, group, at }));
        } else {
            events.push((Position { at: event.at, tie }, OtherEvent::Incident(incident, index)));
        }
    }
    events
}

/// Returns the query for the reports of an agent up to and including the time `last`.
fn report_query(agent: InstanceUid, since: WallTime, last: WallTime, limit: usize) -> Query {
    let until = (last < END_OF_TIME).then(|| last + 1);
    let limit = u16::try_from(limit + REPORTS_SPARE).unwrap_or(u16::MAX).min(REPORTS_MAX);
    Query { agent, since: Some(since), until, kinds: Vec::new(), below: None, limit }
}
