//! `GET /flow`: for the whole fleet or one group, reads the cluster-wide sums that this node keeps (`ClusterFlow`). For
//! any other filter, asks the nodes that own the matching agents.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ampora_api_types::flow::{FleetFlow, FlowQuery, FlowState};
use ampora_flow::Series;
use ampora_ids::NodeId;
use ampora_index::flow::{Answer, Archive, ClusterFlow, Figures, HourSums, Question, Subject, Tiers};
use ampora_index::index::AgentIndex;
use ampora_index::query::AgentFilter;
use ampora_time::WallTime;
use axum::Json;
use axum::extract::State;
use futures_util::future::join_all;
use parking_lot::RwLock;

use super::overview::{FlowAgentCounts, Overview};
use super::values::{self, HOUR_MS, MINUTE_SECONDS};
use crate::Api;
use crate::http::blocking::blocking;
use crate::http::extract::{QueryParams, ReadRequest, invalid_parameter, parse_time_parameter};
use crate::http::problem::Problem;
use crate::resources::agents::filter::query_filter;

/// The maximum number of reporting agents whose last hour is summed for a filter.
const HOUR_AGENTS_MAX: usize = 10_000;

/// `GET /flow`.
pub(super) async fn show(
    State(api): State<Api>,
    QueryParams(query): QueryParams<FlowQuery>,
    reader: ReadRequest,
) -> Result<Json<FleetFlow>, Problem> {
    let filter = query_filter(query.filter.as_deref(), reader.caller.role)?;
    let now = api.backend.now().wall_time;
    let period = parse_period(query.since.as_deref(), query.until.as_deref(), now)?;
    let since = period.as_ref().map(|period| period.start);
    let overview = Overview { signal: query.signal, since: since.unwrap_or(now - HOUR_MS), ..Overview::default() };
    let index = api.index().await?;
    let group = filter.only_group().cloned();
    // The cluster flow has sums by group, so it cannot tell a team's agents from the others in a group without a team.
    let is_in_cluster_flow = match api.team() {
        None => filter.is_all() || group.is_some(),
        Some(_) => group.as_ref().is_some_and(|name| index.fleet.group(name).is_some()),
    };
    if is_in_cluster_flow {
        let cluster_flow = api.backend.flow();
        let archive = api.backend.flow_archive(group.as_deref());
        let overview = Overview { group, ..overview };
        blocking(move || {
            of_cluster_flow(
                overview,
                &index,
                &cluster_flow,
                &archive,
                since.is_some(),
                period.map_or(now, |period| period.end),
            )
        })
        .await
        .map(Json)
    } else if query.until.is_some() {
        Err(invalid_parameter("until", "needs the whole fleet or the filter group=NAME"))
    } else {
        of_owners(overview, &api.for_counts(), filter).await.map(Json)
    }
}

/// Parses the parameters `since` and `until`. Returns `None` if neither is given.
pub(super) fn parse_period(
    since: Option<&str>,
    until: Option<&str>,
    now: WallTime,
) -> Result<Option<Range<WallTime>>, Problem> {
    let since = since.map(|text| parse_time("since", text, now)).transpose()?;
    let until = until.map(|text| parse_time("until", text, now)).transpose()?;
    if until.is_some_and(|until| since.is_none_or(|since| since >= until)) {
        return Err(invalid_parameter("until", "needs an earlier since, within the last week"));
    }
    Ok(since.map(|since| since..until.unwrap_or(now)))
}

/// Parses a time, or an age in minutes, hours or days. The result is within the last week.
fn parse_time(name: &str, text: &str, now: WallTime) -> Result<WallTime, Problem> {
    let units = [('m', HOUR_MS / 60), ('h', HOUR_MS), ('d', 24 * HOUR_MS)];
    let age = units.into_iter().find_map(|(unit, ms)| Some((text.strip_suffix(unit)?, ms)));
    let since = match age {
        None => parse_time_parameter(text, &format!("/query/{name}"))?,
        Some((number, unit_ms)) => {
            let number =
                number.parse::<u32>().map_err(|_| invalid_parameter(name, "is a time, or an age such as 24h"))?;
            now - u64::from(number) * unit_ms
        }
    };
    Ok(since.clamp(now - Series::SPAN_MS, now))
}

