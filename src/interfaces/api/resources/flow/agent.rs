//! `GET /agents/{uid}/flow` and `GET /agents/{uid}/logs`, which ask the agent's owner.

use ampora_api_types::flow::{
    AgentFlow, AgentLogs, AgentLogsQuery, ExporterFlow, FlowSeries, FlowState, LogLine, NotReportingCause,
    ProcessorFlow, ReceiverFlow, RevisionMarker,
};
use ampora_fleet::state::Fleet;
use ampora_flow::{Delivery, ExporterRates, ProcessorRates, ReceiverRates, Report};
use ampora_index::flow::{AgentFigures, Answer, FlowStatus, LogPage, Question};
use ampora_index::index::IndexedAgent;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;

use super::values::{self, HOUR_MS, MINUTE_SECONDS, rounded, signal_name};
use super::{ask, owner_unavailable};
use crate::Api;
use crate::http::backend::Now;
use crate::http::extract::{PathParams, QueryParams};
use crate::http::problem::{Code, Problem};
use crate::resources::agents::parse_uid;

async fn find(api: &Api, uid: &str) -> Result<(Fleet, IndexedAgent), Problem> {
    let uid = parse_uid(uid)?;
    let index = api.index().await?;
    let agent =
        index.agent(uid).ok_or_else(|| Problem::new(Code::AgentNotFound, format_args!("there is no agent {uid}")))?;
    Ok((index.fleet.clone(), agent.clone()))
}

/// `GET /agents/{uid}/flow`.
pub(super) async fn flow(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
) -> Result<Json<AgentFlow>, Problem> {
    let (fleet, agent) = find(&api, &uid).await?;
    let may_have_figures = !matches!(
        agent.flow,
        FlowStatus::Off
            | FlowStatus::Silent(NotReportingCause::Disconnected | NotReportingCause::OwnMetricsUnsupported)
    );
    let figures = match agent.owner() {
        Some(owner) if may_have_figures => {
            let Answer::Agent(figures) = ask(&api, owner, Question::Agent(agent.uid())).await? else {
                return Err(owner_unavailable());
            };
            figures
        }
        _ => None,
    };
    let status = if may_have_figures { FlowStatus::Silent(NotReportingCause::Starting) } else { agent.flow };
    let figures =
        figures.map_or(AgentFigures { status, report: None, losing_since: None, hour: Vec::new() }, |boxed| *boxed);
    Ok(Json(body(&figures, markers(&fleet, &agent, api.backend.now()))))
}

fn markers(fleet: &Fleet, agent: &IndexedAgent, now: Now) -> Vec<RevisionMarker> {
    let Some((attempt, rollout)) =
        agent.record.attempt().and_then(|attempt| Some((attempt, fleet.rollout_of(attempt)?)))
    else {
        return Vec::new();
    };
    let offered_at = now.wall_time - now.fleet_time.ms_since(attempt.offered_at);
    values::markers(fleet, rollout, offered_at, now.wall_time - HOUR_MS).collect()
}

fn body(AgentFigures { status, report, losing_since, hour }: &AgentFigures, markers: Vec<RevisionMarker>) -> AgentFlow {
    let report = report.as_ref();
    let signals = |report: &Report| {
        let rates = values::signal_rates(&report.signals, |signal| {
            let exporters = report.exporters.iter().filter(|exporter| exporter.signal == signal);
            exporters.filter_map(|exporter| exporter.queue_share).reduce(f64::max)
        });
        let unconfirmed = report.exporters.iter().filter(|exporter| exporter.delivery == Delivery::Unconfirmed);
        values::with_unconfirmed(rates, unconfirmed.map(|exporter| (exporter.signal, exporter.sent)))
    };
    AgentFlow {
        state: status.state().into(),
        reason: reason(*status, report),
        cause: if let FlowStatus::Silent(cause) = status { Some((*cause).into()) } else { None },
        losing_since: if status.state() == FlowState::Losing { losing_since.map(rfc3339) } else { None },
        at: report.map(|report| rfc3339(report.at)),
        interval_seconds: report.map(|report| report.interval_ms as f64 / 1000.0),
        signals: report.map(signals),
        receivers: report.iter().flat_map(|report| &report.receivers).map(receiver).collect(),
        processors: report.iter().flat_map(|report| &report.processors).map(processor).collect(),
        exporters: report.iter().flat_map(|report| &report.exporters).map(exporter).collect(),
        memory_bytes: report.and_then(|report| report.memory_bytes),
        cpu_cores: report.and_then(|report| report.cpu_cores).map(rounded),
        series: FlowSeries {
            step_seconds: MINUTE_SECONDS,
            points: hour.iter().map(values::agent_point).collect(),
            markers,
        },
        region: None,
    }
}

