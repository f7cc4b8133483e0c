//! `ampora cluster recover`: turns a stopped member into a single-node cluster, and reports the data that may be lost.
//!
//! The stopped member is called the *survivor*. The recovered cluster gets a new random ID, its *lineage*.

use ampora_base::clock::SystemClock;
use ampora_base::config;
use ampora_base::entropy;
use ampora_base::process::restrict_umask;
use ampora_base::timestamp::rfc3339;
use ampora_cluster::recover::StoppedNode;
use ampora_raft::time::Clock;
use serde_json::{Value, json};

use crate::args::ConnectionArgs;
use crate::client::output::Renderers;
use crate::client::text::{RenderOptions, card, cell, items, text_at};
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
    "Changes that the others accepted after this node's last entry. Agents return to the configurations in this log.",
    "Revocations among those changes: such tokens are valid again.",
    "Queued restarts and messages, which end as outcome_unknown.",
    "Join tokens, browser sessions, and the admin.token of every other node.",
    "History that only the other nodes have.",
];

const VIEW: Renderers<serde_json::Value> =
    Renderers { text: report_text, names: |report| vec![cell(report, "/cluster_id")] };

pub(in crate::client) fn run(
    args: RecoverArgs,
    connection: ConnectionArgs,
    process: &ProcessContext,
) -> Result<(), CliError> {
    if connection.client.url.is_some() || connection.client.region.is_some() {
        return Err(CliError::Usage("`cluster recover` works on a local data directory: leave out --url and --region"));
    }
    restrict_umask();
    let output = output_settings(&connection, process);
    let config = config::load(&sources(connection.source, process))?.config;
    let recovery_error = |error| CliError::Failed(format!("cannot recover: {error:#}"));
    let runtime = build_runtime()?;
    let opened = runtime.block_on(StoppedNode::open_survivor(&config));
    runtime.shutdown_background();
    let survivor = opened.map_err(recovery_error)?;
    let (mut report, now_ms) = (survivor_report(&survivor), SystemClock.wall_ms());
    if args.yes {
        let lineage = u128::from_be_bytes(entropy::bytes());
        let old_state_path = survivor.recover(lineage, now_ms).map_err(recovery_error)?;
        report["cluster_id"] = json!(format!("{lineage:032x}"));
        report["set_aside"] = json!(old_state_path.display().to_string());
    }
    output.old_show(&report, VIEW, now_ms)
}

fn survivor_report(survivor: &StoppedNode) -> Value {
    let (fleet, log_end) = (&survivor.state.fleet, &survivor.state.end);
    let other_members = fleet.peers().filter(|peer| peer.id != survivor.node);
    let other_members = other_members.map(|peer| json!({"id": peer.id.0, "address": peer.address}));
    // The last measurement of downtime has both a wall time and a fleet time, so it converts one to the other.
    let downtime = fleet.downtime();
    let last_entry_ms = downtime.wall_ms + fleet.meta().time_ms.saturating_sub(downtime.at_ms);
    json!({
        "node_id": survivor.node.0,
        "previous_cluster_id": format!("{:032x}", fleet.meta().lineage),
        "term": log_end.term,
        "last_log_index": log_end.index,
        "last_entry_at": rfc3339(last_entry_ms),
        "unconfirmed_entries": log_end.unconfirmed,
        "agents": fleet.agents_len(),
        "removed_nodes": Vec::from_iter(other_members),
        "may_be_lost": POSSIBLE_LOSSES,
    })
}

fn report_text(report: &Value, _: &RenderOptions) -> String {
    let field = |pointer| cell(report, pointer);
    let other_members = items(report, "removed_nodes")
        .iter()
        .map(|node| format!("node {} at {}", cell(node, "/id"), cell(node, "/address")));
    let details = card(&[
        ("survivor", format!("node {} of {}", field("/node_id"), field("/previous_cluster_id"))),
        ("log", format!("term {}, index {}", field("/term"), field("/last_log_index"))),
        ("last entry", field("/last_entry_at")),
        ("unconfirmed", format!("{} entries, which are kept", field("/unconfirmed_entries"))),
        ("agents", field("/agents")),
        ("removes", Vec::from_iter(other_members).join("\n")),
        ("may be lost", POSSIBLE_LOSSES.join("\n")),
    ]);
    match text_at(report, "/cluster_id") {
        Some(cluster) => format!(
            "{details}\nThis node is now the only member of cluster {cluster}.\n\
             Its previous state is in {}.\n\
             Start it as before, and add nodes with empty data directories.\n",
            field("/set_aside")
        ),
        None => format!("{details}\nNothing was changed. Keep the other nodes off, and repeat with --yes.\n"),
    }
}
