//! `ampora cluster recover`: turns a stopped member into a single-node cluster, and reports the data that may be lost.
//!
//! The stopped member is called the *survivor*. The recovered cluster gets a new random ID, its *lineage*.

use std::sync::Arc;

use ampora_base::clock::SystemClock;
use ampora_base::config;
use ampora_base::entropy;
use ampora_base::process::restrict_umask;
use ampora_cluster::recover::StoppedNode;
use ampora_time::Clock;
use ampora_time::timestamp::rfc3339;
use serde::Serialize;

use crate::args::ConnectionArgs;
use crate::client::cells::{cell, optional};
use crate::client::output::Renderers;
use crate::client::text::{RenderOptions, card};
use crate::client::{build_runtime, output_settings};
use crate::{CliError, ProcessContext, sources};

/// Arguments of `cluster recover`. One of them is required.
#[derive(Clone, Copy, Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct RecoverArgs {
    /// Only show what this node has, and what may be lost
    #[arg(long)]
    dry_run: bool,
    /// Accept these losses and recover
    #[arg(long)]
    yes: bool,
}

/// The kinds of data that a recovery may lose, as shown to the user.
const POSSIBLE_LOSSES: [&str; 5] = [
    "Changes that were accepted after this node's last entry. Agents return to the configurations in this log.",
    "Revocations among those changes: such tokens are valid again.",
    "Queued restarts and messages, which end as outcome_unknown.",
    "Join tokens, browser sessions, and the admin.token of every other node.",
    "History that only the other nodes have.",
];

/// The state of the survivor, and the result of the recovery.
#[derive(Serialize)]
struct Report {
    node_id: u64,
    previous_cluster_id: String,
    term: u64,
    last_log_index: u64,
    last_entry_at: String,
    unconfirmed_entries: u64,
    agents: usize,
    removed_nodes: Vec<RemovedNode>,
    may_be_lost: &'static [&'static str],
    /// Absent in a dry run.
    #[serde(flatten)]
    recovered: Option<Recovered>,
}

#[derive(Serialize)]
struct RemovedNode {
    id: u64,
    address: Arc<str>,
}

#[derive(Serialize)]
struct Recovered {
    cluster_id: String,
    /// The directory with the previous state.
    set_aside: String,
}

const VIEW: Renderers<Report> = Renderers {
    text: report_text,
    names: |report| vec![optional(report.recovered.as_ref().map(|recovered| &recovered.cluster_id))],
};

pub(in crate::client) fn run(
    args: RecoverArgs,
    connection: ConnectionArgs,
    process: &ProcessContext,
) -> Result<(), CliError> {
    if connection.client.url.is_some() || connection.client.context.is_some() || connection.client.region.is_some() {
        return Err(CliError::Usage(
            "`cluster recover` works on a local data directory: leave out --context, --url and --region",
        ));
    }
    restrict_umask();
    let output = output_settings(&connection, process);
    let config = config::load_without_listeners(&sources(connection.source, process))?.config;
    let recovery_error = |error| CliError::Failed(format!("cannot recover: {error:#}"));
    let runtime = build_runtime()?;
    let opened = runtime.block_on(StoppedNode::open_survivor(&config));
    runtime.shutdown_background();
    let survivor = opened.map_err(recovery_error)?;
    let mut report = survivor_report(&survivor);
    let now = SystemClock.wall_time();
    if args.yes {
        let lineage = u128::from_be_bytes(entropy::bytes());
        let old_state_path = survivor.recover(lineage, now).map_err(recovery_error)?;
        let set_aside = old_state_path.display().to_string();
        report.recovered = Some(Recovered { cluster_id: format!("{lineage:032x}"), set_aside });
    }
    output.show(&report.into(), VIEW, now)
}

fn survivor_report(survivor: &StoppedNode) -> Report {
    let fleet = &survivor.state.fleet;
    let log_end = &survivor.state.end;
    let other_members = fleet.peers().filter(|peer| peer.id != survivor.node);
    let other_members = other_members.map(|peer| RemovedNode { id: peer.id.0, address: peer.address.clone() });
    let last_entry_at = fleet.agreed_wall_time(fleet.meta().fleet_time).unwrap_or_default();
    Report {
        node_id: survivor.node.0,
        previous_cluster_id: format!("{:032x}", fleet.meta().lineage),
        term: log_end.term,
        last_log_index: log_end.index,
        last_entry_at: rfc3339(last_entry_at),
        unconfirmed_entries: log_end.unconfirmed_count,
        agents: fleet.agents_len(),
        removed_nodes: other_members.collect(),
        may_be_lost: &POSSIBLE_LOSSES,
        recovered: None,
    }
}

fn report_text(report: &Report, _: &RenderOptions) -> String {
    let other_members = report.removed_nodes.iter().map(|node| format!("node {} at {}", node.id, cell(&node.address)));
    let details = card(&[
        ("survivor", format!("node {} of {}", report.node_id, report.previous_cluster_id)),
        ("log", format!("term {}, index {}", report.term, report.last_log_index)),
        ("last entry", cell(&report.last_entry_at)),
        ("unconfirmed", format!("{} entries, which are kept", report.unconfirmed_entries)),
        ("agents", cell(report.agents)),
        ("removes", Vec::from_iter(other_members).join("\n")),
        ("may be lost", report.may_be_lost.join("\n")),
    ]);
    match &report.recovered {
        Some(Recovered { cluster_id, set_aside }) => format!(
            "{details}\nThis node is now the only member of cluster {cluster_id}.\n\
             Its previous state is in {}.\n\
             Start it as before, and add nodes with empty data directories.\n",
            cell(set_aside)
        ),
        None => format!("{details}\nNothing was changed. Keep the other nodes off, and repeat with --yes.\n"),
    }
}
