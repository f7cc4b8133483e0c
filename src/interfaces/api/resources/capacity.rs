//! `GET /capacity`: reports the usage and limit of each resource, for the node that is closest to the limit.

use ampora_api_types::capacity::{Capacity, CapacityItem, CapacityUnit, SHOW_CAPACITY, UnmeasuredNode};
use ampora_api_types::paging::NoQuery;
use ampora_cluster::peer::Reading;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::backend::ProposeError;
use crate::http::extract::QueryParams;
use crate::http::problem::{Code, Problem};
use crate::http::route::{Route, VIEWER};
use crate::resources::backup_age::BackupAge;

/// A limited resource; see [`CapacityItem`].
struct Resource {
    name: &'static str,
    unit: CapacityUnit,
    /// What to adjust when the resource runs short: a setting, or something outside Ampora.
    setting: &'static str,
    advice: &'static str,
}

const RESOURCES: &[Resource] = &[
    Resource {
        name: "sessions",
        unit: CapacityUnit::Sessions,
        setting: "opamp.max_connections",
        advice: "Raise it together with the open-file limit, or add nodes.",
    },
    Resource {
        name: "agents",
        unit: CapacityUnit::Agents,
        setting: "agents.max",
        advice: "Raise it and agents.max_per_token, at 2 kB of memory per agent, or lower agents.forget_after_seconds.",
    },
    Resource {
        name: "memory",
        unit: CapacityUnit::Bytes,
        setting: "node.memory_limit_bytes",
        advice: "Give the node more memory. More nodes spread sessions, but not records.",
    },
    Resource {
        name: "files",
        unit: CapacityUnit::Files,
        setting: "LimitNOFILE",
        advice: "Raise the open-file limit of the process, or add nodes.",
    },
    Resource {
        name: "log",
        unit: CapacityUnit::Entries,
        setting: "cluster.log_max_entries",
        advice: "Repair or remove the member that lags. Above the limit, it needs a snapshot.",
    },
    Resource {
        name: "disk",
        unit: CapacityUnit::Bytes,
        setting: "node.data_dir",
        advice: "Enlarge the disk, or lower history.spool_max_bytes.",
    },
    // The age of the oldest status of an agent that waits to be written to the Raft log.
    Resource {
        name: "report_lag",
        unit: CapacityUnit::Seconds,
        setting: "nodes",
        advice: "Look for agents in a crash loop and for a slow disk. Otherwise, add nodes.",
    },
    // Until Postgres has them, events wait in the *spool*, the files of history on each node.
    Resource {
        name: "postgres_lag",
        unit: CapacityUnit::Seconds,
        setting: "history.spool_max_bytes",
        advice: "Repair or enlarge Postgres. A larger spool bridges a longer outage.",
    },
    Resource {
        name: "postgres_connections",
        unit: CapacityUnit::Connections,
        setting: "postgres.max_pool_size",
        advice: "Lower it, or raise max_connections in Postgres.",
    },
    // The difference between the clock of the listed node's machine and cluster time.
    Resource {
        name: "clock_skew",
        unit: CapacityUnit::Seconds,
        setting: "NTP",
        advice: "Synchronize the clock of this node. With two voters, check both.",
    },
    Resource {
        name: "backup_age",
        unit: CapacityUnit::Seconds,
        setting: "backup.interval_seconds",
        advice: "Set backup.directory or backup.s3. The holder of the backup lease logs failures.",
    },
];

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_CAPACITY, VIEWER, show)
            .description("Asks every member and waits at most four seconds. Also works without a leader.")
            .returns(200, "The usage of each resource")
            .errors(&[Code::Unavailable]),
    ]
}

async fn show(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<Capacity>, Problem> {
    let starting_error = || ProposeError::Unavailable("the node is starting".to_owned());
    let usage = api.backend.usage().await.ok_or_else(starting_error)?;
    let mut readings = Vec::new();
    let mut incomplete = Vec::new();
    for (node, result) in usage {
        match result {
            Ok(measured) => readings.extend(measured.into_iter().map(|reading| (Some(node.0), reading))),
            Err(reason) => incomplete.push(UnmeasuredNode { node_id: node.0, reason }),
        }
    }
    if let Some(BackupAge { age, max }) = BackupAge::of(&api) {
        readings.push((None, Reading::new("backup_age", age.as_secs(), max.as_secs())));
    }
    let items = RESOURCES.iter().map(|resource| highest_usage(resource, &readings)).collect();
    Ok(Json(Capacity { items, incomplete }))
}

/// Returns the item for a resource, using the reading that is closest to its limit.
fn highest_usage(resource: &Resource, readings: &[(Option<u64>, Reading)]) -> CapacityItem {
    let share_of = |reading: &Reading| reading.used as f64 / reading.limit.max(1) as f64;
    let readings =
        readings.iter().filter(|(_, reading)| reading.name == resource.name).map(|(node, reading)| (*node, reading));
    let (node_id, highest) = readings.max_by(|a, b| share_of(a.1).total_cmp(&share_of(b.1))).unzip();
    CapacityItem {
        name: resource.name.to_owned(),
        used: highest.map(|reading| reading.used),
        limit: highest.map(|reading| reading.limit),
        unit: resource.unit.clone(),
        share: highest.map(share_of),
        node_id: node_id.flatten(),
        setting: resource.setting.to_owned(),
        advice: resource.advice.to_owned(),
    }
}
