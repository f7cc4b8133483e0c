//! Converts incidents, whose codes and causes were stored as strings. An open incident keeps its id while its cause
//! lasts.

use std::sync::Arc;

use ampora_fleet::records::{Alert, AlertCode, Cause, Incident, NoticeKind, WatchedSource};
use ampora_flow::Signal;
use ampora_ids::{NodeId, RevisionSpecId};
use ampora_time::WallTime;

use super::filters::present_filter;
use super::layouts::Input;
use crate::codec::CodecError;

pub(super) fn incident(input: &mut Input<'_>) -> Result<Incident, CodecError> {
    let id = input.read()?;
    let mut alert = alert(input)?;
    // The kind of the notice that announced the same cause, if there was one.
    let equivalent_notice: Option<NoticeKind> = input.read()?;
    let until: Option<WallTime> = input.read()?;
    let changed_at = input.read()?;
    let relapses = input.read()?;

    if alert.code == AlertCode::RevisionBlocked && alert.message.is_none() {
        alert.code = AlertCode::TeamsLeftOut;
    }
    let opened_as = match equivalent_notice {
        Some(NoticeKind::DataLoss) => AlertCode::DataLoss,
        Some(NoticeKind::RolloutPaused) => AlertCode::RolloutPaused,
        Some(NoticeKind::RolloutRollingBack) => AlertCode::RevisionBlocked,
        // The incident opened without such a notice and got this code later, so it must also close without one.
        None if [AlertCode::DataLoss, AlertCode::RolloutPaused, AlertCode::RevisionBlocked].contains(&alert.code) => {
            AlertCode::ConfigFailed
        }
        _ => alert.code,
    };
    let mut incident = Incident { opened_as, relapses, ..Incident::opened(id, alert, changed_at) };
    if let Some(until) = until {
        incident.close(until, changed_at);
    }
    Ok(incident)
}

fn alert(input: &mut Input<'_>) -> Result<Alert, CodecError> {
    let _kind: String = input.read()?;
    let code: String = input.read()?;
    Ok(Alert {
        code: alert_code(&code).ok_or_else(|| CodecError::new("an incident has an unknown code"))?,
        is_error: input.read()?,
        team: input.read()?,
        is_for_all_teams: input.read()?,
        causes: input.read::<Vec<String>>()?.iter().filter_map(|text| cause(text)).collect(),
        groups: input.read()?,
        title: input.read()?,
        detail: input.read()?,
        message: input.read()?,
        figure: input.read()?,
        baseline: input.read()?,
        agents: input.read()?,
        filter: input.read::<Option<String>>()?.as_deref().map(present_filter),
        rollout: input.read()?,
        signals: input.read()?,
        destination: input.read()?,
        since: input.read()?,
    })
}

fn alert_code(name: &str) -> Option<AlertCode> {
    Some(match name {
        "node_down" => AlertCode::NodeDown,
        "not_listening" => AlertCode::MonitoringGap,
        "refused" => AlertCode::AgentsRefused,
        "drift" => AlertCode::Drift,
        "rollout_paused" => AlertCode::RolloutPaused,
        "data_loss" => AlertCode::DataLoss,
        "silence" => AlertCode::Silence,
        "agents_lost" => AlertCode::AgentsLost,
        "stranded" => AlertCode::Stranded,
        "ended_part" => AlertCode::ExpiredPartRunning,
        "config_failed" => AlertCode::ConfigFailed,
        "unhealthy" => AlertCode::Unhealthy,
        "diverged" => AlertCode::Diverged,
        "no_capability" => AlertCode::RemoteConfigUnsupported,
        "held" => AlertCode::Held,
        "cannot_render" => AlertCode::CannotRender,
        "quarantined" => AlertCode::RevisionBlocked,
        "silent" => AlertCode::AgentsStale,
        _ => return None,
    })
}

fn cause(text: &str) -> Option<Cause> {
    let unless_empty = |name: &str| (!name.is_empty()).then(|| Arc::from(name));
    if let Some(group) = text.strip_prefix("loss within ") {
        return Some(Cause::LossWithin(unless_empty(group)));
    }
    let (kind, rest) = text.split_once('/')?;
    Some(match kind {
        "node" => Cause::Node(NodeId(rest.parse().ok()?)),
        "refused" => Cause::Refusal(rest.into()),
        "source" => Cause::Drift(rest.into()),
        "loss" => Cause::LossTo(rest.into()),
        "lost" => Cause::AgentsLost(unless_empty(rest)),
        "silence" => Cause::Silence(rest.into()),
        "release" => {
            let (group, id) = rest.split_once('/')?;
            Cause::RevisionSpec {
                group: group.into(),
                spec: RevisionSpecId(u128::from_str_radix(id, 16).ok()?.to_be_bytes()),
            }
        }
        "silent" => {
            let (group, source) = rest.split_once('/')?;
            Cause::SilentSource { group: group.into(), source: watched_source(source)? }
        }
        code => Cause::Agents { code: alert_code(code)?, error_pattern: unless_empty(rest) },
    })
}

fn watched_source(name: &str) -> Option<WatchedSource> {
    Some(match (name, name.split_once('/')) {
        ("agents", _) => WatchedSource::Agents,
        ("figures", _) => WatchedSource::OwnMetrics,
        (_, Some((signal, receiver))) => WatchedSource::Receiver(Signal::named(signal)?, receiver.into()),
        (signal, None) => WatchedSource::Signal(Signal::named(signal)?),
    })
}