fn reason(status: FlowStatus, report: Option<&Report>) -> Option<String> {
    Some(match status {
        FlowStatus::Flowing => return None,
        FlowStatus::CannotBeJudged => {
            let exporter = report?
                .exporters
                .iter()
                .find(|exporter| exporter.delivery == Delivery::Unconfirmed && exporter.sent > 0.0)?;
            format!(
                "The delivery cannot be judged, because exporter `{}` counts items as sent without confirming it. The \
                 command `ampora configs check` names the setting that changes that.",
                ampora_redact::text(&exporter.id)
            )
        }
        FlowStatus::Losing | FlowStatus::Stuck | FlowStatus::Held => {
            ampora_redact::text(&format!("The agent loses data: {}.", report?.loss.as_ref()?)).into_owned()
        }
        FlowStatus::Idle => "No item arrived between the last two reports.".to_owned(),
        FlowStatus::Silent(cause) => values::not_reporting_text(cause).to_owned(),
        FlowStatus::Off => "The agent is not asked for its metrics. Switch flow on for its group.".to_owned(),
    })
}

fn receiver(rates: &ReceiverRates) -> ReceiverFlow {
    ReceiverFlow {
        id: ampora_redact::arc_str(&rates.id),
        signal: signal_name(rates.signal),
        accepted: rounded(rates.accepted),
        refused: rounded(rates.refused),
    }
}

fn processor(rates: &ProcessorRates) -> ProcessorFlow {
    ProcessorFlow {
        id: ampora_redact::arc_str(&rates.id),
        signal: signal_name(rates.signal),
        incoming: rounded(rates.passed + rates.filtered),
        outgoing: rounded(rates.passed),
        filtered: rounded(rates.filtered),
    }
}

fn exporter(rates: &ExporterRates) -> ExporterFlow {
    let (sent, unconfirmed) =
        if rates.delivery == Delivery::Unconfirmed { (0.0, rates.sent) } else { (rates.sent, 0.0) };
    ExporterFlow {
        id: ampora_redact::arc_str(&rates.id),
        signal: signal_name(rates.signal),
        destination: rates.destination.as_ref().map(ampora_redact::arc_str),
        sent: rounded(sent),
        unconfirmed: rounded(unconfirmed),
        failed: rounded(rates.failed),
        queue_share: rates.queue_share.map(rounded),
        losing: rates.delivery == Delivery::Losing,
    }
}

/// `GET /agents/{uid}/logs`.
pub(super) async fn logs(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<AgentLogsQuery>,
) -> Result<Json<AgentLogs>, Problem> {
    let (fleet, agent) = find(&api, &uid).await?;
    let stream = fleet.log_stream(agent.uid(), api.backend.now().fleet_time);
    let page = match agent.owner() {
        Some(owner) if stream.is_some() => {
            let question = Question::Log { uid: agent.uid(), after: query.after.unwrap_or(0) };
            let Answer::Log(page) = ask(&api, owner, question).await? else { return Err(owner_unavailable()) };
            page
        }
        _ => LogPage::default(),
    };
    let items = page.lines.into_iter().map(|(seq, line)| LogLine {
        seq,
        at: rfc3339(line.at),
        level: line.level.name().into(),
        message: line.text.into(),
    });
    Ok(Json(AgentLogs {
        until: stream.map(|stream| rfc3339(stream.until_wall)),
        items: items.collect(),
        dropped: page.dropped,
    }))
}
