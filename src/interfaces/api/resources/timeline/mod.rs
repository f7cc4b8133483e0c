//! `GET /timeline`: merges the audit records, the incidents and the history of one agent by the clock.
//!
//! All three are there without Postgres. A team sees its own part of each, because its backend narrows them.

mod events;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_api_types::timeline::{EventKind, LIST_TIMELINE, Timeline, TimelineEvent, TimelineQuery};
use ampora_fleet::records::{AuditRecord, Incident};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_storage_history::query::{Item, Query};
use ampora_time::WallTime;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::extract::{QueryParams, invalid_parameter, parse_time_parameter};
use crate::http::paging::{PageKey, PageRequest};
use crate::http::problem::{Code, Problem};
use crate::http::resource::Resource;
use crate::http::route::{Route, VIEWER};
use crate::resources::agents::history::{Offers, history_error, history_item};
use crate::resources::audit::{RECORDS_PER_READ, SCANNED_MAX, read_rows};
use crate::resources::groups::require_known_group;
use crate::resources::incidents::Shown;

/// The time by which the records of two leaders are assumed to be out of order at most.
const SKEW_MS: u64 = 60_000;

pub(super) const RESOURCE: Resource =
    Resource { tag: "timeline", text: "What happened when.", team_routes: &[routes], routes: &[], parameters: &[] };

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

/// The place of an event that is no audit record: its time, and a number that orders the events of one time.
type Place = (WallTime, u64);

/// The start of a page: the next audit record, and the place below which the other events are.
#[derive(Clone, Copy)]
struct Cursor(u64, Place);

impl PageKey for Cursor {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[seq, at, tie], []) = bytes.as_chunks() else { return None };
        Some(Self(u64::from_be_bytes(seq), (WallTime::from_ms(u64::from_be_bytes(at)), u64::from_be_bytes(tie))))
    }
}

/// An event that is no audit record.
enum Other<'a> {
    /// The start of an incident, or with `true` its end.
    Incident(&'a Incident, bool),
    Reported(Item),
}

/// The validated filters.
struct Wanted {
    since: WallTime,
    until: WallTime,
    /// The group that was asked for, or else that of the agent.
    group: Option<Arc<str>>,
    agent: Option<InstanceUid>,
    kinds: Vec<EventKind>,
    text: Option<String>,
}

impl Wanted {
    fn parse(fleet: &Fleet, query: &TimelineQuery) -> Result<Self, Problem> {
        let time =
            |text: &Option<String>, pointer| text.as_deref().map(|it| parse_time_parameter(it, pointer)).transpose();
        let since = time(&query.since, "/query/since")?.unwrap_or_default();
        let until = time(&query.until, "/query/until")?.unwrap_or(WallTime::from_ms(u64::MAX / 2));
        if since >= until {
            return Err(invalid_parameter("since", "must be before until"));
        }
        let kinds = match &query.kind {
            Some(names) => names.split(',').map(|name| EventKind::from(name.trim())).collect(),
            None => Vec::from_iter(EventKind::ALL.iter().filter(|kind| **kind != EventKind::Access).cloned()),
        };
        if !kinds.iter().all(|kind| EventKind::ALL.contains(kind)) {
            let names: Vec<_> = EventKind::ALL.iter().map(EventKind::as_str).collect();
            return Err(invalid_parameter("kind", &format!("must be one of {}", names.join(", "))));
        }
        query.group.as_deref().map_or(Ok(()), |name| require_known_group(fleet, name))?;
        let agent = query.agent.as_deref().map(|text| {
            let uid =
                InstanceUid::parse_str(text).map_err(|_| invalid_parameter("agent", "must be an instance uid"))?;
            // History has the agents of all teams, also the forgotten ones.
            let is_known = fleet.scope().is_none() || fleet.agent(uid).is_some();
            is_known
                .then_some(uid)
                .ok_or_else(|| Problem::new(Code::AgentNotFound, format_args!("there is no agent {uid}")))
        });
        let agent = agent.transpose()?;
        let of_agent = || Some(Arc::clone(&fleet.group_of(fleet.agent(agent?)?)?.name));
        let group = query.group.as_deref().map(Arc::from).or_else(of_agent);
        Ok(Self { since, until, group, agent, kinds, text: query.text.as_deref().map(str::to_lowercase) })
    }