fn of_cluster_flow(
    mut overview: Overview,
    index: &AgentIndex,
    cluster_flow: &ClusterFlow,
    archive: &RwLock<Archive>,
    wants_means: bool,
    now: WallTime,
) -> FleetFlow {
    let group = overview.group.clone();
    let since = overview.since;
    let counts = index.count_flow_statuses().filter(|count| group.is_none() || count.group == group.as_ref());
    counts.for_each(|count| overview.agent_counts.add(count.group, count.status, count.agents));
    overview.traffic = cluster_flow.figures.traffic(&Tiers::of(&index.fleet), group.as_deref());
    overview.missing.clone_from(&cluster_flow.missing);
    let archive = archive.read();
    if wants_means {
        archive.average(&mut overview.traffic, group.as_ref(), since, now);
    }
    let points = archive.points(&group.clone().map_or(Subject::Fleet, |name| Subject::Group(Some(name))), since, now);
    for name in overview.traffic.destinations().into_keys() {
        let subject = match &group {
            None => Subject::Destination(Arc::clone(&name)),
            Some(group) => Subject::Edge(Some(Arc::clone(group)), Arc::clone(&name)),
        };
        let known: BTreeMap<_, _> =
            archive.points(&subject, since, now).into_iter().map(|point| (point.at, point.signals)).collect();
        overview.trends.insert(name, points.iter().map(|point| known.get(&point.at).copied()).collect());
    }
    drop(archive);
    overview.step_seconds = u32::try_from(Series::step_ms(since, now) / 1000).unwrap_or(u32::MAX);
    overview.points = points.iter().map(values::stored_point).collect();
    overview.render(index, &cluster_flow.figures)
}

async fn of_owners(mut overview: Overview, api: &Api, filter: AgentFilter) -> Result<FleetFlow, Problem> {
    let scan = api.scan(move |index| {
        let mut agent_counts = FlowAgentCounts::default();
        let mut owners = BTreeMap::<NodeId, Vec<_>>::new();
        for agent in index.unordered().filter(|agent| filter.matches(agent) && !agent.record.has_left()) {
            agent_counts.add(agent.assignment.group.as_ref(), agent.flow, 1);
            if agent.flow.state() != FlowState::Off
                && let Some(owner) = agent.owner()
            {
                owners.entry(owner).or_default().push(agent.uid());
            }
        }
        (index, agent_counts, owners)
    });
    let (index, agent_counts, owners) = scan.await?;
    let with_hour = owners.values().map(Vec::len).sum::<usize>() <= HOUR_AGENTS_MAX;
    let calls = owners.into_iter().map(|(owner, uids)| async move {
        (owner, api.backend.ask_owner(owner, Question::Selection { uids, with_hour }).await)
    });
    let mut figures = Figures::default();
    let mut hour = HourSums::default();
    for (owner, answer) in join_all(calls).await {
        if let Some(Answer::Selection(part, part_of_hour)) = answer {
            figures.merge(&part);
            hour.merge(&part_of_hour);
        } else {
            overview.missing.push(owner);
        }
    }
    let points = hour.into_points().filter(|point| point.at >= overview.since);
    overview.points = points.map(|point| values::agent_point(&point)).collect();
    let traffic = figures.traffic(&Tiers::of(&index.fleet), None);
    let overview = Overview { agent_counts, traffic, step_seconds: MINUTE_SECONDS, ..overview };
    blocking(move || overview.render(&index, &figures)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_is_a_time_or_an_age_within_the_last_week() {
        let now = WallTime::from_ms(1000 * HOUR_MS);
        let hours = |text| parse_time("since", text, now).ok().map(|since| now.ms_since(since) / HOUR_MS);
        let texts = ["120m", "24h", "30d", "1970-02-11T13:00:00Z", "2999-01-01T00:00:00Z", "-1h", "h", "soon"];
        assert_eq!(texts.map(hours), [Some(2), Some(24), Some(168), Some(3), Some(0), None, None, None]);
    }
}