    /// Returns `true` if an event that concerns these groups and this agent is wanted.
    fn covers(&self, groups: &[Arc<str>], agent: Option<InstanceUid>) -> bool {
        match (self.agent, agent) {
            (Some(wanted), Some(agent)) => wanted == agent,
            (wanted, _) => self.group.as_ref().map_or(wanted.is_none(), |group| groups.contains(group)),
        }
    }

    fn accepts(&self, event: &TimelineEvent) -> bool {
        let texts = [Some(&*event.text), event.by.as_deref(), event.group.as_deref(), event.comment.as_deref()];
        self.kinds.contains(&event.kind)
            && self
                .text
                .as_ref()
                .is_none_or(|wanted| texts.iter().flatten().any(|it| it.to_lowercase().contains(wanted)))
    }
}

/// `GET /timeline`.
async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<TimelineQuery>,
) -> Result<Json<Timeline>, Problem> {
    let filters = [&query.since, &query.until, &query.group, &query.agent, &query.kind, &query.text];
    let page = PageRequest::new(LIST_TIMELINE.signature.path, query.limit.as_deref(), &filters.map(Option::as_deref))?;
    let (view, symptoms) = (api.backend.view(), api.backend.symptoms());
    let (fleet, wanted) = (&view.fleet, Wanted::parse(&view.fleet, &query)?);
    let mut cursor = match page.after(query.r#continue.as_deref())? {
        Some(Cursor(seq, place)) => Cursor(seq.min(fleet.audit().last), place),
        None => Cursor(last_before(&api, fleet, wanted.until + SKEW_MS).await, (wanted.until, 0)),
    };
    let (mut others, floor) = other_events(&api, fleet, &wanted, cursor.1, page.limit).await?;
    let offers =
        wanted.agent.and_then(|uid| fleet.agent(uid)).map(|agent| Offers::of(fleet, agent)).unwrap_or_default();
    let (mut records, mut items) = (Records::new(&api, fleet, wanted.since), Vec::new());
    let has_more = loop {
        let record = records.peek(&mut cursor.0).await;
        let is_cut = record.is_none() && cursor.0 > 0;
        let next_other = others.last().map(|(place, _)| place.0);
        if record.is_none() && next_other.is_none()
            || is_cut
            || items.len() == page.limit
            || floor && next_other.is_none()
        {
            break record.is_some() || next_other.is_some() || is_cut || floor;
        }
        let event = if let Some(record) = record.filter(|record| Some(record.at) >= next_other) {
            cursor.0 = record.seq - 1;
            let (event, groups, agent) = events::of_record(fleet, &record, records.comment_on(&record));
            event.filter(|_| (wanted.since..wanted.until).contains(&record.at) && wanted.covers(&groups, agent))
        } else {
            others.pop().map(|(place, other)| {
                cursor.1 = place;
                match other {
                    Other::Incident(incident, is_end) => events::of_incident(&Shown::of(incident, &symptoms), is_end),
                    Other::Reported(item) => events::of_report(&history_item(item, &offers), wanted.group.clone()),
                }
            })
        };
        items.extend(event.filter(|event| wanted.accepts(event)));
    };
    let Cursor(seq, (at, tie)) = cursor;
    let r#continue = has_more.then(|| page.token([seq, at.as_ms(), tie].map(u64::to_be_bytes).as_flattened()));
    Ok(Json(Timeline { applied_index: view.applied_index, r#continue, items }))
}

/// Returns the events below a place that are no audit records, oldest first, and whether older ones are left out.
async fn other_events<'a>(
    api: &Api,
    fleet: &'a Fleet,
    wanted: &Wanted,
    below: Place,
    limit: usize,
) -> Result<(Vec<(Place, Other<'a>)>, bool), Problem> {
    let (mut all, mut oldest) = (Vec::new(), None);
    let incidents = fleet.incidents().filter(|it| wanted.covers(&it.symptom.groups, None));
    for incident in incidents.filter(|_| wanted.kinds.contains(&EventKind::Incident)) {
        all.push(((incident.symptom.since, 2 * incident.id), Other::Incident(incident, false)));
        all.extend(incident.until.map(|until| ((until, 2 * incident.id + 1), Other::Incident(incident, true))));
    }
    if let Some(agent) = wanted.agent.filter(|_| wanted.kinds.contains(&EventKind::Agent)) {
        // The events at the time of the place may have been listed already, so they must not fill the page.
        let (since, until, limit) =
            (Some(wanted.since), below.0 + 1, u16::try_from(limit + 32).unwrap_or(u16::MAX).min(1000));
        let until = (until.as_ms() < u64::MAX / 2).then_some(until);
        let found = api.backend.history(Query { agent, since, until, kinds: Vec::new(), below: None, limit });
        let found = found.await.map_err(history_error)?.page;
        oldest = found.next.and(found.items.last()).map(|item| item.position.at);
        all.extend(
            found.items.into_iter().map(|it| ((it.position.at, 1 << 63 | it.position.seq), Other::Reported(it))),
        );
    }
    all.retain(|(place, _)| *place < below && place.0 >= oldest.unwrap_or(wanted.since));
    all.sort_unstable_by_key(|(place, _)| *place);
    let is_cut = oldest.is_some() && !all.is_empty();
    Ok((all, is_cut))
}

/// Returns the number of the last audit record before a time, by bisection. A team searches all records.
async fn last_before(api: &Api, fleet: &Fleet, time: WallTime) -> u64 {
    let (mut low, mut high) = (fleet.audit().first.saturating_sub(1), fleet.audit().last);
    while low < high && time < api.backend.now().wall_time {
        let middle = high - (high - low) / 2;
        (low, high) =
            if api.audit_time(middle).await.is_some_and(|at| at >= time) { (low, middle - 1) } else { (middle, high) };
    }
    high
}

/// Reads the audit records backwards, in batches.
struct Records<'a> {
    api: &'a Api,
    first: u64,
    since: WallTime,
    /// The records of the last batch, oldest first, and the lowest number that it covers.
    batch: Vec<Arc<AuditRecord>>,
    batch_start: u64,
    scanned: u64,
    /// The latest comment, which follows the other records of its change.
    comment: Option<Arc<AuditRecord>>,
}

impl<'a> Records<'a> {
    fn new(api: &'a Api, fleet: &Fleet, since: WallTime) -> Self {
        Self {
            api,
            first: fleet.audit().first.max(1),
            since,
            batch: Vec::new(),
            batch_start: u64::MAX,
            scanned: 0,
            comment: None,
        }
    }

    /// Returns the newest readable record up to `seq`, and lowers `seq` to it. At the end, `seq` is 0. If it is not, and
    /// there is no record, the request has read all that it may.
    async fn peek(&mut self, seq: &mut u64) -> Option<Arc<AuditRecord>> {
        loop {
            while let Some(passed) = self.batch.pop_if(|record| record.seq > *seq) {
                self.comment = Some(passed).filter(|it| events::is_comment(it)).or(self.comment.take());
            }
            if let Some(record) = self.batch.last() {
                *seq = if record.at + SKEW_MS < self.since { 0 } else { record.seq };
                return (*seq > 0).then(|| Arc::clone(record));
            }
            *seq = (*seq).min(self.batch_start.saturating_sub(1));
            *seq = if *seq < self.first { 0 } else { *seq };
            if *seq == 0 || self.scanned >= SCANNED_MAX {
                return None;
            }
            // A page may begin between a comment and its change.
            let (start, end) = (seq.saturating_sub(RECORDS_PER_READ - 1).max(self.first), *seq + 4);
            let rows = read_rows(self.api, start, end).await.into_iter();
            self.batch = rows.filter_map(|it| it.row.ok().flatten()).collect();
            (self.batch_start, self.scanned) = (start, self.scanned + RECORDS_PER_READ);
        }
    }

    fn comment_on(&self, record: &AuditRecord) -> Option<&AuditRecord> {
        self.comment.as_deref().filter(|comment| comment.index == record.index)
    }
}
